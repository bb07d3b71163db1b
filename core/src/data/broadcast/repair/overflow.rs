//! Recovery from an overflow under per-origin order (rule C1).
//!
//! While a node waits `lost_after` for one gap, it rejects the messages that its cache has no room for. The other
//! members evict those, so they become the next gap. Another wait would cause yet another gap, and so would a poll
//! that asks one member after another. The node therefore fetches the oldest messages that are still cached, and
//! meanwhile asks all members at once for the evicted ones.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::poll::Poll;
use super::schedule::RequestSchedule;
use super::{request, round_trip_timeout};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::data::broadcast::log::Epoch;
use crate::data::broadcast::log::ages::SequenceAges;
use crate::data::broadcast::log::seen::Ranges;
use crate::data::broadcast::{BroadcastCtx, Timer};
use crate::wire::{Run, State};

/// A quick poll is dropped after this many rounds, because its first responses become outdated. Only the ordinary
/// poll concludes anything from silence.
const ROUNDS_MAX: u8 = 4;

/// Whether the held-back messages have overflowed the cache, since the epoch has had gaps.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) enum Overflow {
    #[default]
    None,
    /// A message was rejected. The first gap still gets its whole wait.
    Rejected,
    /// A loss was reported after that, so further gaps get no wait.
    Recovering(Option<QuickPoll>),
}

/// A poll of all members at once, which starts when one of them lacks the first missing message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct QuickPoll {
    poll: Poll,
    /// The members that have not responded yet.
    awaited: Vec<NodeId>,
    /// The highest sequence number that precedes the oldest cached message of a responder.
    evicted: u64,
    rounds: u8,
    due: Time,
}

impl Overflow {
    pub(super) const fn is_recovering(&self) -> bool {
        matches!(self, Self::Recovering(_))
    }

    /// Returns the last message that is worth a request, because the cache has room for it.
    pub(super) fn last_to_request(&self, known: &Epoch, bcx: &BroadcastCtx<'_, '_>) -> u64 {
        if matches!(self, Self::None) {
            return u64::MAX;
        }

        let cache = &bcx.log.cache;
        let mean_cost = cache.pinned_bytes() / cache.pinned().max(1);
        bcx.log.last_with_room(known, mean_cost, bcx.cx).max(known.seen.contiguous() + 1)
    }

    /// Returns the time of the next round of the quick poll.
    pub(super) const fn due(&self) -> Time {
        if let Self::Recovering(Some(quick)) = self { quick.due } else { Time::MAX }
    }

    /// Asks the members that have not responded, if a round is due.
    pub(super) fn send_round(&mut self, origin: NodeId, epoch: u64, bcx: &mut BroadcastCtx<'_, '_>) {
        let now = bcx.cx.now;
        let Self::Recovering(slot) = self else { return };
        slot.take_if(|quick| quick.due <= now && quick.rounds == ROUNDS_MAX);
        let Some(quick) = slot.as_mut().filter(|quick| quick.due <= now) else { return };

        quick.rounds += 1;
        quick.due = now + round_trip_timeout(bcx);

        // A request for one message suffices. A member either sends it, or lists everything that it has.
        let Some(first) = quick.poll.unavailable.first() else { return };
        for to in &quick.awaited {
            request(*to, &[Run { origin, epoch, first, last: first }], bcx);
        }
    }
}

impl QuickPoll {
    fn new(missing: Ranges, bcx: &mut BroadcastCtx<'_, '_>) -> Self {
        let mut awaited = Vec::new();
        let count = bcx.settings().lost_peers.into();
        bcx.peers.choose(count, bcx.rng, &mut awaited, |id| bcx.peers.has_data(id));

        let now = bcx.cx.now;
        bcx.arm_by(Timer::Request, now);
        Self { poll: Poll::new(missing, now), awaited, evicted: 0, rounds: 0, due: now }
    }
}

impl RequestSchedule {
    /// Records that messages were reported as lost.
    pub(super) fn on_lost(&mut self) {
        self.patience = super::Patience::default();
        if !matches!(self.overflow, Overflow::None) {
            // The ordinary poll would interrupt the requests for the messages that are still cached.
            *self = Self {
                overflow: Overflow::Recovering(None),
                sources: self.sources.clone(),
                ..Self::default()
            };
        }
    }

    /// Ends the quick poll if this member has sent the message that it asks for.
    pub(super) fn on_message_in_recovery(&mut self, from: NodeId, seq: u64, bcx: &mut BroadcastCtx<'_, '_>) {
        if matches!(&self.overflow, Overflow::Recovering(Some(quick)) if quick.poll.unavailable.first() == Some(seq))
        {
            self.turn_to_holder(from, bcx);
        }
    }

    /// Sends the next request to a member that has the first missing message. Such a member is usually behind too,
    /// and holds back a long run that everybody else has evicted.
    fn turn_to_holder(&mut self, holder: NodeId, bcx: &mut BroadcastCtx<'_, '_>) {
        self.overflow = Overflow::Recovering(None);
        self.first_available = None;
        self.requested_from.take_if(|id| *id != holder);
        self.add_source(holder, bcx.cx.now, bcx);
    }

    /// Starts, continues or completes a quick poll with a member's response.
    pub(super) fn on_response_in_recovery(
        &mut self,
        from: NodeId,
        state: &State,
        bcx: &mut BroadcastCtx<'_, '_>,
    ) {
        let Overflow::Recovering(slot) = &mut self.overflow else { return };
        let Some(known) = bcx.log.get(state.origin, state.epoch) else { return };
        let missing = known.seen.missing().clone();
        let Some(first) = missing.first() else { return };

        let is_awaited = self.requested_from == Some(from) && self.poll.is_none();
        if slot.is_none() && is_awaited && !state.holds(first) {
            *slot = Some(QuickPoll::new(missing.clone(), bcx));
        }
        let Some(quick) = slot else { return };

        // A response describes nothing below the requested messages, except by its oldest cached one.
        if state.from > state.low.max(first) {
            return;
        }
        quick.poll.on_response(from, &State { from: 0, ..state.clone() });
        quick.awaited.retain(|id| *id != from && bcx.peers.receiver(*id).is_some());
        quick.evicted = quick.evicted.max(state.low.saturating_sub(1));

        if !quick.poll.unavailable.contains(first) {
            self.turn_to_holder(from, bcx);
        } else if quick.awaited.is_empty() {
            // Later messages may still be on their way to all polled members.
            let unavailable = Ranges::of(missing.common(&quick.poll.unavailable));
            let lost: Vec<(u64, u64)> = unavailable.within(1, quick.evicted).collect();
            *slot = None;

            if !lost.is_empty() {
                self.discovered = SequenceAges::default();
                self.add_source(from, bcx.cx.now, bcx);
            }
            for range in lost {
                bcx.log.give_up(state.origin, state.epoch, range, bcx.cx);
            }
        }
    }
}
