//! Delivery reports, which track a local message among the members alive at its submission (rule C6).
//!
//! For each arc, the relay returns a member count and a sum of hashes. If both match the local view, the
//! whole arc has the message. Members of other arcs are polled individually until the report expires, so
//! `All` never relies on a count alone.

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::queue::member_hash;
use super::read::Report;
use super::relay::Relay;
use super::{BroadcastCtx, Timer};
use crate::api::notice::{Notice, Reached};
use crate::base::id::{MemberState, MessageId, NodeId};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::transport::context::Ctx;
use crate::wire::{AckCount, Payload, RingArc};

/// The maximum number of members that are polled individually in one round.
const POLLED_MEMBERS_MAX: usize = 32;

/// The delivery reports of local messages.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Reports {
    open: SortedMap<MessageId, OpenReport>,
}

/// The delivery state of one message.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct OpenReport {
    /// The peers that were alive when the message was submitted and have not failed since. Each entry has the
    /// ring position, the id, and whether the peer has the message.
    members: Vec<(u64, NodeId, bool)>,
    /// The members that failed or left before they had the message.
    without: Vec<NodeId>,
    /// Whether a member was down at the submission. The sender may then be isolated, and is no majority by itself.
    needs_ack: bool,
    majority_notified: bool,
    /// The time at which the report expires.
    deadline: Time,
    /// The time of the next poll, or `Time::MAX` while a poll is running.
    poll_at: Time,
    /// The number of polls so far.
    polls: u32,
}

impl OpenReport {
    fn missing(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().filter(|(_, _, has_message)| !has_message).map(|(_, id, _)| *id)
    }

    fn member_count(&self) -> usize {
        self.members.len() + self.without.len() + 1
    }

    fn reached_count(&self) -> usize {
        self.members.iter().filter(|(_, _, has_message)| *has_message).count() + 1
    }

    fn has_majority(&self) -> bool {
        self.reached_count() > (self.member_count() / 2).max(usize::from(self.needs_ack))
    }
}

impl Reports {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn get(&self, id: MessageId) -> Option<Report> {
        let report = self.open.get(&id)?;
        let mut missing: Vec<NodeId> = report.missing().collect();
        missing.sort_unstable();
        Some(Report { id, of: report.member_count(), have: report.reached_count(), missing })
    }

    /// Opens a report that expires after `within`. If the dissemination method does not count
    /// acknowledgements, `after` is the delay until members are first polled.
    pub(super) fn open(
        &mut self,
        id: MessageId,
        within: Duration,
        after: Option<Duration>,
        relay: &mut Relay,
        bcx: &mut BroadcastCtx<'_, '_>,
    ) {
        let members = relay.ring(bcx).members().iter().map(|(at, id)| (*at, *id, false)).collect();
        let deadline = bcx.cx.now + within;
        let poll_at = after.map_or(Time::MAX, |after| bcx.cx.now + after);
        let report = OpenReport {
            members,
            without: Vec::new(),
            needs_ack: bcx.peers.lists_any(&[MemberState::Down]),
            majority_notified: false,
            deadline,
            poll_at,
            polls: 0,
        };
        self.open.insert(id, report);

        bcx.arm_by(Timer::Report, deadline.min(poll_at));
        self.notify_progress(bcx.cx);
    }

    /// Notifies the application of progress, and closes the reports that have completed or expired.
    pub(super) fn notify_progress(&mut self, cx: &mut Ctx<'_>) {
        self.open.retain(|id, report| {
            let id = *id;
            if !report.majority_notified && report.has_majority() {
                report.majority_notified = true;
                cx.out.notify(Notice::Report { id, reached: Reached::Majority });
            }

            let mut missing: Vec<NodeId> = report.missing().collect();
            if missing.is_empty() && report.majority_notified {
                let mut without = core::mem::take(&mut report.without);
                without.sort_unstable();
                cx.out.notify(Notice::Report { id, reached: Reached::All { without } });
                return false;
            }

            if report.deadline <= cx.now {
                if missing.is_empty() {
                    missing = core::mem::take(&mut report.without);
                }
                missing.sort_unstable();
                cx.out.notify(Notice::Report { id, reached: Reached::TimedOut { missing } });
                return false;
            }
            true
        });
    }

    /// Marks all members in a range of the ring as reached, if the acknowledgement count matches the local
    /// view.
    pub(super) fn on_reached(
        &mut self,
        id: MessageId,
        arc: RingArc,
        ack_count: &AckCount,
        bcx: &mut BroadcastCtx<'_, '_>,
    ) {
        let Some(report) = self.open.get_mut(&id) else { return };
        let members_on_arc = || report.members.iter().filter(|(at, ..)| arc.contains(*at));
        let sum = members_on_arc().fold(0_u64, |sum, (_, id, _)| sum.wrapping_add(member_hash(*id)));

        if (ack_count.count as usize, ack_count.sum) == (members_on_arc().count(), sum) {
            for (_, _, has_message) in report.members.iter_mut().filter(|(at, ..)| arc.contains(*at)) {
                *has_message = true;
            }
            self.notify_progress(bcx.cx);
        }
    }

    /// Schedules a poll of the members that have not acknowledged a message, because its relay has ended.
    pub(super) fn on_ended(&mut self, id: MessageId, bcx: &mut BroadcastCtx<'_, '_>) {
        let Some(report) = self.open.get_mut(&id) else { return };
        report.poll_at = bcx.cx.now + bcx.settings().request_delay * report.polls.min(10);
        bcx.arm_by(Timer::Report, report.poll_at);
    }

    /// Removes a member that has failed or left from all reports, so that none waits for it.
    pub(super) fn on_member_gone(&mut self, id: NodeId, bcx: &mut BroadcastCtx<'_, '_>) {
        for report in self.open.values_mut() {
            if let Some(index) =
                report.members.iter().position(|(_, member, has_message)| *member == id && !has_message)
            {
                report.members.remove(index);
                report.without.push(id);
            }
        }
        self.notify_progress(bcx.cx);
    }

    /// Closes expired reports, and polls members that have not acknowledged.
    pub(super) fn on_due(&mut self, relay: &mut Relay, bcx: &mut BroadcastCtx<'_, '_>) {
        self.notify_progress(bcx.cx);

        let now = bcx.cx.now;
        for (id, report) in self.open.iter_mut().filter(|(_, report)| report.poll_at <= now) {
            report.poll_at = Time::MAX;
            report.polls += 1;
            let id = Payload::Broadcast(*id);
            let Some(handle) = bcx.log.find(id) else { continue };

            let missing: Vec<NodeId> = report.missing().take(POLLED_MEMBERS_MAX).collect();
            if missing.is_empty() {
                continue;
            }

            if report.missing().nth(POLLED_MEMBERS_MAX).is_some() {
                relay.offer(id, handle, bcx);
            } else {
                relay.send_direct(id, handle, &missing, true, bcx);
            }
        }

        if let Some(due) = self.open.values().map(|report| report.deadline.min(report.poll_at)).min() {
            bcx.arm_by(Timer::Report, due);
        }
    }

    /// Ends all reports, because the node stops.
    pub(super) fn stop(&mut self, cx: &mut Ctx<'_>) {
        for report in self.open.values_mut() {
            report.deadline = Time::ZERO;
        }
        self.notify_progress(cx);
    }
}
