//! Runs the operator's shell commands for queries and events. Data from other members is passed on standard
//! input and in the environment, never on the command line.
//!
//! A command is complete when its shell exits. Its result is the output up to that point, and its background
//! processes keep running. If the shell is still running at the timeout, or when this process exits, its
//! whole process group is killed.

mod background;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use bruit::core::Backoff;
use bruit::core::limits::QUERY_BYTES_MAX;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::base::duration::{format_ms, millis};
use crate::base::label::harmless;

pub(crate) use background::start_reaper;

/// The bounds of the interval at which a running command is polled. The interval doubles after each poll.
const POLL_INTERVAL: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(20));
/// The maximum number of bytes of a command's standard error that are logged.
const STDERR_BYTES_MAX: usize = 300;
/// The agent's environment variables that commands must not inherit. With `BRUIT_LOCK`, a leader's `BRUIT_TOKEN`
/// would count as the token of that lock.
const PRIVATE_VARIABLES: [&str; 3] = ["BRUIT_KEYRING_TEXT", "NOTIFY_SOCKET", "BRUIT_LOCK"];

/// The process groups of running commands, keyed by the shell's process id. The value is the shell's exit
/// status if the reaper thread has collected it.
type Groups = BTreeMap<i32, Option<ExitStatus>>;
static GROUPS: Mutex<Groups> = Mutex::new(BTreeMap::new());

fn groups() -> MutexGuard<'static, Groups> {
    GROUPS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Kills the process groups of all running commands. Called before this process exits.
pub(crate) fn kill_all() {
    for (group, exit_status) in groups().iter() {
        if exit_status.is_none() {
            kill(*group);
        }
    }
}

fn kill(group: i32) {
    if let Some(group) = Pid::from_raw(group) {
        let _ = kill_process_group(group, Signal::KILL);
    }
}

/// Installs a handler for SIGCHLD. This process may have inherited SIGCHLD as ignored, and the kernel would
/// then discard the exit status of every child.
fn keep_exit_statuses() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| _ = signal_hook::flag::register(signal_hook::consts::SIGCHLD, Arc::default()));
}

/// The reason why a command produced no response.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HookError {
    /// A description that is safe to send to other members, such as `exit status 3`.
    pub(crate) reason: String,
    /// The start of the command's standard error. It is only logged locally.
    errors: String,
}

impl HookError {
    const fn new(reason: String) -> Self {
        Self { reason, errors: String::new() }
    }

    /// Returns the error for output that exceeds the size limit of a response.
    fn too_long(len: usize, max: usize) -> Self {
        Self::new(format!("output too large: {len} bytes, maximum {max}"))
    }
}

impl fmt::Display for HookError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)?;
        if self.errors.is_empty() { Ok(()) } else { write!(f, ": {}", self.errors) }
    }
}

/// The maximum number of reads per poll, so that endless output cannot delay the timeout.
const READS_PER_POLL_MAX: usize = 256;

/// A command to run.
#[derive(Debug)]
pub(crate) struct Run<'a> {
    /// The argument of `sh -c`.
    pub(crate) command: &'a str,
    pub(crate) env: &'a [(&'a str, &'a str)],
    /// The agent's control socket, which the command receives in `BRUIT_CONTROL`.
    pub(crate) control: Option<&'a Path>,
    pub(crate) input: &'a [u8],
    /// The timeout, after which the command's process group is killed.
    pub(crate) within: Duration,
    /// The maximum size of the output, excluding a trailing newline.
    pub(crate) output_max: usize,
}

impl Run<'_> {
    /// Runs the command, and returns its output without the trailing newline.
    ///
    /// # Errors
    /// Fails if the command cannot start, exits with an error, prints too much or times out.
    pub(crate) fn output(&self) -> Result<Vec<u8>, HookError> {
        let output = self.execute()?;

        let mut bytes = output.bytes;
        let mut total_len = output.total_len;
        if bytes.len() == total_len && bytes.ends_with(b"\n") {
            bytes.pop();
            total_len -= 1;
        }
        if total_len > self.output_max {
            Err(HookError::too_long(total_len, self.output_max))
        } else {
            Ok(bytes)
        }
    }

    /// Runs the command for its side effects. Output beyond `output_max` is discarded and is not an error.
    ///
    /// # Errors
    /// Fails if the command cannot start, exits with an error or times out.
    pub(crate) fn status(&self) -> Result<(), HookError> {
        self.execute().map(drop)
    }

    /// Runs the command until its shell exits, and returns the start of its output.
    fn execute(&self) -> Result<CapturedOutput, HookError> {
        let not_started =
            |error: std::io::Error| HookError::new(format!("cannot start the command: {error}"));
        let mut shell = Shell::start(self).map_err(not_started)?;

        let deadline = Instant::now() + self.within;
        let mut pause = POLL_INTERVAL.first;
        let status = loop {
            let status = shell.poll_exit();
            // Reading after the status check ensures that the output of an exited shell is complete.
            shell.pump_pipes();
            if let Some(status) = status {
                break status;
            }

            let remaining = deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return Err(HookError::new(format!("timed out after {}", format_ms(millis(self.within)))));
            }
            thread::sleep(pause.min(remaining));
            pause = POLL_INTERVAL.after(pause);
        };

        let (output, errors) = shell.detach();
        if !status.success() {
            let errors = harmless(String::from_utf8_lossy(&errors.bytes).trim());
            return Err(HookError { reason: status.to_string().replace(": ", " "), errors });
        }
        Ok(output)
    }
}

