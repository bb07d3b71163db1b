//! The command `bruit lock`: it runs a command while this member holds a lock.
//!
//! The command is a group of processes of its own, so that all that it has started ends with the lock. On a terminal that group has the
//! foreground, as a job of a shell has.

use std::io::stdin;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{SigSet, Signal as TerminalSignal};
use rustix::process::{Pid, Signal, WaitOptions, getpgrp, getpid, kill_process, kill_process_group, waitpid};
use rustix::termios::{tcgetpgrp, tcsetpgrp};
use serde_json::json;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::ask::connection::{ANSWER_WITHIN, Agent, connect};
use crate::ask::query::earlier;
use crate::base::failure::Failure;
use crate::base::output::print;
use crate::base::{duration, group};
use crate::cli::{LOCK_REFUSED, LockArgs};
use crate::protocol::locks::LockedView;
use crate::protocol::{Reply, Request};

/// The exit codes of `timeout` and `env`, for what is not that of the command.
const BUSY: u8 = 124;
const NOT_RUNNABLE: u8 = 126;
const NOT_FOUND: u8 = 127;
const LOST: u8 = 143;
/// After a signal a process ends with this and its number.
const BY_SIGNAL: i32 = 128;

const LOOK_EVERY: Duration = Duration::from_millis(20);
/// What a command has left behind, or runs when this process is told to end, has so long to end before it is killed.
const ENDS_WITHIN: Duration = Duration::from_secs(2);

/// What ends the work before its own end.
enum End {
    /// The lock is lost, or the agent has ended.
    Lost(String),
    Signal(i32),
}

/// Waits for a lock, and runs the command. The failure has the exit code.
pub(crate) fn lock(args: &LockArgs, control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    run(args, control, json).map_err(|failure| {
        if let Failure::Exit(..) = failure {
            failure
        } else {
            Failure::Exit(LOCK_REFUSED, failure.to_string())
        }
    })
}

fn run(args: &LockArgs, control: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let LockArgs { name, wait, attempt, command } = args;
    let stream = connect(control.clone())?;
    let wait_ms = wait.map(duration::millis);
    let mut agent = Agent::ask(&stream, &Request::Lock { name: name.clone(), wait_ms, attempt: *attempt })?;
    let held = loop {
        let reply = agent.reply(None).map_err(|failure| earlier(failure, "locks"))?;
        if let Reply::LockWaits { text } = reply {
            eprintln!("bruit: {text}");
        } else if let Reply::LockBusy { text } = reply {
            return Err(Failure::Exit(BUSY, text));
        } else if let Reply::Locked(held) = reply {
            break held;
        }
    };
    let ends = ends(&stream).map_err(Failure::refused)?;
    let Some((program, words)) = command.split_first() else {
        print(if json { json!(held).to_string() } else { held.token });
        return match ends.recv() {
            Ok(End::Signal(_)) | Err(_) => Ok(()),
            Ok(End::Lost(text)) => Err(Failure::Exit(LOST, text)),
        };
    };
    let mut running = Command::new(program);
    let variables = group::variables(&held.lock, &held.token);
    running.args(words).envs(variables).process_group(0);
    if let Some(control) = &control {
        running.env("BRUIT_CONTROL", control);
    }
    let child = running.spawn().map_err(|error| {
        let code = if error.kind() == std::io::ErrorKind::NotFound { NOT_FOUND } else { NOT_RUNNABLE };
        Failure::Exit(code, format!("{}: {error}", program.display()))
    })?;
    let ends_within = Duration::from_millis(held.ends_ms);
    let job = Job { group: Pid::from_child(&child), variables, had_terminal: has_terminal(), ends_within };
    job.take_terminal();
    guard(&held, Some(job.number()), control.as_deref());
    let result = job.wait(&ends);
    // What it has started and left behind would go on without the lock.
    job.end(ENDS_WITHIN);
    job.return_terminal();
    guard(&held, None, control.as_deref());
    result
}

/// Tells the agent which group it must end if this process does not. Without that the lock holds all the same.
fn guard(held: &LockedView, group: Option<i32>, control: Option<&Path>) {
    let request = Request::GuardLock { user: held.user, group };
    let told = connect(control.map(Path::to_path_buf))
        .and_then(|stream| Agent::ask(&stream, &request)?.reply(Some(ANSWER_WITHIN)).map(drop));
    drop(told);
}

