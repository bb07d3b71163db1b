//! The handover of a leaving member's broadcasts (rule C20).
//!
//! Members ignore one that has left, so a message that only its origin has would be lost. Usually the relay has
//! already shown that all members have each message. For the others, the leaving member announces its messages to
//! one member, which fetches them like any that it has missed. It then asks that member which of them it has. That
//! member may be the next to leave, so it hands over the messages that it has confirmed together with its own.
//!
//! Files: `unconfirmed` (the messages to hand over), `accept` (the response to an offer).

mod accept;
mod unconfirmed;

use alloc::vec::Vec;

use serde::Serialize;

use super::log::seen::Ranges;
use super::repair::send_states;
use super::{Broadcast, Timer};
use crate::api::notice::Notice;
use crate::base::backoff::Backoff;
use crate::base::id::{MemberState, MessageId, NodeId};
use crate::base::sorted::{SortedMap, SortedSet};
use crate::membership::swim::Peers;
use crate::transport::context::Ctx;
use crate::wire::{BroadcastMessage, Purpose, Request, Run, Runs, State, put_run};
use unconfirmed::EpochId;

pub(super) use unconfirmed::Unconfirmed;

/// The purpose of a response to an offer. No request for messages has this age.
const RECEIPT: Purpose = Purpose::Answer(0);

/// The age in an offer. A member of 0.2.0 takes the offer of another origin's messages for a request. At this age,
/// they precede the requester's join, so that member sends only its state, which shows what it has.
const OFFER_AGE: u32 = 1;

/// Each member that declines makes this many others get the offer, so that a large cluster is soon covered.
const OFFERS_PER_DECLINE: usize = 2;

/// The number of epochs that are offered at a time. The last members of a scale-down may have those of all others.
const OFFERED_EPOCHS_MAX: usize = 16;

/// The progress of a handover.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct HandOver {
    /// The members that leave too.
    leavers: SortedSet<NodeId>,
    offers: SortedMap<EpochId, Offer>,
    attempts: u8,
    /// Whether this member is isolated, so that it has nobody to wait for.
    has_given_up: bool,
}

/// The responses to the offer of one epoch.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Offer {
    /// The members that will not fetch the remaining messages.
    declined: SortedSet<NodeId>,
    /// The member that is fetching the messages, if it has responded to the last offer.
    partner: Option<NodeId>,
}

impl Broadcast {
    /// Records a new local message, and forgets those that are no longer cached.
    pub(super) fn on_submitted(&mut self, id: MessageId) {
        self.unconfirmed.add(Run::one(id));
        if self.unconfirmed.get((id.origin, id.epoch)).is_some_and(|ranges| ranges.as_slice().len() > 1) {
            self.unconfirmed.forget_uncached(&self.log);
        }
    }

    /// Records that the relay has reached all members with a local message.
    pub(super) fn on_confirmed(&mut self, id: MessageId) {
        if (id.origin, id.epoch) == (self.log.me(), self.log.epoch()) {
            self.unconfirmed.remove(Run::one(id));
        }
    }

    /// Starts the handover. Returns whether the leave must wait for it.
    pub(crate) fn hand_over(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) -> bool {
        self.hand_over = Some(HandOver::default());
        self.unconfirmed.forget_uncached(&self.log);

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
        let is_done = self.has_handed_over();
        let Some(hand_over) = self.hand_over.as_mut().filter(|_| !is_done) else { return };
        let interval = cx.config.membership.reconcile_interval;
        let pause = Backoff::new(interval / 8, interval * 2).nth(hand_over.attempts.min(8));

        hand_over.attempts = hand_over.attempts.saturating_add(1);
        self.deadlines.arm(Timer::HandOver, cx.now + pause, cx.now);
    }

    /// Offers the unconfirmed messages, and schedules the next attempt.
    pub(super) fn offer_messages(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        self.offer_epochs(peers, cx);
        self.schedule_offer(cx);
    }

    fn offer_epochs(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let mut offered = 0;
        for epoch in self.unconfirmed.epochs().collect::<Vec<_>>() {
            self.offer(epoch, peers, cx);

            // An epoch that no member is owed makes room for the next one.
            offered += usize::from(self.unconfirmed.get(epoch).is_some());
            if offered == OFFERED_EPOCHS_MAX {
                break;
            }
        }
    }

