//! The first datagram from another process of the cluster since this node started (rule C4).

use crate::context::{Ctx, Signal};
use crate::membership::Membership;
use crate::wire::Datagram;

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
    }
}
