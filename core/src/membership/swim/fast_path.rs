//! Fast path for probes in the steady state.
//!
//! Nearly all datagrams are pings, or acks with table roots, whose header matches the sender's entry and
//! whose roots match the local tables. Such a datagram carries no new information, so it skips the checks for
//! updates to apply or send. Any other datagram takes the general path, which would give the same result for
//! these.

use core::net::SocketAddr;

use super::{Membership, Source};
use crate::api::boot::Phase;
use crate::transport::context::Ctx;
use crate::transport::reconcile::MEMBERS;
use crate::wire::{Ack, Header, LoneProbe, Trust};

impl Membership {
    /// Returns whether a probe qualifies for the fast path. If it does, this updates the sender's last-heard
    /// time; otherwise it has no effect.
    pub(crate) fn try_fast_path(
        &mut self,
        header: &Header,
        probe: &LoneProbe,
        from: SocketAddr,
        cx: &Ctx<'_>,
    ) -> bool {
        let members = &mut self.members;
        members.phase == Phase::Running
            && members.root() == probe.roots[usize::from(MEMBERS)]
            && members.sync.is_idle()
            && self.join_targets.joined
            && header.sender != members.local.id
            && members.table.touch_if_steady(header, from, cx.now)
    }

    /// Handles a probe that qualifies for the fast path.
    pub(crate) fn on_fast_path_probe(
        &mut self,
        header: &Header,
        probe: LoneProbe,
        from: SocketAddr,
        cx: &mut Ctx<'_>,
    ) {
        let Self { members, detector, .. } = self;
        members.table.note_root_hash_match();
        if detector.health.on_received(cx.now) {
            members.extend_suspicions(cx);
        }

        if probe.is_ping {
            let kv = cx.kv.for_ack(probe.kv.is_some());
            let mut datagram = cx.datagram(from, header.sender);
            datagram.push_typed(&Ack { seq: probe.seq, roots: Some(probe.roots), kv });
            datagram.send();
            members.note_pinger(header.sender);
        } else {
            let source = Source {
                from,
                sender: header.sender,
                boot: header.boot,
                trust: Trust::Validated,
                delta: false,
                answers_join: false,
                is_revived: false,
            };
            self.on_ack_with_roots(&source, probe.seq, cx);
        }
    }
}
