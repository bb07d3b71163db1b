//! Built-in scenarios in which some members cannot reach each other, or not at the address that they know.

use super::{SCENARIOS, Scenario, run};
use crate::faults::trial::Verdict;

/// What a run of this scenario finds, by default with its own seed.
fn verdict(name: &str, seed: Option<u64>) -> Verdict {
    let (_, text) = SCENARIOS.iter().find(|(of, _)| *of == name).expect("it is built in");
    let scenario = Scenario::parse(text).expect("the built-in scenarios are valid");
    run(&scenario, seed.unwrap_or(scenario.seed), Vec::new()).verdict
}

/// What the runs of these scenarios find, one line each.
fn failures(names: &[&str]) -> Vec<String> {
    let verdict = |name: &str| verdict(name, None);
    let verdicts = names.iter().map(|name| (name, verdict(name)));
    let failed = verdicts.filter(|(_, verdict)| *verdict != Verdict::Passed);
    failed.map(|(name, verdict)| format!("{name}: {verdict:?}")).collect()
}

#[test]
fn two_members_that_only_a_third_one_reaches_get_what_the_other_one_sends() {
    assert_eq!(failures(&["pair"]), [""; 0]);
}

#[test]
#[ignore = "long"]
fn whoever_is_beyond_the_one_member_that_connects_two_sites_is_not_held_down() {
    for seed in [5, 28, 36, 47] {
        assert_eq!(verdict("two-sites", Some(seed)), Verdict::Passed, "seed {seed}");
    }
}

#[test]
#[ignore = "long"]
fn members_reach_each_other_wherever_they_can_be_reached() {
    let scenarios = ["moving", "container-bridge", "two-families", "one-service", "two-sites"];
    assert_eq!(failures(&scenarios), [""; 0]);
}
