//! `bruit lock` in unusual environments: without `/proc`, as PID 1, with a suspended agent or a full pipe.

use std::fs;
use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;

use crate::locks::lock;
use crate::supervisor::{code, is_running, start_voter, start_voter_with};
use crate::support::{Agent, KillOnDrop, command, signal, wait_until};

/// Command prefixes that run a program in new namespaces.
const WITHOUT_PROC: &str = "unshare -Urm sh -c 'mount -t tmpfs none /proc && exec \"$@\"' sh";
const AS_PID_1: &str = "unshare -Urpf --kill-child --mount-proc";

/// Returns a shell command that runs in `dir`, with `$BRUIT` set to the binary and `BRUIT_CONTROL` to the
/// agent.
fn shell(agent: &Agent, dir: &Path, script: &str) -> Command {
    let mut shell = command("sh");
    shell.args(["-c", script]).current_dir(dir).stdin(Stdio::null());
    shell.env("BRUIT", env!("CARGO_BIN_EXE_bruit")).env("BRUIT_CONTROL", &agent.control);
    shell
}

fn spawn(command: &mut Command) -> KillOnDrop {
    KillOnDrop(command.spawn().expect("the process runs"))
}

fn exit_code(process: KillOnDrop) -> Option<i32> {
    let process = Mutex::new(process);
    wait_until("its exit", || process.lock().expect("not poisoned").0.try_wait().expect("a child")).code()
}

/// Waits for a complete line in a file, and removes the file.
fn take_line(path: &Path) -> String {
    let line = wait_until("a line", || fs::read_to_string(path).ok().filter(|line| line.ends_with('\n')));
    fs::remove_file(path).expect("removed");
    line.trim().to_owned()
}

/// Starts a holder of the lock `job` that runs until it is dropped.
fn holder(agent: &Agent, dir: &Path) -> KillOnDrop {
    let holder = spawn(&mut shell(agent, dir, "exec $BRUIT lock job -- sh -c 'echo > held; exec sleep 600'"));
    take_line(&dir.join("held"));
    holder
}

/// Starts a client, and returns once it has printed that it waits. Its messages go to the file `log`.
fn waiter(agent: &Agent, dir: &Path, line: &str) -> KillOnDrop {
    let waiter = spawn(&mut shell(agent, dir, &format!("exec {line} 2> log")));
    wait_until("a wait", || {
        fs::read_to_string(dir.join("log")).ok().filter(|log| log.contains("waiting for"))
    });
    waiter
}

/// Starts a non-voter that joins the `--dev` agent `one`. `settings` names a settings file in `dir`.
pub(crate) fn second_member(one: &Agent, dir: &Path, settings: &str) -> Agent {
    let line = one.wait("the cluster name", |line| line["event"] == "dev");
    let cluster = line["cluster"].as_str().expect("a name");
    let settings = dir.join(settings);
    let options = ["--cluster", cluster, "--voters", "one", "--config", settings.to_str().expect("a path")];
    let two = Agent::start_with_args(dir, "two", &[&one.addr], &options);
    one.wait_member("up", "two");
    two
}

#[test]
#[ignore = "needs user namespaces"]
fn job_does_not_outlive_its_lock_client_when_procfs_is_missing() {
    let (dir, one) = start_voter();
    let job = "trap \"\" TERM; sleep 60 & echo $PPID > parent; echo $! > pid; wait";
    let start = || {
        let script = format!("exec {WITHOUT_PROC} $BRUIT lock job -- sh -c '{job}'");
        (spawn(&mut shell(&one, dir.path(), &script)), take_line(&dir.path().join("pid")))
    };

    let (wrapper, sleep) = start();
    drop(wrapper);
    assert_eq!((code(&one, &["job", "--wait", "20s", "--", "true"]), is_running(&sleep)), (Some(0), false));

    let (wrapper, sleep) = start();
    assert!(
        shell(&one, dir.path(), "kill -KILL $(cat parent)").status().expect("the process runs").success()
    );
    assert_eq!((exit_code(wrapper), is_running(&sleep)), (Some(143), false));
}

