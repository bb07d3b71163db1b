//! Runs the commands that an operator has given for queries and events. Texts of other members reach them by standard input and by the
//! environment, and never by the command line.
//!
//! A command has ended when its shell has ended: what was printed until then counts, and what goes on in the background is left alone. A
//! command that still runs at its time limit, or when this process ends, is killed with its group.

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

use bruit_udp::core::limits::QUERY_BYTES_MAX;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::base::duration::{millis, span};
use crate::base::label::harmless;

pub(crate) use background::keep_reaping;

/// The pauses between two looks at a command that runs.
const LOOK_FIRST: Duration = Duration::from_millis(1);
const LOOK_LAST: Duration = Duration::from_millis(20);
/// The most bytes of a command's errors that are shown.
const ERRORS_MAX: usize = 300;
/// What a process of the agent knows and its commands must not.
const SECRETS: [&str; 2] = ["BRUIT_KEYRING_TEXT", "NOTIFY_SOCKET"];

/// The groups of the commands that run, by the numbers of their shells, and how those have ended that somebody else has waited for.
type Groups = BTreeMap<i32, Option<ExitStatus>>;
static GROUPS: Mutex<Groups> = Mutex::new(BTreeMap::new());

fn groups() -> MutexGuard<'static, Groups> {
    GROUPS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Kills all commands that run, each with its group: this process ends.
pub(crate) fn end_all() {
    groups().iter().filter(|(_, ended)| ended.is_none()).for_each(|(group, _)| kill(*group));
}

fn kill(group: i32) {
    if let Some(group) = Pid::from_raw(group) {
        let _ = kill_process_group(group, Signal::KILL);
    }
}

/// Installs a handler for SIGCHLD. If the signal is ignored, which a process inherits from its parent, the
/// kernel discards the exit status of every child.
fn keep_exit_statuses() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| _ = signal_hook::flag::register(signal_hook::consts::SIGCHLD, Arc::default()));
}

/// The reason why a command produced no response.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HookError {
    /// In words that other members may read, such as `exit status 3`.
    pub(crate) reason: String,
    /// The first of what the command has written to standard error. It is for the operator alone.
    errors: String,
}

impl HookError {
    const fn new(reason: String) -> Self {
        Self { reason, errors: String::new() }
    }

    /// The output is longer than an answer may be.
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

/// So many blocks are read at once of a stream that does not end.
const TURNS_MAX: usize = 256;

/// A command to run.
#[derive(Debug)]
pub(crate) struct Run<'a> {
    /// What the shell runs.
    pub(crate) command: &'a str,
    pub(crate) env: &'a [(&'a str, &'a str)],
    /// The socket of the agent, if `bruit` does not find it by itself.
    pub(crate) control: Option<&'a Path>,
    pub(crate) input: &'a [u8],
    /// After this time the command and all that it has started are killed.
    pub(crate) within: Duration,
    /// The most bytes that it may print, without the last line end.
    pub(crate) output_max: usize,
}

impl Run<'_> {
    /// Runs the command, and returns what it prints, without the last line end.
    ///
    /// # Errors
    /// It cannot be started, has failed, has printed too much, or has taken too long.
    pub(crate) fn output(&self) -> Result<Vec<u8>, HookError> {
        let not_started =
            |error: std::io::Error| HookError::new(format!("cannot start the command: {error}"));
        let mut shell = Shell::start(self).map_err(not_started)?;
        let (until, mut pause) = (Instant::now() + self.within, LOOK_FIRST);
        let status = loop {
            let status = shell.ended();
            // What it has printed before its end is there now.
            shell.exchange();
            if let Some(status) = status {
                break status;
            }
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(HookError::new(format!("timed out after {}", span(millis(self.within)))));
            }
            thread::sleep(pause.min(left));
            pause = (pause * 2).min(LOOK_LAST);
        };
        let (output, errors) = shell.leave();
        if !status.success() {
            let errors = harmless(String::from_utf8_lossy(&errors.bytes).trim());
            return Err(HookError { reason: status.to_string().replace(": ", " "), errors });
        }
        let (mut bytes, mut all) = (output.bytes, output.all);
        if bytes.len() == all && bytes.ends_with(b"\n") {
            bytes.pop();
            all -= 1;
        }
        if all > self.output_max { Err(HookError::too_long(all, self.output_max)) } else { Ok(bytes) }
    }
}

/// A shell that runs a command, and its streams. One that is dropped before its end is killed with its group.
struct Shell<'a> {
    child: Child,
    /// The number of the group, until the shell has ended.
    group: Option<i32>,
    input: &'a [u8],
    output: Printed,
    errors: Printed,
}