/// Waits for the end of the lock, and for signals, on threads of their own.
fn ends(stream: &UnixStream) -> std::io::Result<Receiver<End>> {
    let (sender, ends) = channel();
    let (stream, lost): (_, Sender<End>) = (stream.try_clone()?, sender.clone());
    let follow = move || {
        let mut agent = Agent::listen(&stream);
        let mut until = Instant::now() + ANSWER_WITHIN;
        let text = loop {
            let left = until.saturating_duration_since(Instant::now());
            match agent.reply(Some(left.max(LOOK_EVERY))) {
                Ok(Reply::LockLost { text }) => break text,
                Ok(Reply::LockHolds { left_ms }) => until = Instant::now() + Duration::from_millis(left_ms),
                Ok(_) => {}
                Err(_) => {
                    break "the agent does not answer, and the lock is lost; ending the command".to_owned();
                }
            }
        };
        let _ = lost.send(End::Lost(text));
    };
    thread::Builder::new().name("bruit-lock".to_owned()).spawn(follow)?;
    let mut signals = Signals::new([SIGHUP, SIGINT, SIGTERM])?;
    let wait = move || signals.forever().for_each(|signal| _ = sender.send(End::Signal(signal)));
    thread::Builder::new().name("bruit-signals".to_owned()).spawn(wait)?;
    Ok(ends)
}

/// Whether this process has the foreground of a terminal, as a job of a shell.
fn has_terminal() -> bool {
    tcgetpgrp(stdin()).is_ok_and(|group| group == getpgrp())
}

/// The command with all that it has started.
struct Job<'a> {
    group: Pid,
    variables: [(&'static str, &'a str); 2],
    had_terminal: bool,
    /// After the loss of the lock it has so long to end.
    ends_within: Duration,
}

impl Job<'_> {
    fn number(&self) -> i32 {
        self.group.as_raw_nonzero().get()
    }

    fn take_terminal(&self) {
        if self.had_terminal {
            let _ = tcsetpgrp(stdin(), self.group);
            // It may have been stopped because it read too early.
            let _ = kill_process_group(self.group, Signal::CONT);
        }
    }

    fn return_terminal(&self) {
        if self.had_terminal {
            // Whoever is in the background is stopped for this, unless it does not hear of it.
            let _ = SigSet::from(TerminalSignal::SIGTTOU).thread_block();
            let _ = tcsetpgrp(stdin(), getpgrp());
        }
    }

    /// Ends what still runs.
    fn end(&self, within: Duration) {
        let reap = || _ = waitpid(Some(self.group), WaitOptions::NOHANG);
        group::Work::of(self.number(), self.variables).end(within, reap);
    }

    /// Waits for the end of the command, and ends it if the lock or this process does.
    fn wait(&self, ends: &Receiver<End>) -> Result<(), Failure> {
        loop {
            match waitpid(Some(self.group), WaitOptions::NOHANG | WaitOptions::UNTRACED) {
                Ok(Some((_, status))) if status.stopped() => {
                    // Ctrl-Z stops the whole job. The agent goes on confirming the lock.
                    self.return_terminal();
                    let _ = kill_process(getpid(), Signal::STOP);
                    self.take_terminal();
                }
                Ok(Some((_, status))) => {
                    let signal = status.terminating_signal().map(|signal| BY_SIGNAL + signal);
                    let code = status.exit_status().or(signal).unwrap_or(1);
                    return exit(code);
                }
                Ok(None) => {}
                Err(_) => return Ok(()),
            }
            match ends.recv_timeout(LOOK_EVERY) {
                Ok(End::Lost(text)) => {
                    eprintln!("bruit: {text}");
                    self.end(self.ends_within);
                    return Err(Failure::Exit(LOST, String::new()));
                }
                Ok(End::Signal(signal)) => {
                    self.end(ENDS_WITHIN);
                    return exit(BY_SIGNAL + signal);
                }
                Err(_) => {}
            }
        }
    }
}

fn exit(code: i32) -> Result<(), Failure> {
    let code = u8::try_from(code).unwrap_or(u8::MAX);
    if code == 0 { Ok(()) } else { Err(Failure::Exit(code, String::new())) }
}
