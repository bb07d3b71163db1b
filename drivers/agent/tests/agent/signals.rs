//! End-to-end tests of the agent's signal handling.

use std::process::Stdio;

use crate::support::{JsonLines, bruit, command, signal, start_pair_without_config};

#[test]
fn repeated_sighup_causes_one_graceful_leave() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, mut b] = start_pair_without_config(dir.path());

    // Suspending the peer delays its acknowledgement, so that the later signals arrive during the leave.
    a.signal("STOP");
    for _ in 0..3 {
        b.signal("HUP");
    }
    std::thread::sleep(std::time::Duration::from_millis(200));
    a.signal("CONT");

    assert_eq!(b.wait_exit(), Some(0));
    a.wait_member("left", "b");
}

#[test]
fn help_describes_sighup() {
    for command in ["agent", "reload"] {
        let help = bruit().args([command, "--help"]).output().expect("the process runs");
        let help = String::from_utf8(help.stdout).expect("valid UTF-8");
        assert!(help.contains("SIGHUP") && help.contains("leave"), "{help}");
    }
}

#[test]
fn simultaneous_signals_cause_one_graceful_leave() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, mut b] = start_pair_without_config(dir.path());
    a.signal("STOP");

    // `timeout` sends SIGTERM to both the process and its group, and some service managers add SIGHUP.
    // Suspending the agent makes all signals arrive together.
    for name in ["STOP", "TERM", "HUP", "INT", "TERM", "CONT"] {
        b.signal(name);
    }
    std::thread::sleep(std::time::Duration::from_millis(200));
    a.signal("CONT");

    assert_eq!(b.wait_exit(), Some(0));
    a.wait_member("left", "b");
}

#[test]
fn leaving_agent_exits_immediately_on_sigint() {
    for first in ["INT", "HUP"] {
        let dir = tempfile::tempdir().expect("a directory");
        let [a, mut b] = start_pair_without_config(dir.path());
        a.signal("STOP");
        b.signal(first);

        // SIGINT is repeated, because a signal that arrives too soon after the first counts as a duplicate.
        while b.child.try_wait().expect("a child process").is_none() {
            std::thread::sleep(std::time::Duration::from_millis(150));
            b.signal("INT");
        }
        assert_eq!(b.wait_exit(), Some(130), "{first}");
        a.signal("CONT");
    }
}

#[test]
fn signal_ignored_at_start_stays_ignored() {
    let dir = tempfile::tempdir().expect("a directory");
    let control = dir.path().join("a.sock");
    // The shell ignores SIGHUP, like `nohup`.
    let mut shell = command("sh");
    shell.args(["-c", "trap '' HUP; exec \"$@\"", "sh"]).arg(bruit().get_program());
    shell.args(["agent", "--cluster", "test", "--bind", "127.0.0.1:0", "--name", "a", "--json", "--control"]);
    let mut child = shell.arg(&control).stdout(Stdio::piped()).spawn().expect("the process starts");
    let lines = JsonLines::of(&mut child);
    lines.wait("listening", |line| line["event"] == "listening");

    signal(&child, "HUP");
    std::thread::sleep(std::time::Duration::from_millis(300));
    let members = bruit().args(["members", "--control"]).arg(&control).output().expect("the process runs");
    assert_eq!(members.status.code(), Some(0), "the agent keeps running");

    signal(&child, "TERM");
    assert_eq!(child.wait().expect("the process exits").code(), Some(0), "other signals make it leave");
}

#[test]
fn agent_keeps_running_when_the_journal_hits_the_file_size_limit() {
    let dir = tempfile::tempdir().expect("a directory");
    let control = dir.path().join("a.sock");
    let mut shell = command("sh");
    shell.args(["-c", "ulimit -f 200; exec \"$@\"", "sh"]).arg(bruit().get_program());
    shell.args(["agent", "--cluster", "test", "--bind", "127.0.0.1:0", "--name", "a", "--json", "--control"]);
    shell.arg(&control).arg("--journal").arg(dir.path().join("journal"));
    let mut child = shell.stdout(Stdio::piped()).spawn().expect("the process starts");
    let lines = JsonLines::of(&mut child);
    lines.wait("listening", |line| line["event"] == "listening");

    let long = "x".repeat(50_000);
    for key in ["a", "b", "c", "d", "e"] {
        let put =
            bruit().args(["put", key, &long, "--control"]).arg(&control).output().expect("the process runs");
        assert_eq!(put.status.code(), Some(0), "{put:?}");
    }
    lines.wait("the journal", |line| line["text"].as_str().is_some_and(|text| text.contains("too large")));

    signal(&child, "TERM");
    assert_eq!(child.wait().expect("the process exits").code(), Some(0));
}
