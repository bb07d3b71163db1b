//! Fast path for probes in the steady state.
//!
//! Nearly all datagrams are pings, or acks with table roots, whose header matches the sender's entry and
//! whose roots match the local tables. Such a datagram carries no new information, so it skips the checks for
//! updates to apply or send. Any other datagram takes the general path, which would give the same result for
//! these.

use core::net::SocketAddr;

use super::{Membership, Source};
use crate::api::boot::Phase;
use crate::context::Ctx;
use crate::reconcile::MEMBERS;
use crate::wire::{Ack, Header, LoneProbe, Trust};

impl Membership {
    /// Whether a datagram brings only this probe. If so, its sender is heard, and else nothing changes.
    pub(crate) fn hears_settled(
        &mut self,
        header: &Header,
        probe: &LoneProbe,
        from: SocketAddr,
        cx: &Ctx<'_>,
    ) -> bool {
        let members = &mut self.members;
        members.phase == Phase::Running
            && members.root() == probe.roots[usize::from(MEMBERS)]
            && members.sync.rests()
            && self.contacts.joined
            && header.sender != members.own.id
            && members.table.hear_settled(header, from, cx.now)
    }

    /// Handles such a probe.
    pub(crate) fn on_settled_probe(
        &mut self,
        header: &Header,
        probe: LoneProbe,
        from: SocketAddr,
        cx: &mut Ctx<'_>,
    ) {
        let Self { members, detector, .. } = self;
        members.table.note_agreement();
        if detector.health.on_heard(cx.now) {
            members.extend_suspicions(cx);
        }
        if probe.is_ping {
            let kv = cx.kv.to_answer(probe.kv.is_some());
            let mut datagram = cx.datagram(from, header.sender);
            datagram.push_known(&Ack { seq: probe.seq, roots: Some(probe.roots), kv });
            datagram.send();
            members.note_caller(header.sender);
        } else {
            let (sender, boot, standing) = (header.sender, header.boot, Trust::Validated);
            let source = Source { from, sender, boot, standing, delta: false, answers_join: false };
            self.on_own_ack(&source, probe.seq, cx);
        }
    }
}
