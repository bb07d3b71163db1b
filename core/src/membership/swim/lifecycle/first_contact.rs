//! The first datagram from another process of the cluster since this node started (rules A2b and C4).

use core::time::Duration;

use crate::api::boot::Phase;
use crate::base::id::Incarnation;
use crate::membership::swim::Membership;
use crate::transport::context::{Ctx, Signal};
use crate::wire::{Datagram, JoinEcho, Message, NameState, Swim};

impl Membership {
    /// Detects the first datagram from another process. Must be called before the datagram is handled.
    #[inline]
    pub(crate) fn note_contact(&mut self, datagram: &Datagram<'_>, cx: &mut Ctx<'_>) {
        if !self.join_targets.has_reached_member {
            self.on_datagram_while_alone(datagram, cx);
        }
    }

    #[cold]
    fn on_datagram_while_alone(&mut self, datagram: &Datagram<'_>, cx: &mut Ctx<'_>) {
        let header = &datagram.header;
        let local = &self.members.local;
        // A node receives its own Joins through a multicast group, or if it is among its seeds.
        if (header.sender, header.boot) == (local.id, local.boot()) {
            return;
        }

        self.join_targets.has_reached_member = true;
        cx.signals.push(Signal::FirstDatagram);
        self.finalise_rank(datagram, cx);
    }

    /// Finalises this process's priority in id conflicts (its rank) at its first contact.
    ///
    /// This changes the local record, but needs no new incarnation. No member has stored the old record,
    /// because it was sent only in Joins without a cookie (rule B10).
    fn finalise_rank(&mut self, datagram: &Datagram<'_>, cx: &mut Ctx<'_>) {
        // A replayed datagram has no incarnation, and must not change the member table (rule F5). The rank
        // still becomes final at its current value, because the response may publish it.
        let may_be_replay = cx.link.seal.is_some() && datagram.header.incarnation == Incarnation::NONE;
        if may_be_replay && self.members.phase == Phase::Running {
            self.members.local.identity.on_first_contact(Duration::ZERO, None);
            return;
        }

        let holder = self.seniority_of_holder(datagram);
        let has_changed =
            self.members.local.identity.on_first_contact(cx.now.since(self.id_claim.created), holder);
        if has_changed && self.members.phase == Phase::Running {
            self.members.store_local_record(cx);
        }
    }

    /// If the datagram is a JoinEcho that reports another live process with this node's id, returns that
    /// process's seniority, which decides the id conflict.
    fn seniority_of_holder(&self, datagram: &Datagram<'_>) -> Option<u64> {
        let mut messages = datagram.messages;
        let Ok(Message::Swim(Swim::JoinEcho(JoinEcho { name: NameState::Held(holder), .. }))) =
            messages.next()?
        else {
            return None;
        };

        let is_other = holder.boot != 0 && holder.addr != self.members.local.addr;
        (is_other && holder.state.is_live()).then_some(holder.seniority)
    }
}
