//! Tests of the agent as a service: logging, service manager notifications, completions and manual pages.

use std::os::unix::net::UnixDatagram;
use std::process::{Child, Stdio};
use std::time::Duration;

use crate::protocol::{Client, LOCK};
use crate::support::{
    Agent, JsonLines, KillOnDrop, agent_command, bruit, cluster_name, signal, start_pair, wait_until,
};

/// Starts a streaming command with JSON output.
fn follow(agent: &Agent, args: &[&str]) -> (KillOnDrop, JsonLines) {
    let mut command = bruit();
    command.args(args).arg("--json").arg("--control").arg(&agent.control).stdout(Stdio::piped());
    let mut child: Child = command.spawn().expect("the process starts");
    let lines = JsonLines::of(&mut child);
    (KillOnDrop(child), lines)
}

#[test]
fn monitor_streams_member_changes_and_broadcasts() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, mut b] = start_pair(dir.path());
    let (_monitor, lines) = follow(&a, &["monitor"]);
    lines.wait("the start", |line| line["listening"].is_object());

    b.cli_ok(&["broadcast", "--topic", "news", "hello"]);
    let logged = lines.wait("the broadcast", |line| line["line"]["event"] == "delivered")["line"].clone();
    assert_eq!((&logged["level"], &logged["agent"]), (&"info".into(), &"a".into()));
    assert!(logged["text"].as_str().is_some_and(|text| text.contains("hello")), "{logged}");

    b.signal("TERM");
    assert_eq!(b.wait_exit(), Some(0));
    lines.wait("the leave", |line| {
        line["line"]["event"] == "left" && line["line"]["fields"]["member"]["name"] == "b"
    });
}

#[test]
fn log_level_filters_less_severe_lines() {
    let dir = tempfile::tempdir().expect("a directory");
    let a = Agent::start(dir.path(), "a", &[]);
    let mut quiet = agent_command("quiet");
    quiet.args(["--json"]);
    quiet.args(["--log-level", "warn", "--join", &a.addr, "--control"]).arg(dir.path().join("quiet.sock"));
    let mut quiet = KillOnDrop(
        quiet.args(["--tag", "role=\"web\""]).stdout(Stdio::piped()).spawn().expect("the process starts"),
    );

    let lines = JsonLines::of(&mut quiet.0);
    let first = lines.wait("a line", |_| true);
    assert_eq!((&first["event"], &first["level"]), (&"trouble".into(), &"warn".into()), "{first}");
    assert!(first["text"].as_str().is_some_and(|text| text.contains("--tag")), "{first}");

    wait_until("it has joined", || {
        let health = bruit().args(["health", "--control"]).arg(dir.path().join("quiet.sock")).output();
        health.expect("the process runs").status.success().then_some(())
    });
    drop(a);
    let next = lines.wait("the next line", |line| line["event"] != "health");
    assert_eq!((&next["event"], &next["level"]), (&"down".into(), &"warn".into()), "{next}");
}

#[test]
fn info_summarises_the_agent_within_80_columns() {
    let dir = tempfile::tempdir().expect("a directory");
    let [a, _b] = start_pair(dir.path());
    wait_until("they know the keys", || a.cli(&["health"]).status.success().then_some(()));

    let info = a.cli_ok(&["info"]);
    for part in [
        "member       a (n",
        &format!("cluster      {}", cluster_name()),
        "health       healthy: 2 members are alive",
        "members      2 alive",
    ] {
        assert!(info.contains(part), "{part}: {info}");
    }
    assert!(info.lines().all(|line| line.chars().count() <= 80), "{info}");
}

#[test]
fn service_manager_is_notified_of_start_reload_and_stop() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("notify.sock");
    let manager = UnixDatagram::bind(&path).expect("bound");
    manager.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    let next = || {
        let mut bytes = [0; 512];
        let len = manager.recv(&mut bytes).expect("a notification");
        String::from_utf8_lossy(&bytes[..len]).into_owned()
    };

    let control = dir.path().join("a.sock");
    let mut command = bruit();
    command
        .args(["agent", "--cluster", "test", "--name", "a", "--bind", "127.0.0.1:0", "--control"])
        .arg(&control);
    let mut agent = KillOnDrop(
        command.env("NOTIFY_SOCKET", &path).stdout(Stdio::null()).spawn().expect("the process starts"),
    );
    let ready = next();
    assert!(ready.contains("READY=1") && ready.contains("STATUS=member a of test"), "{ready}");

    let reload = bruit().args(["reload", "--control"]).arg(&control).output().expect("the process runs");
    assert!(String::from_utf8_lossy(&reload.stderr).contains("without --config"), "{reload:?}");
    let reloading = next();
    assert!(reloading.contains("RELOADING=1") && reloading.contains("MONOTONIC_USEC="), "{reloading}");
    assert!(next().contains("READY=1"));

    signal(&agent.0, "TERM");
    assert!(next().contains("STOPPING=1"));
    assert_eq!(agent.0.wait().expect("the process exits").code(), Some(0));
}

