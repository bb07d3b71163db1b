//! The election through the real binary: leaders that are killed, stopped, and asked to resign.

use std::process::{Output, Stdio};

use serde_json::Value;

use crate::multicast::in_group;
use crate::support::{Agent, bruit, three, until};

/// The name of the leader and its token, if these agents know the same one, and the leader itself is one of them.
fn leader(agents: &[&Agent]) -> Option<(String, u64)> {
    let known = |agent: &&Agent| {
        let json: Value = serde_json::from_str(&agent.ask_ok(&["leader", "--json"])).expect("JSON");
        let leader = &json["leader"];
        Some((leader["leader"].as_str()?.to_owned(), leader["token"].as_str()?.parse().expect("a number")))
    };
    let (name, token) = known(agents.first()?)?;
    let leader = agents.iter().find(|agent| agent.name == name)?;
    let own = leader.ask(&["leader", "--token"]);
    let agree = agents.iter().all(|agent| known(agent).as_ref() == Some(&(name.clone(), token)));
    (agree && own.stdout == format!("{token}\n").as_bytes()).then_some((name, token))
}

#[track_caller]
fn assert_does_not_lead(output: &Output) {
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(1), &b""[..]));
    let reason = String::from_utf8_lossy(&output.stderr);
    assert!(reason.contains("this member is not the leader"), "{reason}");
}

#[test]
fn the_highest_of_agents_that_find_each_other_leads_until_it_is_killed() {
    let Some(group) = in_group() else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let start = |name, priority| {
        let group = group.iter().map(String::as_str);
        let extra: Vec<_> = ["--elect", "bully", "--priority", priority].into_iter().chain(group).collect();
        Agent::start_with(dir.path(), name, &[], &extra, "")
    };
    let wait_leader = |name: &str, agents: &[&Agent]| {
        until(&format!("{name} leads"), || leader(agents).filter(|leader| leader.0 == name)).1
    };
    let [mut a, b, c] = [start("a", "3"), start("b", "2"), start("c", "1")];
    let first = wait_leader("a", &[&a, &b, &c]);
    a.signal("KILL");
    a.end();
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
fn an_agent_without_elections_says_so() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    for command in ["elect", "resign"] {
        let refused = a.ask(&[command]);
        assert_eq!(refused.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&refused.stderr).contains("start it with --elect"));
    }
    assert_eq!(a.ask_ok(&["leader"]), "none: no leader\n");
}

#[test]
#[ignore = "long"]
fn a_leader_that_was_stopped_past_its_lease_knows_that_it_does_not_lead() {
    let dir = tempfile::tempdir().expect("a directory");
    let agents = three(dir.path(), &["--elect", "lease"], "");
    let all = agents.each_ref();
    assert!(all[0].ask_ok(&["leader"]).contains("set the voters with `bruit roster set`"));
    let named = |name: &str| *all.iter().find(|agent| agent.name == name).expect("it is one of them");
    let without = |name: &str| all.into_iter().filter(|agent| agent.name != name).collect::<Vec<_>>();
    let file = dir.path().join("roster.toml");
    std::fs::write(&file, "[nodes]\na.voter = true\nb.voter = true\nc.voter = true\n").expect("written");
    all[0].ask_ok(&["roster", "set", file.to_str().expect("a path of text")]);
    let (old, first) = until("one leads", || leader(&all));

    named(&old).signal("STOP");
    let (new, second) = until("another one leads", || leader(&without(&old)));
    assert!(second > first, "{second} after {first}");
    // The question waits at the old leader, which has heard nothing of the others when it goes on.
    let mut question = bruit();
    question.args(["leader", "--token", "--control"]).arg(&named(&old).control);
    let question = question.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    named(&old).signal("CONT");
    assert_does_not_lead(&question.wait_with_output().expect("it ends"));
    assert_eq!(until("all agree", || leader(&all)), (new.clone(), second));

    named(&new).ask_ok(&["resign"]);
    assert_does_not_lead(&named(&new).ask(&["leader", "--token"]));
    let (heir, third) = until("an heir leads", || leader(&all));
    assert!(heir != new && third > second, "{heir} with {third} after {new} with {second}");
    named(&new).ask_ok(&["elect"]);
    without(&new).iter().for_each(|other| assert_eq!(other.ask_ok(&["resign"]), ""));
    let (last, fourth) = until("the one that stands again leads", || leader(&all));
    assert!(last == new && fourth > third, "{last} with {fourth} after {heir} with {third}");

    // Its first change of the voters waits until the roster of the former leader has settled.
    let shown = named(&last).ask_ok(&["roster", "show", "--json"]);
    std::fs::write(&file, shown.replace(r#""nodes":{"#, r#""nodes":{"d":{"voter":true},"#)).expect("written");
    named(&last).ask_ok(&["roster", "set", file.to_str().expect("a path of text")]);
    assert!(named(&last).ask_ok(&["status"]).contains("\nd "));
}