#[test]
#[ignore = "needs user namespaces"]
fn job_does_not_outlive_its_lock_client_when_procfs_hides_it() {
    // The job runs execute-only copies of its programs. Their processes are not dumpable, so the `hidepid`
    // mount option hides them from a user without capabilities.
    const HIDEPID_SCRIPT: &str = "install -m 111 /bin/sh /bin/sleep . && exec unshare -Urmpf --kill-child sh -c '
        mount -t proc -o hidepid=ptraceable proc /proc && exec setpriv --bounding-set=-all sh -exc \"$TEST\"'";
    const JOB: &str = "trap 'echo > terminated' TERM; ./sleep 600 & echo $PPID $$ $! > pids; wait; wait";
    const TEST: &str = r#"
        mkfifo pids
        for victim in wrapper supervisor; do
            $BRUIT lock job -- ./sh -c "$JOB" &
            wrapper=$!
            read supervisor first second < pids
            test ! -e /proc/$first/stat
            eval kill -KILL \$$victim
            $BRUIT lock job --wait 20s -- true
            wait
            env true # while this shell waits for a command, it also collects the zombies that it has adopted
            if kill -0 $first || kill -0 $second; then exit 1; fi
        done
        test -e terminated"#;

    let (dir, one) = start_voter();
    let output = shell(&one, dir.path(), HIDEPID_SCRIPT)
        .env("TEST", TEST)
        .env("JOB", JOB)
        .output()
        .expect("the process runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
#[ignore = "needs user namespaces and script(1)"]
fn piped_job_can_read_the_terminal_when_procfs_is_missing() {
    let (dir, one) = start_voter();
    let line =
        format!("true | {WITHOUT_PROC} $BRUIT lock job -- sh -c 'read word < /dev/tty; echo $word > got'");
    let mut terminal = shell(&one, dir.path(), "exec script -qec \"$LINE\" /dev/null");
    terminal.env("LINE", line).env("SHELL", "/bin/sh").stdin(Stdio::piped()).stdout(Stdio::null());
    let mut terminal = spawn(&mut terminal);
    writeln!(terminal.0.stdin.as_mut().expect("a pipe"), "typed").expect("written");
    assert_eq!(take_line(&dir.path().join("got")), "typed");
    assert_eq!(exit_code(terminal), Some(0));
}

#[test]
#[ignore = "needs user namespaces"]
fn client_running_as_pid_1_exits_with_128_plus_the_signal_number() {
    let (dir, one) = start_voter();
    let killed = format!("exec {AS_PID_1} $BRUIT lock job -- sh -c 'kill -TERM $$'");
    assert_eq!(exit_code(spawn(&mut shell(&one, dir.path(), &killed))), Some(143));

    let _holder = holder(&one, dir.path());
    let waiter = waiter(&one, dir.path(), &format!("{AS_PID_1} $BRUIT lock job -- true"));
    let terminate = format!("pkill -TERM -P {}", waiter.0.id());
    assert!(shell(&one, dir.path(), &terminate).status().expect("the process runs").success());
    assert_eq!(exit_code(waiter), Some(143));
}

#[test]
fn background_processes_are_stopped_after_a_grace_period() {
    let (_dir, one) = start_voter();
    let finished = lock(&one, &["job", "--", "sh", "-c", "(sleep 0.2; echo late) &"]);
    assert_eq!(finished.stdout, b"late\n");
    assert!(!String::from_utf8_lossy(&finished.stderr).contains("stopped"), "{finished:?}");

    let stopped = lock(&one, &["job", "--", "sh", "-c", "sleep 60 & exit 3"]);
    assert_eq!(stopped.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&stopped.stderr).contains("stopped background processes"), "{stopped:?}");
}

#[test]
fn lock_request_with_a_time_limit_fails_when_the_agent_is_suspended() {
    let (dir, one) = start_voter();
    one.signal("STOP");
    let clients = ["--try", "--wait 100ms"]
        .map(|option| spawn(&mut shell(&one, dir.path(), &format!("exec $BRUIT lock job {option} -- true"))));
    assert_eq!(clients.map(exit_code), [Some(125), Some(124)]);
}

#[test]
fn suspended_waiter_does_not_start_its_command_after_the_timeout() {
    let (dir, one) = start_voter();
    let holder = holder(&one, dir.path());
    let waiter = waiter(&one, dir.path(), "$BRUIT lock job --wait 3s -- true");

    signal(&waiter.0, "STOP");
    drop(holder);
    std::thread::sleep(std::time::Duration::from_secs(4));
    signal(&waiter.0, "CONT");
    assert_eq!(exit_code(waiter), Some(124));
}

#[test]
fn client_does_not_block_when_its_stderr_pipe_is_full() {
    let (dir, one) = start_voter();
    let _holder = holder(&one, dir.path());
    let (mut full, _unread) = UnixStream::pair().expect("a socket pair");
    full.set_nonblocking(true).expect("set");
    while full.write(&[0; 4_096]).is_ok() {}
    full.set_nonblocking(false).expect("set");

    let mut client = shell(&one, dir.path(), "exec $BRUIT lock job --wait 1s -- true");
    assert_eq!(exit_code(spawn(client.stderr(OwnedFd::from(full)))), Some(124));
}

#[test]
fn min_hold_applies_only_to_a_command_that_was_started() {
    let (_dir, one) = start_voter();
    assert_eq!(code(&one, &["job", "--min-hold", "1h", "--", "/no/such/command"]), Some(127));
    assert_eq!(code(&one, &["job", "--try", "--min-hold", "1h", "--", "/"]), Some(126));
    assert_eq!(code(&one, &["job", "--try", "--min-hold", "1h", "--", "sh", "-c", "exit 127"]), Some(127));
    assert_eq!(code(&one, &["job", "--try", "--", "true"]), Some(124));
}

#[test]
fn lock_refusal_includes_the_remaining_minimum_hold_time() {
    let (_dir, one) = start_voter();
    assert_eq!(code(&one, &["job", "--min-hold", "1h", "--", "true"]), Some(0));
    let refused = lock(&one, &["job", "--try", "--", "true"]);
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(message.contains("--min-hold of an earlier command keeps it for another 59m"), "{message}");
}

#[test]
fn waiting_client_is_told_when_its_agent_is_removed_from_the_cluster() {
    let (dir, one) = start_voter();
    let two = second_member(&one, dir.path(), "short.toml");
    let _holder = holder(&two, dir.path());
    let waiter = waiter(&two, dir.path(), "$BRUIT lock job -- true");

    one.cli_ok(&["force-leave", "two", "--yes"]);
    assert_eq!(exit_code(waiter), Some(125));
    let log = fs::read_to_string(dir.path().join("log")).expect("written");
    assert!(log.contains("force-leave"), "{log}");
}

#[test]
fn released_lock_is_immediately_free_on_another_member() {
    let (dir, one) = start_voter();
    let two = second_member(&one, dir.path(), "short.toml");
    for _ in 0..3 {
        assert_eq!(code(&two, &["job", "--", "true"]), Some(0));
        assert_eq!(code(&one, &["job", "--try", "--", "true"]), Some(0));
    }
}

#[test]
fn waiting_client_is_told_how_long_a_failed_holder_keeps_the_lock() {
    let dir = tempfile::tempdir().expect("a directory");
    // The long lease keeps the lock from expiring before the failure is detected.
    let one = Agent::start_with(dir.path(), "one", &[], &["--dev"], "[election]\nlease = '1m'");
    let two = second_member(&one, dir.path(), "config.toml");
    let _holder = holder(&two, dir.path());
    let _waiter = waiter(&one, dir.path(), "$BRUIT lock job -- true");

    drop(two);
    let down = "two holds it, but is down; unless it returns, its lock expires within 4m 15s";
    wait_until(down, || fs::read_to_string(dir.path().join("log")).ok().filter(|log| log.contains(down)));
}

#[test]
fn single_voter_grants_locks_without_delay_after_a_clean_restart() {
    let (dir, mut one) = start_voter_with(&["--voters", "one"]);
    let settings = dir.path().join("short.toml");
    let options = ["--voters", "one", "--config", settings.to_str().expect("a path")];
    let messages = |agent: &Agent| {
        let output = lock(agent, &["job", "--wait", "30s", "--", "true"]);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };

    one.signal("TERM");
    assert_eq!((one.wait_exit(), dir.path().join("one/locks.slot").exists()), (Some(0), true));
    let one = Agent::start_with_args(dir.path(), "one", &[], &options);
    let reason = "waits for earlier locks to expire, for at most";
    assert!(!messages(&one).contains(reason));

    drop(one);
    let after_crash = messages(&Agent::start_with_args(dir.path(), "one", &[], &options));
    assert_eq!(after_crash.matches(reason).count(), 1, "{after_crash}");
}
