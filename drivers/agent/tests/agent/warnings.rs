//! Warnings and advice appear only while they apply.

use std::fs;

use serde_json::Value;

use crate::locks::lock;
use crate::support::{Agent, bruit, silent_socket, wait_until};

#[track_caller]
pub(crate) fn await_warning(agent: &Agent, id: &str, is_active: bool) {
    wait_until(&format!("{id} is active: {is_active}"), || {
        let status: Value = serde_json::from_str(&agent.cli_ok(&["status", "--json"])).expect("JSON");
        let mut ids = status["status"]["warning_ids"].as_array().into_iter().flatten();
        (ids.any(|active| active == id) == is_active).then_some(())
    });
}

#[test]
fn warning_about_a_file_ends_when_the_file_is_corrected() {
    let dir = tempfile::tempdir().expect("a directory");
    let [peers, keys] = ["peers", "keys"].map(|name| dir.path().join(name).display().to_string());
    let (_socket, addr) = silent_socket();
    fs::write(&peers, addr).expect("written");
    assert!(bruit().args(["keygen", "--add", &keys]).output().expect("it runs").status.success());
    let agent = Agent::start_with(dir.path(), "a", &[], &["--peers-file", &peers, "--keyring", &keys], "");

    for (file, id) in [(peers, "discovery"), (keys, "key-file-unusable")] {
        let valid = fs::read(&file).expect("read");
        fs::write(&file, "nonsense\n").expect("written");
        await_warning(&agent, id, true);
        fs::write(&file, valid).expect("written");
        await_warning(&agent, id, false);
    }
}

#[test]
fn new_voter_says_why_it_waits_for_the_first_roster() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "a", &[], &["--voters", "a", "--preset", "wan"]);

    wait_until("the reason", || agent.cli_ok(&["status"]).contains("no roster for up to").then_some(()));
    assert!(String::from_utf8_lossy(&agent.cli(&["locks"]).stderr).contains("no roster for up to"));
    for output in [lock(&agent, &["job", "--try", "--", "true"]), agent.cli(&["can-stop"])] {
        let text = String::from_utf8_lossy(&output.stderr) + String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("members that remember an earlier one") && text.contains("another"), "{text}");
    }
}

#[test]
fn variable_that_reverses_a_switch_of_the_file_is_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("bruit.toml");
    fs::write(&file, "cluster = 'shop'\npersistent_voters = false\n").expect("written");

    for value in ["true", "false"] {
        let output =
            bruit().args(["config", "--check"]).arg(&file).env("BRUIT_PERSISTENT_VOTERS", value).output();
        let output = output.expect("it runs");
        let warns = String::from_utf8_lossy(&output.stdout).contains("line 2 has no effect");
        assert!(output.status.success() && warns == (value == "true"), "{output:?}");
    }
}
