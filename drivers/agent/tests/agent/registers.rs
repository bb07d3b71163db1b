//! `bruit register` through the real binary.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Output, Stdio};
use std::thread;

use serde_json::{Value, json};

use crate::locks::lock;
use crate::protocol::dev_agent;
use crate::support::{Agent, JsonLines, KillOnDrop, bruit, wait_until};

fn register(agent: &Agent, args: &str) -> Output {
    agent.cli(&["register"].into_iter().chain(args.split(' ')).collect::<Vec<_>>())
}

/// Checks the exit code, and that the command has printed `text`.
#[track_caller]
pub(crate) fn assert_outcome(output: &Output, code: i32, text: &str) {
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(code) && printed.contains(text), "{}: {printed}", output.status);
}

fn import(agent: &Agent, dir: &Path, backup: &str, options: &[&str]) -> Output {
    let file = dir.join("backup.jsonl");
    fs::write(&file, backup).expect("written");
    agent.cli(&[&["register", "import", file.to_str().expect("a UTF-8 path")], options].concat())
}

/// Runs a command against a fake agent that sends these responses, and disconnects at the next request.
fn against_fake_agent(args: &[&str], responses: &[Value]) -> Output {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("fake.sock");
    let listener = UnixListener::bind(&path).expect("bound");

    thread::scope(|scope| {
        scope.spawn(|| {
            let (stream, _) = listener.accept().expect("a client");
            for (_, response) in BufReader::new(&stream).lines().zip(responses) {
                writeln!(&stream, "{response}").expect("sent");
            }
        });
        bruit().arg("register").args(args).arg("--control").arg(&path).output().expect("the process runs")
    })
}

#[test]
fn a_conditional_write_succeeds_only_at_the_expected_version() {
    let (_dir, agent) = dev_agent();
    let written: Value =
        serde_json::from_slice(&register(&agent, "put k one --if-absent --json").stdout).expect("JSON");
    let version = written["register_written"]["version"].as_str().expect("a version");

    assert_outcome(&register(&agent, "put k two --if-absent"), 1, "conflict");
    assert_outcome(&register(&agent, &format!("put k two --if-version {version}")), 0, "written");
    assert_outcome(&register(&agent, &format!("delete k --if-version {version}")), 1, "conflict");
    assert_eq!(register(&agent, "get k").stdout, b"two\n");

    assert_outcome(&register(&agent, "delete k"), 0, "deleted");
    assert_outcome(&register(&agent, "get k"), 1, "not found");
}

#[test]
fn a_fenced_read_stops_the_previous_lock_holder_from_writing() {
    let (_dir, agent) = dev_agent();
    let control = agent.control.to_str().expect("a UTF-8 path");
    let token =
        String::from_utf8(lock(&agent, &["job", "--", "printenv", "BRUIT_TOKEN"]).stdout).expect("UTF-8");
    let late_write = || {
        let mut command = bruit();
        command.args(["register", "put", "k", "late", "--fenced", "--control", control]);
        command.env("BRUIT_LOCK", "job").env("BRUIT_TOKEN", token.trim()).output().expect("the process runs")
    };
    assert_outcome(&late_write(), 0, "written");

    let read =
        ["job", "--", env!("CARGO_BIN_EXE_bruit"), "register", "get", "k", "--fenced", "--control", control];
    assert_outcome(&lock(&agent, &read), 0, "late");
    assert_outcome(&late_write(), 1, "fenced");
    assert_outcome(&register(&agent, "put k v --fenced"), 3, "BRUIT_LOCK");
}

/// Runs a job under a lock, and returns a function that sends a register command with that job's variables.
fn former_holder(granter: &Agent) -> impl Fn(&Agent, &str) -> Output + use<> {
    let printed = String::from_utf8(lock(granter, &["job", "--", "env"]).stdout).expect("UTF-8");
    assert!(printed.contains("BRUIT_TOKEN="), "{printed}");

    move |agent, args| {
        let variables = printed.lines().filter_map(|line| line.split_once('='));
        let mut command = bruit();
        command.arg("register").args(args.split(' ')).arg("--control").arg(&agent.control);
        command.envs(variables.filter(|(name, _)| name.contains("BRUIT_")));
        command.output().expect("the process runs")
    }
}

