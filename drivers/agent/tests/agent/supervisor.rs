//! The processes of `bruit lock`, and the lock protocol of the control socket.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::locks::lock;
use crate::support::{Agent, KillOnDrop, bruit, command, signal, wait_until};

const LEASE: Duration = Duration::from_secs(1);

/// A sole voter that grants locks.
pub(crate) fn start_voter() -> (TempDir, Agent) {
    start_voter_with(&["--dev"])
}

/// Starts a sole voter with a short lease. Without `--dev`, it grants its first lock after five lease
/// durations.
pub(crate) fn start_voter_with(options: &[&str]) -> (TempDir, Agent) {
    let dir = tempfile::tempdir().expect("a directory");
    let settings = dir.path().join("short.toml");
    fs::write(&settings, "[election]\nlease = \"1s\"\n").expect("written");
    let options = [options, &["--config", settings.to_str().expect("a path")]].concat();
    let agent = Agent::start_with_args(dir.path(), "one", &[], &options);
    assert_eq!(code(&agent, &["first", "--wait", "60s", "--", "true"]), Some(0));
    (dir, agent)
}

pub(crate) fn code(agent: &Agent, args: &[&str]) -> Option<i32> {
    lock(agent, args).status.code()
}

/// Starts a script under the lock `job`, and returns once it has written its process id to the file `pid`.
fn start(agent: &Agent, dir: &Path, script: &str) -> (KillOnDrop, String) {
    let mut wrapper = bruit();
    wrapper.current_dir(dir).args(["lock", "job", "--control"]).arg(&agent.control);
    let wrapper = KillOnDrop(wrapper.args(["--", "sh", "-c", script]).spawn().expect("the process runs"));
    let pid =
        wait_until("the job", || fs::read_to_string(dir.join("pid")).ok().filter(|pid| pid.ends_with('\n')));
    fs::remove_file(dir.join("pid")).expect("removed");
    (wrapper, pid.trim().to_owned())
}

/// The state, the parent and the process group of a process.
fn stat(pid: &str) -> Option<Vec<String>> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    Some(stat.rsplit(')').next()?.split_whitespace().take(3).map(str::to_owned).collect())
}

pub(crate) fn is_running(pid: &str) -> bool {
    stat(pid).is_some_and(|stat| stat[0] != "Z")
}

/// A client of the control socket.
struct Client(BufReader<UnixStream>);

impl Client {
    fn request(agent: &Agent, request: &Value) -> Self {
        let stream = UnixStream::connect(&agent.control).expect("connected");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("set");
        let mut client = Self(BufReader::new(stream));
        client.send(request);
        client
    }

    fn lock(agent: &Agent, accept: bool) -> Self {
        Self::request(agent, &json!({ "do": "lock", "name": "job", "try": false, "accept": accept }))
    }

    fn send(&mut self, request: &Value) {
        writeln!(self.0.get_mut(), "{request}").expect("sent");
    }

    /// Skips to the next reply of this kind.
    fn reply(&mut self, kind: &str) -> Value {
        let responses = (&mut self.0).lines().map(|line| serde_json::from_str(&line.expect("a line")));
        let mut responses = responses.map(|response: Result<Value, _>| response.expect("JSON"));
        responses.find_map(|response| response["ok"].get(kind).cloned()).expect("the reply")
    }
}

#[test]
fn job_behaves_like_a_direct_child_of_the_caller() {
    let (dir, one) = start_voter();
    let script = "trap 'sleep 1.5; exit 7' TERM; echo $$ > pid; while :; do sleep 0.05; done";
    let (mut wrapper, job) = start(&one, dir.path(), script);
    let group = |pid: &str| stat(pid).expect("the process runs")[2].clone();
    assert_eq!(group(&job), group(&wrapper.0.id().to_string()));
    assert_eq!(code(&one, &["job", "--try", "--", "true"]), Some(124));

    signal(&wrapper.0, "TERM");
    assert_eq!(
        wrapper.0.wait().expect("the process exits").code(),
        Some(7),
        "the job may take longer than a lease"
    );

    assert_eq!(lock(&one, &["job", "--try", "--", "sh", "-c", "kill -TERM $$"]).status.signal(), Some(15));
    let program = env!("CARGO_BIN_EXE_bruit");
    let control = one.control.to_str().expect("a path");
    let hostile =
        format!("trap '' CHLD; exec {program} lock job --control {control} -- no-such-command 2>/dev/full");
    assert_eq!(command("bash").args(["-c", &hostile]).status().expect("the process runs").code(), Some(127));

    let nested =
        lock(&one, &["job", "--", program, "lock", "other", "--", program, "lock", "job", "--", "true"]);
    let message = String::from_utf8_lossy(&nested.stderr);
    assert!(nested.status.code() == Some(125) && message.contains("not reentrant"), "{nested:?}");

    assert_eq!(code(&one, &["cron", "--try", "--min-hold", "1h", "--", "true"]), Some(0));
    assert_eq!(code(&one, &["cron", "--try", "--min-hold", "1h", "--", "true"]), Some(124));
}

