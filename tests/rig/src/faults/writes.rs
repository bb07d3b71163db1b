//! Generates the member map writes of a plan. A separate random stream keeps the rest of the plan unchanged.

use core::time::Duration;

use super::Act;
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;

/// Each member's key space is small, so that keys are overwritten often.
const KEY_COUNT: u64 = 12;

struct WritesBuilder {
    random: Random,
    nodes: u32,
    fault_period: Duration,
    acts: Vec<Act>,
}

/// Generates the writes. A third of the plans has none.
pub(super) fn generate(seed: u64, nodes: u32, fault_period: Duration) -> Vec<Act> {
    let mut builder = WritesBuilder {
        random: Random::of(seed, Purpose::Workload, 2),
        nodes,
        fault_period,
        acts: Vec::new(),
    };
    if !builder.random.chance(333_000) {
        let mut patterns = [
            WritesBuilder::add_single_writes,
            WritesBuilder::bursts,
            WritesBuilder::large_values,
            WritesBuilder::add_writes_before_join,
            WritesBuilder::add_writes_before_heal,
        ];
        builder.random.shuffle(&mut patterns);
        let count = 1 + builder.random.position(patterns.len());
        for pattern in &patterns[..count] {
            pattern(&mut builder);
        }
    }
    builder.acts
}

impl WritesBuilder {
    fn number(&mut self, low: u64, high: u64) -> u32 {
        u32::try_from(self.random.between(low, high)).expect("the value is small")
    }

    fn node(&mut self) -> Index {
        Index::new(self.random.position(self.nodes as usize))
    }

    fn random_start(&mut self) -> Duration {
        Duration::from_millis(
            self.random.below(u64::try_from(self.fault_period.as_millis()).expect("a plan lasts minutes")),
        )
    }

    fn write(&mut self, at: Duration, node: Index, count: u32, bytes: u32) {
        let key = self.number(0, KEY_COUNT);
        let ttl = self.random.chance(100_000).then(|| Duration::from_millis(self.random.between(200, 9_000)));
        let bytes = if self.random.chance(250_000) { 0 } else { bytes };
        self.acts.push(Act { at, op: Op::Write { node, key, count, bytes, ttl } });
    }

    /// Adds single writes by random members.
    fn add_single_writes(&mut self) {
        for _ in 0..self.random.between(5, 60) {
            let at = self.random_start();
            let node = self.node();
            let bytes = self.number(24, 300);
            self.write(at, node, 1, bytes);
        }
    }

    /// Adds bursts of writes by one member, including multi-key batches.
    fn bursts(&mut self) {
        for _ in 0..self.random.between(1, 3) {
            let mut at = self.random_start();
            let node = self.node();
            for _ in 0..self.random.between(10, 80) {
                let count = self.number(1, 4);
                let bytes = self.number(24, 200);
                self.write(at, node, count, bytes);
                at += Duration::from_millis(self.random.below(20));
            }
        }
    }

    /// Adds values that need several fragments.
    fn large_values(&mut self) {
        for _ in 0..self.random.between(1, 5) {
            let at = self.random_start();
            let node = self.node();
            let bytes = self.number(1_200, 30_000);
            self.write(at, node, 1, bytes);
        }
    }

    /// Adds a write by every member before it has joined.
    fn add_writes_before_join(&mut self) {
        for node in (0..self.nodes).map(Index) {
            self.write(Duration::ZERO, node, 3, 40);
        }
    }

    /// Adds writes just before all faults end.
    fn add_writes_before_heal(&mut self) {
        for _ in 0..self.random.between(1, 4) {
            let node = self.node();
            self.write(self.fault_period - Duration::from_millis(40), node, 2, 100);
        }
    }
}
