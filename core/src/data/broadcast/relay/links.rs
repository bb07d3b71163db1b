//! Link statistics for each member: round-trip time, loss rate and silence (rule C10).

use core::time::Duration;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::response_limit::{Allowance, ResponseLimit};
use crate::base::round_trip::RoundTrip;
use crate::base::sorted::SortedSet;
use crate::base::time::Time;
use crate::data::broadcast::by_member::ByMember;

/// The minimum acknowledgement timeout.
const TIMEOUT_MIN: Duration = Duration::from_millis(5);
/// The maximum acknowledgement timeout.
const TIMEOUT_MAX: Duration = Duration::from_secs(1);
/// The retransmission rate above which a link is lossy, in units of 1/65 536.
const LOSSY_THRESHOLD: u16 = 1_310;
/// The number of transmissions over which the retransmission rate is averaged.
const LOSS_WINDOW: u16 = 64;

/// How long a member that has lagged behind the others is avoided as a delegate. One turn as a delegate can
/// fill a thin uplink for ten seconds, and the member needs much longer than that to catch up.
const LAGGING_FOR: Duration = Duration::from_secs(60);

/// The links to all members that this node has sent to.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::data::broadcast) struct Links {
    links: ByMember<Link>,
    /// The members that failed to acknowledge and have sent nothing since.
    silent: SortedSet<NodeId>,
    /// The members that have rejected the last broadcast.
    full: SortedSet<NodeId>,
    responses: ResponseLimit,
    /// No member is lagging after this time, which saves lookups.
    lagging_until: Time,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Link {
    round_trip: RoundTrip,
    /// The recent retransmission rate, in units of 1/65 536.
    loss_rate: u16,
    /// The time at which the member first answered a probe after its latest silence. [`Time::MAX`] until it
    /// answers.
    resumed: Time,
    lagging_until: Time,
}

impl Links {
    /// Returns the acknowledgement timeout for a member, or `fallback` if there is no sample yet.
    pub(in crate::data::broadcast) fn timeout(
        &mut self,
        id: NodeId,
        fallback: impl FnOnce() -> Duration,
    ) -> Duration {
        let measured = self.links.get_mut(id).and_then(|link| link.round_trip.timeout());
        measured.unwrap_or_else(fallback).clamp(TIMEOUT_MIN, TIMEOUT_MAX)
    }

    /// Records an acknowledgement. `rtt` is its round trip, unless the message was retransmitted.
    pub(in crate::data::broadcast) fn on_ack(&mut self, id: NodeId, rtt: Option<Duration>) {
        let link = self.links.get_or_default(id);
        link.loss_rate -= link.loss_rate.div_ceil(LOSS_WINDOW);
        if let Some(rtt) = rtt {
            link.round_trip.measure_path(rtt);
        }
    }

    /// Records the round trip of a marker. Markers sent while the member was silent probably
    /// measure its pause. Only the first such sample is used, capped at twice `timeout`.
    pub(in crate::data::broadcast) fn on_marker_echo(
        &mut self,
        id: NodeId,
        rtt: Duration,
        timeout: Duration,
        now: Time,
    ) {
        let link = self.links.get_or_default(id);
        let sample = if link.resumed == Time::MAX {
            link.resumed = now;
            Some(rtt.min(timeout * 2))
        } else {
            (now - rtt >= link.resumed).then_some(rtt)
        };
        self.on_ack(id, sample);
    }

    /// Records a retransmission.
    pub(in crate::data::broadcast) fn on_retransmit(&mut self, id: NodeId) {
        let link = self.links.get_or_default(id);
        link.loss_rate += (u16::MAX - link.loss_rate) / LOSS_WINDOW;
    }

    pub(in crate::data::broadcast) fn is_lossy(&mut self, id: NodeId) -> bool {
        self.links.get_mut(id).is_some_and(|link| link.loss_rate > LOSSY_THRESHOLD)
    }

    /// Records that a member receives much later than the others, so that it would delay those behind it.
    pub(in crate::data::broadcast) fn mark_lagging(&mut self, id: NodeId, now: Time) {
        self.links.get_or_default(id).lagging_until = now + LAGGING_FOR;
        self.lagging_until = now + LAGGING_FOR;
    }

    pub(in crate::data::broadcast) fn is_lagging(&self, id: NodeId, now: Time) -> bool {
        now < self.lagging_until && self.links.get(id).is_some_and(|link| now < link.lagging_until)
    }

    /// Returns the members that have link statistics.
    pub(in crate::data::broadcast) fn members(&self) -> impl Iterator<Item = NodeId> {
        self.links.iter().map(|(id, _)| id).chain(self.silent.iter().chain(&self.full).copied())
    }

    /// Records whether a member has rejected a broadcast. Until it takes one, it is only offered the next ones,
    /// because its link is needed for the repair (rule C5).
    pub(in crate::data::broadcast) fn set_full(&mut self, id: NodeId, is_full: bool) {
        if is_full {
            self.full.insert(id);
        } else if !self.full.is_empty() {
            self.full.remove(&id);
        }
    }

    pub(in crate::data::broadcast) fn is_full(&self, id: NodeId) -> bool {
        !self.full.is_empty() && self.full.contains(&id)
    }

    /// Marks a member as unresponsive (rule C11).
    pub(in crate::data::broadcast) fn mark_silent(&mut self, id: NodeId) {
        self.links.get_or_default(id).resumed = Time::MAX;
        self.silent.insert(id);
    }

    pub(in crate::data::broadcast) fn is_silent(&self, id: NodeId) -> bool {
        self.silent.contains(&id)
    }

    /// Records a message from a member. Returns whether the member was marked as silent.
    pub(in crate::data::broadcast) fn on_heard(&mut self, id: NodeId) -> bool {
        self.is_any_silent() && self.silent.remove(&id)
    }

    pub(in crate::data::broadcast) fn is_any_silent(&self) -> bool {
        !self.silent.is_empty()
    }

    /// Charges `bytes` to a member's limit of `rate` bytes per second, and returns whether they may be sent
    /// (rule C12).
    pub(in crate::data::broadcast) fn may_serve(
        &mut self,
        id: NodeId,
        bytes: usize,
        rate: u32,
        now: Time,
    ) -> bool {
        self.responses.try_charge(id, bytes, Allowance::per_second(rate as usize), now)
    }

    pub(in crate::data::broadcast) fn forget(&mut self, id: NodeId) {
        self.links.remove(id);
        self.silent.remove(&id);
        self.full.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(1);

    #[test]
    fn link_is_lossy_above_two_percent_retransmissions() {
        let lossy = |every: u32| {
            let mut links = Links::default();
            for count in 1..=2_000 {
                links.on_ack(PEER, None);
                if count % every == 0 {
                    links.on_retransmit(PEER);
                }
            }
            links.is_lossy(PEER)
        };
        assert_eq!([4, 20, 500].map(lossy), [true, true, false]);
    }

    #[test]
    fn return_of_a_silent_member_is_reported_once() {
        let mut links = Links::default();
        links.mark_silent(PEER);
        assert_eq!((links.on_heard(PEER), links.on_heard(PEER)), (true, false));
    }
}
