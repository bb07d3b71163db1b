//! `bruit lock` and `--voters` through the real binary.

use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::{Agent, KillOnDrop, bruit};

/// Starts a single voter, and waits until it is the leader.
fn start_sole_voter(dir: &std::path::Path) -> Agent {
    let agent = Agent::start_with_args(dir, "one", &[], &["--voters", "one"]);
    agent.wait("a leader", |line| line["event"] == "leader" && line["leads"] == true);
    agent
}

/// Runs `bruit lock`. `--control` comes first, because all arguments after `--` belong to the job.
pub(crate) fn lock(agent: &Agent, args: &[&str]) -> Output {
    let mut command = bruit();
    command.args(["lock", "--control"]).arg(&agent.control).args(args);
    command.output().expect("the process runs")
}

#[test]
#[ignore = "long"]
fn lock_command_maps_each_outcome_to_an_exit_code() {
    let dir = tempfile::tempdir().expect("a directory");
    let one = start_sole_voter(dir.path());
    // `--try` fails at first, because a new leader does not know yet whether an earlier leader has granted
    // the lock.
    let code = |args: &[&str]| lock(&one, args).status.code();
    assert_eq!(code(&["job", "--try", "--", "true"]), Some(125));

    let first = lock(&one, &["job", "--", "sh", "-c", "echo $BRUIT_LOCK $BRUIT_TOKEN; exit 7"]);
    assert_eq!(first.status.code(), Some(7));
    let token = |output: &Output| -> u64 {
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        text.split_whitespace().last().and_then(|token| token.parse().ok()).expect("a token")
    };
    let second = lock(&one, &["job", "--", "sh", "-c", "echo $BRUIT_TOKEN"]);
    assert!(token(&second) > token(&first) && first.stdout.starts_with(b"job "));

    assert_eq!(code(&["job", "--", "/no/such/command"]), Some(127));
    assert_eq!(code(&["job", "--", "/"]), Some(126));
    assert_eq!(code(&["", "--", "true"]), Some(125));
    assert_eq!(code(&["job", "--nonsense"]), Some(125));

    let file = dir.path().join("left");
    let late = format!("sh -c 'sleep 3; touch {}'", file.display());
    // Start two processes that escape from the job's process group. One also clears its environment, and the
    // other becomes an orphan.
    let detached = format!("env -i setsid {late} & setsid -f {late};");
    let detached = if cfg!(target_os = "linux") { detached.as_str() } else { "" };
    let work = format!("{late} & {detached} exec sleep 60");
    let mut holder = bruit();
    holder.args(["lock", "job", "--control"]).arg(&one.control).args(["--", "sh", "-c", &work]);
    let mut holder = KillOnDrop(holder.stderr(Stdio::piped()).spawn().expect("the process runs"));

    let locks = || -> Value { serde_json::from_str(&one.cli_ok(&["locks", "--json"])).expect("JSON") };
    let started = Instant::now();
    while locks()["locks"][0]["token"].is_null() {
        assert!(started.elapsed() < Duration::from_secs(30), "{}", locks());
    }

    let waits = lock(&one, &["job", "--wait", "1s", "--", "true"]);
    let message = String::from_utf8_lossy(&waits.stderr).into_owned();
    assert!(
        waits.status.code() == Some(124) && message.contains("another client of this agent holds it"),
        "{message}"
    );

    // Killing the client must not leave any process running without the lock.
    holder.0.kill().expect("the process runs");
    assert_eq!(code(&["job", "--", "true"]), Some(0));
    assert_eq!(
        code(&["job", "--", "sh", "-c", &format!("{} sleep 0.1", detached.replace("env -i", ""))]),
        Some(0)
    );
    std::thread::sleep(Duration::from_secs(4));
    assert!(!file.exists(), "the job's descendants are killed with it");
}

