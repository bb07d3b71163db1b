//! Runs the scenario files that once failed.

use bruit_sim::faults::trial::Verdict;
use bruit_sim::scenario::{self, Scenario};

/// Runs scripted scenarios whose faults need a timing that random plans rarely produce. Each file is named
/// after the bug that it found.
// Rules B24, E4, E27, E28 and E30: forwarding around broken links, lease expiry and failover.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn regression_scenarios_pass() {
    assert_scenarios_pass(0..2);
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn regression_scenarios_pass_with_many_seeds() {
    assert_scenarios_pass(2..40);
}

fn assert_scenarios_pass(seeds: core::ops::Range<u64>) {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios");
    for entry in std::fs::read_dir(directory).expect("the directory is part of the repository") {
        let path = entry.expect("an entry").path();
        let text = std::fs::read_to_string(&path).expect("a readable file");
        let scenario = Scenario::parse(&text).expect("a valid scenario");

        for seed in seeds.clone() {
            let verdict = scenario::run(&scenario, seed, Vec::new()).verdict;
            assert!(!matches!(verdict, Verdict::Violated(_)), "{}, seed {seed}: {verdict:?}", path.display());
        }
    }
}
