//! Runs generated and stored fault plans with all checks. A failure prints its seed, and `bruit-rig replay
//! SEED --plans basic` reproduces the run.

use core::sync::atomic::{AtomicUsize, Ordering};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread;

use bruit_rig::faults::trial::{self, Verdict};
use bruit_rig::faults::{Generator, Kind, Plan, graded};

/// The seeds of the basic fault plans that are tested here. `bruit-rig sweep` covers other plans and seeds.
const SEEDS: core::ops::Range<u64> = 0..150;

/// The seeds with which each stored plan runs in addition to its own.
const OTHER_SEEDS: core::ops::Range<u64> = 0..10;

/// Seeds of the basic fault plan generator that once failed, each with the cause of the failure.
///
/// A seed is enough because that generator never changes.
const REGRESSION_SEEDS: [(u64, &str); 5] = [
    (206, "a random choice may miss the one member that could answer, so healing is round-robin"),
    (
        1_287_458_441,
        "a new boot's record replaced the old record, and accusations of the old boot named the new boot",
    ),
    (3_889, "the member that is not contacted missed the others for that reason"),
    (3_325_505_343, "an accusation of the old boot named the new boot, which refuted it in the old epoch"),
    (
        3_158_389_024,
        "a request from a previous boot arrived 15 s late, and the check did not track previous boots",
    ),
];

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn regression_seeds_pass() {
    for (seed, reason) in REGRESSION_SEEDS {
        let verdict = trial::run(&Plan::draw(seed), Vec::new()).verdict;
        assert!(!matches!(verdict, Verdict::Violated(_)), "seed {seed} ({reason}): {verdict:?}");
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn plans_with_omitted_layers_pass() {
    for seed in 0..2 {
        let verdict = trial::run_sampled(&Generator::Layers.plan(seed)).verdict;
        assert!(!matches!(verdict, Verdict::Violated(_)), "seed {seed}: {verdict:?}");
    }
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn generated_basic_plans_pass() {
    let mut failures = Vec::new();
    let mut idle = Vec::new();
    let mut kinds = std::collections::BTreeSet::new();
    for seed in SEEDS {
        let plan = Plan::draw(seed);
        match trial::run(&plan, Vec::new()).verdict {
            Verdict::Passed => kinds.extend(plan.kinds),
            Verdict::Inconclusive(ineffective) => {
                kinds.extend(plan.kinds.iter().copied().filter(|kind| !ineffective.contains(kind)));
                idle.push(seed);
            }
            Verdict::Violated(violation) => failures.push(format!("seed {seed}: {violation}")),
        }
    }

    assert!(failures.is_empty(), "{} of {} seeds fail:\n{}", failures.len(), SEEDS.end, failures.join("\n"));
    let missing: Vec<Kind> = Kind::BASIC.into_iter().filter(|kind| !kinds.contains(kind)).collect();
    assert!(missing.is_empty(), "kinds of fault without any effect: {missing:?}");
    assert!(idle.len() < 3, "runs in which a kind of fault had no effect: {idle:?}");
}

/// Checks that every fault kind occurs and has an effect in the plans of five generators: wide, generation,
/// topology, store and lock. Running these plans with the correctness checks is left to `bruit-rig sweep`.
#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn every_fault_kind_has_an_effect() {
    let mut missing: std::collections::BTreeSet<Kind> = Kind::all().collect();
    let plans =
        [Generator::Wide, Generator::Generations, Generator::Topology, Generator::Store, Generator::Locks];
    for (seed, plans) in (0..200).flat_map(|seed| plans.map(|plans| (seed, plans))) {
        let plan = plans.plan(seed);
        if !plan.kinds.iter().any(|kind| missing.contains(kind)) {
            continue;
        }

        let outcome = trial::run(&plan, Vec::new());
        let idle = plan.idle_kinds(&outcome.applied);
        for kind in plan.kinds.iter().filter(|kind| !idle.contains(kind)) {
            missing.remove(kind);
        }
        if missing.is_empty() {
            return;
        }
    }

    panic!("kinds of fault without any effect: {missing:?}");
}

/// Returns the stored plans, in the format of `bruit-rig replay SEED --plan`. Each file is named after the bug
/// that it found.
fn regression_plans() -> Vec<(PathBuf, Plan)> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/plans");
    let mut files: Vec<_> = std::fs::read_dir(directory)
        .expect("the directory is part of the repository")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "json"))
        .collect();
    files.sort();

    let read = |path: PathBuf| {
        let text = std::fs::read_to_string(&path).expect("a readable file");
        (path, serde_json::from_str(&text).expect("a plan"))
    };
    files.into_iter().map(read).collect()
}

#[test]
fn regression_plans_are_valid() {
    for (path, plan) in regression_plans() {
        assert_eq!(plan.validate(), Ok(()), "{}", path.display());
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn regression_plans_pass() {
    on_all_cores(&regression_plans(), |(path, plan)| assert_plan_passes(path, plan));
}

/// A plan that has found one fault often finds another with a different seed.
#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn regression_plans_pass_the_grades_with_other_seeds() {
    let plans = regression_plans();
    let runs: Vec<_> = plans.iter().flat_map(|stored| OTHER_SEEDS.map(move |seed| (stored, seed))).collect();
    let failures = Mutex::new(Vec::new());
    let misses = Mutex::new(BTreeMap::<&str, Vec<String>>::new());

    on_all_cores(&runs, |((path, plan), seed)| {
        let graded = graded::run_sampled(&Plan { seed: *seed, ..plan.clone() });
        let describe = |violation| format!("{}, seed {seed}: {violation}", path.display());

        if let Verdict::Violated(violation) = &graded.outcome.verdict {
            failures.lock().expect("no thread panics").push(describe(violation));
        }
        for miss in &graded.misses {
            misses.lock().expect("no thread panics").entry(miss.check).or_default().push(describe(miss));
        }
    });

    let mut failures = failures.into_inner().expect("no thread panics");
    for missed in misses.into_inner().expect("no thread panics").into_values() {
        println!("{}", missed.join("\n"));
        if missed.len() as u64 > graded::misses_allowed(runs.len() as u64) {
            failures.extend(missed);
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Uses every core, because the stored plans take as long as all other scenarios together.
fn on_all_cores<T: Sync>(items: &[T], run: impl Fn(&T) + Sync) {
    let next = AtomicUsize::new(0);
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(item) = items.get(next.fetch_add(1, Ordering::Relaxed)) {
                    run(item);
                }
            });
        }
    });
}

fn assert_plan_passes(path: &Path, plan: &Plan) {
    let verdict = trial::run(plan, Vec::new()).verdict;
    assert!(!matches!(verdict, Verdict::Violated(_)), "{}: {verdict:?}", path.display());
}
