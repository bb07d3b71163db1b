//! Host and link faults: disk failures, full inboxes, late ticks, small MTUs, short pauses and early faults.

use core::time::Duration;

use bruit_core::broadcast::PersistSeen;

use super::ExtraFaultsBuilder;
use crate::base::Index;
use crate::kernel::{Memory, Op, Release};
use crate::network::{InFlight, Link, PairLink, Partition};

impl ExtraFaultsBuilder {
    /// Makes disks fail all writes for a while. Enables `persist_seen`, so that there are writes to fail.
    pub(super) fn disk_failures(&mut self) {
        if self.plan.broadcast.persist_seen == PersistSeen::Never {
            let interval = self.millis(100, 2_000);
            let settings = [PersistSeen::BeforeDelivery, PersistSeen::Every(interval)];
            self.plan.broadcast.persist_seen = settings[self.random().position(2)];
        }

        for _ in 0..self.number(1, 3) {
            let lasts = self.millis(1_000, 15_000);
            let Some((node, at)) = self.builder.reserve_any(lasts) else { continue };
            self.act(at, Op::Disk { node, fails: true });
            self.act(at + lasts, Op::Disk { node, fails: false });

            let sent_at = at + lasts / 3;
            self.broadcast(sent_at, node, 100);
            if self.random().chance(300_000) {
                let crash = at + lasts / 2;
                let downtime = self.millis(1, 400);
                self.act(crash, Op::Crash { node });
                self.act(crash + downtime, Op::Restart { node, memory: Memory::Disk });
            }
        }
    }

    fn broadcast(&mut self, at: Duration, node: Index, bytes: u32) {
        let topic = String::new();
        let text = None;
        let report = None;
        self.act(at, Op::Broadcast { node, topic, text, bytes, count: 1, report });
    }

    pub(super) fn short_pause(&mut self) {
        let lasts = Duration::from_millis(200);
        let Some((node, at)) = self.builder.reserve_any(lasts) else { return };
        self.act(at, Op::Pause { node });
        self.act(at + lasts, Op::Resume { node, release: Release::InboxFirst });
    }

    /// Adds a crash, a pause and a partition in the first seconds.
    pub(super) fn early_faults(&mut self) {
        let mut nodes: Vec<Index> = (0..self.plan.nodes).map(Index).collect();
        self.random().shuffle(&mut nodes);
        let times = [0, 1, 2].map(|_| (self.millis(10, 1_500), self.millis(100, 1_500)));
        let [(crash, down), (pause, paused), (cut, isolated)] = times;

        if self.builder.reserve(nodes[0], crash, crash + down) {
            self.act(crash, Op::Crash { node: nodes[0] });
            self.act(crash + down, Op::Restart { node: nodes[0], memory: Memory::Disk });
        }

        if self.builder.reserve(nodes[1], pause, pause + paused) {
            self.act(pause, Op::Pause { node: nodes[1] });
            self.act(pause + paused, Op::Resume { node: nodes[1], release: Release::Random });
        }

        let shape = Partition::Isolate { nodes: vec![nodes[2 % nodes.len()]] };
        self.add_partition(cut, shape, isolated);
    }

    fn add_partition(&mut self, at: Duration, cut: Partition, lasts: Duration) {
        let in_flight = InFlight::Drop;
        let lasts = Some(lasts);
        self.act(at, Op::Partition { cut, in_flight, flap: None, lasts, gray: None });
    }

    pub(super) fn repeated_partitions(&mut self) {
        for _ in 0..self.number(1, 3) {
            let mut nodes: Vec<Index> = (0..self.plan.nodes).map(Index).collect();
            self.random().shuffle(&mut nodes);
            let groups = self.number(2, 3).min(self.plan.nodes - 1);
            let size = nodes.len() / (groups as usize + 1);
            let groups = nodes.chunks(size.max(1)).take(groups as usize).map(<[Index]>::to_vec);
            let groups = groups.collect();
            let lasts = self.millis(3_000, 15_000);
            let at = self.builder.random_start(lasts);
            self.add_partition(at, Partition::Split { groups }, lasts);
        }
    }

    pub(super) fn long_late_ticks(&mut self) {
        for _ in 0..self.number(1, 2) {
            // Apply the fault early, so that it has time to take effect.
            let node = self.builder.node();
            let at = self.millis(1_500, 4_000);
            let by = self.millis(500, 3_000);
            self.act(at, Op::LateTicks { node, by });
        }
    }

    /// Lowers the MTU of all links, or of one member's links, below the size of a fragment.
    pub(super) fn small_mtus(&mut self) {
        let mtu = self.number(500, 1_000);
        let all = self.random().chance(500_000);
        if all {
            self.plan.network.link.mtu = mtu;
        } else {
            let link = Link { mtu, ..self.plan.network.link.clone() };
            let narrow = self.builder.node();
            for other in (0..self.plan.nodes).map(Index).filter(|other| *other != narrow) {
                for (from, to) in [(narrow, other), (other, narrow)] {
                    self.plan.network.links.push(PairLink { from, to, link: link.clone() });
                }
            }
        }

        for _ in 0..3 {
            let node = self.builder.node();
            let at = self.builder.random_start(Duration::from_secs(2));
            let bytes = self.number(2_000, 6_000);
            self.broadcast(at, node, bytes);
        }
    }

    /// A member with a small inbox is paused while others broadcast.
    pub(super) fn full_inboxes(&mut self) {
        let lasts = self.millis(4_000, 9_000);
        let Some((node, at)) = self.builder.reserve_any(lasts) else { return };
        let bytes = self.number(150, 1_000);
        let others = self.plan.nodes - 1;

        self.act(at, Op::Inbox { node, bytes });
        self.act(at + Duration::from_millis(1), Op::Pause { node });
        for step in 1..4 {
            let other = Index((node.0 + self.number(1, others)) % self.plan.nodes);
            self.broadcast(at + lasts * step / 4, other, 1_500);
        }
        self.act(at + lasts, Op::Resume { node, release: Release::Random });
    }
}
