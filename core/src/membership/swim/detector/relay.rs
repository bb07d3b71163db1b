//! Indirect probes that this node performs as a helper (SWIM §3.1), and the nacks that prove that the helper
//! is reachable (Lifeguard §IV-A; rule B17).

use alloc::collections::VecDeque;
use core::time::Duration;

use serde::Serialize;

use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::base::limits::RELAYS_MAX;
use crate::base::time::Time;
use crate::membership::swim::table::Entry;
use crate::membership::swim::{Detector, Members, Source, Timer, send};
use crate::transport::context::Ctx;
use crate::transport::reconcile::Peer;
use crate::wire::{Nack, PingReq, RelayedAck};

/// The pending relayed pings, oldest first.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct Relays {
    pending: VecDeque<Relay>,
}

/// A ping that this node sends on behalf of another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Relay {
    /// The sequence number of the ping to the target.
    seq: u32,
    target: NodeId,
    requester: Peer,
    /// The sequence number of the requester's ping-req.
    requester_seq: u32,
    /// The time at which to send the nack or, once `nacked` is set, to drop this relay.
    due: Time,
    nacked: bool,
}

impl Relays {
    /// The time at which the next relay is due.
    fn next_due(&self) -> Option<Time> {
        self.pending.iter().map(|relay| relay.due).min()
    }

    /// Removes and returns the relay that an ack matches.
    fn take_acked(&mut self, seq: u32, target: NodeId) -> Option<Relay> {
        let index = self.pending.iter().position(|relay| (relay.seq, relay.target) == (seq, target))?;
        self.pending.remove(index)
    }

    /// Calls `nack` with the requester and its sequence number for each relay that has timed out, and keeps
    /// the relay until `forget_at` in case of a late ack. Drops expired relays.
    fn on_due(&mut self, now: Time, forget_at: Time, mut nack: impl FnMut(Peer, u32)) {
        self.pending.retain(|relay| !relay.nacked || relay.due > now);
        for relay in self.pending.iter_mut().filter(|relay| relay.due <= now) {
            relay.nacked = true;
            relay.due = forget_at;
            nack(relay.requester, relay.requester_seq);
        }
    }
}

/// The minimum interval between `NotReachedBy` notices.
const NOTICE_INTERVAL: Duration = Duration::from_secs(600);

impl Detector {
    /// Pings the target of a ping-req on behalf of the requester, at the address in the local table.
    pub(in crate::membership::swim) fn on_ping_req(
        &mut self,
        members: &mut Members,
        source: &Source,
        request: PingReq,
        cx: &mut Ctx<'_>,
    ) {
        let PingReq { seq: requester_seq, target, calls, relayed } = request;

        // Sequence number 0 marks a reverse request: `target` cannot reach this node and asks to be pinged.
        if requester_seq == 0 {
            self.remember_intermediary(members, source.sender, target);
            if cx.now >= self.prober.next_notice_at {
                self.prober.next_notice_at = cx.now + NOTICE_INTERVAL;
                cx.out.notify(Notice::NotReachedBy { id: target });
            }
        }

        if self.prober.relays.pending.len() >= RELAYS_MAX {
            cx.stats.ignored_relays_full += 1;
            return;
        }

        let seq = self.prober.next_seq();
        let due = cx.now + cx.config.membership.probe_timeout * 4 / 5;
        let relay = Relay { seq, target, requester: source.peer(), requester_seq, due, nacked: false };
        self.prober.relays.pending.push_back(relay);
        self.arm_relays(members, cx);

        members.ping_member(target, seq, cx);
        if !relayed && requester_seq != 0 {
            self.ping_via_intermediary(members, target, seq, true, cx);
        }
        if calls && let Some(to) = members.table.get(target).and_then(Entry::send_addr) {
            let reverse_request = PingReq { seq: 0, target: source.sender, calls: false, relayed: true };
            send(to, target, &[reverse_request.into()], cx);
        }
    }

    fn arm_relays(&self, members: &mut Members, cx: &Ctx<'_>) {
        match self.prober.relays.next_due() {
            Some(due) => members.deadlines.arm(Timer::Relay, due, cx.now),
            None => members.deadlines.cancel(Timer::Relay),
        }
    }

    /// Sends a nack for each relayed ping that has timed out, and drops the relays that were nacked one probe
    /// interval ago.
    pub(in crate::membership::swim) fn on_relay_due(&mut self, members: &mut Members, cx: &mut Ctx<'_>) {
        let now = cx.now;
        // While acks are delayed, the target's ack may arrive after the normal interval (rule B27).
        let forget_at = cx.now + cx.config.membership.probe_interval * cx.backoff;
        self.prober.relays.on_due(now, forget_at, |requester, seq| {
            send(requester.addr, requester.id, &[Nack { seq }.into()], cx);
        });
        self.arm_relays(members, cx);
    }

    /// Relays a target's ack to the requester. `via` is the member that relayed the ack to this node, if any.
    pub(in crate::membership::swim) fn relay_ack(
        &mut self,
        members: &mut Members,
        author: NodeId,
        seq: u32,
        via: NodeId,
        cx: &mut Ctx<'_>,
    ) {
        let Some(relay) = self.prober.relays.take_acked(seq, author) else { return };
        self.arm_relays(members, cx);

        // A relayed ack needs the target's incarnation, which is available only for a known member.
        let Some(incarnation) = members.table.get(author).map(Entry::incarnation) else { return };
        let ack = RelayedAck { seq: relay.requester_seq, author, incarnation, via };
        send(relay.requester.addr, relay.requester.id, &[ack.into()], cx);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::vec::Vec;

    #[test]
    fn relayed_ping_still_accepts_a_late_ack_after_its_nack() {
        let requester = Peer { id: NodeId(1), addr: "10.0.0.1:7".parse().expect("an address") };
        let at = Time::from_millis;
        let relay =
            Relay { seq: 5, target: NodeId(2), requester, requester_seq: 9, due: at(80), nacked: false };
        let mut relays = Relays { pending: [relay, Relay { seq: 6, ..relay }].into() };
        let mut nacks = |now, forget_at| {
            let mut nacks = Vec::new();
            relays.on_due(at(now), at(forget_at), |requester, seq| nacks.push((requester.id, seq)));
            nacks
        };

        assert_eq!(nacks(79, 1_079), []);
        assert_eq!(nacks(80, 1_080), [(NodeId(1), 9), (NodeId(1), 9)]);
        assert_eq!(nacks(500, 1_500), []);

        assert_eq!(relays.take_acked(5, NodeId(3)), None, "another member has acked");
        assert!(relays.take_acked(5, NodeId(2)).is_some(), "late, but in time for the requester");
        relays.on_due(at(1_080), at(2_080), |_, seq| panic!("{seq} was nacked before"));
        assert_eq!(relays.next_due(), None);
    }
}
