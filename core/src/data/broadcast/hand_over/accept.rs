//! The response to the offer of a leaving member (rule C20).

use alloc::vec::Vec;

use super::{RECEIPT, cached_runs};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::data::broadcast::log::Epoch;
use crate::data::broadcast::repair::send_states;
use crate::data::broadcast::{Broadcast, BroadcastCtx};
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::wire::{BroadcastMessage, Purpose, Request, Run, State};

/// The number of members to which a member announces the messages that it has taken over.
const SPREAD_FAN_OUT: usize = 3;

impl Broadcast {
    /// Responds to a message if it is the offer of a leaving member, and returns whether it is. A member that
    /// leaves too declines it.
    pub(crate) fn take_offer(
        &mut self,
        from: NodeId,
        message: &BroadcastMessage<'_>,
        is_staying: bool,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> bool {
        let BroadcastMessage::Request(request) = message else { return false };
        let Some(offered) = offered_run(from, request, peers) else { return false };
        if !is_staying {
            send_states(from, RECEIPT, &[], &mut self.parts(peers, cx).1);
            return true;
        }

        // Without the epoch, the announcement was lost, and the leaving member repeats it.
        let known = self.log.get(offered.origin, offered.epoch).filter(|epoch| epoch.seen.top() > 0);
        let Some(receipt) = known.map(|epoch| receipt_of(offered.origin, epoch, cx.now)) else { return true };
        self.take_over(offered, &receipt);

        let (_, bcx) = &mut self.parts(peers, cx);
        send_states(from, RECEIPT, core::slice::from_ref(&receipt), bcx);
        if receipt.low > 0 && receipt.gaps.is_empty() {
            spread(&receipt, from, bcx);
        }
        true
    }

    /// Adds the offered messages that a receipt confirms to this member's own handover.
    fn take_over(&mut self, offered: Run, receipt: &State) {
        self.unconfirmed.forget_uncached(&self.log);

        for cached in cached_runs(receipt) {
            let first = cached.first.max(offered.first);
            let last = cached.last.min(offered.last);
            if first <= last {
                self.unconfirmed.add(Run { first, last, ..offered });
            }
        }
    }
}

/// Returns the messages that a request offers, if it is an offer.
fn offered_run(from: NodeId, request: &Request<'_>, peers: Peers<'_>) -> Option<Run> {
    let run = request.runs.iter().next()?;
    if request.is_offer {
        return Some(run);
    }

    // A member of 0.2.0 offers all of its own messages by requesting the next one.
    let is_own = run.origin == from && peers.store_epoch_of(from) == Some(run.epoch);
    is_own.then_some(Run { first: 1, ..run })
}

/// Announces handed-over messages to a few members at once, because this one may crash.
fn spread(receipt: &State, leaver: NodeId, bcx: &mut BroadcastCtx<'_, '_>) {
    let is_receiver = |id| id != leaver && id != receipt.origin && bcx.peers.has_data(id);
    let mut chosen = Vec::new();
    bcx.peers.choose(SPREAD_FAN_OUT, bcx.rng, &mut chosen, is_receiver);

    for to in chosen {
        send_states(to, Purpose::Tell, &[State { before: 0, ..receipt.clone() }], bcx);
    }
}

/// Describes the cached messages of an epoch. Up to `before`, the member will not fetch any: they precede its join, or it
/// has evicted them or reported them as lost.
fn receipt_of(origin: NodeId, epoch: &Epoch, now: Time) -> State {
    let state = epoch.state(origin, 0, now);
    let first_cached = Some(state.low).filter(|low| *low > 0);
    let first_of_interest = first_cached.into_iter().chain(epoch.seen.missing().first()).min();
    State { before: first_of_interest.map_or(state.top, |first| first - 1), ..state }
}
