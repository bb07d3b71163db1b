//! End-to-end tests of member maps: writes, reads, watches and restarts.

use std::process::Stdio;

use crate::support::{Agent, JsonLines, bruit, start_pair, wait_until};

#[test]
fn delete_affects_only_the_members_own_map() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, b] = start_pair(dir.path());
    a.cli_ok(&["put", "colour", "red"]);
    wait_until("b has the value", || b.cli(&["get", "colour"]).status.success().then_some(()));

    let refused = |key: &str| {
        let output = b.cli(&["delete", key]);
        assert_eq!((output.status.code(), output.stdout.as_slice()), (Some(1), &b""[..]));
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let text = refused("colour");
    assert!(text.contains("b has no value for \"colour\"; a has"), "{text}");
    assert!(refused("size").contains("no member has a value for \"size\""));

    b.cli_ok(&["put", "colour", "blue"]);
    let text = b.cli_ok(&["delete", "colour"]);
    assert!(
        text.starts_with("written ") && text.ends_with("reads now return the value from a: red\n"),
        "{text}"
    );

    b.cli_ok(&["put", "size", "-5"]);
    let text = b.cli_ok(&["delete", "size"]);
    assert!(!text.contains("reads now return"), "{text}");
}

#[test]
fn replicated_member_map_survives_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let [mut a, b] = start_pair(dir.path());
    let mut watcher = bruit();
    watcher.args(["watch", "colour", "--json", "--control"]).arg(&b.control);
    let mut watcher = watcher.stdout(Stdio::piped()).spawn().expect("the process starts");
    let lines = JsonLines::of(&mut watcher);
    lines.wait("listening", |line| line["listening"].is_object());

    let written = a.cli_ok(&["put", "colour", "red"]);
    let version = written.split_whitespace().nth(1).expect("a version").to_owned();
    lines.wait("the change", |line| line["changed"]["value"]["text"] == "red");
    assert_eq!(b.cli_ok(&["get", "colour"]), "red\n");
    assert_eq!(b.cli_ok(&["get", "colour", "--owner", "a"]), "red\n");

    b.cli_ok(&["put", "colour", "blue"]);
    lines.wait("the local change", |line| line["changed"]["value"]["text"] == "blue");
    let all = b.cli_ok(&["get", "colour", "--all"]);
    assert!(all.contains("red") && all.contains("blue") && all.contains(&version), "{all}");
    assert_eq!(b.cli_ok(&["keys", "col"]), "colour\n");

    let refused = |args: &[&str]| a.cli(args).status.code() == Some(1);
    assert!(refused(&["put", "colour", "green", "--if-absent"]));
    let absent = a.cli(&["put", "colour", "green", "--if-absent"]).stderr;
    assert_eq!(String::from_utf8_lossy(&absent), "bruit: this member already has a value for \"colour\"\n");
    assert!(refused(&["put", "colour", "green", "--if-version", "1.1"]));
    assert!(refused(&["get", "taste"]));

    a.cli_ok(&["put", "colour", "green", "--if-version", &version]);
    a.cli_ok(&["put", "short", "x", "--ttl", "100ms"]);
    b.cli_ok(&["delete", "colour"]);
    lines.wait("the deletion", |line| line["changed"]["value"].is_null());
    watcher.kill().and_then(|()| watcher.wait()).expect("the process exits");

    a.signal("INT");
    assert_eq!(a.wait_exit(), Some(0));
    let restarted = Agent::start(dir.path(), "a", &[&b.addr]);
    b.wait_member("up", "a");
    assert_eq!(
        restarted.cli_ok(&["get", "colour", "--owner", "a"]),
        "green\n",
        "its state directory has the map"
    );
    assert!(restarted.cli_ok(&["snapshot"]).contains("green"));
}
