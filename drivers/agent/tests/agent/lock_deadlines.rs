//! The `deadline_ms` of a lock client that stops reading its connection, while its agent restarts or leaves.

use std::fs;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::lock_client::second_member;
use crate::protocol::Client;
use crate::supervisor::{code, start_voter};
use crate::support::{Agent, wait_until};

/// Takes the lock `job`. Returns the connection, and the time until which the client may work.
fn hold(agent: &Agent) -> (Client, Instant) {
    let millis = |value: &Value| Duration::from_millis(value.as_u64().expect("a duration"));
    let mut client = Client::connect(&agent.control);
    let mut reply = client.request(r#"{"do":"lock","name":"job","try":false,"accept":true}"#);
    let time_to_stop = millis(&reply["ok"]["locked"]["ends_ms"]);

    // The agent repeats its offer if the acceptance is late.
    let mut accepted = Instant::now();
    while reply["ok"]["locked"].is_object() {
        accepted = Instant::now();
        client.send(r#"{"do":"accept_lock"}"#);
        reply = client.read_except(&["lock_waits"]);
    }
    (client, accepted + millis(&reply["ok"]["lock_holds"]["deadline_ms"]) + time_to_stop)
}

#[track_caller]
fn assert_no_grant_before(end: Instant, agent: &Agent) {
    assert_eq!(code(agent, &["job", "--wait", "30s", "--", "true"]), Some(0));
    assert_eq!(end.saturating_duration_since(Instant::now()), Duration::ZERO, "the grant is early");
}

// Rule E28.
#[test]
fn deadline_survives_a_restart_of_the_agent() {
    let (dir, one) = start_voter();
    let line = one.wait("the cluster name", |line| line["event"] == "dev");
    let settings = dir.path().join("short.toml");
    let options = [
        "--cluster",
        line["cluster"].as_str().expect("a name"),
        "--voters",
        "one",
        "--config",
        settings.to_str().expect("a path"),
    ];
    let two = Agent::start_with_args(dir.path(), "two", &[&one.addr], &options);
    wait_until("a stored roster", || dir.path().join("two/roster.slot").exists().then_some(()));

    // `bruit lock` stops with its agent, so it leaves the proof of the agent's exit in place.
    let has_note = || !fs::read(dir.path().join("two/lock")).expect("read").is_empty();
    assert_eq!(code(&two, &["first", "--", "true"]), Some(0));
    assert!(has_note());

    let (_client, end) = hold(&two);
    wait_until("the withdrawal of the note", || (!has_note()).then_some(()));
    drop(two);
    let _two = Agent::start_with_args(dir.path(), "two", &[&one.addr], &options);
    assert_no_grant_before(end, &one);
}

#[test]
fn deadline_survives_a_leave_of_the_agent() {
    let (dir, one) = start_voter();
    let mut two = second_member(&one, dir.path(), "short.toml");
    let (_client, end) = hold(&two);

    two.signal("TERM");
    assert_no_grant_before(end, &one);
    assert_eq!(two.wait_exit(), Some(0));
}

#[test]
fn leave_does_not_wait_for_the_deadline_of_a_released_lock() {
    let dir = tempfile::tempdir().expect("a directory");
    let one = Agent::start_with(dir.path(), "one", &[], &["--dev"], "[election]\nlease = '1m'");
    let (mut client, _) = hold(&one);

    one.signal("TERM");
    assert!(client.read_except(&["lock_holds"])["ok"]["lock_lost"].is_object());
    client.send(r#"{"do":"release_lock"}"#);
    wait_until("the exit", || (!one.control.exists()).then_some(()));
}
