//! Directed scenarios for checks that need a calm cluster, and that graded sweeps therefore omit. `rotation`
//! covers CF4, `shards` covers CH5, and the built-in scenarios with broken links cover CM16.

use bruit_sim::faults::trial::Verdict;
use bruit_sim::scenario::{self, Scenario};

/// Runs four members under all checks, and asserts that the check `id` has had something to verify.
#[track_caller]
fn assert_verified(id: &str, duration: &str, steps: &str) {
    let text =
        format!("name = 'x'\nabout = 'y'\nnodes = 4\npreset = 'local'\nfor = '{duration}'\nstep = [{steps}]");
    let scenario = Scenario::parse(&text).unwrap_or_else(|error| panic!("{error}"));

    let outcome = scenario::run(&scenario, 1, Vec::new());
    assert_eq!(outcome.verdict, Verdict::Passed);
    assert!(outcome.judged.iter().any(|(check, cases)| *check == id && *cases > 0), "{id} never applied");
}

// Rule E24.
#[test]
fn unused_lock_is_granted_promptly_after_a_handover() {
    let steps = r#"
        { at = "0s", op = "set", setting = "election.mode", value = "lease" },
        { at = "0s", op = "set", setting = "election.lease", value = "2s" },
        { at = "2s", op = "roster", node = "n1", voters = 3 },
        { at = "15s", op = "toggle-lock", node = "n1", name = "job" },
        { at = "30s", op = "hand-over", leaves = false, lasts = "6s" },
        { at = "30s", op = "toggle-lock", node = "n4", name = "unused" },
    "#;
    assert_verified("CE9", "40s", steps);
}

// Rule B16.
#[test]
fn spoofer_does_not_attract_the_traffic_of_a_reachable_member() {
    assert_verified(
        "CM18",
        "20s",
        r#"{ at = "5s", op = "spoof", node = "n2", lasts = "8s", answers = true }"#,
    );
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn traffic_subsides_after_a_link_rate_is_lifted() {
    let steps = r#"
        { at = "5s", op = "link-rate", node = "n2", kbit = 200 },
        { at = "6s", op = "broadcast", node = "n1", bytes = 10000, count = 20 },
        { at = "10s", op = "link-rate", node = "n2", kbit = 0 },
    "#;
    assert_verified("CM19", "90s", steps);
}