/// A running shell and its pipes. Dropping this value before the shell exits kills the process group.
struct Shell<'a> {
    child: Child,
    /// The process group id, or `None` once the shell has exited.
    group: Option<i32>,
    input: &'a [u8],
    output: CapturedOutput,
    errors: CapturedOutput,
}

impl<'a> Shell<'a> {
    fn start(run: &Run<'a>) -> std::io::Result<Self> {
        keep_exit_statuses();

        let mut shell = Command::new("/bin/sh");
        shell.arg("-c").arg(run.command).process_group(0);
        for name in PRIVATE_VARIABLES {
            shell.env_remove(name);
        }
        if let Some(control) = run.control {
            shell.env("BRUIT_CONTROL", control);
        }
        for (name, value) in run.env {
            // Environment variables cannot contain NUL bytes.
            shell.env(name, OsStr::new(&value.replace('\0', "\\0")));
        }
        shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());

        // Holding the lock keeps the reaper thread from collecting the child before it is registered.
        let mut groups = groups();
        let child = shell.spawn()?;
        let group = i32::try_from(child.id()).ok();
        if let Some(group) = group {
            groups.insert(group, None);
        }
        drop(groups);

        // Capture one extra byte, because a trailing newline does not count towards the size limit.
        let output = CapturedOutput::new(run.output_max.saturating_add(1));
        let errors = CapturedOutput::new(STDERR_BYTES_MAX);
        let shell = Self { child, group, input: run.input, output, errors };

        // One thread serves all three pipes, so none of them may block.
        let Child { stdin, stdout, stderr, .. } = &shell.child;
        let streams = [
            stdin.as_ref().map(AsFd::as_fd),
            stdout.as_ref().map(AsFd::as_fd),
            stderr.as_ref().map(AsFd::as_fd),
        ];
        for stream in streams.into_iter().flatten() {
            rustix::io::ioctl_fionbio(stream, true)?;
        }
        Ok(shell)
    }

    /// Returns the shell's exit status, or `None` if it is still running.
    fn poll_exit(&mut self) -> Option<ExitStatus> {
        let mut groups = groups();
        let group = self.group?;
        let status = match self.child.try_wait() {
            Ok(status) => status,
            // As PID 1, the agent has a reaper thread, which may have collected the status first.
            Err(_) => groups.get(&group).copied().flatten(),
        }?;

        groups.remove(&group);
        self.group = None;
        Some(status)
    }

    /// Writes pending input and reads available output, without blocking.
    fn pump_pipes(&mut self) {
        while let Some(stdin) = &mut self.child.stdin {
            match stdin.write(self.input) {
                Ok(len @ 1..) => self.input = &self.input[len..],
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => break,
                // The input is complete, or the command has closed its standard input.
                Ok(_) | Err(_) => self.child.stdin = None,
            }
        }

        self.output.read(&mut self.child.stdout);
        self.errors.read(&mut self.child.stderr);
    }

    /// Returns the captured standard output and standard error. Background processes of the command keep
    /// running, and their later output is discarded.
    fn detach(mut self) -> (CapturedOutput, CapturedOutput) {
        let streams = [self.child.stdout.take().map(Into::into), self.child.stderr.take().map(Into::into)];
        for stream in streams.into_iter().flatten() {
            background::discard_output(stream);
        }
        (std::mem::take(&mut self.output), std::mem::take(&mut self.errors))
    }
}

impl Drop for Shell<'_> {
    fn drop(&mut self) {
        let Some(group) = self.group else { return };
        kill(group);
        let _ = self.child.wait();
        groups().remove(&group);
    }
}

/// The first `max` bytes that were read from a pipe, and the total number of bytes read.
#[derive(Debug, Default)]
struct CapturedOutput {
    bytes: Vec<u8>,
    total_len: usize,
    max: usize,
}

impl CapturedOutput {
    const fn new(max: usize) -> Self {
        Self { bytes: Vec::new(), total_len: 0, max }
    }

