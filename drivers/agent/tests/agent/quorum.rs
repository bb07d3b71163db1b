//! End-to-end tests of the roster and the quorum state.

use crate::support::{Agent, three, until};

#[test]
fn isolated_agent_reports_quorum_loss_and_recovery() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, c] = three(dir.path(), &[], "[quorum]\ntimeout = \"1s\"\n");
    assert_eq!(a.ask_ok(&["status"]), "up: no majority is needed\n");

    let file = dir.path().join("roster.toml");
    let roster =
        "[nodes]\na = { voter = true, domain = \"east\" }\nb = { voter = true }\nc = { voter = true }\n";
    std::fs::write(&file, roster).expect("written");
    let set = ["roster", "set", file.to_str().expect("a UTF-8 path")];
    a.ask_ok(&set);

    let has_state = |state: &'static str| {
        move |line: &serde_json::Value| line["event"] == "standing" && line["standing"] == state
    };
    for other in [&b, &c] {
        other.wait("the quorum", has_state("up"));
    }
    assert_eq!(c.ask_ok(&["roster", "show"]), a.ask_ok(&["roster", "show"]));

    assert!(b.ask_ok(&["domains"]).contains("east"), "{}", b.ask_ok(&["domains"]));
    let domains: serde_json::Value = serde_json::from_str(&b.ask_ok(&["domains", "--json"])).expect("JSON");
    assert_eq!(
        (&domains["domains"][1]["name"], &domains["domains"][1]["voters"]),
        (&"east".into(), &1.into())
    );
    std::fs::write(&file, a.ask_ok(&["roster", "show", "--json"])).expect("written");
    b.ask_ok(&set);

    for other in [&b, &c] {
        other.signal("STOP");
    }
    let lost = a.wait("the suspicion", has_state("suspect-not-in-quorum"));
    assert_eq!(lost["reason"], "it is isolated from all other members");
    a.wait("the loss", has_state("not-in-quorum"));
    assert!(a.ask_ok(&["status"]).starts_with("not-in-quorum for "), "{}", a.ask_ok(&["status"]));

    for other in [&b, &c] {
        other.signal("CONT");
    }
    a.wait("the quorum again", has_state("up"));

    std::fs::write(&file, "").expect("written");
    assert_eq!(a.ask(&set).status.code(), Some(3), "a roster without nodes is a mistake");
    assert_eq!(a.ask(&["domains", "deactivate", "west"]).status.code(), Some(1));
}

#[test]
fn permanent_leave_removes_the_vote() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, mut b, c] = three(dir.path(), &["--elect", "lease"], "[election]\nlease = '1s'\n");
    let file = dir.path().join("voters");
    std::fs::write(&file, "a, b, c").expect("written");
    a.ask_ok(&["roster", "set", file.to_str().expect("a UTF-8 path")]);
    until("a leader", || a.ask_ok(&["leader"]).contains("token").then_some(()));
    let voters = || {
        let shown = a.ask_ok(&["roster", "show"]);
        ["a", "b", "c"].map(|name| shown.contains(&format!("nodes.{name}")))
    };

    let timed_out = c.ask(&["leave", "--permanent", "--within", "1ms"]);
    let text = String::from_utf8_lossy(&timed_out.stdout);
    assert!(
        timed_out.status.code() == Some(1) && text.contains("c is still a voter: "),
        "the leave times out before the vote is removed: {text}"
    );
    until("its vote is gone", || (voters() == [true, true, false]).then_some(()));

    let left = b.ask_ok(&["leave", "--permanent"]);
    assert!(left.contains("b is no longer a voter"), "{left}");
    assert_eq!((b.end(), voters()), (Some(0), [true, false, false]));

    // `--for-good` is the hidden alias of `--permanent`.
    let last = a.ask(&["leave", "--for-good"]);
    let text = String::from_utf8_lossy(&last.stderr);
    assert!(last.status.code() == Some(1) && text.contains("this member is the only voter"), "{text}");
}

#[test]
fn status_check_fails_until_a_majority_of_voters_has_started() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start_as(dir.path(), "a", &[], &["--voters", "a,b,c"]);
    assert_eq!(a.ask(&["status", "--check"]).status.code(), Some(1));
    assert!(a.ask_ok(&["status"]).starts_with("no roster yet"));
    let _b = Agent::start_as(dir.path(), "b", &[&a.addr], &["--voters", "a,b,c"]);
    until("a majority", || a.ask(&["status", "--check"]).status.success().then_some(()));
}