/// Starts the sole voter of a new cluster with this test's name.
fn sole_voter(dir: &Path, name: &str) -> Agent {
    let settings = "[election]\nlease = '600ms'\npatience = '75ms'\n";
    Agent::start_with(dir, name, &[], &["--voters", name], settings)
}

#[test]
fn job_is_fenced_by_default_at_every_agent_of_its_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let granter = sole_voter(dir.path(), "a");
    let worker = Agent::start_with(dir.path(), "b", &[&granter.addr], &["--voters", "a"], "");
    let as_former_holder = former_holder(&granter);

    let write = ["job", "--", env!("CARGO_BIN_EXE_bruit"), "register", "put", "k", "new"];
    assert_outcome(&lock(&granter, &write), 0, "written");

    for agent in [&granter, &worker] {
        assert_outcome(&as_former_holder(agent, "put k late"), 1, "fenced");
        for read in ["get k", "list", "export"] {
            assert_outcome(&as_former_holder(agent, read), 6, "fenced");
        }
        assert_outcome(&as_former_holder(agent, "get k --fenced=false"), 0, "new");
    }
}

#[test]
fn job_is_not_fenced_in_a_cluster_of_another_name_behind_the_same_socket() {
    let (dir, granter) = dev_agent();
    let as_former_holder = former_holder(&granter);
    drop(granter);

    let other = Agent::start_with_args(dir.path(), "a", &[], &["--dev"]);
    let write = ["job", "--", env!("CARGO_BIN_EXE_bruit"), "register", "put", "k", "new"];
    assert_outcome(&lock(&other, &write), 0, "written");
    assert_outcome(&as_former_holder(&other, "put k elsewhere"), 0, "written");
}

#[test]
fn job_is_refused_by_another_cluster_of_the_same_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let [granter, namesake] = ["a", "b"].map(|name| sole_voter(dir.path(), name));
    let as_former_holder = former_holder(&granter);
    wait_until("the registers serve", || register(&namesake, "put k new").status.success().then_some(()));

    for request in ["put k late", "get k"] {
        assert_outcome(&as_former_holder(&namesake, request), 6, "--fenced=false");
    }
    assert_outcome(&as_former_holder(&namesake, "get k --fenced=false"), 0, "new");

    let without_roster = Agent::start_with(dir.path(), "c", &[], &[], "[registers]\ntimeout = '50ms'\n");
    assert_outcome(&as_former_holder(&without_roster, "put k late"), 4, "no verified roster");
}

#[test]
fn status_does_not_create_the_registers() {
    let (_dir, agent) = dev_agent();
    for command in ["status", "recover", "status"] {
        assert_outcome(&register(&agent, command), 0, "not in use");
    }
}

#[test]
fn a_diskless_voter_causes_a_warning_once_registers_are_in_use() {
    let (_dir, agent) = dev_agent();
    assert!(!agent.cli_ok(&["health"]).contains("registers"));

    assert_outcome(&register(&agent, "put k v"), 0, "written");
    for command in [&["health"][..], &["status"], &["register", "status"]] {
        assert_outcome(&agent.cli(command), 0, "a restart erases the copy on a");
    }
}

#[test]
fn an_export_restores_all_registers_in_another_cluster() {
    let (dir, source) = dev_agent();
    let line =
        |key| format!("{}\n", json!({ "key": format!("k{key}"), "value": { "hex": "ff".repeat(900) } }));
    assert_outcome(&import(&source, dir.path(), &(0..100).map(line).collect::<String>(), &[]), 0, "100 keys");

    let (_dir, target) = dev_agent();
    assert_outcome(&register(&target, "put k7 kept"), 0, "written");
    let backup = source.cli_ok(&["register", "export"]);
    assert_outcome(&import(&target, dir.path(), &backup, &["--if-absent"]), 0, "99 keys; skipped 1");
    assert_eq!(register(&target, "get k99 --raw").stdout, [0xff; 900]);
}

