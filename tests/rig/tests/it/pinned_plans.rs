//! The golden hashes of whole plans.

use std::collections::BTreeSet;

use bruit_rig::faults::Generator;
use bruit_rig::faults::trial::{self, Verdict};
use bruit_sim::Op;

use crate::golden::compare_or_write;

/// The seeds whose trace hashes are stored as golden values. Together, their fault plans contain every kind
/// of operation that can be generated. Most plans use few members, to keep the test fast.
const PINNED_SEEDS: [(Generator, &[u64]); 11] = [
    (Generator::Basic, &[13, 15, 32]),
    (Generator::Wide, &[3, 106, 140]),
    (Generator::Elections, &[48]),
    (Generator::Generations, &[15, 78]),
    (Generator::Topology, &[64, 114, 117]),
    (Generator::Store, &[54]),
    (Generator::Locks, &[64]),
    (Generator::Mixed, &[67, 81, 113, 182, 197, 309, 330]),
    (Generator::Restarts, &[8, 15]),
    (Generator::Procedures, &[0, 2, 15]),
    (Generator::Age, &[1]),
];

/// Returns the names of the operations in a seed's plan, including nested ones.
fn operations(generator: Generator, seed: u64) -> BTreeSet<&'static str> {
    let mut names = BTreeSet::new();
    let mut pending: Vec<Op> = generator.plan(seed).acts.into_iter().map(|act| act.op).collect();

    while let Some(op) = pending.pop() {
        names.insert(op.name());
        if let Op::Every { ops, .. } = op {
            pending.extend(ops);
        } else if let Op::AwaitLeader { then, .. } = op {
            pending.push(*then);
        }
    }
    names
}

#[test]
fn golden_fault_plans_cover_every_kind_of_operation() {
    let mut pinned = BTreeSet::new();
    for (generator, seeds) in PINNED_SEEDS {
        pinned.extend(seeds.iter().flat_map(|seed| operations(generator, *seed)));
    }

    // The rarest operations occur in about one plan in 40, so 800 plans show all of them.
    for (generator, _) in PINNED_SEEDS {
        for seed in 0..100 {
            let missing = &operations(generator, seed) - &pinned;
            assert!(missing.is_empty(), "no pinned plan has {missing:?}; pin one such as {generator} {seed}");
        }
    }
}

#[test]
fn golden_fault_plans_are_distinct() {
    let mut plans = Vec::new();
    for (generator, seeds) in PINNED_SEEDS {
        for &seed in seeds {
            let plan = generator.plan(seed);
            assert!(!plans.contains(&plan), "{generator} {seed} repeats another pinned plan");
            plans.push(plan);
        }
    }
}

/// Runs the fault plans of `PINNED_SEEDS` with all checks, and compares the trace hashes with the stored
/// values.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn fault_plan_traces_match_their_golden_hashes() {
    let mut hashes = String::new();
    let mut exercised = BTreeSet::new();

    for (plans, seeds) in PINNED_SEEDS {
        for &seed in seeds {
            let outcome = trial::run(&plans.plan(seed), Vec::new());
            if let Verdict::Violated(violation) = outcome.verdict {
                panic!("check violated in `bruit-rig replay {seed} --plans {plans}`: {violation}");
            }
            exercised.extend(outcome.judged.iter().filter(|(_, times)| *times > 0).map(|(check, _)| *check));
            hashes += &format!("{plans} {seed} {:016x}\n", outcome.trace.value());
        }
    }

    for (check, feature) in [
        ("CK5", "the KV store"),
        ("CE1", "the election"),
        ("CE4", "locks"),
        ("CE8", "load"),
        ("CH1", "shards"),
        ("CR1", "registers"),
    ] {
        assert!(exercised.contains(check), "no pinned plan exercises {feature} ({check}); pin more seeds");
    }
    compare_or_write("golden-plans.txt", &hashes);
}
