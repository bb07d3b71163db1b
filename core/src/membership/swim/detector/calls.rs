//! Calls: pings on every known path to a member, whose acks show which paths work now (rules J9 and J10).

use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::base::id::{NodeId, is_multicast_or_broadcast, is_reachable};
use crate::membership::swim::table::Entry;
use crate::membership::swim::{Detector, Membership, send};
use crate::transport::context::{Ctx, Signal};
use crate::wire::{Ping, PingReq};

/// The number of members that pass a call on. Each repetition picks others.
const HELPERS: usize = 3;

impl Membership {
    /// Reserves the sequence numbers for a series of `count` calls, and returns the first.
    pub(crate) fn begin_calls(&mut self, count: u8) -> u32 {
        self.detector.prober.next_seqs(count)
    }

    /// Pings a member directly, through `witness` and through random members, even if it is Down or has no
    /// record. For a lease from now, each ack raises a `CallAnswered` signal.
    pub(crate) fn call(&mut self, id: NodeId, seq: u32, witness: NodeId, cx: &mut Ctx<'_>) {
        self.detector.prober.reports_acks_until = cx.now + cx.config.election.lease;

        let ping = Ping { seq, roots: self.members.roots(cx), kv: cx.kv.for_ping() };
        for addr in self.possible_addrs(id) {
            send(addr, id, &[ping.into()], cx);
        }

        // A helper passes a relayed request on to no second helper, which would hide a part of the path.
        let request = PingReq { seq, target: id, calls: false, relayed: true };
        let random = self.members.choose(HELPERS, id).into_iter().filter(|helper| *helper != witness);
        for helper in random.chain((witness != id).then_some(witness)) {
            if let Some(addr) = self.peers().receiver(helper) {
                send(addr, helper, &[request.into()], cx);
            }
        }
    }

    /// Returns a member's recorded and remembered addresses, and the seeds at which no live member is known.
    fn possible_addrs(&self, id: NodeId) -> Vec<SocketAddr> {
        let table = &self.members.table;
        let is_vacant = |addr: &SocketAddr| table.live_entries().all(|entry| entry.addr() != Some(*addr));
        let seeds = self
            .join_targets
            .others(self.members.local.configured_addr())
            .map(|seed| seed.addr)
            .filter(is_vacant);
        let known = table.get(id).and_then(Entry::send_addr).into_iter().chain(self.hints.addr_of(id));

        let mut addrs = Vec::new();
        for addr in known.chain(seeds) {
            if is_reachable(addr) && !is_multicast_or_broadcast(addr.ip()) && !addrs.contains(&addr) {
                addrs.push(addr);
            }
        }
        addrs
    }
}

impl Detector {
    pub(super) fn report_ack(&self, author: NodeId, seq: u32, helper: Option<NodeId>, cx: &mut Ctx<'_>) {
        if cx.now < self.prober.reports_acks_until {
            cx.signals.push(Signal::CallAnswered { author, seq, helper });
        }
    }
}