    /// Announces the messages of an epoch to one member, and asks it for a receipt.
    fn offer(&mut self, epoch: EpochId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let (Some(hand_over), Some(run)) = (&mut self.hand_over, self.unconfirmed.span(epoch)) else {
            return;
        };
        let offer = hand_over.offers.entry(epoch).or_default();
        let partner = offer.partner.take().filter(|id| !hand_over.leavers.contains(id));
        let is_candidate = |id| {
            id != run.origin
                && peers.has_data(id)
                && !hand_over.leavers.contains(&id)
                && !offer.declined.contains(&id)
        };
        let to = partner.or_else(|| Some(peers.random_peer(&mut self.rng, is_candidate)?.id));

        let Some((to, known)) = to.zip(self.log.get(run.origin, run.epoch)) else {
            // No member to wait for is owed the messages. But if this one is isolated, the hidden and Down ones are.
            hand_over.has_given_up = is_isolated(peers);
            if !hand_over.has_given_up {
                self.unconfirmed.forget(epoch);
            }
            return;
        };

        let state = known.state(run.origin, 0, cx.now);
        let mut runs = Vec::new();
        put_run(&mut runs, run);
        let request = Request {
            age: OFFER_AGE,
            history: false,
            is_offer: true,
            pieces: u128::MAX,
            runs: Runs::of(&runs),
        };

        let (_, bcx) = &mut self.parts(peers, cx);
        send_states(to, Purpose::Tell, &[state], bcx);
        bcx.send(to, &request.into());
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

        match (states.purpose, states.iter().next()) {
            (RECEIPT, Some(receipt)) => {
                self.check_off(&receipt, peers, cx);
                self.on_remainder(from, &receipt, peers, cx);
            }
            (RECEIPT, None) => {
                if hand_over.leavers.insert(from) {
                    for _ in 0..OFFERS_PER_DECLINE {
                        self.offer_epochs(peers, cx);
                    }
                }
            }
            (Purpose::Answer(OFFER_AGE), _) => {
                for state in states.iter() {
                    self.check_off(&state, peers, cx);
                }
            }
            (Purpose::Tell | Purpose::Ask | Purpose::Answer(_), _) => return false,
        }
        true
    }

    /// Removes the messages that a member has confirmed. A completed epoch makes room for the next offer.
    fn check_off(&mut self, receipt: &State, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let epoch = (receipt.origin, receipt.epoch);
        if self.unconfirmed.get(epoch).is_none() {
            return;
        }

        for run in cached_runs(receipt) {
            self.unconfirmed.remove(run);
        }

        let next = self.unconfirmed.epochs().nth(OFFERED_EPOCHS_MAX - 1);
        if let Some(next) = next.filter(|_| self.unconfirmed.get(epoch).is_none()) {
            self.offer(next, peers, cx);
        }
    }

    /// Waits for the sender of a receipt if it will fetch the remaining messages. Otherwise asks other members.
    fn on_remainder(&mut self, from: NodeId, receipt: &State, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let epoch = (receipt.origin, receipt.epoch);
        let (Some(hand_over), Some(remainder)) = (&mut self.hand_over, self.unconfirmed.span(epoch)) else {
            return;
        };

        let offer = hand_over.offers.entry(epoch).or_default();
        if remainder.last > receipt.before {
            offer.partner = Some(from);
        } else if offer.declined.insert(from) {
            offer.partner.take_if(|partner| *partner == from);
            for _ in 0..OFFERS_PER_DECLINE {
                self.offer(epoch, peers, cx);
            }
        }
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

/// Returns whether all other members are hidden or Down. They may still run, and be owed the messages.
fn is_isolated(peers: Peers<'_>) -> bool {
    peers.receivers().next().is_none() && (peers.others() > 0 || peers.lists_any(&[MemberState::Down]))
}

/// Returns the messages that the sender of a receipt can pass on.
fn cached_runs(receipt: &State) -> Vec<Run> {
    let first = receipt.low.max(receipt.from);
    let last = receipt.highest_covered();
    let mut cached = Ranges::default();
    if receipt.low > 0 && first <= last {
        cached.add(first, last);
    }

    for (first, last) in &receipt.gaps {
        cached.remove(*first, *last);
    }
    let State { origin, epoch, .. } = *receipt;
    cached.as_slice().iter().map(|&(first, last)| Run { origin, epoch, first, last }).collect()
}