#[test]
#[ignore = "long"]
fn leaving_agent_releases_its_lock() {
    let dir = tempfile::tempdir().expect("a directory");
    let voters = ["--voters", "a,b,c"];
    let a = Agent::start_with_args(dir.path(), "a", &[], &voters);
    a.wait_member("up", "a");
    let status = a.cli(&["status"]);
    assert!(String::from_utf8_lossy(&status.stdout).contains("missing: b, c"), "{status:?}");

    // Without the third voter, only an operator creates the first roster.
    let b = Agent::start_with_args(dir.path(), "b", &[&a.addr], &voters);
    a.wait_member("up", "b");
    let roster = dir.path().join("roster.txt");
    std::fs::write(&roster, "a\nb\nc\n").expect("the directory is writable");
    a.cli_ok(&["roster", "set", roster.to_str().expect("a UTF-8 path")]);
    a.wait("a roster", |line| line["event"] == "roster");
    let leads = |line: &Value| line["event"] == "leader" && !line["token"].is_null();
    a.wait("a leader", leads);

    let c = Agent::start_with_args(dir.path(), "c", &[&a.addr], &["--voters", "a,b,d"]);
    c.wait("a leader", leads);
    let message = c.cli_ok(&["status"]);
    assert!(
        message.contains("--voters differs from the roster, which takes precedence; the voters are a, b, c"),
        "{message}"
    );

    let mut holder = bruit();
    holder.args(["lock", "job", "--control"]).arg(&c.control).args(["--", "sleep", "60"]);
    let mut holder = KillOnDrop(holder.spawn().expect("the process runs"));
    let started = Instant::now();
    while !b.cli_ok(&["locks", "--json"]).contains("\"name\":\"c\",\"token\":\"") {
        assert!(started.elapsed() < Duration::from_secs(60), "{}", b.cli_ok(&["locks"]));
    }

    let leave_started = Instant::now();
    c.cli_ok(&["leave"]);
    assert_eq!(lock(&b, &["job", "--wait", "20s", "--", "true"]).status.code(), Some(0));
    assert!(leave_started.elapsed() < Duration::from_secs(15), "{:?}", leave_started.elapsed());
    assert_eq!(holder.0.wait().expect("the process exits").code(), Some(143));
}

#[test]
fn dev_agent_is_usable_immediately_after_startup() {
    let dir = tempfile::tempdir().expect("a directory");
    let one = Agent::start_with_args(dir.path(), "one", &[], &["--dev"]);
    // `lock --try` and `health` do not wait for start-up, so they succeed only if the agent is ready
    // immediately.
    assert_eq!(lock(&one, &["job", "--try", "--", "true"]).status.code(), Some(0));
    one.cli_ok(&["health"]);
    one.cli_ok(&["kv", "put", "key", "value", "--if-absent"]);
    let cluster = |agent: &Agent| agent.wait("its name", |line| line["event"] == "dev")["cluster"].clone();
    assert_ne!(cluster(&one), cluster(&Agent::start_with_args(dir.path(), "two", &[], &["--dev"])));
}

#[test]
fn dev_mode_rejects_cluster_options_from_the_environment_or_a_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("bruit.toml");
    // Use `config --check`, which starts no agent, so that no datagram is sent even if an option is wrongly
    // accepted.
    let refusal = |settings: &str, variable: Option<(&str, &str)>| {
        std::fs::write(&file, format!("dev = true\n{settings}")).expect("written");
        let output =
            bruit().args(["config", "--check"]).arg(&file).envs(variable).output().expect("the process runs");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    assert_eq!(refusal("bind = 'localhost:7001'", None), "");

    for (option, value) in [
        ("cluster", "shop"),
        ("join", "127.0.0.1:7001"),
        ("state", "/no/such/directory"),
        ("voters", "a"),
        ("peers_file", "/no/such/file"),
        ("multicast", "239.1.2.3:7000"),
        ("advertise", "127.0.0.1:7001"),
        ("elect", "bully"),
        ("bind", "0.0.0.0:7001"),
    ] {
        let variable = format!("BRUIT_{}", option.to_uppercase());
        let by_variable = refusal("", Some((&variable, value)));
        assert!(by_variable.contains(&variable) && by_variable.contains("--dev"), "{by_variable}");
        let by_file = refusal(&format!("{option} = '{value}'"), None);
        assert!(by_file.contains(&option.replace('_', "-")) && by_file.contains("--dev"), "{by_file}");
    }

    let group = refusal("broadcast.first = { multicast = { group = '239.1.2.3:7000' } }", None);
    assert!(group.contains("multicast group in `broadcast.first` cannot be used with --dev"), "{group}");
}

#[test]
#[cfg(all(target_os = "linux", target_env = "gnu", not(target_feature = "crt-static")))]
fn job_runs_if_the_client_was_started_through_the_dynamic_loader() {
    let dir = tempfile::tempdir().expect("a directory");
    let agent = Agent::start_with_args(dir.path(), "one", &[], &["--dev"]);
    let maps = std::fs::read_to_string("/proc/self/maps").expect("read");
    let loader = maps.split_whitespace().find(|path| path.contains("/ld-") || path.contains("/ld64."));

    let mut client = crate::support::command(loader.expect("this test is linked dynamically"));
    client.args([env!("CARGO_BIN_EXE_bruit"), "lock", "job", "--", "sh", "-c", "exit 7", ""]);
    let output = client.env("BRUIT_CONTROL", &agent.control).output().expect("the process runs");
    assert_eq!(output.status.code(), Some(7), "{output:?}");
}
