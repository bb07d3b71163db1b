//! Tests of the KV store through the real binary.

use std::io::Write;
use std::process::Stdio;

use crate::support::{Agent, JsonLines, KillOnDrop, bruit, skip, start_pair, wait_until};

#[test]
fn any_member_can_change_a_kv_key_that_another_member_wrote() {
    let dir = tempfile::tempdir().expect("a directory");
    let [mut a, b] = start_pair(dir.path());
    let mut watcher = bruit();
    watcher.args(["kv", "watch", "flags/", "--json", "--control"]).arg(&b.control);
    let mut watcher = watcher.stdout(Stdio::piped()).spawn().expect("the process starts");
    let lines = JsonLines::of(&mut watcher);
    lines.wait("listening", |line| line["listening"].is_object());

    let written = a.cli_ok(&["kv", "put", "flags/dark", "on"]);
    let version = written.strip_prefix("written    ").expect("a version").trim_end().to_owned();
    lines.wait("the change", |line| line["kv_changed"]["value"]["text"] == "on");
    assert_eq!(b.cli_ok(&["kv", "get", "flags/dark"]), "on\n");
    let json: serde_json::Value =
        serde_json::from_str(&b.cli_ok(&["kv", "get", "flags/dark", "--json"])).expect("JSON");
    assert_eq!(json["kv_entry"]["version"], version.as_str());

    let refused = |args: &[&str]| {
        let output = b.cli(args);
        assert_eq!((output.status.code(), output.stdout.as_slice()), (Some(1), &b""[..]), "{args:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    assert!(refused(&["kv", "get", "taste"]).contains("key \"taste\" not found in the KV store"));
    assert!(refused(&["kv", "put", "flags/dark", "off", "--if-absent"]).contains("already has a value"));
    assert!(refused(&["kv", "put", "flags/dark", "off", "--if-version", "1.1"]).contains(&version));
    b.cli_ok(&["kv", "put", "flags/dark", "off", "--if-version", &version]);

    // Member maps and the KV store have separate key spaces.
    a.cli_ok(&["put", "role", "db"]);
    assert_eq!(a.cli_ok(&["keys"]), "role\n");
    let list = wait_until("a has the change", || {
        Some(a.cli_ok(&["kv", "list"])).filter(|list| list.contains("off"))
    });
    assert!(list.contains("flags/dark") && !list.contains("role"), "{list}");

    a.signal("INT");
    assert_eq!(a.wait_exit(), Some(0));
    assert_eq!(b.cli_ok(&["kv", "get", "flags/dark"]), "off\n", "its writer has left");
    assert_eq!(b.cli_ok(&["kv", "delete", "flags/dark"]), "deleted\n");
    assert_eq!(b.cli_ok(&["kv", "delete", "flags/dark"]), "deleted; the key had no value on this member\n");
    lines.wait("the deletion", |line| line["kv_changed"]["value"].is_null());
    watcher.kill().and_then(|()| watcher.wait()).expect("the process exits");
}

