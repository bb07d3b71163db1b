//! The metrics and warnings that show an operator whether coordination works.

use std::collections::BTreeMap;

use crate::protocol::{Client, LOCK};
use crate::reference::documented_names;
use crate::support::{Agent, DOCS, KillOnDrop, bruit, wait_until};

/// The Prometheus metrics, by their names without the common prefix.
fn scrape(agent: &Agent) -> BTreeMap<String, u64> {
    let sample = |line: &str| {
        let (name, rest) = line.strip_prefix("bruit_")?.split_once('{')?;
        Some((name.to_owned(), rest.rsplit(' ').next()?.parse().ok()?))
    };
    agent.cli_ok(&["stats", "--format", "prometheus"]).lines().filter_map(sample).collect()
}

#[track_caller]
pub(crate) fn await_metrics(agent: &Agent, names: &[&str], value: u64) {
    wait_until(&format!("{names:?} are {value}"), || {
        let metrics = scrape(agent);
        names.iter().all(|name| metrics[*name] == value).then_some(())
    });
}

#[test]
fn quorum_loss_is_reported_when_a_voter_leaves() {
    let gauges = ["ready", "has_quorum", "has_leader"];
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start_with_args(dir.path(), "a", &[], &["--voters", "a,b", "--priority", "5"]);
    await_metrics(&a, &["has_quorum", "has_leader", "leader_changes_total", "lease_term_ms"], 0);

    let b = Agent::start_with_args(dir.path(), "b", &[&a.addr], &["--voters", "a,b"]);
    b.wait("a leader", |line| line["event"] == "leader" && !line["token"].is_null());
    await_metrics(&a, &gauges, 1);

    b.signal("TERM");
    let warning = b.wait("the warning", |line| line["event"] == "quorum-ends");
    assert!(warning["level"] == "warn" && warning["up"] == 1 && warning["voters"] == 2, "{warning}");
    a.wait("no leader", |line| line["event"] == "leader" && line["token"].is_null());
    await_metrics(&a, &gauges, 0);
}

#[test]
fn metrics_reflect_leadership_and_held_locks() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);
    let mut holder = Client::connect(&agent.control);

    holder.request(LOCK);
    await_metrics(&agent, &["is_leader", "leader_changes_total", "locks_held", "locks_acquired_total"], 1);
    let lease = bruit::Config::local("any").election.lease;
    assert_eq!(u128::from(scrape(&agent)["lease_term_ms"]), lease.as_millis());

    holder.request(r#"{"do":"release_lock"}"#);
    await_metrics(&agent, &["locks_held", "locks_waiting", "locks_lost_total"], 0);
}

#[test]
fn alert_rules_and_the_reference_name_existing_metrics() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);
    let mut schedule = bruit();
    schedule.args(["schedule", "job", "@yearly", "--control"]).arg(&agent.control).args(["--", "true"]);
    let _schedule = KillOnDrop(schedule.spawn().expect("it starts"));

    let has_schedule = |metrics: &BTreeMap<String, u64>| metrics.contains_key("schedule_next_seconds");
    wait_until("the schedule's metrics", || Some(scrape(&agent)).filter(has_schedule));
    let page = std::fs::read_to_string(format!("{DOCS}/operations.md")).expect("read");

    let tokens = page
        .lines()
        .filter(|line| line.contains("expr:"))
        .flat_map(|line| line.split([' ', '(', ')', '[', '{']));
    let names: Vec<_> = tokens.filter_map(|token| token.strip_prefix("bruit_")).collect();
    assert!(!names.is_empty());

    // A labelled metric can have no sample, but it always has a type.
    let exported = agent.cli_ok(&["stats", "--format", "prometheus"]);
    for name in names.into_iter().map(str::to_owned).chain(documented_names("Metrics", 0)) {
        let has_type = |suffix: &str| exported.contains(&format!("# TYPE bruit_{name}{suffix} "));
        assert!(has_type("") || has_type("_total"), "the agent has no metric {name}");
    }
}
