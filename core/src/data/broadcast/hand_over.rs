//! The handover of a leaving member's broadcasts (rule C20).
//!
//! Members ignore one that has left, so a message that only its origin has would be lost. Usually the relay has
//! already shown that all members have each message. For the others, the leaving member announces its messages to
//! one member, which fetches them like any that it has missed. It then asks that member which of them it has.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::log::Epoch;
use super::log::seen::Ranges;
use super::repair::send_states;
use super::{Broadcast, BroadcastCtx, Timer};
use crate::api::action::Notice;
use crate::base::backoff::Backoff;
use crate::base::id::{MemberState, MessageId, NodeId};
use crate::base::time::Time;
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::wire::{BroadcastMessage, Purpose, Request, Run, Runs, State, put_run};

/// The purpose of a response to an offer. No request for messages has this age.
const RECEIPT: Purpose = Purpose::Answer(0);

/// Each member that declines makes this many others get the offer, so that a large cluster is soon covered.
const OFFERS_PER_DECLINE: usize = 2;

/// The number of members to which a member announces the messages that it has taken over.
const SPREAD_FAN_OUT: usize = 3;

/// The progress of a handover.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct HandOver {
    /// The members that leave too, or will not fetch the remaining messages.
    declined: BTreeSet<NodeId>,
    /// The member that is fetching the messages, if it has responded to the last offer.
    partner: Option<NodeId>,
    attempts: u8,
    /// Whether this member is isolated, so that it has nobody to wait for.
    has_given_up: bool,
}

impl Broadcast {
    /// Records a new local message, and forgets those that are no longer cached.
    pub(super) fn on_submitted(&mut self, id: MessageId) {
        self.unconfirmed.add(id.seq, id.seq);
        if self.unconfirmed.as_slice().len() > 1 {
            self.forget_uncached();
        }
    }

    /// Records that the relay has reached all members with a local message.
    pub(super) fn on_confirmed(&mut self, id: MessageId) {
        if (id.origin, id.epoch) == (self.log.me(), self.log.epoch()) {
            self.unconfirmed.remove(id.seq, id.seq);
        }
    }

    fn forget_uncached(&mut self) {
        let epoch = self.log.get(self.log.me(), self.log.epoch());
        let first = epoch.and_then(|epoch| epoch.cached(0, u64::MAX).next()).map_or(u64::MAX, |(seq, _)| seq);
        self.unconfirmed.remove(0, first - 1);
    }

    /// Starts the handover. Returns whether the leave must wait for it.
    pub(crate) fn hand_over(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) -> bool {
        self.hand_over = Some(HandOver::default());
        self.forget_uncached();

        let (parts, bcx) = &mut self.parts(peers, cx);
        parts.collector.flush(parts.relay, bcx);

        // The relay usually confirms the messages first, and an offer would only make a member request them again.
        if self.log.cache.pending().messages > 0 && peers.data_receivers().next().is_some() {
            self.schedule_offer(cx);
        } else {
            self.offer_messages(peers, cx);
        }
        !self.has_handed_over()
    }

    fn schedule_offer(&mut self, cx: &Ctx<'_>) {
        let Some(hand_over) = self.hand_over.as_mut().filter(|_| !self.unconfirmed.is_empty()) else {
            return;
        };
        let interval = cx.config.membership.reconcile_interval;
        let pause = Backoff::new(interval / 8, interval * 2).nth(hand_over.attempts.min(8));

        hand_over.attempts = hand_over.attempts.saturating_add(1);
        self.deadlines.arm(Timer::HandOver, cx.now + pause, cx.now);
    }

    /// Announces the local messages to one member, and asks it for a receipt.
    pub(super) fn offer_messages(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Some(hand_over) = self.hand_over.as_mut().filter(|_| !self.unconfirmed.is_empty()) else {
            return;
        };
        let partner = hand_over.partner.take();
        let is_candidate = |id| peers.has_data(id) && !hand_over.declined.contains(&id);
        let to = partner.or_else(|| Some(peers.random_peer(&mut self.rng, is_candidate)?.id));

        let origin = self.log.me();
        let Some((to, epoch)) = to.zip(self.log.get(origin, self.log.epoch())) else {
            // No member to wait for is owed the messages. But if this one is isolated, the hidden and Down ones are.
            hand_over.has_given_up = is_isolated(peers);
            if !hand_over.has_given_up {
                self.unconfirmed = Ranges::default();
            }
            return;
        };

        // A request for a message that the origin itself has not sent marks the offer.
        let state = epoch.state(origin, 0, cx.now);
        let mut runs = Vec::new();
        put_run(&mut runs, Run::one(MessageId { origin, epoch: state.epoch, seq: state.top + 1 }));
        let request = Request { age: u32::MAX, history: false, pieces: u128::MAX, runs: Runs::of(&runs) };

        let (_, bcx) = &mut self.parts(peers, cx);
        send_states(to, Purpose::Tell, &[state], bcx);
        bcx.send(to, &request.into());
        self.schedule_offer(cx);
    }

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
        let is_offer = |run: &Run| run.origin == from && peers.store_epoch_of(from) == Some(run.epoch);
        let Some(run) = request.runs.iter().next().filter(is_offer) else { return false };

