//! Messages to one member, and their way through another member when the direct link fails (rule B24).

use super::Peers;
use super::table::Entry;
use crate::base::rng::Rng;
use crate::context::{Ctx, ReturnPath};
use crate::reconcile::Partner;
use crate::wire::{Forward, Forwarded, Forwarding, Message, forwardable};

/// Whether the receiver has responded to the previous message of this kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    First,
    Retry,
}

impl Attempt {
    pub(crate) const fn retry_if(is_unanswered: bool) -> Self {
        if is_unanswered { Self::Retry } else { Self::First }
    }
}

impl Peers<'_> {
    /// Sends a message directly, and also through another member if the direct link is in doubt. The direct
    /// copy is always sent, because members of earlier releases neither forward nor read envelopes.
    pub(crate) fn send(
        self,
        to: Partner,
        message: &Message<'_>,
        attempt: Attempt,
        rng: &mut Rng,
        cx: &mut Ctx<'_>,
    ) {
        cx.send(to.addr, to.id, message);
        if cx.forwarded.is_some_and(|path| path.sender == to.id) {
            return;
        }
        // The probes know one member that reaches others. It may not reach this one, or not forward.
        let bridge = self.bridge_to(to.id).and_then(|id| Some(Partner { id, addr: self.receiver(id)? }));
        let is_other =
            |id| id != to.id && bridge.is_none_or(|bridge| bridge.id != id) && self.is_responsive(id);
        let random = (attempt == Attempt::Retry).then(|| self.partner(rng, is_other)).flatten();
        for forwarder in bridge.into_iter().chain(random) {
            cx.send_through(forwarder.addr, forwarder.id, to.id, message);
        }
    }

    /// Handles an envelope from the process `boot` of a member. Returns the message in it, with its original
    /// sender, if it is for this node. `cx.forwarded` is set then, and the caller must clear it.
    pub(crate) fn on_envelope<'m>(
        self,
        (from, boot): (Partner, u64),
        envelope: Forwarding<'m>,
        cx: &mut Ctx<'_>,
    ) -> Option<(Partner, Message<'m>)> {
        let (Forwarding::Forward(Forward { message: bytes, .. })
        | Forwarding::Forwarded(Forwarded { message: bytes, .. })) = envelope;
        let Some(message) = forwardable(bytes) else {
            cx.stats.dropped_invalid += 1;
            return None;
        };
        match envelope {
            Forwarding::Forward(Forward { to, .. }) => {
                let addr = self.receiver(to).filter(|_| self.is_in_group())?;
                cx.send(addr, to, &Forwarded { from: from.id, boot, message: bytes }.into());
                None
            }
            Forwarding::Forwarded(Forwarded { from: sender, boot, .. }) => {
                let members = &self.membership.members;
                // The same test as for a direct message: the sender must be the current process of a live member.
                let is_current = |entry: &Entry<'_>| entry.is_live() && entry.boot() == Some(boot);
                let entry = members.table.get(sender).filter(is_current).filter(|_| sender != members.own.id);
                let Some(addr) = entry.and_then(Entry::reached_at) else {
                    cx.stats.ignored_unknown_sender += 1;
                    return None;
                };
                cx.forwarded = Some(ReturnPath { sender, forwarder: from.id, forwarder_addr: from.addr });
                Some((Partner { id: sender, addr }, message))
            }
        }
    }
}