#[test]
fn completions_and_manual_pages_include_subcommands_and_options() {
    let run = |args: &[&str]| {
        let output = bruit().args(args).output().expect("the process runs");
        assert!(output.status.success(), "{args:?}: {output:?}");
        String::from_utf8(output.stdout).expect("valid UTF-8")
    };

    for shell in ["bash", "zsh", "fish"] {
        let text = run(&["completions", shell]);
        assert!(text.contains("force-leave") && text.contains("log-level"), "{shell}");
    }

    assert!(run(&["man"]).contains("force\\-leave"));
    assert!(run(&["man", "kv", "put"]).contains("if\\-absent"));
    assert_eq!(bruit().args(["man", "nosuch"]).output().expect("the process runs").status.code(), Some(3));

    let dir = tempfile::tempdir().expect("a directory");
    run(&["man", "--into", dir.path().to_str().expect("a UTF-8 path")]);
    assert!(dir.path().join("bruit.1").exists() && dir.path().join("bruit-members.1").exists());
    assert_eq!(run(&["version"]), run(&["--version"]));
}

#[test]
fn stop_timeout_is_extended_by_the_grace_period_of_lock_jobs() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("notify.sock");
    let manager = UnixDatagram::bind(&path).expect("bound");
    manager.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    let await_message = |start: &str| {
        let mut bytes = [0; 512];
        while !bytes.starts_with(start.as_bytes()) {
            manager.recv(&mut bytes).expect(start);
        }
    };

    let control = dir.path().join("a.sock");
    let mut command = bruit();
    command.args(["agent", "--dev", "--preset", "wan", "--control"]).arg(&control);
    let agent = KillOnDrop(
        command.env("NOTIFY_SOCKET", &path).stdout(Stdio::null()).spawn().expect("the process starts"),
    );
    await_message("READY=1");

    let mut holder = Client::connect(&control);
    holder.request(LOCK);
    signal(&agent.0, "TERM");
    await_message("EXTEND_TIMEOUT_USEC=30000000\n");
}

/// Runs a `--dev` agent through a write, a lock and a leave, and returns its log. Also checks that a monitor
/// receives routine events.
fn dev_session(options: &[&str]) -> String {
    let dir = tempfile::tempdir().expect("a directory");
    let command = |args: &[&str]| {
        let mut command = bruit();
        command.args(args).env("BRUIT_CONTROL", dir.path().join("dev.sock")).stdout(Stdio::piped());
        command
    };
    let succeeds = |args: &[&str]| command(args).output().expect("the process runs").status.success();

    let mut agent = KillOnDrop(command(&["agent", "--dev"]).args(options).spawn().expect("the agent starts"));
    wait_until("the agent is healthy", || succeeds(&["health"]).then_some(()));
    let mut monitor = KillOnDrop(command(&["monitor", "--json"]).spawn().expect("the monitor starts"));
    let monitored = JsonLines::of(&mut monitor.0);
    monitored.wait("the subscription", |line| line["listening"].is_object());

    assert!(succeeds(&["kv", "put", "flags/dark", "on", "--if-absent"]));
    assert!(succeeds(&["lock", "backup", "--", "true"]));
    monitored.wait("a routine event", |line| line["line"]["event"] == "lock");
    drop(monitor);
    assert!(succeeds(&["leave"]));

    std::io::read_to_string(agent.0.stdout.take().expect("piped")).expect("valid UTF-8")
}

#[test]
fn dev_agent_logs_only_its_start_and_exit() {
    let log = dev_session(&[]);

    let events: Vec<_> = log.lines().filter_map(|line| line.split_whitespace().nth(3)).collect();
    assert_eq!(events, ["listening", "dev", "departed"], "{log}");
}

#[test]
fn dev_agent_logs_routine_events_with_json_or_at_debug_level() {
    let json = dev_session(&["--json"]);
    let debug = dev_session(&["--log-level", "debug"]);

    for event in ["up", "reincarnated", "roster", "standing", "leader", "lock", "kv-left"] {
        assert!(json.contains(&format!(r#""event":"{event}""#)), "{event}: {json}");
        assert!(debug.contains(&format!("dev  {event} ")), "{event}: {debug}");
    }
}
