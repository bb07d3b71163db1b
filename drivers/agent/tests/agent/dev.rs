//! The temporary cluster of `BRUIT_DEV=3`.

use std::cell::RefCell;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::support::{JsonLines, KillOnDrop, bruit, wait_until};

struct Member {
    process: KillOnDrop,
    lines: JsonLines,
}

/// Starts a voter, or an agent without a vote. Each has the socket with its number.
fn start(dir: &Path, number: usize, votes: bool) -> Member {
    let mut command = bruit();
    command.current_dir(dir).env("BRUIT_DEV", "3").args([
        "agent",
        "--json",
        "--control",
        &format!("{number}.sock"),
    ]);
    command.args((!votes).then_some("--dev"));

    let mut child = command.stdout(Stdio::piped()).spawn().expect("the process starts");
    let member = Member { lines: JsonLines::of(&mut child), process: KillOnDrop(child) };
    member.lines.wait("its role", |line| line["event"] == "dev");
    member
}

/// Returns the output of a command, if it succeeds.
fn run(dir: &Path, number: usize, args: &str) -> Option<String> {
    let mut command = bruit();
    command.current_dir(dir).env("BRUIT_CONTROL", format!("{number}.sock")).args(args.split(' '));
    let output = command.output().expect("the process runs");
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[test]
fn processes_in_one_directory_form_a_cluster_that_ends_with_its_last_voter() {
    let temp = tempfile::tempdir().expect("a directory");
    let dir = temp.path();
    let [first, second, third] = [1, 2, 3].map(|number| start(dir, number, true));
    let started = Instant::now();
    wait_until("a lock", || run(dir, 3, "lock job --wait 1s -- true"));
    assert!(started.elapsed() < Duration::from_secs(20), "no start-up wait applies");

    let guest = RefCell::new(start(dir, 4, false));
    wait_until("a write", || run(dir, 4, "register put key kept"));

    drop(second);
    let second = start(dir, 2, true);
    second.lines.wait("its abstention", |line| line["event"] == "waiting");
    assert_eq!(wait_until("a read", || run(dir, 2, "register get key")), "kept");

    drop((first, second, third));
    let _voters = [1, 2, 3].map(|number| start(dir, number, true));
    assert_eq!(
        wait_until("the guest's exit", || guest.borrow_mut().process.0.try_wait().expect("waited")).code(),
        Some(0)
    );
    assert_eq!(wait_until("a list", || run(dir, 1, "register list")), "none");
}