        // Without the epoch, the announcement was lost, and the origin repeats it.
        let known = self.log.get(from, run.epoch).filter(|epoch| epoch.seen.top() > 0);
        let receipt = known.map(|epoch| receipt_of(from, epoch, cx.now));
        let (_, bcx) = &mut self.parts(peers, cx);
        if !is_staying {
            send_states(from, RECEIPT, &[], bcx);
        } else if let Some(receipt) = receipt {
            send_states(from, RECEIPT, core::slice::from_ref(&receipt), bcx);
            if receipt.low > 0 && receipt.gaps.is_empty() {
                spread(&receipt, bcx);
            }
        }
        true
    }

    /// Handles a message if it is the response to an offer, and returns whether it is.
    pub(super) fn take_receipt(
        &mut self,
        from: NodeId,
        message: &BroadcastMessage<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> bool {
        let (BroadcastMessage::States(states), Some(hand_over)) = (message, &mut self.hand_over) else {
            return false;
        };
        let receipt = states.iter().next();
        let is_local = |state: &State| (state.origin, state.epoch) == (self.log.me(), self.log.epoch());
        if states.purpose != RECEIPT || !receipt.as_ref().is_none_or(is_local) {
            return false;
        }

        for (first, last) in receipt.iter().flat_map(cached_ranges) {
            self.unconfirmed.remove(first, last);
        }

        let is_owed = |state: &State| {
            self.unconfirmed.within(state.before.saturating_add(1), u64::MAX).next().is_some()
        };
        if receipt.as_ref().is_some_and(is_owed) {
            hand_over.partner = Some(from);
        } else if hand_over.declined.insert(from) {
            hand_over.partner.take_if(|partner| *partner == from);
            for _ in 0..OFFERS_PER_DECLINE {
                self.offer_messages(peers, cx);
            }
        }
        true
    }

    pub(super) const fn is_handing_over(&self) -> bool {
        self.hand_over.is_some()
    }

    pub(crate) fn has_handed_over(&self) -> bool {
        self.hand_over.as_ref().is_none_or(|hand_over| hand_over.has_given_up) || self.unconfirmed.is_empty()
    }

    /// Stops waiting for a receipt, because the leave is announced now.
    pub(crate) fn close_hand_over(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        // A leave without any time has no handover, and ends the first phase of the pending messages. A leave during
        // a rejoin may have none either, so the messages that the previous leave has reported are still at risk.
        let was_awaited =
            self.hand_over.take().is_some() || self.log.cache.pending().messages > 0 || peers.is_joining();
        let is_owed = peers.data_receivers().next().is_some() || is_isolated(peers);
        if was_awaited && is_owed && !self.unconfirmed.is_empty() {
            cx.out.notify(Notice::BroadcastsNotHandedOver);
        }
        self.deadlines.cancel(Timer::HandOver);
    }
}

/// Returns whether all other members are hidden or Down. They may still run, and be owed the local messages.
fn is_isolated(peers: Peers<'_>) -> bool {
    peers.receivers().next().is_none() && (peers.others() > 0 || peers.lists_any(&[MemberState::Down]))
}

/// Announces handed-over messages to a few members at once, because this one may be the next to leave.
fn spread(receipt: &State, bcx: &mut BroadcastCtx<'_, '_>) {
    let mut chosen = Vec::new();
    bcx.peers
        .choose(SPREAD_FAN_OUT, bcx.rng, &mut chosen, |id| id != receipt.origin && bcx.peers.has_data(id));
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

/// Returns the messages that the sender of a receipt can pass on.
fn cached_ranges(receipt: &State) -> Vec<(u64, u64)> {
    let last = receipt.highest_covered();
    let mut cached = Ranges::default();
    if (1..=last).contains(&receipt.low) {
        cached.add(receipt.low, last);
    }

    for (first, last) in &receipt.gaps {
        cached.remove(*first, *last);
    }
    cached.as_slice().to_vec()
}
