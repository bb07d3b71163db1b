//! Generates encryption for a quarter of the plans. Most are encrypted from the start, and some migrate while
//! running. A separate random stream keeps the rest of the plan unchanged.

use core::time::Duration;

use super::{Act, Kind};
use crate::base::{Index, Purpose, Random};
use crate::kernel::Op;

const KEY: u8 = 0;

/// Generates the key files, rotations and replays of a plan.
pub(super) fn generate(seed: u64, nodes: u32, safety: Duration, kinds: &[Kind]) -> Vec<Act> {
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
    let mut acts = vec![key_file(Duration::ZERO, None, &[KEY], false)];
    match random.below(4) {
        0 => return migrate(&mut random, nodes, safety, key_file),
        1 => acts.extend(rotations(&mut random, nodes, safety)),
        _ => {}
    }

    if random.chance(500_000) {
        acts.extend(replays(&mut random, safety));
    }
    acts
}

/// Generates one or two key rotations, which may coincide with a partition.
fn rotations(random: &mut Random, nodes: u32, safety: Duration) -> Vec<Act> {
    let safety = u64::try_from(safety.as_millis()).expect("a plan lasts minutes");
    let rotation = |random: &mut Random| {
        let at = Duration::from_millis(random.below(safety));
        let node = Index(u32::try_from(random.below(nodes.into())).expect("the value is small"));
        Act { at, op: Op::Rotate { node, now: random.chance(300_000) } }
    };
    (0..1 + random.below(2)).map(|_| rotation(random)).collect()
}

/// Generates replays of recorded datagrams at random times.
fn replays(random: &mut Random, safety: Duration) -> impl Iterator<Item = Act> {
    let safety = u64::try_from(safety.as_millis()).expect("a plan lasts minutes");
    let mut at: Vec<u64> = (0..20).map(|_| random.below(safety)).collect();
    at.sort_unstable();
    at.into_iter().map(|at| Act { at: Duration::from_millis(at), op: Op::Replay { count: 50 } })
}

/// Enables encryption on a running cluster. In random order, each member gets a key file that also accepts
/// unencrypted traffic, and later one that does not. Half of the plans then revert to the first file.
fn migrate(
    random: &mut Random,
    nodes: u32,
    safety: Duration,
    key_file: impl Fn(Duration, Option<Index>, &[u8], bool) -> Act,
) -> Vec<Act> {
    let third = u64::try_from(safety.as_millis()).expect("a plan lasts minutes") / 3;
    let mut steps: Vec<(&[u8], bool)> = vec![(&[KEY], true), (&[KEY], false)];
    if random.chance(500_000) {
        steps.push((&[KEY], true));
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
