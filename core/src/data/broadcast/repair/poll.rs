//! The final search for missing messages, which precedes their report as lost (rule C1).

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use crate::api::config::{BroadcastConfig, Order};
use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::data::broadcast::BroadcastCtx;
use crate::data::broadcast::log::seen::Ranges;
use crate::wire::State;

/// The number of unanswered polls after which a silent member counts as unreachable.
const POLL_ATTEMPTS: u8 = 12;
/// A poll counts as this many if the member has no direct link to this node.
const UNLINKED_ATTEMPT_WEIGHT: u8 = 3;
/// The shortest wait for a member that keeps sending. Its response may be queued behind a rate limit.
const PATIENCE_MIN: Duration = Duration::from_secs(30);

/// The time that a poll may take doubles at most this often.
const OVERRUNS_MAX: u8 = 5;

/// The wait is this many times as long for a member whose response is queued behind other data.
const QUEUED_PATIENCE_FACTOR: u32 = 4;
/// The longest pause between the fragments of a member whose send queue counts as draining.
const FRAGMENT_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The last attempt to find messages that have been missing for `lost_after`: members are asked one by one
/// before the messages are declared lost.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Poll {
    pub(super) started_at: Time,
    /// The messages that none of the polled members has.
    pub(super) unavailable: Ranges,
    pub(super) responded: Vec<NodeId>,
    /// How often each member was asked.
    pub(super) attempts: SortedMap<NodeId, u8>,
    /// The highest sequence number that a polled member knows. Higher ones may never have been sent.
    pub(super) known: u64,
    /// Whether this poll repeats one in which members were silent.
    is_repeated: bool,
    /// Whether this poll repeats one in which members responded.
    pub(super) renews_responses: bool,
    /// How many polls before this one have taken too long.
    overruns: u8,
}

impl Poll {
    pub(super) fn new(unavailable: Ranges, now: Time) -> Self {
        Self { started_at: now, unavailable, ..Self::default() }
    }

    /// Discards the responses, and polls for these messages. Each silent member gets one more attempt.
    pub(super) fn restart(&mut self, unavailable: Ranges, now: Time) {
        let attempts: SortedMap<_, _> = self.silent().map(|id| (id, POLL_ATTEMPTS - 1)).collect();
        let is_repeated = !attempts.is_empty();
        let renews_responses = !self.responded.is_empty();
        let overruns = self.overruns;
        *self = Self { attempts, is_repeated, renews_responses, overruns, ..Self::new(unavailable, now) };
    }

    /// Returns whether this poll has lasted longer than its responses should take, and if so gives the next one
    /// twice as long. Otherwise a few members with slow links would make every poll overrun.
    pub(super) fn note_overrun(&mut self, response_timeout: Duration, now: Time) -> bool {
        let responses = u32::try_from(self.attempts.len() + 1).unwrap_or(u32::MAX);
        let has_overrun = now.since(self.started_at) > response_timeout * responses * (1 << self.overruns);

        self.overruns = OVERRUNS_MAX.min(self.overruns + u8::from(has_overrun));
        has_overrun
    }

    /// Counts a request to a member. Requests are never forwarded, so a member that is alive only through
    /// indirect probes gets fewer of them.
    pub(super) fn on_attempt(&mut self, id: NodeId, bcx: &BroadcastCtx<'_, '_>) {
        let attempts = self.attempts.entry(id).or_insert(0);
        let weight = if bcx.peers.is_unlinked(id) { UNLINKED_ATTEMPT_WEIGHT } else { 1 };
        *attempts = attempts.saturating_add(weight);
    }

    /// Whether this poll has waited for all attempts of a silent member.
    pub(super) fn has_awaited_silent_member(&self) -> bool {
        !self.is_repeated && self.silent().any(|id| self.attempts[&id] >= POLL_ATTEMPTS)
    }

    /// Whether a member may still report that it has some of the messages.
    pub(super) fn may_have_messages(
        &self,
        id: NodeId,
        patience: &Patience,
        bcx: &BroadcastCtx<'_, '_>,
    ) -> bool {
        let now = bcx.cx.now;
        let lost_after = bcx.settings().lost_after;
        let is_exhausted = self.attempts.get(&id).is_some_and(|times| *times >= POLL_ATTEMPTS);
        let is_sending = || bcx.peers.is_heard_since(id, now - lost_after) && !bcx.peers.is_unlinked(id);
        let may_recover = || is_sending() && !patience.has_ended(id, lost_after, now);
        !self.responded.contains(&id) && (!is_exhausted || may_recover())
    }

    /// The members that were asked and have not answered.
    fn silent(&self) -> impl Iterator<Item = NodeId> {
        self.attempts.keys().copied().filter(|id| !self.responded.contains(id))
    }

    /// Returns the longest interval between requests with which all silent members get their attempts before
    /// the [`Patience`] ends.
    pub(super) fn interval_max(&self, lost_after: Duration) -> Duration {
        let silent = u32::try_from(self.silent().count()).unwrap_or(u32::MAX).max(1);
        lost_after.max(PATIENCE_MIN) / u32::from(POLL_ATTEMPTS) / silent
    }

