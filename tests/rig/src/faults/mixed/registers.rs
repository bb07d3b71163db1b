//! The register workload of a mixed plan, and the operator who recovers the registers.

use core::time::Duration;

use bruit_core::Command;
use bruit_core::registers::RegisterRequest;
use serde_json::json;

use super::{Builder, WARM_UP};
use crate::base::{Index, Purpose, Random};
use crate::kernel::{FenceSource, Memory, Op, RegisterAction};

/// There are few keys, so that requests contend for them.
const KEYS: u32 = 6;
/// The number of concurrent request streams that span the whole plan, and the length of each.
const STREAMS: u32 = 3;
const REQUESTS_PER_STREAM: u32 = 60;
/// The number of faults that coincide with a burst of requests, and the length of each burst.
const BURSTS: u32 = 8;
const REQUESTS_PER_BURST: u32 = 12;
/// The number of further keys, each of which is written only once.
const WRITE_ONCE_KEYS: u32 = 5;
/// The writes of each member in a flood, which together need several rounds of the usual size.
const FLOOD_WRITES: u32 = 24;

impl Builder {
    /// Adds register requests to most plans with leases. The other plans show that unused registers are
    /// silent.
    ///
    /// This step switches to a separate random stream, to keep the rest of the plan unchanged.
    pub(super) fn registers(&mut self) {
        self.random = Random::of(self.plan.seed, Purpose::Mixed, 3);
        let has_requests = self.plan.acts.iter().any(|act| matches!(act.op, Op::Register { .. }));
        if !self.has_leases() || !self.random.chance(850_000) && !has_requests {
            return;
        }
        self.register_settings();

        let fences = self.fence_sources();
        let until = self.plan.safety + self.lease() * 12;
        let period = self.duration((until - WARM_UP) / REQUESTS_PER_STREAM, until / REQUESTS_PER_STREAM);
        for _ in 0..STREAMS {
            let at = WARM_UP + self.duration(Duration::ZERO, Duration::from_millis(30));
            let ops = self.register_requests(20, &fences);
            self.act(at, Op::Every { period, until, ops });
        }
        self.register_bursts(&fences);
        for _ in 0..WRITE_ONCE_KEYS {
            let at = self.duration(WARM_UP, self.plan.safety * 2 / 3);
            let node = self.node();
            self.write_once(at, node);
        }

        // The operator gives up missing replicas only after the faults have healed.
        let period = self.lease() * 2;
        let ops = [false, true, true, true].map(|force| Op::RecoverRegisters { force });
        let healing = self.plan.safety - Duration::from_millis(1);
        self.act(WARM_UP, Op::Every { period, until: healing, ops: ops[..1].to_vec() });
        self.act(healing, Op::Every { period, until, ops: ops.to_vec() });
        self.large_requests_and_watches(&fences, until);
    }

    /// Adds writes of several keys, long values, bounded lists and watches to half of the plans with registers.
    fn large_requests_and_watches(&mut self, fences: &[(Index, FenceSource)], until: Duration) {
        self.random = Random::of(self.plan.seed, Purpose::Mixed, 40);
        if !self.random.chance(500_000) {
            return;
        }

        let mut ops = self.register_requests(20, fences);
        for op in &mut ops {
            let Op::Register { action, bytes, .. } = op else { continue };
            if *action == RegisterAction::List {
                *action = if self.random.chance(500_000) {
                    RegisterAction::ListFirst
                } else {
                    RegisterAction::ListAfter
                };
            } else if *action == RegisterAction::Delete && self.random.chance(500_000) {
                *action = if self.random.chance(500_000) {
                    RegisterAction::Replace
                } else {
                    RegisterAction::Create
                };
            } else if *action == RegisterAction::Put && self.random.chance(700_000) {
                *action = RegisterAction::Write;
            }
            if *bytes > 100 {
                *bytes = self.number(900, 1_500) << self.number(0, 3);
            }
        }
        self.act(WARM_UP, Op::Every { period: (until - WARM_UP) / REQUESTS_PER_STREAM, until, ops });

        // A restarted member watches again. A command renews the snapshot, so one watch gets it rarely.
        for (prefix, leases) in [("r", 3), ("r1", 3), ("r2", 11)] {
            let node = self.node();
            let watch = Op::Command { node, command: Command::WatchRegisters(prefix.to_owned()) };
            self.act(WARM_UP, Op::Every { period: self.lease() * leases, until, ops: vec![watch] });
        }
    }

    /// Writes a key that no other request changes, so that its value must stay on the disks (check CR5).
    pub(super) fn write_once(&mut self, at: Duration, node: Index) {
        let key = format!("once{}", self.plan.acts.len());
        let action = RegisterAction::Put;
        self.act(at, Op::Register { node, action, key, bytes: 24, if_unchanged: false, fence: None });
    }

    /// Adds a burst of writes to one key with short timeouts, if the plan uses registers.
    pub(super) fn impatient_writes(&mut self) {
        self.random = Random::of(self.plan.seed, Purpose::Mixed, 11);
        let Some(first) = self.plan.acts.iter().find(|act| matches!(act.op, Op::Register { .. })) else {
            return;
        };

        // The read after the longest timeout must precede the healing.
        let latest = self.plan.safety.saturating_sub(Duration::from_millis((1 << 10) + 2));
        let at = self.duration(first.at, self.plan.safety.max(first.at)).min(latest);
        let node = self.node();
        for number in 0..self.number(0, 8) {
            let request = RegisterRequest::put("impatient", number.to_string());
            let within = Duration::from_millis(1 << self.number(0, 10));
            self.act(at, Op::Command { node, command: Command::RegisterWithin { request, within } });

            // This read must settle the write, even if that has ended as unknown (check CR1).
            let read = Command::Register(RegisterRequest::get("impatient"));
            self.act(at + within + Duration::from_millis(1), Op::Command { node, command: read });
        }
    }

