//! Generates the roster changes of a plan. A separate random stream keeps the rest of the plan unchanged.

use core::time::Duration;

use super::Act;
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;

/// The maximum number of domains.
const DOMAINS_MAX: u64 = 3;

/// Returns an operation at time zero that creates a roster with `voters` voters.
pub(super) const fn first(voters: u32) -> Act {
    Act { at: Duration::ZERO, op: Op::Roster { node: Index(0), voters, others: 0, domains: 0 } }
}

/// Generates the roster changes. Half of the plans have none, to test the other features without a roster.
pub(super) fn generate(seed: u64, nodes: u32, fault_period: Duration) -> Vec<Act> {
    let mut random = Random::of(seed, Purpose::Workload, 3);
    if random.chance(500_000) {
        return Vec::new();
    }

    let number = |random: &mut Random, low: u64, high: u64| {
        u32::try_from(random.between(low, high)).expect("the value is small")
    };
    let fault_period = u64::try_from(fault_period.as_millis()).expect("a plan lasts minutes");
    let mut change = |at| {
        let node = Index::new(random.position(nodes as usize));
        let voters = number(&mut random, 1, nodes.into());
        let others = number(&mut random, 0, u64::from(nodes - voters));
        let domains = if random.chance(300_000) { number(&mut random, 1, DOMAINS_MAX) } else { 0 };
        let next_at = random.chance(600_000).then(|| Duration::from_millis(random.below(fault_period)));
        (Act { at, op: Op::Roster { node, voters, others, domains } }, next_at)
    };

    let mut acts = Vec::new();
    let mut next = Some(Duration::ZERO);
    while let Some(at) = next {
        let (act, next_at) = change(at);
        acts.push(act);
        next = next_at;
    }
    acts
}
