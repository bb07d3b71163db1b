//! The quorum through the real binary: a roster for all, and a side that loses the others.

use crate::support::{Agent, three, until};

#[test]
fn an_agent_that_loses_the_others_says_so_and_why() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, c] = three(dir.path(), &[], "[quorum]\ntimeout = \"1s\"\n");
    assert_eq!(a.ask_ok(&["status"]), "up: no majority is needed\n");
    let file = dir.path().join("roster.toml");
    let roster =
        "[nodes]\na = { voter = true, domain = \"east\" }\nb = { voter = true }\nc = { voter = true }\n";
    std::fs::write(&file, roster).expect("it is written");
    let set = ["roster", "set", file.to_str().expect("a path of text")];
    a.ask_ok(&set);
    let is = |standing: &'static str| {
        move |line: &serde_json::Value| line["event"] == "standing" && line["standing"] == standing
    };
    [&b, &c].iter().for_each(|other| drop(other.wait("the quorum", is("up"))));
    assert_eq!(c.ask_ok(&["roster", "show"]), a.ask_ok(&["roster", "show"]));
    assert!(b.ask_ok(&["domains"]).contains("east"), "{}", b.ask_ok(&["domains"]));
    let domains: serde_json::Value = serde_json::from_str(&b.ask_ok(&["domains", "--json"])).expect("JSON");
    assert_eq!(
        (&domains["domains"][1]["name"], &domains["domains"][1]["voters"]),
        (&"east".into(), &1.into())
    );
    std::fs::write(&file, a.ask_ok(&["roster", "show", "--json"])).expect("it is written");
    b.ask_ok(&set);

    [&b, &c].iter().for_each(|other| other.signal("STOP"));
    let lost = a.wait("the doubt", is("suspect-not-in-quorum"));
    assert_eq!(lost["reason"], "it is isolated from all other members");
    a.wait("the loss", is("not-in-quorum"));
    assert!(a.ask_ok(&["status"]).starts_with("not-in-quorum for "), "{}", a.ask_ok(&["status"]));
    [&b, &c].iter().for_each(|other| other.signal("CONT"));
    a.wait("the quorum again", is("up"));

    std::fs::write(&file, "").expect("it is written");
    assert_eq!(a.ask(&set).status.code(), Some(3), "a roster without nodes is a mistake");
    assert_eq!(a.ask(&["domains", "deactivate", "west"]).status.code(), Some(1));
}

#[test]
fn an_agent_that_leaves_for_good_does_not_vote_any_more() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, mut b, c] = three(dir.path(), &["--elect", "lease"], "[election]\nlease = '1s'\n");
    let file = dir.path().join("voters");
    std::fs::write(&file, "a, b, c").expect("it is written");
    a.ask_ok(&["roster", "set", file.to_str().expect("a path of text")]);
    until("a leader", || a.ask_ok(&["leader"]).contains("token").then_some(()));
    let voters = || {
        let shown = a.ask_ok(&["roster", "show"]);
        ["a", "b", "c"].map(|name| shown.contains(&format!("nodes.{name}")))
    };

    let in_vain = c.ask(&["leave", "--permanent", "--within", "1ms"]);
    let text = String::from_utf8_lossy(&in_vain.stdout);
    assert!(
        in_vain.status.code() == Some(1) && text.contains("c is still a voter: "),
        "its record has reached nobody before it leaves: {text}"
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
fn the_status_check_fails_before_the_first_roster_without_a_majority_of_the_voters() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start_as(dir.path(), "a", &[], &["--voters", "a,b,c"]);
    assert_eq!(a.ask(&["status", "--check"]).status.code(), Some(1));
    assert!(a.ask_ok(&["status"]).starts_with("no roster yet"));
    let _b = Agent::start_as(dir.path(), "b", &[&a.addr], &["--voters", "a,b,c"]);
    until("a majority", || a.ask(&["status", "--check"]).status.success().then_some(()));
}
