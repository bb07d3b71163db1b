//! End-to-end tests of leader election, with leaders that crash, are suspended or resign.

use std::process::{Output, Stdio};

use serde_json::Value;

use crate::multicast::multicast_args;
use crate::support::{Agent, bruit, start_trio, wait_until};

/// Returns the leader's name and token, if all these agents agree on a leader that is among them.
fn leader(agents: &[&Agent]) -> Option<(String, u64)> {
    let reported_leader = |agent: &&Agent| {
        let json: Value = serde_json::from_str(&agent.cli_ok(&["leader", "--json"])).expect("JSON");
        let leader = &json["leader"];
        Some((leader["leader"].as_str()?.to_owned(), leader["token"].as_str()?.parse().expect("a number")))
    };
    let (name, token) = reported_leader(agents.first()?)?;
    let leader = agents.iter().find(|agent| agent.name == name)?;
    let own = leader.cli(&["leader", "--token"]);
    let agree = agents.iter().all(|agent| reported_leader(agent).as_ref() == Some(&(name.clone(), token)));
    (agree && own.stdout == format!("{token}\n").as_bytes()).then_some((name, token))
}

#[track_caller]
fn assert_does_not_lead(output: &Output) {
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(1), &b""[..]));
    let reason = String::from_utf8_lossy(&output.stderr);
    assert!(reason.contains("this member is not the leader"), "{reason}");
}

#[test]
fn bully_elects_the_live_member_with_the_highest_priority() {
    let Some(group) = multicast_args() else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let start = |name, priority| {
        let group = group.iter().map(String::as_str);
        let extra: Vec<_> = ["--elect", "bully", "--priority", priority].into_iter().chain(group).collect();
        Agent::start_with(dir.path(), name, &[], &extra, "")
    };
    let wait_leader = |name: &str, agents: &[&Agent]| {
        wait_until(&format!("{name} leads"), || leader(agents).filter(|leader| leader.0 == name)).1
    };

    let [mut a, b, c] = [start("a", "3"), start("b", "2"), start("c", "1")];
    let first = wait_leader("a", &[&a, &b, &c]);

    a.signal("KILL");
    a.wait_exit();
    let second = wait_leader("b", &[&b, &c]);
    assert!(second > first, "{second} after {first}");
    let token = second.to_string();
    c.wait("the new leader", |line| {
        line["event"] == "leader" && line["leader"] == "b" && line["token"] == token.as_str()
    });

    let d = start("d", "0");
    assert_eq!(wait_leader("b", &[&b, &c, &d]), second, "a lower member that joins changes nothing");
}

#[test]
fn election_commands_fail_when_elections_are_disabled() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    for command in ["elect", "resign"] {
        let refused = a.cli(&[command]);
        assert_eq!(refused.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&refused.stderr).contains("start it with --elect"));
    }
    assert_eq!(a.cli_ok(&["leader"]), "none: no leader\n");
}

