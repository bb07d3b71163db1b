//! Progress under load and across broken links, written as scenarios.

use bruit_sim::checks;
use bruit_sim::faults::trial::Verdict;
use bruit_sim::scenario::{self, Scenario};

/// The steps that turn leases on, with three voters. `n3` becomes the leader.
const ENABLE_LEASES_STEPS: &str = r#"
    { at = "0s", op = "set", setting = "election.mode", value = "lease" },
    { at = "0s", op = "set", setting = "election.lease", value = "2s" },
    { at = "2s", op = "roster", node = "n1", voters = 3 },
"#;

/// Runs a scenario under all checks.
fn verdict(header: &str, steps: &[&str]) -> Verdict {
    let text = format!("name = 'x'\nabout = 'y'\n{header}\nstep = [{}]", steps.concat());
    let scenario = Scenario::parse(&text).unwrap_or_else(|error| panic!("{error}"));
    scenario::run(&scenario, 1, Vec::new()).verdict
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn documented_failover_scenario_meets_its_expectations() {
    let page = include_str!("../../../docs/internals/scenario-files.md");
    let text = page.split("```toml\n").find(|block| block.starts_with("name = \"failover\""));
    let text = text.and_then(|block| block.split("```").next()).expect("the page has the scenario");
    let run = |text: &str| {
        scenario::run(&Scenario::parse(text).expect("the input is valid"), 1, Vec::new()).verdict
    };
    assert_eq!(run(text), Verdict::Passed);

    let Verdict::Violated(violation) = run(&text.replace("kv-present", "kv-absent")) else {
        panic!("it passed")
    };
    assert_eq!(violation.text, "expectation not met in time: no member has a value for KV key c1");
}

#[test]
fn invalid_settings_and_loads_are_rejected() {
    for (step, reason) in [
        (
            r#"at = "0s", op = "set", setting = "election.leese", value = "2s""#,
            "there is no setting election.leese",
        ),
        (r#"at = "0s", op = "set", setting = "mtu", value = 5"#, "mtu"),
        (r#"at = "0s", op = "set", setting = "election.lease_term", value = "6s""#, "must not exceed"),
        (
            r#"at = "0s", op = "set-for", nodes = "n2", setting = "election.lease_term", value = "6s""#,
            "must not exceed",
        ),
        (r#"at = "0s", op = "set-for", nodes = "n9", setting = "election.lease_term", value = "1s""#, "n9"),
        (r#"at = "0s", op = "set-for", nodes = "n2", setting = "mtu", value = 1300"#, "accepts only"),
        (r#"at = "1s", op = "set", setting = "mtu", value = 1300"#, "`at` must be 0s"),
        (
            r#"at = "1s", op = "every", period = "0s", until = "2s", do = [{ op = "heal-all" }]"#,
            "at least 1ms",
        ),
        (
            r#"at = "1s", op = "every", period = "1s", until = "2s", do = [{ op = "crash", node = "n9" }]"#,
            "n9",
        ),
        (r#"at = "1s", op = "register", node = "n1", action = "put", key = "k", bytes = 65537"#, "65536"),
        (
            r#"at = "1s", op = "register", node = "n1", action = "get", key = "k", if_unchanged = true"#,
            "only to",
        ),
        (r#"at = "9s", op = "expect", within = "2s", that = { leaders = 1 }"#, "at + within"),
    ] {
        let text = format!("name = 'x'\nabout = 'y'\nnodes = 3\nfor = '10s'\nstep = [{{ {step} }}]");
        let error = Scenario::parse(&text).expect_err(step).to_string();
        assert!(error.contains(reason), "{step}: {error}");
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn member_can_use_locks_without_a_direct_link_to_the_leader() {
    for link in [r#"from = "n3", to = "n4""#, r#"from = "n3", to = "n4", one_way = true"#] {
        let steps = format!(
            r#"{{ at = "15s", op = "toggle-lock", node = "n4", name = "x" }},
            {{ at = "20s", op = "break-link", until = "80s", {link} }},
            {{ at = "40s", op = "toggle-lock", node = "n4", name = "y" }},
            {{ at = "40s", op = "expect", within = "2s", that = {{ holds = {{ node = "n4", name = "y" }} }} }},
            {{ at = "60s", op = "expect", that = {{ holds = {{ node = "n4", name = "x" }} }} }},"#
        );
        assert_eq!(
            verdict("nodes = 4\nfor = '70s'", &[ENABLE_LEASES_STEPS, &steps]),
            Verdict::Passed,
            "{link}"
        );
    }
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn voters_have_a_leader_when_only_a_non_voter_connects_them() {
    let steps = r#"
        { at = "15s", op = "break-link", from = "n1", to = "n2", until = "80s" },
        { at = "15s", op = "break-link", from = "n1", to = "n3", until = "80s" },
        { at = "15s", op = "break-link", from = "n2", to = "n3", until = "80s" },
        { at = "40s", op = "expect", that = { leaders = 1 } },"#;
    assert_eq!(verdict("nodes = 4\nfor = '70s'", &[ENABLE_LEASES_STEPS, steps]), Verdict::Passed);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn frequently_written_key_does_not_starve_a_later_key() {
    let header = "nodes = 2\nfor = '30s'\nnetwork = { link = { delay = { constant = '75ms' } } }";
    let steps = r#"
        { at = "15s", op = "every", period = "20ms", until = "23s", do = [{ op = "kv", node = "n1", key = 1, bytes = 17000 }] },
        { at = "17s", op = "kv", node = "n1", key = 9, bytes = 30 },
        { at = "17s", op = "expect", within = "2s", that = { kv-present = 9 } },"#;
    assert_eq!(verdict(header, &[steps]), Verdict::Passed);
}

// The slow member reads its socket for only 10 ms in every 200 ms. Flow control slows the flood of broadcasts
// to that member's pace (rule C13).
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_broadcast_backlog_does_not_delay_small_kv_writes() {
    let flood = r#"
        { at = "10s", op = "every", period = "10ms", until = "22s", do = [{ op = "broadcast", node = "n1", bytes = 16000, count = 4 }] },
        { at = "10s", op = "every", period = "200ms", until = "22s", do = [{ op = "pause", node = "n4" }] },
        { at = "10190ms", op = "every", period = "200ms", until = "23s", do = [{ op = "resume", node = "n4" }] },"#;

    // The assertion covers only running members, so it skips the paused member.
    let write = |key: u32| {
        let at = 12_010 + key * 1_000;
        format!(
            r#"{{ at = "{at}ms", op = "kv", node = "n1", key = {key}, bytes = 30 }},
            {{ at = "{at}ms", op = "expect", within = "500ms", that = {{ kv-present = {key} }} }},"#
        )
    };

    let writes: String = (0..9).map(write).collect();
    assert_eq!(verdict("nodes = 4\nfor = '25s'", &[flood, &writes]), Verdict::Passed);
}

/// Runs four members with only the check `id` enabled. In mutation testing, this proves that this particular
/// check catches the injected bug.
fn verdict_of_check(id: &str, duration: &str, steps: &str) -> Verdict {
    let others: Vec<&str> = checks::promises().map(|(other, _)| other).filter(|other| *other != id).collect();
    verdict(
        &format!("nodes = 4\npreset = 'local'\nfor = '{duration}'\nwithout = {others:?}"),
        &[ENABLE_LEASES_STEPS, steps],
    )
}

#[test]
fn isolated_lock_holder_stops_before_next_holder_starts() {
    let steps = r#"
        { at = "15s", op = "toggle-lock", node = "n4", name = "job" },
        { at = "16s", op = "expect", that = { holds = { node = "n4", name = "job" } } },
        { at = "18s", op = "partition", cut = { isolate = { nodes = "n4" } } },
        { at = "18s", op = "toggle-lock", node = "n1", name = "job" },
        { at = "29s", op = "expect", that = { holds = { node = "n1", name = "job" } } },
    "#;
    assert_eq!(verdict_of_check("CE4", "30s", steps), Verdict::Passed);
}

#[test]
fn existing_waiters_are_served_when_the_lock_table_is_full() {
    let steps = r#"
        { at = "0s", op = "tiny-limits" },
        { at = "15s", op = "toggle-lock", node = "n4", name = "job" },
        { at = "16s", op = "toggle-lock", node = "n1", name = "job" },
        { at = "17s", op = "toggle-lock", node = "n1", name = "a" },
        { at = "17s", op = "toggle-lock", node = "n2", name = "a" },
        { at = "17s", op = "toggle-lock", node = "n1", name = "b" },
        { at = "17s", op = "toggle-lock", node = "n2", name = "b" },
        { at = "18s", op = "crash", node = "n4" },
    "#;
    assert_eq!(verdict_of_check("CE6", "300s", steps), Verdict::Passed);
}

#[test]
fn an_injected_crash_loop_keeps_its_target_after_a_failover() {
    let steps = r#"
        { at = "0s", op = "await-leader", within = "9s", then = { op = "crash-loop", count = 3, down = "3s", up = "1s" } },
        { at = "9s", op = "expect", that = { leads = "n2" } },
        { at = "19s", op = "expect", that = { leads = "n2" } },
    "#;
    assert_eq!(
        verdict("nodes = 3\npreset = 'local'\nfor = '20s'", &[ENABLE_LEASES_STEPS, steps]),
        Verdict::Passed
    );
}

// Rule E35. With some seeds, the holder learns of the resignation before its last claim is confirmed.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn unlock_that_crosses_a_resignation_frees_the_lock() {
    let steps = r#"
        { at = "0s", op = "set", setting = "election.mode", value = "lease" },
        { at = "1s", op = "roster", node = "n1", voters = 3 },
        { at = "10s", op = "toggle-lock", node = "n4", name = "job" },
        { at = "35s", op = "expect", that = { holds = { node = "n4", name = "job" } } },
        { at = "36s", op = "toggle-lock", node = "n5", name = "job" },
        { at = "40s", op = "expect", that = { leads = "n3" } },
        { at = "40.99s", op = "toggle-lock", node = "n4", name = "job" },
        { at = "41s", op = "command", node = "n3", command = "Resign" },
        { at = "41s", op = "expect", within = "5s", that = { holds = { node = "n5", name = "job" } } },
    "#;
    let text = format!("name = 'x'\nabout = 'y'\nnodes = 5\nfor = '47s'\nstep = [{steps}]");
    let scenario = Scenario::parse(&text).unwrap_or_else(|error| panic!("{error}"));

    for seed in 0..20 {
        let verdict = scenario::run(&scenario, seed, Vec::new()).verdict;
        core::assert_matches!(verdict, Verdict::Passed, "seed {seed}: {verdict:?}");
    }
}
