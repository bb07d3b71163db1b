//! The first datagram from another process of the cluster since this node started (rules A2b and C4).

use core::time::Duration;

use crate::api::boot::Phase;
use crate::base::id::Incarnation;
use crate::context::{Ctx, Signal};
use crate::membership::Membership;
use crate::wire::{Datagram, JoinEcho, Message, NameState, Swim};

impl Membership {
    /// Detects the first contact. Must be called before the datagram is handled.
    #[inline]
    pub(crate) fn note_contact(&mut self, datagram: &Datagram<'_>, cx: &mut Ctx<'_>) {
        if !self.contacts.has_contact {
            self.on_datagram_while_alone(datagram, cx);
        }
    }

    #[cold]
    fn on_datagram_while_alone(&mut self, datagram: &Datagram<'_>, cx: &mut Ctx<'_>) {
        let (header, own) = (&datagram.header, &self.members.own);
        // A node receives its own Joins through a multicast group, or if it is among its seeds.
        if (header.sender, header.boot) == (own.id, own.boot()) {
            return;
        }
        self.contacts.has_contact = true;
        cx.signals.push(Signal::FirstContact);
        self.fix_rank(datagram, cx);
    }

    /// Fixes the rank of a process that has been alone. The incarnation stays: so far the record has travelled only
    /// in Joins without a cookie, of which no receiver keeps anything (rule B10).
    fn fix_rank(&mut self, datagram: &Datagram<'_>, cx: &mut Ctx<'_>) {
        // A replayed datagram names no incarnation, and must not change the member table (rule F5). The rank is
        // fixed as it is, because the response may publish it.
        let may_be_replay = cx.link.seal.is_some() && datagram.header.incarnation == Incarnation::NONE;
        if may_be_replay && self.members.phase == Phase::Running {
            self.members.own.identity.meet(Duration::ZERO, None);
            return;
        }
        let holder = self.seniority_of_holder(datagram);
        let has_changed = self.members.own.identity.meet(cx.now.since(self.name.created), holder);
        if has_changed && self.members.phase == Phase::Running {
            self.members.hold_own_record(cx);
        }
    }

    /// Returns the seniority of another live process with the local id, if the datagram is a JoinEcho that names one.
    fn seniority_of_holder(&self, datagram: &Datagram<'_>) -> Option<u64> {
        let mut messages = datagram.messages;
        let Ok(Message::Swim(Swim::JoinEcho(JoinEcho { name: NameState::Held(holder), .. }))) =
            messages.next()?
        else {
            return None;
        };
        let is_other = holder.boot != 0 && holder.addr != self.members.own.addr;
        (is_other && holder.state.is_live()).then_some(holder.seniority)
    }
}
