//! Recovery from an overflow under per-origin order (rule C1).
//!
//! While a node waits `lost_after` for one gap, it rejects the messages that its cache has no room for. The other
//! members evict those, so they become the next gap. Another wait would cause yet another gap, and so would a poll
//! that asks one member after another. The node therefore fetches the oldest messages that are still cached, and
//! meanwhile asks all members at once for the evicted ones.

use alloc::vec::Vec;

use serde::Serialize;

use super::poll::Poll;
use super::{request, round_trip_timeout};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::data::broadcast::log::Epoch;
use crate::data::broadcast::log::seen::Ranges;
use crate::data::broadcast::{BroadcastCtx, Timer};
use crate::wire::Run;

/// A quick poll is dropped after this many rounds, because its first responses become outdated. Only the ordinary
/// poll concludes anything from silence.
const ROUNDS_MAX: u8 = 4;

/// Whether the held-back messages have overflowed the cache, since the epoch has had gaps.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) enum Overflow {
    #[default]
    None,
    /// A message was rejected. The first gap still gets its whole wait.
    Rejected,
    /// A loss was reported after that, so further gaps get no wait.
    Recovering(Option<QuickPoll>),
}

/// A poll of all members at once, which starts when one of them lacks the first missing message.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct QuickPoll {
    pub(super) poll: Poll,
    /// The members that have not responded yet.
    pub(super) awaited: Vec<NodeId>,
    /// The highest sequence number that precedes the oldest cached message of a responder.
    pub(super) evicted: u64,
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
    pub(super) fn new(missing: Ranges, bcx: &mut BroadcastCtx<'_, '_>) -> Self {
        let mut awaited = Vec::new();
        let count = bcx.settings().lost_peers.into();
        bcx.peers.choose(count, bcx.rng, &mut awaited, |id| bcx.peers.has_data(id));

        let now = bcx.cx.now;
        bcx.arm_by(Timer::Request, now);
        Self { poll: Poll::new(missing, now), awaited, evicted: 0, rounds: 0, due: now }
    }
}
