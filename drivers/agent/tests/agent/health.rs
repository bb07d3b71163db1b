//! `bruit health` and `bruit status --check` as scripts use them.

use crate::support::{Agent, silent, three, until};

/// The exit code and the line of `bruit health`.
fn health(agent: &Agent) -> (Option<i32>, String) {
    let output = agent.ask(&["health"]);
    assert!(output.stderr.is_empty(), "{output:?}");
    (output.status.code(), String::from_utf8(output.stdout).expect("text"))
}

#[test]
fn a_member_is_healthy_alone_or_with_others_and_not_if_it_has_not_joined() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = Agent::start(dir.path(), "first", &[]);
    assert!(
        health(&first).1.starts_with("not healthy: initial KV sync in progress"),
        "others may be about to return with them"
    );
    let told = until("it is the first one", || Some(health(&first)).filter(|(code, _)| *code == Some(0))).1;
    assert_eq!(told, "healthy: this is the only member\n");
    let (_socket, nobody) = silent();
    let lost = Agent::start(dir.path(), "lost", &[&nobody]);
    let (code, told) = health(&lost);
    assert!(code == Some(1) && told.starts_with("not healthy: not joined yet"), "{told}");
    let json = lost.ask(&["health", "--json"]).stdout;
    let json: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
    assert_eq!(json["health"]["healthy"], false);
    let control = dir.path().join("nobody.sock");
    let nobody = crate::support::bruit().args(["health", "--control"]).arg(control).output();
    assert_eq!(nobody.expect("it runs").status.code(), Some(2));
}

#[test]
fn a_member_on_probation_is_told_apart_from_one_that_is_down() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, _c] = three(dir.path(), &[], "probation_returns = 1\n");
    let file = dir.path().join("roster");
    std::fs::write(&file, "a, b, c").expect("it is written");
    until("a knows the keys", || (health(&a).0 == Some(0)).then_some(()));
    a.ask_ok(&["roster", "set", file.to_str().expect("a path of text")]);
    b.signal("STOP");
    a.wait_member("down", "b");
    assert!(!a.ask_ok(&["members"]).contains("probation"), "it is down");
    b.signal("CONT");
    let listed = |words: &[&str]| {
        let told = a.ask_ok(words);
        let line = told.lines().find(|line| line.starts_with("b ")).expect("b is listed");
        (line.contains("down (on probation)"), told)
    };
    until("b is on probation", || listed(&["members"]).0.then_some(()));
    let (is_told, status) = listed(&["status"]);
    let sentence = "b is on probation: it is alive, and will be shown as up in ";
    assert!(is_told && status.contains(sentence), "{status}");
    let (code, told) = health(&a);
    assert!(code == Some(0) && told.contains(sentence), "{told}");
    let info = a.ask_ok(&["info"]);
    assert!(info.contains(" 2 alive, 1 on probation\n"), "{info}");
    let json: serde_json::Value =
        serde_json::from_str(&a.ask_ok(&["members", "--status", "down", "--json"])).expect("JSON");
    let member = &json["members"][0];
    assert_eq!((&member["name"], &member["state"]), (&"b".into(), &"down".into()));
    assert!(member["probation_ms"].as_u64().is_some_and(|left| left > 0), "{member}");
}

#[test]
fn a_member_that_hears_nobody_is_not_healthy_with_and_without_a_roster() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, c] = three(dir.path(), &[], "[quorum]\ntimeout = \"1s\"\n");
    let well = (Some(0), "healthy: 3 members are alive\n".to_owned());
    until("all know the keys", || (health(&a) == well).then_some(()));
    [&b, &c].iter().for_each(|other| other.signal("STOP"));
    let told = until("a hears nobody", || Some(health(&a)).filter(|(code, _)| *code == Some(1))).1;
    assert!(told.starts_with("not healthy: isolated: nothing received from any other member for "), "{told}");
    a.wait_member("down", "b");
    a.wait_member("down", "c");
    assert!(health(&a).1.contains("force-leave"), "also when all are down: {}", health(&a).1);
    assert_eq!(a.ask(&["status", "--check"]).status.code(), Some(0), "no majority is needed");
    [&b, &c].iter().for_each(|other| other.signal("CONT"));
    until("a is well again", || (health(&a).0 == Some(0)).then_some(()));

    let file = dir.path().join("roster");
    std::fs::write(&file, "a, b, c").expect("it is written");
    a.ask_ok(&["roster", "set", file.to_str().expect("a path of text")]);
    until("all voters are up", || health(&a).1.contains("3 of 3 voters are up").then_some(()));
    [&b, &c].iter().for_each(|other| other.signal("STOP"));
    until("the quorum is lost", || (a.ask(&["status", "--check"]).status.code() == Some(1)).then_some(()));
    assert_eq!(a.ask(&["status"]).status.code(), Some(0), "status alone only tells");
    let isolated = (Some(1), "not healthy: it is isolated from all other members\n".to_owned());
    until("it says why", || (health(&a) == isolated).then_some(()));
    [&b, &c].iter().for_each(|other| other.signal("CONT"));
}
