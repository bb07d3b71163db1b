//! What an agent refuses or guarantees without being asked.

use std::fs;
use std::time::{Duration, Instant};

use crate::locks::lock;
use crate::protocol::{Client, dev_agent};
use crate::support::{Agent, bruit, cluster_name};

/// Starts an agent that must refuse to run, and returns its message.
fn refusal(args: &[&str], variables: &[(&str, &str)]) -> String {
    let dir = tempfile::tempdir().expect("a directory");
    let mut agent = bruit();
    agent.args(["agent", "--cluster", &cluster_name(), "--control", "a.sock", "--state", "state"]).args(args);
    let output = agent.envs(variables.iter().copied()).current_dir(&dir).output().expect("the process runs");

    assert_eq!(output.status.code(), Some(3));
    assert_eq!(fs::read_dir(&dir).expect("the directory exists").count(), 0, "nothing is written");
    String::from_utf8(output.stderr).expect("UTF-8")
}

#[test]
fn member_without_a_key_does_not_leave_loopback() {
    for args in [&["--bind", "0.0.0.0:0"][..], &["--bind", "127.0.0.1:0", "--advertise", "192.0.2.1:7946"]] {
        let message = refusal(args, &[]);
        assert!(
            ["no encryption key", "keygen", "--dev", "unsealed"].iter().all(|part| message.contains(part))
        );
    }
}

#[test]
fn misspelt_variable_stops_the_start() {
    let message = refusal(&["--bind", "127.0.0.1:0"], &[("BRUIT_STATE_DIR", "elsewhere")]);
    assert!(message.contains("BRUIT_STATE_DIR (did you mean BRUIT_STATE?)"), "{message}");
}

#[test]
fn confirmed_kv_writes_survive_a_crash() {
    let dir = tempfile::tempdir().expect("a directory");
    let start = || Agent::start(dir.path(), "a", &[]);
    let mut agent = start();

    let mut client = Client::connect(&agent.control);
    for number in 0..100 {
        client
            .send(&format!(r#"{{"do":"kv_write","writes":[{{"key":"{number}","value":{{"text":"v"}}}}]}}"#));
    }
    for _ in 0..100 {
        let response = client.read_except(&[]);
        assert!(response["ok"]["kv_written"].is_object(), "{response}");
    }
    agent.cli_ok(&["kv", "delete", "0"]);
    agent.signal("KILL");
    agent.wait_exit();

    assert_eq!(start().cli_ok(&["kv", "export"]).lines().count(), 99);
}

#[test]
fn confirmed_map_writes_survive_a_crash() {
    let dir = tempfile::tempdir().expect("a directory");
    let start = || Agent::start(dir.path(), "a", &[]);
    let mut agent = start();

    agent.cli_ok(&["put", "endpoint", "10.0.0.1:80"]);
    agent.cli_ok(&["put", "state", "drained"]);
    agent.cli_ok(&["delete", "endpoint"]);
    agent.signal("KILL");
    agent.wait_exit();

    assert_eq!(start().cli_ok(&["keys"]).trim(), "state");
}

#[cfg(target_os = "linux")]
#[test]
fn client_that_stops_reading_loses_its_lock_only_after_its_last_deadline() {
    let (_dir, agent) = dev_agent();
    let mut client = Client::connect(&agent.control);
    client.send(r#"{"do":"lock","name":"job","try":false,"accept":true,"ttl_ms":1000}"#);
    let grant = client.read_except(&["lock_waits"]);
    let accepted = Instant::now();
    client.send(r#"{"do":"accept_lock"}"#);

    assert!(lock(&agent, &["job", "--wait", "25s", "--", "true"]).status.success());
    let moved_after = accepted.elapsed();

    let mut deadline = 0;
    let loss = loop {
        let response = client.read_except(&[]);
        let Some(next) = response["ok"]["lock_holds"]["deadline_ms"].as_u64() else { break response };
        deadline = next;
    };
    let time_to_stop = grant["ok"]["locked"]["ends_ms"].as_u64().expect("a duration");
    assert!(loss.to_string().contains("has read nothing"), "{loss}");
    assert!(moved_after >= Duration::from_millis(deadline + time_to_stop));
}
