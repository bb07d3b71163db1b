//! End-to-end tests of member maps: writes, reads, watches and restarts.

use std::process::Stdio;

use crate::support::{Agent, Lines, bruit, two, until};

#[test]
fn delete_requires_a_local_value_and_reports_an_exposed_older_value() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b] = two(dir.path());
    a.ask_ok(&["put", "colour", "red"]);
    until("b has the value", || b.ask(&["get", "colour"]).status.success().then_some(()));

    let refused = |key: &str| {
        let output = b.ask(&["delete", key]);
        assert_eq!((output.status.code(), output.stdout.as_slice()), (Some(1), &b""[..]));
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let text = refused("colour");
    assert!(text.contains("b has no value for \"colour\"; a has"), "{text}");
    assert!(refused("size").contains("no member has a value for \"size\""));

    b.ask_ok(&["put", "colour", "blue"]);
    let text = b.ask_ok(&["delete", "colour"]);
    assert!(
        text.starts_with("written ") && text.ends_with("reads now return the value from a: red\n"),
        "{text}"
    );

    b.ask_ok(&["put", "size", "-5"]);
    let text = b.ask_ok(&["delete", "size"]);
    assert!(!text.contains("reads now return"), "{text}");
}

#[test]
fn member_map_writes_replicate_and_survive_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let [mut a, b] = two(dir.path());
    let mut watcher = bruit();
    watcher.args(["watch", "colour", "--json", "--control"]).arg(&b.control);
    let mut watcher = watcher.stdout(Stdio::piped()).spawn().expect("the process starts");
    let lines = Lines::of(&mut watcher);
    lines.wait("listening", |line| line["listening"].is_object());

    let written = a.ask_ok(&["put", "colour", "red"]);
    let version = written.split_whitespace().nth(1).expect("a version").to_owned();
    lines.wait("the change", |line| line["changed"]["value"]["text"] == "red");
    assert_eq!(b.ask_ok(&["get", "colour"]), "red\n");
    assert_eq!(b.ask_ok(&["get", "colour", "--owner", "a"]), "red\n");

    b.ask_ok(&["put", "colour", "blue"]);
    lines.wait("the local change", |line| line["changed"]["value"]["text"] == "blue");
    let all = b.ask_ok(&["get", "colour", "--all"]);
    assert!(all.contains("red") && all.contains("blue") && all.contains(&version), "{all}");
    assert_eq!(b.ask_ok(&["keys", "col"]), "colour\n");

    let refused = |words: &[&str]| a.ask(words).status.code() == Some(1);
    assert!(refused(&["put", "colour", "green", "--if-absent"]));
    let absent = a.ask(&["put", "colour", "green", "--if-absent"]).stderr;
    assert_eq!(String::from_utf8_lossy(&absent), "bruit: this member already has a value for \"colour\"\n");
    assert!(refused(&["put", "colour", "green", "--if-version", "1.1"]));
    assert!(refused(&["get", "taste"]));

    a.ask_ok(&["put", "colour", "green", "--if-version", &version]);
    a.ask_ok(&["put", "short", "x", "--ttl", "100ms"]);
    b.ask_ok(&["delete", "colour"]);
    lines.wait("the deletion", |line| line["changed"]["value"].is_null());
    watcher.kill().and_then(|()| watcher.wait()).expect("the process exits");

    a.signal("INT");
    assert_eq!(a.end(), Some(0));
    let restarted = Agent::start(dir.path(), "a", &[&b.addr]);
    b.wait_member("up", "a");
    assert_eq!(
        restarted.ask_ok(&["get", "colour", "--owner", "a"]),
        "green\n",
        "its state directory has the map"
    );
    assert!(restarted.ask_ok(&["snapshot"]).contains("green"));
}
