//! Tests of the built-in scenarios with partial connectivity or changing addresses.

use crate::faults::trial::Verdict;
use crate::scenario::{SCENARIOS, Scenario, run};

/// Runs a built-in scenario with `seed`, or with its default seed.
fn verdict(name: &str, seed: Option<u64>) -> Verdict {
    let (_, text) = SCENARIOS.iter().find(|(candidate, _)| *candidate == name).expect("it is built in");
    let scenario = Scenario::parse(text).expect("the built-in scenarios are valid");
    run(&scenario, seed.unwrap_or(scenario.seed), Vec::new()).verdict
}

/// Runs the scenarios and returns one line for each failure.
fn failures(names: &[&str]) -> Vec<String> {
    let verdict = |name: &str| verdict(name, None);
    let verdicts = names.iter().map(|name| (name, verdict(name)));
    let failed = verdicts.filter(|(_, verdict)| *verdict != Verdict::Passed);
    failed.map(|(name, verdict)| format!("{name}: {verdict:?}")).collect()
}

#[test]
fn disconnected_pair_communicates_through_third_member() {
    assert_eq!(failures(&["pair"]), [""; 0]);
}

#[test]
#[ignore = "long"]
fn members_behind_single_gateway_are_not_marked_down() {
    for seed in [5, 28, 36, 47] {
        assert_eq!(verdict("two-sites", Some(seed)), Verdict::Passed, "seed {seed}");
    }
}

#[test]
#[ignore = "long"]
fn topology_scenarios_pass() {
    let scenarios = ["moving", "container-bridge", "two-families", "one-service", "two-sites"];
    assert_eq!(failures(&scenarios), [""; 0]);
}
