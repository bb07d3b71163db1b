//! End-to-end tests of the roster and the quorum state.

use crate::support::{Agent, start_trio, wait_until};

#[test]
fn isolated_agent_reports_quorum_loss_and_recovery() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, c] = start_trio(dir.path(), &[], "[quorum]\ntimeout = \"1s\"\n");
    assert_eq!(a.cli_ok(&["status"]), "up: no majority is needed\n");

    let file = dir.path().join("roster.toml");
    let roster =
        "[nodes]\na = { voter = true, domain = \"east\" }\nb = { voter = true }\nc = { voter = true }\n";
    std::fs::write(&file, roster).expect("written");
    let set = ["roster", "set", file.to_str().expect("a UTF-8 path")];
    a.cli_ok(&set);

    let has_state = |state: &'static str| {
        move |line: &serde_json::Value| line["event"] == "standing" && line["standing"] == state
    };
    for other in [&b, &c] {
        other.wait("the quorum", has_state("up"));
    }
    assert_eq!(c.cli_ok(&["roster", "show"]), a.cli_ok(&["roster", "show"]));

    assert!(b.cli_ok(&["domains"]).contains("east"), "{}", b.cli_ok(&["domains"]));
    let domains: serde_json::Value = serde_json::from_str(&b.cli_ok(&["domains", "--json"])).expect("JSON");
    assert_eq!(
        (&domains["domains"][1]["name"], &domains["domains"][1]["voters"]),
        (&"east".into(), &1.into())
    );
    std::fs::write(&file, a.cli_ok(&["roster", "show", "--json"])).expect("written");
    b.cli_ok(&set);

    for other in [&b, &c] {
        other.signal("STOP");
    }
    let lost = a.wait("the suspicion", has_state("suspect-not-in-quorum"));
    assert_eq!(lost["reason"], "it is isolated from all other members");
    a.wait("the loss", has_state("not-in-quorum"));
    assert!(a.cli_ok(&["status"]).starts_with("not-in-quorum for "), "{}", a.cli_ok(&["status"]));

    for other in [&b, &c] {
        other.signal("CONT");
    }
    a.wait("the quorum again", has_state("up"));

    std::fs::write(&file, "").expect("written");
    assert_eq!(a.cli(&set).status.code(), Some(3), "a roster without nodes is a mistake");
    assert_eq!(a.cli(&["domains", "deactivate", "west"]).status.code(), Some(1));
}

#[test]
fn permanent_leave_removes_the_member_from_the_voters() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, mut b, c] = start_trio(dir.path(), &["--elect", "lease"], "[election]\nlease = '1s'\n");
    let file = dir.path().join("voters");
    std::fs::write(&file, "a, b, c").expect("written");
    a.cli_ok(&["roster", "set", file.to_str().expect("a UTF-8 path")]);
    wait_until("a leader", || a.cli_ok(&["leader"]).contains("token").then_some(()));
    let voters = || {
        let shown = a.cli_ok(&["roster", "show"]);
        ["a", "b", "c"].map(|name| shown.contains(&format!("nodes.{name}")))
    };

    let timed_out = c.cli(&["leave", "--permanent", "--within", "1ms"]);
    let text = String::from_utf8_lossy(&timed_out.stdout);
    assert!(
        timed_out.status.code() == Some(1) && text.contains("c is still a voter: "),
        "the leave times out before the vote is removed: {text}"
    );
    wait_until("its vote is gone", || (voters() == [true, true, false]).then_some(()));

    let left = b.cli_ok(&["leave", "--permanent"]);
    assert!(left.contains("b is no longer a voter"), "{left}");
    assert_eq!((b.wait_exit(), voters()), (Some(0), [true, false, false]));

    let last = a.cli(&["leave", "--permanent"]);
    let text = String::from_utf8_lossy(&last.stderr);
    assert!(last.status.code() == Some(1) && text.contains("this member is the only voter"), "{text}");
}

#[test]
fn health_and_register_status_name_the_wait_of_a_new_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = ["--voters", "a,b", "--preset", "wan"];
    let a = Agent::start_with_args(dir.path(), "a", &[], &options);
    let _b = Agent::start_with_args(dir.path(), "b", &[&a.addr], &options);

    for command in [&["health"][..], &["register", "status"]] {
        wait_until("the wait and its remaining time", || {
            let text = String::from_utf8_lossy(&a.cli(command).stdout).into_owned();
            (text.contains("new voters wait for members") && text.contains("another")).then_some(())
        });
    }
}

#[test]
fn status_check_fails_until_all_voters_have_started() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start_with_args(dir.path(), "a", &[], &["--voters", "a,b,c"]);
    assert_eq!(a.cli(&["status", "--check"]).status.code(), Some(1));
    assert!(a.cli_ok(&["status"]).starts_with("no roster yet"));
    let _b = Agent::start_with_args(dir.path(), "b", &[&a.addr], &["--voters", "a,b,c"]);
    let names_only_c = || {
        let health = String::from_utf8_lossy(&a.cli(&["health"]).stdout).into_owned();
        health.contains("`bruit roster set`; missing: c").then_some(())
    };
    wait_until("health names the missing voter", names_only_c);
    assert_eq!(a.cli(&["status", "--check"]).status.code(), Some(1));

    let _c = Agent::start_with_args(dir.path(), "c", &[&a.addr], &["--voters", "a,b,c"]);
    wait_until("the roster", || a.cli(&["status", "--check"]).status.success().then_some(()));
}
