//! Warnings and advice appear only while they apply.

use std::fs;

use serde_json::Value;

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
fn waiting_voter_advises_persistent_voters_only_without_them() {
    for switch in [&[][..], &["--persistent-voters"]] {
        let dir = tempfile::tempdir().expect("a directory");
        let options = [&["--voters", "a"], switch].concat();
        let start = || Agent::start_with(dir.path(), "a", &[], &options, "");
        start().wait("a leader", |line| line["event"] == "leader" && !line["token"].is_null());

        // The first process was killed, so the next one waits in either case.
        let agent = start();
        let status = wait_until("a wait", || {
            Some(agent.cli_ok(&["status"])).filter(|text| text.contains(", because"))
        });
        assert_eq!(status.contains("BRUIT_PERSISTENT_VOTERS"), switch.is_empty(), "{status}");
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
