//! The administrative commands under an operator's likely mistakes.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Output, Stdio};

use crate::support::{Agent, KillOnDrop, bruit, start_trio};

const OPTIONS: [&str; 4] = ["--voters", "a,b,c", "--lease-term", "500ms"];

fn voters(dir: &Path) -> [Agent; 3] {
    let agents = start_trio(dir, &OPTIONS, "");
    let verdict = agents[0].cli_ok(&["can-stop", "--wait", "1m"]);
    assert!(verdict.starts_with("safe to stop\nwarning: registers unused"), "{verdict}");
    agents
}

#[test]
fn only_a_request_of_the_application_creates_the_registers() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, _b, c] = voters(dir.path());
    let can_stop = || a.cli_ok(&["can-stop", "--wait", "1m"]);

    for command in [&["register", "export"][..], &["schedules"], &["register", "status"], &["health"]] {
        a.cli_ok(command);
    }
    assert!(can_stop().contains("registers unused"));

    assert_eq!(a.cli(&["register", "get", "config"]).status.code(), Some(1));
    assert_eq!(can_stop(), "safe to stop\n");
    drop(c);
    crate::support::wait_until("a write", || {
        a.cli(&["register", "put", "config", "1"]).status.success().then_some(())
    });
}

#[test]
fn member_without_a_state_directory_neither_starts_as_a_voter_nor_becomes_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = ["agent", "--cluster", "shop", "--name", "a", "--voters", "a", "--bind", "127.0.0.1:0"];
    assert_outcome(&bruit().args(agent).output().expect("it runs"), 3, "needs a state directory");

    let [a, _b, _c] = voters(dir.path());
    let config = bruit::Config::local(crate::support::cluster_name());
    let (worker, _notices) =
        bruit::Bruit::builder("d", config).voters(["a", "b", "c"]).start("127.0.0.1:0").expect("it starts");
    worker.join([&a.addr]).expect("the join starts");

    crate::support::wait_until("a write", || worker.registers().put("key", "value").ok());
    let error = String::from_utf8(a.cli(&["roster", "add", "d"]).stderr).expect("text");
    assert!(error.contains("d has no state directory"), "{error}");
}

#[track_caller]
fn assert_outcome(output: &Output, code: i32, message: &str) {
    let has_message = String::from_utf8_lossy(&output.stderr).contains(message);
    assert!(output.status.code() == Some(code) && has_message, "{output:?}");
}

#[test]
fn stop_check_fails_for_a_mistyped_name_and_beside_a_paused_voter() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, _b, c] = voters(dir.path());
    assert_outcome(&a.cli(&["can-stop", "x"]), 1, "is not a voter");

    c.signal("STOP");
    assert_outcome(&a.cli(&["can-stop", "b", "--wait", "1s"]), 1, "not safe to stop");
    a.cli_ok(&["can-stop", "c", "--wait", "1m"]);
}

#[test]
fn recovery_refuses_to_drop_a_running_voter_and_a_force_warns() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, _c] = voters(dir.path());
    b.cli_ok(&["leave"]);
    a.wait_member("left", "b");
    assert_outcome(&a.cli(&["recover", "a"]), 3, "--yes");
    assert_outcome(&a.cli(&["recover", "a", "--yes"]), 1, "the voter c is alive");

    let file = dir.path().join("roster");
    std::fs::write(&file, "a\n").expect("written");
    let forced = a.cli(&["roster", "set", file.to_str().expect("a UTF-8 path"), "--force"]);
    assert_outcome(&forced, 0, "drops voters that are running: c.");
}

#[test]
fn addition_says_that_it_waits_for_the_join() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, _b, _c] = voters(dir.path());
    let mut add = bruit();
    add.args(["roster", "add", "d", "--control"])
        .arg(&a.control)
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut add = KillOnDrop(add.spawn().expect("it starts"));

    let mut notes = BufReader::new(add.0.stderr.take().expect("piped")).lines().map_while(Result::ok);
    assert!(notes.next().is_some_and(|note| note.contains("has not joined yet")));

    let _d = Agent::start_with(dir.path(), "d", &[&a.addr], &OPTIONS, "");
    assert!(add.0.wait().expect("it exits").success(), "{:?}", notes.last());
}