#[test]
#[ignore = "long"]
fn resumed_leader_has_no_fencing_token_if_its_lease_has_expired() {
    let dir = tempfile::tempdir().expect("a directory");
    let agents = start_trio(dir.path(), &["--elect", "lease"], "");
    let all = agents.each_ref();
    assert!(all[0].cli_ok(&["leader"]).contains("set the voters with `bruit roster set`"));
    let named = |name: &str| *all.iter().find(|agent| agent.name == name).expect("a known agent");
    let without = |name: &str| all.into_iter().filter(|agent| agent.name != name).collect::<Vec<_>>();

    let file = dir.path().join("roster.toml");
    std::fs::write(&file, "[nodes]\na.voter = true\nb.voter = true\nc.voter = true\n").expect("written");
    all[0].cli_ok(&["roster", "set", file.to_str().expect("a UTF-8 path")]);
    let (old, first) = wait_until("one leads", || leader(&all));

    named(&old).signal("STOP");
    let (new, second) = wait_until("another one leads", || leader(&without(&old)));
    assert!(second > first, "{second} after {first}");

    // Send a request to the suspended leader. It handles the request on resuming, before it learns of the new
    // leader.
    let mut request = bruit();
    request.args(["leader", "--token", "--control"]).arg(&named(&old).control);
    let request = request.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the process starts");
    named(&old).signal("CONT");
    assert_does_not_lead(&request.wait_with_output().expect("the process exits"));
    assert_eq!(wait_until("all agree", || leader(&all)), (new.clone(), second));

    named(&new).cli_ok(&["resign"]);
    assert_does_not_lead(&named(&new).cli(&["leader", "--token"]));
    let (successor, third) = wait_until("a successor is elected", || leader(&all));
    assert!(successor != new && third > second, "{successor} with {third} after {new} with {second}");

    named(&new).cli_ok(&["elect"]);
    for other in without(&new) {
        assert_eq!(other.cli_ok(&["resign"]), "");
    }
    let (last, fourth) = wait_until("the one that stands again leads", || leader(&all));
    assert!(last == new && fourth > third, "{last} with {fourth} after {successor} with {third}");

    // The new leader's first change of voters waits until the previous leader's roster is committed.
    let _d = Agent::start_with(dir.path(), "d", &[&named(&last).addr], &["--elect", "lease"], "");
    named(&last).wait_up(&["d"]);
    let shown = named(&last).cli_ok(&["roster", "show", "--json"]);
    std::fs::write(&file, shown.replace(r#""nodes":{"#, r#""nodes":{"d":{"voter":true},"#)).expect("written");
    named(&last).cli_ok(&["roster", "set", file.to_str().expect("a UTF-8 path")]);
    assert!(named(&last).cli_ok(&["status"]).contains("\nd "));
}

#[test]
fn a_permanent_leave_can_stay_until_the_vote_is_removed() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b, mut c] = start_trio(dir.path(), &["--voters", "a,b,c"], "");
    assert_eq!(c.cli(&["leave", "--stay-on-timeout"]).status.code(), Some(3));

    // Without a leader, no member removes the vote.
    for agent in [&a, &b, &c] {
        agent.cli_ok(&["resign"]);
    }
    wait_until("c has the roster", || c.cli(&["roster", "show"]).status.success().then_some(()));
    let output = wait_until("the other voters advertise the roster", || {
        let output = c.cli(&["leave", "--permanent", "--stay-on-timeout", "--within", "100ms"]);
        (!String::from_utf8_lossy(&output.stderr).contains("different roster")).then_some(output)
    });
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(error.contains("c stays in the cluster") && error.contains("in flight"), "{error}");

    a.cli_ok(&["elect"]);
    assert!(c.cli_ok(&["leave", "--permanent", "--stay-on-timeout"]).contains("c is no longer a voter"));
    assert_eq!(c.wait_exit(), Some(0));
}

#[test]
#[ignore = "long"]
fn health_names_the_way_out_of_a_mistyped_lease_and_it_ends_the_wait() {
    let dir = tempfile::tempdir().expect("a directory");
    let start = |name: &str, lease: &str, seeds: &[&str]| {
        Agent::start_with(
            dir.path(),
            name,
            seeds,
            &["--voters", "a,b,c"],
            &format!("[election]\nlease = '{lease}'"),
        )
    };
    let restart = |mut agent: Agent, seed: &Agent| {
        agent.signal("TERM");
        agent.wait_exit();
        start(&agent.name, "2s", &[&seed.addr])
    };
    let await_warning = |agents: &[&Agent], text: &str| {
        let warns = |agent: &&Agent| String::from_utf8_lossy(&agent.cli(&["health"]).stdout).contains(text);
        wait_until(text, || agents.iter().any(warns).then_some(()));
    };

    let a = start("a", "10m", &[]);
    let [b, c] = ["b", "c"].map(|name| start(name, "2s", &[&a.addr]));
    await_warning(&[&b], "because a has a longer lease");
    await_warning(&[&c], "because a has a longer lease");

    let a = restart(a, &b);
    await_warning(&[&b, &c], "operations.md#correct-a-mistyped-lease");

    let _restarted = [b, c].map(|agent| {
        a.cli_ok(&["can-stop", &agent.name, "--wait", "1m"]);
        restart(agent, &a)
    });
    let lock =
        bruit().env("BRUIT_CONTROL", &a.control).args(["lock", "job", "--wait", "1m", "--", "true"]).status();
    assert!(lock.expect("the process runs").success());
}
