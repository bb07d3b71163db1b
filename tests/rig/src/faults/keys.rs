//! Generates encryption for a quarter of the plans. Most are encrypted from the start, and some migrate while
//! running. A separate random stream keeps the rest of the plan unchanged.

use core::time::Duration;

use super::{Act, Kind};
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;

const INITIAL_KEY: u8 = 0;

/// Generates the key files, rotations and replays of a plan.
pub(super) fn generate(seed: u64, nodes: u32, fault_period: Duration, kinds: &[Kind]) -> Vec<Act> {
    let mut random = Random::of(seed, Purpose::Keys, 100);
    // Plans with a spoofer stay unencrypted. The spoofer has no key, so encryption would leave spoofing
    // untested.
    if !random.chance(250_000) || kinds.contains(&Kind::Thieves) {
        return Vec::new();
    }

    let key_file = |at, node, keys: &[u8], unsealed| {
        let keys = keys.to_vec();
        Act { at, op: Op::KeyFile { node, keys, unsealed } }
    };
    let mut acts = vec![key_file(Duration::ZERO, None, &[INITIAL_KEY], false)];
    match random.below(4) {
        0 => return migrate_to_encryption(&mut random, nodes, fault_period, key_file),
        1 => acts.extend(rotations(&mut random, nodes, fault_period)),
        _ => {}
    }

    if random.chance(500_000) {
        acts.extend(replays(&mut random, fault_period));
    }
    acts
}

/// Generates one or two key rotations, which may coincide with a partition.
fn rotations(random: &mut Random, nodes: u32, fault_period: Duration) -> Vec<Act> {
    let fault_period = u64::try_from(fault_period.as_millis()).expect("a plan lasts minutes");
    let rotation = |random: &mut Random| {
        let at = Duration::from_millis(random.below(fault_period));
        let node = Index(u32::try_from(random.below(nodes.into())).expect("the value is small"));
        Act { at, op: Op::Rotate { node, now: random.chance(300_000) } }
    };
    (0..1 + random.below(2)).map(|_| rotation(random)).collect()
}

/// Generates replays of recorded datagrams at random times.
fn replays(random: &mut Random, fault_period: Duration) -> impl Iterator<Item = Act> {
    let fault_period = u64::try_from(fault_period.as_millis()).expect("a plan lasts minutes");
    let mut at: Vec<u64> = (0..20).map(|_| random.below(fault_period)).collect();
    at.sort_unstable();
    at.into_iter().map(|at| Act { at: Duration::from_millis(at), op: Op::Replay { count: 50 } })
}

/// Enables encryption on a running cluster in two steps. Each member first gets a key file that still accepts
/// plaintext, and later one that rejects it. Members switch in random order. Half of the plans then revert to
/// the first file.
fn migrate_to_encryption(
    random: &mut Random,
    nodes: u32,
    fault_period: Duration,
    key_file: impl Fn(Duration, Option<Index>, &[u8], bool) -> Act,
) -> Vec<Act> {
    let third = u64::try_from(fault_period.as_millis()).expect("a plan lasts minutes") / 3;
    let mut steps: Vec<(&[u8], bool)> = vec![(&[INITIAL_KEY], true), (&[INITIAL_KEY], false)];
    if random.chance(500_000) {
        steps.push((&[INITIAL_KEY], true));
    }

    let mut acts = Vec::new();
    for (step, (keys, unsealed)) in (0..).zip(steps) {
        // New processes get the previous step's file until all members have the current file.
        for node in (0..nodes).map(Index) {
            let at = Duration::from_millis(step * third + random.below(third * 2 / 3));
            acts.push(key_file(at, Some(node), keys, unsealed));
        }
        acts.push(key_file(Duration::from_millis(step * third + third * 2 / 3), None, keys, unsealed));
    }
    acts
}