#[test]
fn kv_import_durably_restores_an_exported_backup() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut a = Agent::start(dir.path(), "a", &[]);
    for (key, value) in [("a", "1"), ("b", "two\nlines"), ("c/\u{1b}", "\u{1b}[31m")] {
        a.cli_ok(&["kv", "put", key, value]);
    }
    let backup = a.cli_ok(&["kv", "export"]);
    assert_eq!(backup.lines().count(), 3, "{backup}");
    let list = a.cli_ok(&["kv", "list", "c/"]);
    assert!(!list.contains('\u{1b}'), "a value does not control the terminal: {list:?}");

    a.cli_ok(&["kv", "delete", "a"]);
    a.cli_ok(&["kv", "put", "b", "new"]);
    let file = dir.path().join("backup");
    std::fs::write(&file, &backup).expect("written");
    let file = file.to_str().expect("valid UTF-8");
    assert_eq!(
        a.cli_ok(&["kv", "import", "--if-absent", file]),
        "written    1 key; skipped 2 that already had a value\n"
    );
    assert_eq!(a.cli_ok(&["kv", "get", "b"]), "new\n");

    let mut import = bruit();
    import
        .args(["kv", "import", "-", "--control"])
        .arg(&a.control)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut import = import.spawn().expect("the process starts");
    import.stdin.take().expect("piped").write_all(backup.as_bytes()).expect("read");
    assert!(import.wait_with_output().expect("the process exits").status.success());
    assert_eq!(a.cli_ok(&["kv", "export"]).lines().count(), 3);
    assert_eq!(a.cli_ok(&["kv", "get", "b"]), "two\nlines\n");

    std::fs::write(file, "{\"key\":\"a\"}\n").expect("written");
    let wrong = a.cli(&["kv", "import", file]);
    assert_eq!(wrong.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&wrong.stderr).contains("line 1: the value is missing"));

    a.signal("INT");
    assert_eq!(a.wait_exit(), Some(0));
    let restarted = Agent::start(dir.path(), "a", &[]);
    wait_until("the disk is read", || restarted.cli(&["kv", "get", "a"]).status.success().then_some(()));
    assert_eq!(restarted.cli_ok(&["kv", "get", "a"]), "1\n");
}

#[test]
fn kv_output_is_never_silently_altered_or_truncated() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    a.cli_ok(&["kv", "put", "config", "one\ntwo\u{e9}"]);
    assert_eq!(a.cli(&["kv", "get", "--raw", "config"]).stdout, "one\ntwo\u{e9}".as_bytes());
    assert_eq!(a.cli(&["kv", "get", "config"]).stdout, "one\ntwo\u{e9}\n".as_bytes());

    let full = std::fs::File::options().write(true).open("/dev/full");
    let Ok(full) = full else { return skip("this host has no /dev/full") };
    let mut export = bruit();
    export.args(["kv", "export", "--control"]).arg(dir.path().join("a.sock")).stdout(full);
    assert_eq!(export.status().expect("the process runs").code(), Some(1));
}

/// Starts a single agent whose initial sync ends quickly.
fn start_single_agent(dir: &std::path::Path) -> Agent {
    Agent::start_with(dir, "a", &[], &[], "[store]\npersist_after = '20ms'\n")
}

#[test]
fn kv_watch_prints_the_current_values_before_later_changes() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = start_single_agent(dir.path());
    for key in ["flags/a", "flags/b", "flagship"] {
        a.cli_ok(&["kv", "put", key, "on"]);
    }
    a.cli_ok(&["put", "flags/map", "on"]);

    let watch = |args: &[&str]| {
        let mut command = bruit();
        command.args(args).args(["--initial", "flags/", "--json", "--control"]).arg(&a.control);
        let mut child = KillOnDrop(command.stdout(Stdio::piped()).spawn().expect("the process starts"));
        (JsonLines::of(&mut child.0), child)
    };
    let (kv, _kv_watch) = watch(&["kv", "watch"]);
    let (map, _map_watch) = watch(&["watch"]);
    map.wait("the value", |line| line["changed"]["key"] == "flags/map");
    kv.wait("the count", |line| line["initial"]["values"] == 2);
    kv.wait("the value", |line| line["kv_changed"]["key"] == "flags/b");

    assert_eq!(a.cli(&["kv", "delete", "--prefix", ""]).status.code(), Some(3));
    assert_eq!(a.cli_ok(&["kv", "delete", "--prefix", "flags/"]), "deleted    2 keys\n");
    kv.wait("the delete", |line| {
        line["kv_changed"]["key"] == "flags/a" && line["kv_changed"]["value"].is_null()
    });
    assert_eq!(a.cli_ok(&["kv", "export"]).lines().count(), 1);
}