    /// Adds a flood of long writes to some plans with registers, so that a fault hits enlarged rounds.
    pub(super) fn register_flood(&mut self) {
        self.random = Random::of(self.plan.seed, Purpose::Mixed, 13);
        let has_requests = self.plan.acts.iter().any(|act| matches!(act.op, Op::Register { .. }));
        let faults = self.times_of_faults();
        if !has_requests || faults.is_empty() || !self.random.chance(300_000) {
            return;
        }

        let fault = faults[self.random.position(faults.len())];
        let at = fault - Duration::from_millis(1 << self.number(2, 9));
        for writer in 0..4 {
            let node = self.node();
            for number in 0..FLOOD_WRITES {
                let key = format!("flood{writer}/{number}");
                let action = RegisterAction::Put;
                self.act(
                    at,
                    Op::Register { node, action, key, bytes: 900, if_unchanged: false, fence: None },
                );
            }
        }
    }

    fn register_settings(&mut self) {
        // A trusted disk that is restored from a backup may lose acknowledged writes.
        let restores =
            |op: &Op| matches!(op, Op::Restart { memory: Memory::StaleDisk | Memory::SavedDisk, .. });
        if self.random.chance(250_000) || self.plan.acts.iter().any(|act| restores(&act.op)) {
            self.set("registers.trust_disk", json!(false));
        }

        if self.random.chance(200_000) {
            let quota = self.number(500, 2_500);
            self.set("registers.quota_bytes", json!(quota));
        }
    }

    /// Returns the members that may get a fencing token in this plan, each with the source of the token.
    fn fence_sources(&self) -> Vec<(Index, FenceSource)> {
        let members = || (0..self.plan.nodes.min(7)).map(Index);
        let mut sources: Vec<_> = members().map(|node| (node, FenceSource::Leader)).collect();

        for op in self.plan.acts.iter().flat_map(|act| act.op.flatten()) {
            if let Op::ToggleLock { node, name, .. } = op {
                // The lock of the sustained load changes hands most often, so it yields most stale tokens.
                let weight = if name == "shared" { 6 } else { 1 };
                sources.extend(vec![(*node, FenceSource::Lock(name.clone())); weight]);
            } else if let Op::OpenShards { name, .. } = op {
                sources.extend(members().map(|node| (node, FenceSource::Shard(name.clone()))));
            }
        }
        sources
    }

    /// Returns the times of the faults that can interrupt a round.
    fn times_of_faults(&self) -> Vec<Duration> {
        let is_fault = |op: &Op| {
            matches!(op, Op::Crash { .. } | Op::Partition { .. } | Op::Leave { .. } | Op::AwaitLeader { .. })
                || op.leader_fault_duration().is_some()
        };
        self.plan.acts.iter().filter(|act| act.at > WARM_UP && is_fault(&act.op)).map(|act| act.at).collect()
    }

    /// Starts bursts just before some faults, so that those faults hit requests in flight.
    fn register_bursts(&mut self, fences: &[(Index, FenceSource)]) {
        let mut times = self.times_of_faults();
        for _ in 0..times.len().min(BURSTS as usize) {
            let fault = times.swap_remove(self.random.position(times.len()));
            let period = self.duration(Duration::from_millis(1), Duration::from_millis(12));
            let at = fault - period * self.number(REQUESTS_PER_BURST / 2, REQUESTS_PER_BURST);
            let ops = self.register_requests(REQUESTS_PER_BURST, fences);
            self.act(at, Op::Every { period, until: at + period * REQUESTS_PER_BURST, ops });
        }
    }

    /// Generates pairs of requests, in which one member reads a key and then writes it.
    fn register_requests(&mut self, count: u32, fences: &[(Index, FenceSource)]) -> Vec<Op> {
        let mut ops = Vec::new();
        for _ in 0..count / 2 {
            let (holder, source) = fences[self.random.position(fences.len())].clone();
            let fence = self.random.chance(500_000).then_some(source);
            let node = if fence.is_some() { holder } else { self.node() };
            let key = format!("r{}", self.number(1, KEYS));
            let request = |action, key: &str, bytes, if_unchanged| Op::Register {
                node,
                action,
                key: key.to_owned(),
                bytes,
                if_unchanged,
                fence: fence.clone(),
            };

            ops.push(match self.random.below(4) {
                0 => request(RegisterAction::List, "r", 0, false),
                _ => request(RegisterAction::Get, &key, 0, false),
            });

            // Two large values make a list exceed one datagram.
            let if_unchanged = self.random.chance(400_000);
            ops.push(match self.random.below(6) {
                0 => request(RegisterAction::Delete, &key, 0, if_unchanged),
                1 | 2 => request(RegisterAction::Put, &key, self.number(600, 1_100).min(958), if_unchanged),
                _ => request(RegisterAction::Put, &key, self.number(24, 100), if_unchanged),
            });
        }
        ops
    }
}
