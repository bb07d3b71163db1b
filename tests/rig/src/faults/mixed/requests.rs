//! The requests to shards in a mixed plan.

use core::time::Duration;

use super::{Builder, WARM_UP};
use crate::base::{Purpose, Random};
use crate::kernel::Op;
use crate::network::NetworkConfig;

/// The number of concurrent streams that span the whole plan, and the length of each.
const STREAMS: u32 = 2;
const REQUESTS_PER_STREAM: u32 = 80;
/// The number of faults and hand-overs that coincide with a burst of requests.
const BURSTS: usize = 6;
/// The sender gives up one in this many bursts, just after the disturbance.
const CANCELLED_ONE_IN: usize = 3;
/// The longest UDP payload in a packet of 1,500 bytes.
const ETHERNET_PAYLOAD: u16 = 1_472;

impl Builder {
    /// Adds requests to most plans with shards. This step has a random stream of its own, to keep the rest of the
    /// plan unchanged.
    pub(super) fn requests(&mut self) {
        self.random = Random::of(self.plan.seed, Purpose::Mixed, 6);
        let has_shards = self.plan.acts.iter().any(|act| matches!(act.op, Op::OpenShards { .. }));
        if !has_shards || !self.random.chance(850_000) {
            return;
        }

        let until = self.plan.safety + self.lease() * 12;
        for _ in 0..STREAMS {
            let ops = (0..8).map(|_| self.request(1)).collect();
            let period = self.duration((until - WARM_UP) / REQUESTS_PER_STREAM, until / REQUESTS_PER_STREAM);
            self.act(WARM_UP, Op::Every { period, until, ops });
        }

        // A burst queues behind slow work, so that the fault or the hand-over finds requests in every stage.
        let is_disturbance = |op: &Op| {
            matches!(op, Op::Crash { .. } | Op::Partition { .. } | Op::Leave { .. } | Op::Pause { .. })
                || matches!(op, Op::ShardWeight { .. } | Op::HandOver { .. } | Op::AwaitLeader { .. })
        };
        let late = self.plan.acts.iter().rev().filter(|act| act.at > WARM_UP * 2 && is_disturbance(&act.op));
        for (number, at) in late.map(|act| act.at).take(BURSTS).enumerate().collect::<Vec<_>>() {
            let lead = self.duration(Duration::ZERO, Duration::from_millis(100));
            let burst = self.request(24);
            if let Op::ShardRequest { node, .. } = burst
                && number % CANCELLED_ONE_IN == 0
            {
                self.act(at + lead, Op::CancelRequests { node });
            }
            self.act(at - lead, burst);
        }
    }

    /// Changes the MTU of all links in both directions during bursts of long requests (rule J12). It stays above
    /// the ordinary datagrams. This step follows all others, and has a random stream of its own.
    pub(super) fn change_mtus(&mut self) {
        self.random = Random::of(self.plan.seed, Purpose::Mixed, 14);
        let is_stream =
            |op: &Op| matches!(op, Op::Every { ops, .. } if matches!(ops[..], [Op::ShardRequest { .. }, ..]));
        let has_default_mtu = self.config.mtu <= ETHERNET_PAYLOAD;
        if !self.plan.acts.iter().any(|act| is_stream(&act.op))
            || !has_default_mtu
            || !self.random.chance(250_000)
        {
            return;
        }

        let node = self.node();
        let mut at = self.duration(WARM_UP.min(self.plan.safety), self.plan.safety);
        for mtu in [8_972, ETHERNET_PAYLOAD.into(), 65_507] {
            self.act(at, Op::ShardRequest { node, bytes: 65_000, count: 4, within: Duration::from_secs(10) });
            at += self.duration(Duration::from_millis(10), Duration::from_millis(300));

            let mut network = self.network_at(at);
            if at < self.plan.safety && network.link.mtu >= ETHERNET_PAYLOAD.into() {
                network.link.mtu = mtu;
                self.act(at, Op::Network { network });
            }
        }
    }

    fn network_at(&self, at: Duration) -> NetworkConfig {
        let changes = self.plan.acts.iter().filter(|act| act.at <= at).filter_map(|act| {
            if let Op::Network { network } = &act.op { Some((act.at, network)) } else { None }
        });
        changes.max_by_key(|(at, _)| *at).map_or(&self.plan.network, |(_, network)| network).clone()
    }

    fn request(&mut self, count: u32) -> Op {
        let bytes = match self.random.below(20) {
            0 if count == 1 => 65_000,
            0..4 => self.number(900, 3_000),
            _ => self.number(24, 300),
        };
        let within = [1, 10, 10, 40][self.random.position(4)];
        Op::ShardRequest { node: self.node(), bytes, count, within: Duration::from_secs(within) }
    }
}
