//! Generates the lock requests of a plan: members contend for a few locks, and release most of them later. A
//! separate random stream keeps the rest of the plan unchanged.

use core::time::Duration;

use bruit_core::Command;

use super::Act;
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;

/// The number of locks is small, so that members contend for them.
const LOCK_COUNT: u64 = 3;

/// Generates the lock and unlock commands.
pub(super) fn generate(seed: u64, nodes: u32, fault_period: Duration) -> Vec<Act> {
    let mut random = Random::of(seed, Purpose::Workload, 7);
    let end_ms = u64::try_from(fault_period.as_millis()).expect("a plan lasts minutes");
    let mut acts = Vec::new();

    for _ in 0..random.between(5, 60) {
        let node = Index::new(random.position(nodes as usize));
        let name = format!("x{}", random.below(LOCK_COUNT));
        let mut at = random.below(end_ms);
        let mut act = |at, command| {
            acts.push(Act { at: Duration::from_millis(at), op: Op::Command { node, command } });
        };

        // Standbys and ordinary requests share the queues.
        let request = if node.0.is_multiple_of(3) { Command::Lock } else { Command::LockAsStandby };
        act(at, request(name.clone()));

        // Some requests are repeated, and some locks are never released.
        if random.chance(200_000) {
            at += random.between(1, 5_000);
            act(at, Command::Lock(name.clone()));
        }
        if random.chance(850_000) {
            let lasts = if random.chance(500_000) { random.below(300) } else { random.below(20_000) };
            act(at + lasts, Command::Unlock(name));
        }
    }
    acts
}
