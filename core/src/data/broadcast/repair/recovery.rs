//! How losses and responses advance the recovery from an [overflow](super::overflow) (rule C1).

use alloc::vec::Vec;

use super::overflow::{Overflow, QuickPoll};
use super::poll::Patience;
use super::schedule::RequestSchedule;
use crate::base::id::NodeId;
use crate::data::broadcast::BroadcastCtx;
use crate::data::broadcast::log::ages::SequenceAges;
use crate::data::broadcast::log::seen::Ranges;
use crate::wire::State;

impl RequestSchedule {
    /// Records that messages were reported as lost.
    pub(super) fn on_lost(&mut self) {
        self.patience = Patience::default();
        if !matches!(self.overflow, Overflow::None) {
            // The ordinary poll would interrupt the requests for the messages that are still cached.
            *self = Self {
                overflow: Overflow::Recovering(None),
                sources: self.sources.clone(),
                pace: self.pace,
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