    /// Reads the available bytes, and closes the stream at end of file.
    fn read(&mut self, stream: &mut Option<impl Read>) {
        let mut block = [0; 4_096];
        let mut reads = 0;

        while let Some(open) = stream
            && reads < READS_PER_POLL_MAX
        {
            match open.read(&mut block) {
                Ok(len @ 1..) => {
                    let captured_len = self.max.saturating_sub(self.bytes.len()).min(len);
                    self.bytes.extend_from_slice(&block[..captured_len]);
                    self.total_len += len;
                    reads += 1;
                }
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Ok(_) | Err(_) => *stream = None,
            }
        }
    }
}

/// The maximum timeout of a query handler.
const QUERY_TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// Runs a query handler, and returns its output without the trailing newline.
pub(crate) fn run_query_handler(
    command: &str,
    name: &str,
    from: &str,
    payload: &[u8],
    within: Duration,
    control: Option<&Path>,
) -> Result<Vec<u8>, HookError> {
    let env = [("BRUIT_QUERY", name), ("BRUIT_FROM", from)];
    let within = within.min(QUERY_TIMEOUT_MAX);
    Run { command, env: &env, control, input: payload, within, output_max: QUERY_BYTES_MAX }.output()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(command: &str, millis: u64) -> Result<Vec<u8>, HookError> {
        let env = [("BRUIT_FROM", "$(touch /tmp/never); web-1")];
        let within = Duration::from_millis(millis);
        Run { command, env: &env, control: None, input: b"`never`", within, output_max: 40 }.output()
    }

    #[test]
    fn remote_input_is_not_interpreted_by_the_shell() {
        assert_eq!(
            run("cat; printf %s \"$BRUIT_FROM\"", 20_000),
            Ok(b"`never`$(touch /tmp/never); web-1".to_vec())
        );
    }

    #[test]
    fn failed_command_is_reported_with_its_reason() {
        let failed = run("echo no such thing >&2; exit 3", 20_000).expect_err("the command fails");
        assert_eq!(
            (failed.to_string().as_str(), failed.reason.as_str()),
            ("exit status 3: no such thing", "exit status 3"),
            "the reason omits standard error"
        );

        let long = run("yes | head -c 100000", 20_000).expect_err("the output is too long");
        assert_eq!(long.to_string(), "output too large: 100000 bytes, maximum 40");
        assert_eq!(
            run("printf '%040d\\n' 0", 20_000),
            Ok(vec![b'0'; 40]),
            "the trailing newline does not count"
        );
        let long = run("printf '%041d' 0", 20_000).expect_err("the output is too long");
        assert_eq!(long.to_string(), "output too large: 41 bytes, maximum 40");

        let started = Instant::now();
        for slow in ["sleep 60", "sleep 60 | cat", "exec >&- 2>&-; sleep 60"] {
            assert_eq!(run(slow, 200), Err(HookError::new("timed out after 0.2s".to_owned())), "{slow}");
        }
        assert!(started.elapsed() < Duration::from_secs(30), "child processes are killed too");
    }

    #[test]
    fn background_process_does_not_delay_the_response() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("ended");
        let started = Instant::now();
        let command =
            format!("(sleep 1; yes | head -c 200000; echo more; touch {}) & echo here", file.display());

        assert_eq!(run(&command, 20_000), Ok(b"here".to_vec()));
        assert!(started.elapsed() < Duration::from_millis(900), "{:?}", started.elapsed());

        while !file.exists() {
            assert!(started.elapsed() < Duration::from_secs(30), "the background output was not drained");
            thread::sleep(Duration::from_millis(20));
        }
    }

    #[test]
    fn command_receives_its_input_and_the_control_socket_path() {
        let env = [("BRUIT_QUERY", "x")];
        let input = vec![b'x'; 1_000_000];
        let within = Duration::from_secs(20);
        let control = Some(Path::new("/run/one.sock"));
        let command = "wc -c | tr -d ' '; printf %s \"$BRUIT_CONTROL$BRUIT_KEYRING_TEXT\"";
        let run = Run { command, env: &env, control, input: &input, within, output_max: 100 };
        assert_eq!(run.output(), Ok(b"1000000\n/run/one.sock".to_vec()));
    }

    #[test]
    fn unused_output_is_discarded_without_failing_the_command() {
        let command = "yes | head -c 100000";
        let within = Duration::from_secs(20);
        let run = Run { command, env: &[], control: None, input: b"", within, output_max: 0 };
        assert_eq!(run.status(), Ok(()));

        let output = run.execute().expect("the command succeeds");
        assert_eq!(output.total_len, 100_000);
        assert_eq!(output.bytes.len(), 1, "only the byte for a trailing newline is buffered");
    }
}
