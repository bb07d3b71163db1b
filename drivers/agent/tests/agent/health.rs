//! `bruit health` and `bruit status --check` as scripts use them.

use crate::support::{Agent, silent_socket, start_trio, wait_until};

/// The exit code and the line of `bruit health`.
fn health(agent: &Agent) -> (Option<i32>, String) {
    let output = agent.cli(&["health"]);
    assert!(output.stderr.is_empty(), "{output:?}");
    (output.status.code(), String::from_utf8(output.stdout).expect("valid UTF-8"))
}

#[test]
fn member_is_healthy_only_after_starting_or_joining_a_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = Agent::start(dir.path(), "first", &[]);
    assert!(
        health(&first).1.starts_with("not healthy: initial KV sync in progress"),
        "other members may still return with KV data"
    );
    let output =
        wait_until("it is the first one", || Some(health(&first)).filter(|(code, _)| *code == Some(0))).1;
    assert_eq!(output, "healthy: this is the only member\n");

    let (_socket, silent_addr) = silent_socket();
    let unjoined = Agent::start(dir.path(), "lost", &[&silent_addr]);
    let (code, output) = health(&unjoined);
    assert!(code == Some(1) && output.starts_with("not healthy: not joined yet"), "{output}");
    let json = unjoined.cli(&["health", "--json"]).stdout;
    let json: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
    assert_eq!(json["health"]["healthy"], false);

    let control = dir.path().join("nobody.sock");
    let no_agent = crate::support::bruit().args(["health", "--control"]).arg(control).output();
    assert_eq!(no_agent.expect("the process runs").status.code(), Some(2));
}

#[test]
fn flapping_member_is_shown_differently_from_a_failed_member() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, _c] = start_trio(dir.path(), &[], "probation_returns = 1\n");
    let file = dir.path().join("roster");
    std::fs::write(&file, "a, b, c").expect("written");
    wait_until("a knows the keys", || (health(&a).0 == Some(0)).then_some(()));
    a.cli_ok(&["roster", "set", file.to_str().expect("a UTF-8 path")]);

    b.signal("STOP");
    a.wait_member("down", "b");
    assert!(!a.cli_ok(&["members"]).contains("probation"), "it is down");

    b.signal("CONT");
    let listed = |args: &[&str]| {
        let output = a.cli_ok(args);
        let line = output.lines().find(|line| line.starts_with("b ")).expect("b is listed");
        (line.contains("down (on probation)"), output)
    };
    wait_until("b is on probation", || listed(&["members"]).0.then_some(()));
    let (is_on_probation, status) = listed(&["status"]);
    let sentence = "b is on probation: it is alive, and will be shown as up in ";
    assert!(is_on_probation && status.contains(sentence), "{status}");

    let (code, output) = health(&a);
    assert!(code == Some(0) && output.contains(sentence), "{output}");
    let info = a.cli_ok(&["info"]);
    assert!(info.contains(" 2 alive, 1 on probation\n"), "{info}");

    let json: serde_json::Value =
        serde_json::from_str(&a.cli_ok(&["members", "--status", "down", "--json"])).expect("JSON");
    let member = &json["members"][0];
    assert_eq!((&member["name"], &member["state"]), (&"b".into(), &"down".into()));
    assert!(member["probation_ms"].as_u64().is_some_and(|left| left > 0), "{member}");
}

#[test]
fn isolated_member_is_unhealthy_with_and_without_a_roster() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, c] = start_trio(dir.path(), &[], "[quorum]\ntimeout = \"1s\"\n");
    let healthy = (Some(0), "healthy: 3 members are alive\n".to_owned());
    wait_until("all know the keys", || (health(&a) == healthy).then_some(()));

    for other in [&b, &c] {
        other.signal("STOP");
    }
    let output = wait_until("a hears nobody", || Some(health(&a)).filter(|(code, _)| *code == Some(1))).1;
    assert!(
        output.starts_with("not healthy: isolated: nothing received from any other member for "),
        "{output}"
    );
    a.wait_member("down", "b");
    a.wait_member("down", "c");
    assert!(health(&a).1.contains("force-leave"), "also when all are down: {}", health(&a).1);
    assert_eq!(a.cli(&["status", "--check"]).status.code(), Some(0), "no majority is needed");

    for other in [&b, &c] {
        other.signal("CONT");
    }
    wait_until("a is well again", || (health(&a).0 == Some(0)).then_some(()));

    let file = dir.path().join("roster");
    std::fs::write(&file, "a, b, c").expect("written");
    a.cli_ok(&["roster", "set", file.to_str().expect("a UTF-8 path")]);
    wait_until("all voters are up", || health(&a).1.contains("3 of 3 voters are up").then_some(()));

    for other in [&b, &c] {
        other.signal("STOP");
    }
    wait_until("the quorum is lost", || {
        (a.cli(&["status", "--check"]).status.code() == Some(1)).then_some(())
    });
    assert_eq!(a.cli(&["status"]).status.code(), Some(0), "only --check fails");
    let isolated = (Some(1), "not healthy: it is isolated from all other members\n".to_owned());
    wait_until("it says why", || (health(&a) == isolated).then_some(()));
    for other in [&b, &c] {
        other.signal("CONT");
    }
}

#[test]
fn full_cluster_warns_and_the_refused_member_learns_the_cause() {
    let dir = tempfile::tempdir().expect("a directory");
    let seed = Agent::start_with(dir.path(), "seed", &[], &[], "members_max = 1\n");
    let refused = Agent::start_with(dir.path(), "refused", &[&seed.addr], &[], "members_max = 1\n");

    refused.wait("the refusal", |line| line["event"] == "cluster-full");
    for (agent, warning) in [(&seed, "1 of at most 1 live members"), (&refused, "cluster full")] {
        wait_until(warning, || health(agent).1.contains(warning).then_some(()));
    }
}