    /// Records the response of a polled member.
    pub(super) fn on_response(&mut self, by: NodeId, state: &State) {
        if !self.responded.contains(&by) {
            self.responded.push(by);
        }
        self.known = self.known.max(state.top);

        self.unavailable.remove(0, state.from.saturating_sub(1));
        let mut held = Ranges::default();
        if state.low > 0 && state.low <= state.highest_covered() {
            held.add(state.low, state.highest_covered());
        }
        for (first, last) in &state.gaps {
            held.remove(*first, *last);
        }
        for (first, last) in held.as_slice() {
            self.unavailable.remove(*first, *last);
        }

        if state.more {
            self.unavailable.remove(state.highest_covered() + 1, state.top);
        }
    }
}

/// Limits the wait for members that keep sending, but never deliver what they are polled for.
///
/// Such a member may be behind a one-way link, or behind a link that drops long datagrams. With per-origin
/// order, an endless wait would also hold back all later messages.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Patience(SortedMap<NodeId, FruitlessPolls>);

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct FruitlessPolls {
    since: Time,
    count: u8,
    /// The first missing message that the member has, or may have.
    awaited: u64,
    /// Until this time, the member's response is probably queued behind data that is arriving.
    queued_until: Time,
}

impl Patience {
    pub(super) fn on_polled(&mut self, id: NodeId, first_missing: u64, now: Time) {
        let new = FruitlessPolls { since: now, count: 0, awaited: first_missing, queued_until: now };
        let polls = self.0.entry(id).or_insert(new);
        polls.count = polls.count.saturating_add(1);
        polls.awaited = polls.awaited.max(first_missing);
    }

    /// Records the first missing message that a member offers. If it has none, its polls were not in vain.
    pub(super) fn on_response(&mut self, id: NodeId, offered: Option<u64>) {
        match (self.0.get_mut(&id), offered) {
            (Some(polls), Some(seq)) => polls.awaited = polls.awaited.max(seq),
            _ => self.on_progress(id),
        }
    }

    /// Restarts the wait for a member, because a part of its response has arrived.
    pub(super) fn on_progress(&mut self, id: NodeId) {
        self.0.remove(&id);
    }

    /// Records a whole message in a member's response.
    ///
    /// Per-origin order cannot deliver a message after the awaited one, and such messages may never end. They
    /// show only that the awaited one may be queued behind them.
    pub(super) fn on_message(&mut self, id: NodeId, seq: u64, order: Order, now: Time) {
        if order == Order::Origin && self.0.get(&id).is_some_and(|polls| seq > polls.awaited) {
            self.on_queued(id, now);
        } else {
            self.on_progress(id);
        }
    }

    /// Records that a member's send queue was draining at `arrived_at`, so its response may just be late.
    pub(super) fn on_queued(&mut self, id: NodeId, arrived_at: Time) {
        if let Some(polls) = self.0.get_mut(&id) {
            polls.queued_until = polls.queued_until.max(arrived_at + FRAGMENT_PAUSE_MAX);
        }
    }

    /// Whether a member has been polled in vain for so long that it counts as unreachable.
    pub(super) fn has_ended(&self, id: NodeId, lost_after: Duration, now: Time) -> bool {
        self.0.get(&id).is_some_and(|polls| {
            let factor = if now < polls.queued_until { QUEUED_PATIENCE_FACTOR } else { 1 };
            polls.count >= POLL_ATTEMPTS && now.since(polls.since) >= lost_after.max(PATIENCE_MIN) * factor
        })
    }
}

/// Whether the rate limit can delay a response until the [`Patience`] ends. At worst, the responder first
/// sends its whole cache to all `others`, or to this node at the rate for one member.
pub(super) fn may_wait_for_rate_limit(settings: &BroadcastConfig, others: usize) -> bool {
    let rate = (u64::from(settings.rate_bytes_max) / others.max(1) as u64).min(settings.served_rate().into());
    let bytes = rate.saturating_mul(settings.lost_after.max(PATIENCE_MIN).as_secs());
    settings.rate_bytes_max < u32::MAX && bytes < settings.cache_bytes_max.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_overrun_doubles_the_time_of_the_next_poll() {
        let timeout = Duration::from_secs(1);
        let mut now = Time::ZERO;
        let mut poll = Poll::new(Ranges::default(), now);

        let overruns = [(); 3].map(|()| {
            now = now + timeout * 3;
            let has_overrun = poll.note_overrun(timeout, now);
            poll.restart(Ranges::default(), now);
            has_overrun
        });
        assert_eq!(overruns, [true, true, false]);
    }

    #[test]
    fn message_is_unavailable_only_if_no_polled_member_has_it() {
        let state = |low, top, gaps: &[(u64, u64)], more| State {
            origin: NodeId(1),
            epoch: 1,
            before: 0,
            low,
            top,
            idle: 0,
            from: 0,
            more,
            gaps: gaps.iter().copied().collect(),
        };

        let mut poll = Poll::new(Ranges::of(vec![(1, 9), (20, 29)]), Time::ZERO);
        poll.on_response(NodeId(3), &state(5, 22, &[(8, 8)], false));
        assert_eq!((poll.unavailable.as_slice(), poll.known), (&[(1, 4), (8, 8), (23, 29)][..], 22));

        poll.on_response(NodeId(3), &state(0, 25, &[], false));
        poll.on_response(NodeId(4), &state(8, 26, &[(8, 8)], true));
        assert_eq!((poll.unavailable.as_slice(), poll.responded.len()), (&[(1, 4), (8, 8), (27, 29)][..], 2));

        poll.on_response(NodeId(5), &State { from: 3, ..state(0, 29, &[], false) });
        assert_eq!(poll.unavailable.as_slice(), [(3, 4), (8, 8), (27, 29)], "the response omits 1 and 2");
    }
}
