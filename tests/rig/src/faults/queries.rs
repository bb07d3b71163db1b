//! Generates the queries of a plan. A separate random stream keeps the rest of the plan unchanged.

use core::time::Duration;

use super::Act;
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;

/// Generates the queries. Half of the plans have none.
pub(super) fn generate(seed: u64, nodes: u32, fault_period: Duration) -> Vec<Act> {
    let mut random = Random::of(seed, Purpose::Workload, 6);
    if random.chance(500_000) {
        return Vec::new();
    }

    let end_ms = u64::try_from(fault_period.as_millis()).expect("a plan lasts minutes");
    let act = |random: &mut Random| {
        let node = Index::new(random.position(nodes as usize));
        let within = Duration::from_millis(random.between(20, 20_000));
        let bytes = u32::try_from(random.below(1_000)).expect("the value is small");
        Act { at: Duration::from_millis(random.below(end_ms)), op: Op::Query { node, bytes, within } }
    };
    (0..random.between(1, 20)).map(|_| act(&mut random)).collect()
}