#[test]
fn atomic_write_takes_a_value_with_a_hyphen_and_reads_standard_input_once() {
    let (_dir, agent) = dev_agent();
    assert_outcome(&register(&agent, "write --put a -x --put b -"), 0, "written");
    assert_eq!(register(&agent, "get a --raw").stdout, b"-x");
    assert_eq!(register(&agent, "get b --raw").stdout, b"");
    assert_outcome(&register(&agent, "write --put a - --put b -"), 3, "only one value");
}

#[test]
fn json_refusal_of_an_atomic_write_names_the_key_of_its_conflict() {
    let (_dir, agent) = dev_agent();
    assert_outcome(&register(&agent, "put b 1"), 0, "written");
    assert_outcome(&register(&agent, "write --json --put a 2 --put b 2 --if-absent b"), 1, r#""key":"b""#);
}

#[test]
fn a_backup_with_an_oversized_entry_imports_nothing() {
    let (dir, agent) = dev_agent();
    let backup = format!(
        "{}\n{}",
        json!({ "key": "a", "value": "" }),
        json!({ "key": "b", "value": "x".repeat(65 << 10) })
    );
    assert_outcome(&import(&agent, dir.path(), &backup, &[]), 3, "line 2: key or value too long");
    assert_outcome(&register(&agent, "list"), 0, "none");

    let longest = json!({ "key": "b", "value": "x".repeat(64 << 10) }).to_string();
    assert_outcome(&import(&agent, dir.path(), &longest, &[]), 0, "1 key");
}

#[test]
fn losing_the_agent_is_an_unknown_outcome_only_after_a_write_was_sent() {
    let handshake = [
        json!({ "ok": { "hello": { "protocol": 3, "version": env!("CARGO_PKG_VERSION") } } }),
        json!({ "ok": { "register_timeout": { "timeout_ms": 1 } } }),
    ];
    assert_outcome(&against_fake_agent(&["put", "k", "v"], &handshake), 5, "outcome unknown");
    assert_outcome(&against_fake_agent(&["put", "k", "v"], &[]), 2, "closed the connection");
    assert_outcome(&against_fake_agent(&["get", "k"], &handshake), 2, "closed the connection");
}

#[test]
fn an_agent_of_another_release_is_named() {
    let greeting = json!({ "ok": { "hello": { "protocol": 3, "version": "0.1.10" } } });
    let refusal = json!({ "code": "invalid_request", "refused": "cannot read the request" });
    assert_outcome(
        &against_fake_agent(&["get", "k"], &[greeting, refusal]),
        1,
        "the agent runs bruit 0.1.10",
    );
}

#[test]
fn a_request_before_the_first_roster_names_the_missing_voter() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent =
        Agent::start_with(dir.path(), "a", &[], &["--voters", "a,b"], "[registers]\ntimeout = '50ms'\n");
    agent.wait_member("up", "a");
    assert_outcome(&register(&agent, "put k v"), 4, "missing: b");
}

#[test]
fn a_sole_voter_with_a_damaged_log_serves_only_after_a_confirmed_recovery() {
    let dir = tempfile::tempdir().expect("a directory");
    let settings = "[election]\nlease = '600ms'\npatience = '75ms'\n[registers]\ntimeout = '1s'\n";
    let start = || Agent::start_with(dir.path(), "a", &[], &["--voters", "a"], settings);

    // The writes are large enough to cause a snapshot, which survives the damage.
    let mut agent = start();
    let put = format!("put k {}", "v".repeat(900));
    wait_until("a snapshot is written", || {
        (register(&agent, &put).status.success() && dir.path().join("a/registers.slot").exists())
            .then_some(())
    });
    agent.signal("TERM");
    agent.wait_exit();
    fs::write(dir.path().join("a/registers-log.slot"), "damaged").expect("written");

    let agent = start();
    agent.wait("the warning", |line| line["event"] == "registers" && line["state"] == "needs_recovery");
    assert!(dir.path().join("a/registers-log.damaged.slot").exists());
    assert_outcome(&register(&agent, "recover"), 0, "not admitted");
    assert_outcome(&register(&agent, "put k new"), 4, "run `bruit register recover`");
    assert_outcome(&agent.cli(&["health"]), 1, "recovery needed: the data is missing on a");
    wait_until("the missing admission is the reason for the failed health check", || {
        let reason = b"not healthy: this voter's copy of the registers is not admitted";
        agent.cli(&["health"]).stdout.starts_with(reason).then_some(())
    });

    assert_outcome(&register(&agent, "recover --yes"), 0, "recovered  1 key");
    assert_outcome(&register(&agent, "get k"), 0, "vvv");
}