#[test]
fn job_does_not_outlive_its_lock_client_or_its_agent() {
    let (dir, mut one) = start_voter();
    // The script starts a process that is hard to find and stop: it is orphaned, runs in another session,
    // lacks the lock's environment variables, and ignores SIGTERM.
    let script = "trap '' TERM; echo $PPID > parent; (env -i setsid sh -c 'echo $$ > pid; exec sleep 60' &); exec sleep 60";
    let (mut wrapper, orphan) = start(&one, dir.path(), script);
    wrapper.0.kill().expect("the process runs");
    assert_eq!((code(&one, &["job", "--", "true"]), is_running(&orphan)), (Some(0), false));

    let (mut wrapper, orphan) = start(&one, dir.path(), script);
    let supervisor = fs::read_to_string(dir.path().join("parent")).expect("written");
    assert!(command("sh").args(["-c", &format!("kill -KILL {supervisor}")]).status().expect("sh").success());
    assert_eq!(
        (wrapper.0.wait().expect("the process exits").code(), is_running(&orphan)),
        (Some(143), false)
    );

    let (mut wrapper, orphan) = start(&one, dir.path(), script);
    one.signal("TERM");
    assert_eq!(
        (one.wait_exit(), is_running(&orphan)),
        (Some(0), false),
        "a leaving agent waits for its jobs"
    );
    assert_eq!(wrapper.0.wait().expect("the process exits").code(), Some(143));
}

#[test]
fn lock_of_a_disconnected_client_is_kept_while_its_job_may_run() {
    let (_dir, one) = start_voter();
    let mut vanishing = Client::lock(&one, false);
    vanishing.reply("lock_holds");
    let mut next = Client::lock(&one, false);
    let closed = Instant::now();
    drop(vanishing);
    let user = next.reply("locked")["user"].clone();
    assert!(closed.elapsed() >= LEASE, "the job had only {:?} to stop", closed.elapsed());

    // On a system without a subreaper, the client registers the process group of its job.
    let mut sleep = std::process::Command::new("sleep");
    let job = KillOnDrop(
        std::os::unix::process::CommandExt::process_group(sleep.arg("60"), 0)
            .spawn()
            .expect("the process runs"),
    );
    Client::request(&one, &json!({ "do": "guard_lock", "user": user, "group": job.0.id() })).reply("done");
    drop(next);
    one.wait("a warning", |line| line["text"].as_str().is_some_and(|text| text.contains("process group")));
    assert_eq!(code(&one, &["job", "--wait", "1500ms", "--", "true"]), Some(124));
    drop(job);
    assert_eq!(code(&one, &["job", "--wait", "60s", "--", "true"]), Some(0));
}

#[test]
fn stalled_clients_block_neither_a_lock_nor_the_agent() {
    let (_dir, one) = start_voter();
    let mut stopped = Client::lock(&one, true);
    let withdrawn = stopped.reply("locked")["token"].clone();
    assert_eq!(code(&one, &["job", "--wait", "60s", "--", "true"]), Some(0));

    stopped.send(&json!({ "do": "accept_lock" }));
    assert_ne!(stopped.reply("locked")["token"], withdrawn);
    stopped.send(&json!({ "do": "release_lock" }));
    stopped.reply("done");
    stopped.send(&json!({ "do": "health" }));
    stopped.reply("health");

    let _waiters: Vec<Client> = (0..300).map(|_| Client::lock(&one, false)).collect();
    one.cli_ok(&["health"]);
    assert!(one.cli_ok(&["locks"]).contains("job"));
}

#[test]
fn lock_deadlines_scale_with_the_ttl() {
    let dir = tempfile::tempdir().expect("a directory");
    let settings = dir.path().join("long.toml");
    fs::write(&settings, "[election]\nlease = \"10m\"\n").expect("written");
    let one = Agent::start_with_args(
        dir.path(),
        "one",
        &[],
        &["--dev", "--config", settings.to_str().expect("a path")],
    );

    let request = json!({ "do": "lock", "name": "job", "try": false, "ttl_ms": 1_800 });
    let mut vanishing = Client::request(&one, &request);
    assert_eq!(vanishing.reply("locked")["ends_ms"], 300);
    assert!(vanishing.reply("lock_holds")["left_ms"].as_u64().is_some_and(|left| left <= 1_800));
    drop(vanishing);
    assert_eq!(
        code(&one, &["job", "--wait", "30s", "--", "true"]),
        Some(0),
        "it is kept for less than a lease"
    );

    let refused = lock(&one, &["job", "--ttl", "1h", "--", "true"]);
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(refused.status.code() == Some(125) && message.contains("must be between"), "{refused:?}");

    // The job stops the agent and ignores SIGTERM, so only the supervisor's deadlines can end it.
    let script = format!("trap '' TERM; kill -STOP {}; exec sleep 60", one.child.id());
    assert_eq!(code(&one, &["job", "--ttl", "1800ms", "--", "sh", "-c", &script]), Some(143));
}
