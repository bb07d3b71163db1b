//! Delivery reports (rule C6): how far an own message has spread among the members that were alive when it was submitted.
//!
//! The relay brings back a tally for each arc: a count and a sum of hashes. An arc whose tally equals that of its members here
//! has the message as a whole. Members of the other arcs are asked one by one until the report ends, so `All` never rests on a
//! count alone.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::queue::member_hash;
use super::read::Report;
use super::relay::Relay;
use super::{BroadcastCtx, Timer};
use crate::api::action::{Notice, Reached};
use crate::base::id::{MessageId, NodeId};
use crate::base::time::Time;
use crate::context::Ctx;
use crate::wire::{AckCount, Payload, RingArc};

/// The number of members that are asked at a time.
const ASKED_MAX: usize = 32;

/// The reports on own messages.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Reports {
    open: BTreeMap<MessageId, Open>,
}

/// One message that is reported on.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Open {
    /// The other members that were alive when the message was submitted and have not failed since, by their positions, and
    /// whether they have the message.
    members: Vec<(u64, NodeId, bool)>,
    /// The members that failed or left before they had it.
    without: Vec<NodeId>,
    majority_told: bool,
    /// The time at which the report ends.
    ends: Time,
    /// The time at which missing members are asked; `MAX` while they are.
    asks: Time,
    /// The number of times that they were asked.
    turns: u32,
}

impl Open {
    fn missing(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().filter(|(_, _, has)| !has).map(|(_, id, _)| *id)
    }

    fn of(&self) -> usize {
        self.members.len() + self.without.len() + 1
    }

    fn have(&self) -> usize {
        self.members.iter().filter(|(_, _, has)| *has).count() + 1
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
        Some(Report { id, of: report.of(), have: report.have(), missing })
    }

    /// Opens a report on an own message, which ends after `within`. If the first phase brings no tallies, members are asked
    /// `after` this time.
    pub(super) fn open(
        &mut self,
        id: MessageId,
        within: Duration,
        after: Option<Duration>,
        relay: &mut Relay,
        tools: &mut BroadcastCtx<'_, '_>,
    ) {
        let members = relay.ring(tools).members().iter().map(|(at, id)| (*at, *id, false)).collect();
        let ends = tools.cx.now + within;
        let asks = after.map_or(Time::MAX, |after| tools.cx.now + after);
        let report = Open { members, without: Vec::new(), majority_told: false, ends, asks, turns: 0 };
        self.open.insert(id, report);
        tools.arm_by(Timer::Report, ends.min(asks));
        self.tell(tools.cx);
    }

    /// Reports to the application how far messages have spread, and closes the reports that have ended.
    pub(super) fn tell(&mut self, cx: &mut Ctx<'_>) {
        self.open.retain(|id, report| {
            let id = *id;
            if !report.majority_told && report.have() > report.of() / 2 {
                report.majority_told = true;
                cx.out.notify(Notice::Report { id, reached: Reached::Majority });
            }
            let mut missing: Vec<NodeId> = report.missing().collect();
            if missing.is_empty() {
                let mut without = core::mem::take(&mut report.without);
                without.sort_unstable();
                cx.out.notify(Notice::Report { id, reached: Reached::All { without } });
                return false;
            }
            if report.ends <= cx.now {
                missing.sort_unstable();
                cx.out.notify(Notice::Report { id, reached: Reached::TimedOut { missing } });
                return false;
            }
            true
        });
    }

    /// Handles the tally of an arc: if it equals that of the members here, they all have the message.
    pub(super) fn on_reached(
        &mut self,
        id: MessageId,
        arc: RingArc,
        tally: &AckCount,
        tools: &mut BroadcastCtx<'_, '_>,
    ) {
        let Some(report) = self.open.get_mut(&id) else { return };
        let on_arc = || report.members.iter().filter(|(at, ..)| arc.contains(*at));
        let sum = on_arc().fold(0_u64, |sum, (_, id, _)| sum.wrapping_add(member_hash(*id)));
        if (tally.count as usize, tally.sum) == (on_arc().count(), sum) {
            report
                .members
                .iter_mut()
                .filter(|(at, ..)| arc.contains(*at))
                .for_each(|(_, _, has)| *has = true);
            self.tell(tools.cx);
        }
    }

    /// Handles the completion of a forward task. Members that are still missing are contacted next.
    pub(super) fn on_ended(&mut self, id: MessageId, tools: &mut BroadcastCtx<'_, '_>) {
        let Some(report) = self.open.get_mut(&id) else { return };
        report.asks = tools.cx.now + tools.settings().request_delay * report.turns.min(10);
        tools.arm_by(Timer::Report, report.asks);
    }

    /// Removes a member that has failed or left from all reports, so that none waits for it.
    pub(super) fn on_member_gone(&mut self, id: NodeId, tools: &mut BroadcastCtx<'_, '_>) {
        for report in self.open.values_mut() {
            if let Some(place) = report.members.iter().position(|(_, member, has)| *member == id && !has) {
                report.members.remove(place);
                report.without.push(id);
            }
        }
        self.tell(tools.cx);
    }

    /// Asks some of the members that are missing in reports, and closes the reports that have ended.
    pub(super) fn on_due(&mut self, relay: &mut Relay, tools: &mut BroadcastCtx<'_, '_>) {
        self.tell(tools.cx);
        let now = tools.cx.now;
        for (id, report) in self.open.iter_mut().filter(|(_, report)| report.asks <= now) {
            (report.asks, report.turns) = (Time::MAX, report.turns + 1);
            let id = Payload::Broadcast(*id);
            let Some(handle) = tools.log.find(id) else { continue };
            let missing: Vec<NodeId> = report.missing().take(ASKED_MAX).collect();
            if report.missing().nth(ASKED_MAX).is_some() {
                relay.offer(id, handle, tools);
            } else {
                relay.give(id, handle, &missing, true, tools);
            }
        }
        if let Some(due) = self.open.values().map(|report| report.ends.min(report.asks)).min() {
            tools.arm_by(Timer::Report, due);
        }
    }

    /// Ends all reports, because the node stops.
    pub(super) fn stop(&mut self, cx: &mut Ctx<'_>) {
        self.open.values_mut().for_each(|report| report.ends = Time::ZERO);
        self.tell(cx);
    }
}
