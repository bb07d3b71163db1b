//! Generates the KV writes of a plan. They have their own random stream, so that a change here affects
//! nothing else.

use core::time::Duration;

use super::Act;
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;

/// The number of distinct keys. It is small, so that members write the same keys.
const KEY_COUNT: u64 = 10;

/// Generates the writes. A third of the plans has none.
pub(super) fn generate(seed: u64, nodes: u32, fault_period: Duration) -> Vec<Act> {
    let mut random = Random::of(seed, Purpose::Workload, 5);
    if random.chance(333_000) {
        return Vec::new();
    }

    let mut acts = Vec::new();
    let end_ms = u64::try_from(fault_period.as_millis()).expect("a plan lasts minutes");
    // In some plans most writes come in bursts, so that members write one key at the same time.
    let gap_ms_max = if random.chance(500_000) { 40 } else { end_ms / 20 };
    let mut at = random.below(end_ms);

    for _ in 0..random.between(5, 90) {
        at = if random.chance(100_000) {
            random.below(end_ms)
        } else {
            (at + random.below(gap_ms_max)) % end_ms
        };
        let number = |random: &mut Random, low, high| {
            u32::try_from(random.between(low, high)).expect("the value is small")
        };
        let bytes = match random.below(10) {
            0..3 => 0,
            3..9 => number(&mut random, 24, 200),
            _ => number(&mut random, 1_200, 20_000),
        };
        let ttl = random.chance(200_000).then(|| Duration::from_millis(random.between(200, 30_000)));

        let op = Op::Kv {
            node: Index::new(random.position(nodes as usize)),
            key: number(&mut random, 0, KEY_COUNT),
            count: number(&mut random, 1, 3),
            bytes,
            ttl: if bytes > 0 { ttl } else { None },
            if_absent: random.chance(150_000),
        };
        acts.push(Act { at: Duration::from_millis(at), op });
    }
    acts
}