#[test]
fn registers_do_not_start_empty_if_their_only_file_is_damaged() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::create_dir(dir.path().join("a")).expect("created");
    fs::write(dir.path().join("a/registers-log.slot"), "damaged").expect("written");

    let settings = "[election]\nlease = '600ms'\npatience = '75ms'\n";
    let agent = Agent::start_with(dir.path(), "a", &[], &["--voters", "a"], settings);
    agent.wait("the warning", |line| line["event"] == "registers" && line["state"] == "needs_recovery");
}

#[test]
fn json_refusals_have_codes_although_their_exit_code_is_the_same() {
    let (_dir, agent) = dev_agent();

    for store in ["register", "kv"] {
        let code = |args: &[&str]| {
            let output = agent.cli(&[&["--json", store], args].concat());
            let printed: Value = serde_json::from_slice(&output.stdout).expect("one JSON object");
            (output.status.code(), printed["code"].as_str().map(str::to_owned))
        };
        assert_eq!(code(&["get", "k"]), (Some(1), Some("not_found".to_owned())), "{store}");
        assert_eq!(code(&["put", "k", "v"]), (Some(0), None), "{store}");
        assert_eq!(
            code(&["put", "k", "v", "--if-absent"]),
            (Some(1), Some("conflict".to_owned())),
            "{store}"
        );
    }
}

#[test]
fn watch_prints_whole_snapshots_or_only_their_changes() {
    let (_dir, agent) = dev_agent();
    for key in ["c/a", "c/b", "c/c"] {
        assert_outcome(&register(&agent, &format!("put {key} old")), 0, "");
    }

    let watch = |options: &[&str]| {
        let mut command = bruit();
        command
            .args(["register", "watch", "c/", "--json"])
            .args(options)
            .arg("--control")
            .arg(&agent.control);
        let mut child = KillOnDrop(command.stdout(Stdio::piped()).spawn().expect("the process starts"));
        (JsonLines::of(&mut child.0), child)
    };
    let ((whole, _first), (changes, _second)) = (watch(&[]), watch(&["--changes"]));
    let count = |rows: &Value| rows.as_array().map(Vec::len);
    changes.wait("all keys", |line| count(&line["register_changes"]["put"]) == Some(3));

    assert_outcome(&register(&agent, "delete c/a"), 0, "");
    whole.wait("the other keys", |line| count(&line["registers"]) == Some(2));
    changes.wait("only the delete", |line| {
        line["register_changes"]["deleted"] == json!(["c/a"]) && line["register_changes"]["put"] == json!([])
    });
}

#[test]
fn write_checks_other_keys_and_replaces_an_exported_prefix() {
    let (dir, agent) = dev_agent();
    let run = |args: &str, code, text| assert_outcome(&register(&agent, args), code, text);
    run("write --put a/1 x --put a/2 x --put schema 1", 0, "");
    run("write --put b x --if-absent schema", 1, "schema");

    let file = dir.path().join("a.jsonl");
    fs::write(&file, register(&agent, "export a/").stdout).expect("written");
    let replace =
        format!("write --delete-prefix a/ --put a/3 x --put a/4 x --if-exported a/ {}", file.display());
    run(&replace, 0, "");
    run(&replace, 1, "have changed since their list");

    let page: Value =
        serde_json::from_slice(&register(&agent, "list --after a/3 --limit 2 --json").stdout).expect("JSON");
    assert_eq!([&page["registers"][0]["key"], &page["registers"][1]["key"]], ["a/4", "schema"]);
    run("status", 0, "size       3 keys");
}