impl<'a> Shell<'a> {
    fn start(run: &Run<'a>) -> std::io::Result<Self> {
        keep_exit_statuses();
        let mut shell = Command::new("/bin/sh");
        shell.arg("-c").arg(run.command).process_group(0);
        SECRETS.iter().for_each(|name| _ = shell.env_remove(name));
        if let Some(control) = run.control {
            shell.env("BRUIT_CONTROL", control);
        }
        for (name, value) in run.env {
            // No variable can hold a zero.
            shell.env(name, OsStr::new(&value.replace('\0', "\\0")));
        }
        shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        // Nobody may wait for it before it is listed.
        let mut groups = groups();
        let child = shell.spawn()?;
        let group = i32::try_from(child.id()).ok();
        group.into_iter().for_each(|group| _ = groups.insert(group, None));
        drop(groups);
        let (output, errors) = (Printed::new(run.output_max.saturating_add(1)), Printed::new(ERRORS_MAX));
        let shell = Self { child, group, input: run.input, output, errors };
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

    /// How the shell has ended, if it has.
    fn ended(&mut self) -> Option<ExitStatus> {
        let mut groups = groups();
        let group = self.group?;
        let status = match self.child.try_wait() {
            Ok(status) => status,
            // Process 1 has waited for all that have ended.
            Err(_) => groups.get(&group).copied().flatten(),
        }?;
        groups.remove(&group);
        self.group = None;
        Some(status)
    }

    /// Writes what the command takes of its input, and reads what it has printed.
    fn exchange(&mut self) {
        while let Some(stdin) = &mut self.child.stdin {
            match stdin.write(self.input) {
                Ok(len @ 1..) => self.input = &self.input[len..],
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => break,
                // All is written, or the command does not read it.
                Ok(_) | Err(_) => self.child.stdin = None,
            }
        }
        self.output.read(&mut self.child.stdout);
        self.errors.read(&mut self.child.stderr);
    }

    /// Leaves what still runs in the background to itself, and returns what was printed.
    fn leave(mut self) -> (Printed, Printed) {
        let streams = [self.child.stdout.take().map(Into::into), self.child.stderr.take().map(Into::into)];
        streams.into_iter().flatten().for_each(background::ignore);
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

/// What a stream has brought: its first bytes, and the number of all.
#[derive(Debug, Default)]
struct Printed {
    bytes: Vec<u8>,
    all: usize,
    max: usize,
}

impl Printed {
    const fn new(max: usize) -> Self {
        Self { bytes: Vec::new(), all: 0, max }
    }

    /// Reads what is there, and closes the stream at its end.
    fn read(&mut self, stream: &mut Option<impl Read>) {
        let (mut block, mut turns) = ([0; 4_096], 0);
        while let Some(open) = stream
            && turns < TURNS_MAX
        {
            match open.read(&mut block) {
                Ok(len @ 1..) => {
                    let room = self.max.saturating_sub(self.bytes.len()).min(len);
                    self.bytes.extend_from_slice(&block[..room]);
                    self.all += len;
                    turns += 1;
                }
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Ok(_) | Err(_) => *stream = None,
            }
        }
    }
}

/// The longest time for the command of a query.
const QUERY_WITHIN: Duration = Duration::from_secs(60);

/// Runs the command for a query, and returns what it prints, without the last line end.
pub(crate) fn command_answer(
    command: &str,
    name: &str,
    from: &str,
    payload: &[u8],
    within: Duration,
    control: Option<&Path>,
) -> Result<Vec<u8>, HookError> {
    let env = [("BRUIT_QUERY", name), ("BRUIT_FROM", from)];
    let within = within.min(QUERY_WITHIN);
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
    fn texts_of_others_are_data_and_never_run() {
        assert_eq!(
            run("cat; printf %s \"$BRUIT_FROM\"", 20_000),
            Ok(b"`never`$(touch /tmp/never); web-1".to_vec())
        );
    }

    #[test]
    fn a_command_that_fails_prints_too_much_or_takes_too_long_is_told() {
        let failed = run("echo no such thing >&2; exit 3", 20_000).expect_err("it fails");
        assert_eq!(
            (failed.to_string().as_str(), failed.reason.as_str()),
            ("exit status 3: no such thing", "exit status 3"),
            "others do not read its errors"
        );
        let long = run("yes | head -c 100000", 20_000).expect_err("it is too long");
        assert_eq!(long.to_string(), "output too large: 100000 bytes, maximum 40");
        assert_eq!(
            run("printf '%040d\\n' 0", 20_000),
            Ok(vec![b'0'; 40]),
            "the last line end does not count"
        );
        let long = run("printf '%041d' 0", 20_000).expect_err("it is too long");
        assert_eq!(long.to_string(), "output too large: 41 bytes, maximum 40");
        let started = Instant::now();
        for slow in ["sleep 60", "sleep 60 | cat", "exec >&- 2>&-; sleep 60"] {
            assert_eq!(run(slow, 200), Err(HookError::new("timed out after 0.2s".to_owned())), "{slow}");
        }
        assert!(started.elapsed() < Duration::from_secs(30), "what it has started is killed as well");
    }

    #[test]
    fn what_goes_on_in_the_background_delays_no_answer_and_may_print_more() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("ended");
        let started = Instant::now();
        let command =
            format!("(sleep 1; yes | head -c 200000; echo more; touch {}) & echo here", file.display());
        assert_eq!(run(&command, 20_000), Ok(b"here".to_vec()));
        assert!(started.elapsed() < Duration::from_millis(900), "{:?}", started.elapsed());
        while !file.exists() {
            assert!(started.elapsed() < Duration::from_secs(30), "nobody reads what it prints");
            thread::sleep(Duration::from_millis(20));
        }
    }

    #[test]
    fn a_command_gets_a_long_input_whole_and_no_key() {
        let env = [("BRUIT_QUERY", "x")];
        let (input, within) = (vec![b'x'; 1_000_000], Duration::from_secs(20));
        let control = Some(Path::new("/run/one.sock"));
        let command = "wc -c | tr -d ' '; printf %s \"$BRUIT_CONTROL$BRUIT_KEYRING_TEXT\"";
        let run = Run { command, env: &env, control, input: &input, within, output_max: 100 };
        assert_eq!(run.output(), Ok(b"1000000\n/run/one.sock".to_vec()));
    }
}
