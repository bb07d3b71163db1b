//! The parts of a mixed plan for restarts in quick succession (rules E25 and E28).

use core::time::Duration;

use bruit_core::Command;

use super::{Builder, Focus};
use crate::base::{Index, Purpose, Random};
use crate::kernel::{Memory, Op};
use crate::network::{InFlight, Partition};

/// The number of members that can be voters.
const CANDIDATES_MAX: u32 = 5;
const SHORTEST: Duration = Duration::from_millis(1);

impl Builder {
    /// Adds the restarts. This step has a random stream of its own, to keep the rest of the plan
    /// unchanged.
    pub(super) fn quick_restarts(&mut self, focus: Focus) {
        let main_stream = core::mem::replace(&mut self.random, Random::of(self.plan.seed, Purpose::Mixed, 7));
        if self.random.chance(if focus == Focus::Restarts { 150_000 } else { 500_000 }) {
            self.act(Duration::ZERO, Op::Reboots);
        }

        if focus == Focus::Restarts || self.random.chance(300_000) {
            if self.random.chance(300_000) {
                self.disturb_founding();
            }

            let rounds = if focus == Focus::Restarts { self.number(3, 6) } else { self.number(0, 2) };
            for round in 0..rounds {
                self.restart_round(&format!("restart-{}", round % 2));
            }
        }
        self.random = main_stream;
    }

    fn candidates(&self) -> Vec<Index> {
        (0..self.plan.nodes.min(CANDIDATES_MAX)).map(Index).filter(|node| self.may_crash(*node)).collect()
    }

    /// Restarts one voter while the first leases and locks are granted, and cuts another member off.
    fn disturb_founding(&mut self) {
        let node = Index(self.number(0, 2));
        if !self.may_crash(node) {
            return;
        }

        self.lock_ring("founding", SHORTEST);
        let at = self.duration(SHORTEST, self.lease());
        let memory = if self.random.chance(500_000) { Memory::Amnesia } else { Memory::Disk };
        self.act(at, Op::Crash { node });
        self.act(at + SHORTEST, Op::Restart { node, memory });
        self.isolate_one(at);
    }

    fn isolate_one(&mut self, at: Duration) {
        let cut = Partition::Isolate { nodes: vec![self.node()] };
        let lasts = Some(self.duration(self.lease() / 2, self.lease() * 2));
        self.act(at, Op::Partition { cut, in_flight: InFlight::Drop, flap: None, lasts, gray: None });
    }

    /// Appends a phase in which holders of contended locks stop together or one after another, and start again.
    fn restart_round(&mut self, locks: &str) {
        let lease = self.lease();
        let start = self.plan.safety + lease;
        self.lock_ring(locks, start - lease * 3 / 4);
        if self.random.chance(400_000) {
            let at = start - self.duration(Duration::ZERO, lease / 8);
            self.isolate_one(at);
        }

        let share = if self.random.chance(500_000) { 1_000_000 } else { 500_000 };
        let spread = [Duration::ZERO, lease / 50, lease][self.random.position(3)];
        let longest_stop = if self.random.chance(850_000) { lease / 2 } else { lease * 6 };

        let mut end = start + lease * 2;
        for node in self.candidates() {
            if self.random.chance(share) {
                let stop = start + self.duration(Duration::ZERO, spread);
                end = end.max(self.stop_and_start(node, stop, longest_stop, locks));
            }
        }
        self.plan.safety = end + self.duration(SHORTEST, lease);
    }

    /// Stops a member, usually gracefully, and returns the time of its restart.
    fn stop_and_start(&mut self, node: Index, at: Duration, longest_stop: Duration, locks: &str) -> Duration {
        let lease = self.lease();
        let mut exit = at;
        if self.random.chance(800_000) {
            let within = self.duration(Duration::ZERO, lease / 4);
            self.act(at, Op::Leave { node, within });

            let unlock = at + self.duration(Duration::ZERO, within / 2);
            self.act(unlock, Op::Command { node, command: Command::Unlock(format!("{locks}-{}", node.0)) });
            exit += within + self.duration(SHORTEST, lease / 50);
        }

        let restart = exit + self.duration(longest_stop / 100, longest_stop) + SHORTEST;
        self.act(exit, Op::Crash { node });
        self.act(restart, Op::Restart { node, memory: Memory::Disk });
        restart
    }
}