#[test]
#[ignore = "long"]
fn failure_to_persist_the_kv_store_is_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut a = start_single_agent(dir.path());
    let warns = |agent: &Agent| String::from_utf8_lossy(&agent.cli(&["health"]).stdout).contains("cannot ");
    // A directory in place of the temporary file makes every write of the table fail.
    let obstacle = dir.path().join("a/kv.new");
    let fail = |value| {
        std::fs::create_dir(&obstacle).expect("created");
        let put = a.cli(&["kv", "put", "key", value]);
        assert_eq!(put.status.code(), Some(5), "the outcome is unknown: {put:?}");
        wait_until("the warning", || warns(&a).then_some(()));
    };

    fail("1");
    std::fs::remove_dir(&obstacle).expect("removed");
    wait_until("the recovery", || (!warns(&a)).then_some(()));

    fail("2");
    a.signal("TERM");
    assert_eq!(a.wait_exit(), Some(1));
    a.wait("the error", |line| line["event"] == "kv-left" && line["level"] == "error");
}

#[test]
fn every_command_fails_if_its_output_is_lost() {
    let (_dir, agent) = crate::protocol::dev_agent();
    agent.cli_ok(&["register", "put", "k", "v"]);

    for args in
        ["register watch", "kv watch", "watch", "listen", "broadcast --report 5s x", "query q", "--help"]
    {
        let full = std::fs::File::options().write(true).open("/dev/full");
        let Ok(full) = full else { return skip("this host has no /dev/full") };

        let mut command = bruit();
        command.arg("--json").args(args.split(' ')).env("BRUIT_CONTROL", &agent.control).stdout(full);
        let output = command.output().expect("the process runs");
        crate::registers::assert_outcome(&output, 1, "cannot write the output");
    }
}

#[test]
fn health_names_the_command_that_restores_the_only_copy_of_the_kv_store() {
    let dir = tempfile::Builder::new().prefix("it's here").tempdir().expect("a directory");
    let start = |name, join: &[&str]| Agent::start(dir.path(), name, join);
    let found_cluster = |name| {
        let voter = start(name, &[]);
        let voters = dir.path().join("voters");
        std::fs::write(&voters, name).expect("written");
        voter.cli_ok(&["roster", "set", voters.to_str().expect("a UTF-8 path")]);
        voter
    };
    let warning = |agent: &Agent| {
        let health = String::from_utf8(agent.cli(&["health"]).stdout).expect("UTF-8");
        health.lines().find(|line| line.contains("KV keys archived")).map(str::to_owned)
    };

    let voter = found_cluster("a");
    let worker = start("worker", &[&voter.addr]);
    wait_until("the roster is stored", || dir.path().join("worker/roster.slot").exists().then_some(()));
    worker.cli_ok(&["kv", "put", "lost", "old"]);
    worker.cli_ok(&["kv", "put", "rewritten", "old"]);
    drop((voter, worker));

    let voter = found_cluster("b");
    voter.cli_ok(&["kv", "put", "rewritten", "new"]);
    let worker = start("worker", &[&voter.addr]);
    wait_until("health warns", || warning(&worker));
    drop(worker);
    let worker = start("worker", &[&voter.addr]);
    let text = wait_until("the warning outlasts a restart", || warning(&worker));

    let script = format!(r#"bruit() {{ "$0" "$@"; }}; {}"#, text.split('`').nth(1).expect("a command"));
    let mut shell = crate::support::command("sh");
    shell.args(["-c", &script, env!("CARGO_BIN_EXE_bruit")]).env("BRUIT_CONTROL", &voter.control);
    assert!(shell.output().expect("sh runs").status.success(), "{script}");
    assert_eq!(["lost", "rewritten"].map(|key| voter.cli_ok(&["kv", "get", key])), ["old\n", "new\n"]);

    let mut shell = crate::support::command("sh");
    shell.args(["-c", "mv kv*.life-*.slot .."]).current_dir(dir.path().join("worker"));
    assert!(shell.status().expect("sh runs").success());
    wait_until("the warning ends", || warning(&worker).is_none().then_some(()));
}
