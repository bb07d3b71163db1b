//! The supervisor: the job's parent and subreaper, which holds the connection of the lock.
//!
//! The supervisor stops the job when the lock is lost, when the wrapper or the agent exits, or shortly after
//! the job's first process has exited. It releases the lock only after all processes of the job have exited.

use std::io::{self, BufRead as _, BufReader, IoSlice, IoSliceMut, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, ExitStatus};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nix::sys::signal::{self, SigSet};
use nix::unistd;
use rustix::io::{Errno, FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use rustix::process::{self, Pid, Signal, WaitOptions};
use serde::{Deserialize, Serialize};

use super::internal::{self, InheritedFds};
use super::scope::{Scope, group_exists};
use super::session::{Session, State};
use super::signals::SignalPipe;
use super::timer::{Timer, now};
use super::{Job, Outcome, job};

/// The interval at which SIGKILL is repeated while descendants remain.
const KILL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval for polling a process group after its leader has exited. Polling is needed because no event
/// reports that a group is empty.
const GROUP_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The grace period for background processes, such as `> >(tee log)`, after the command has exited.
const GRACE_AFTER_EXIT: Duration = Duration::from_secs(2);
/// The grace period after a signal has killed the command. It is short, because the signal's sender expects
/// the job to end promptly.
const GRACE_AFTER_SIGNAL: Duration = Duration::from_millis(200);

/// The first message from the wrapper (the `bruit lock` process) to the supervisor. The wrapper sends it
/// after two file descriptors: the connection to the agent, and standard input.
#[derive(Debug, Serialize, Deserialize)]
struct Setup {
    job: Job,
    scope: Scope,
    state: State,
    /// The signals that the caller has blocked.
    blocked: Vec<i32>,
}

/// A message from the supervisor to the wrapper.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Report {
    /// The job runs, and its first process has this id.
    Started(i32),
    /// This signal has suspended the job's first process. Sent only for [`Scope::Group`].
    Stopped(i32),
    Ended(Outcome),
}

impl Report {
    /// Waits for the next report, and reads nothing beyond it. Returns `None` if the supervisor is gone.
    pub(super) fn read(supervisor: &UnixStream) -> Option<Self> {
        Self::deserialize(&mut serde_json::Deserializer::from_reader(supervisor)).ok()
    }

    /// Sends this report. Errors are ignored, because the wrapper may have exited.
    fn send(&self, mut wrapper: &UnixStream) {
        let _ = wrapper.write_all(&serde_json::to_vec(self).expect("a report is JSON"));
    }
}

pub(super) fn not_started(error: &io::Error) -> Outcome {
    Outcome::NotStarted(format!("cannot start the lock supervisor: {error}"))
}

pub(super) fn killed() -> Outcome {
    Outcome::Lost("the lock supervisor was killed".to_owned())
}

/// Starts a supervisor, which waits for [`set_up`] on the returned socket.
pub(super) fn spawn(job: &Job, scope: Scope) -> io::Result<(UnixStream, Child)> {
    let (socket, child_socket) = UnixStream::pair()?;
    let child = internal::spawn(|| {
        let mut command = internal::command(internal::SUPERVISOR);
        command
            .stdin(OwnedFd::from(child_socket.try_clone()?))
            .envs(job.variables.iter().map(|(k, v)| (k, v)));
        if scope == Scope::Group {
            // Give the supervisor its own process group, but not its own Unix session. A new session would
            // orphan the job's process group, and an orphaned group cannot be suspended.
            command.process_group(0);
        }
        Ok(command)
    })?;
    Ok((socket, child))
}

/// Sends the job to the supervisor, which responds with [`Report`]s. Afterwards the wrapper sends two bytes
/// for each signal: the signal number, and whether the caller's whole process group received it.
pub(super) fn set_up(
    mut socket: &UnixStream,
    session: &Session,
    job: Job,
    scope: Scope,
    blocked: &SigSet,
) -> io::Result<()> {
    let stdin = io::stdin();
    let descriptors = [session.stream.as_fd(), stdin.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    sendmsg(socket, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;

    let blocked = blocked.iter().map(|signal| signal as i32).collect();
    let mut line = serde_json::to_vec(&Setup { job, scope, state: session.state.clone(), blocked })?;
    line.push(b'\n');
    socket.write_all(&line)
}

fn receive_setup(wrapper: &UnixStream) -> io::Result<(Setup, [OwnedFd; 2])> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(wrapper, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty())?;
    let mut descriptors = Vec::new();
    if let Some(RecvAncillaryMessage::ScmRights(received)) = control.drain().next() {
        descriptors.extend(received);
    }

    // Set close-on-exec separately, because macOS has no `MSG_CMSG_CLOEXEC`.
    for descriptor in &descriptors {
        fcntl_setfd(descriptor, FdFlags::CLOEXEC)?;
    }
    let descriptors =
        descriptors.try_into().map_err(|_| io::Error::other("the lock's connection is missing"))?;

    // The wrapper sends nothing more until the job runs, so the buffer holds only this line.
    let mut line = Vec::new();
    BufReader::new(wrapper).read_until(b'\n', &mut line)?;
    Ok((serde_json::from_slice(&line)?, descriptors))
}

pub(super) fn run(wrapper: UnixStream, inherited: InheritedFds) -> io::Result<()> {
    signal::Signal::iterator().collect::<SigSet>().thread_block()?;
    // The handler also keeps SIGCHLD from being ignored, in which case the kernel would discard the job's
    // exit status.
    let exits = SignalPipe::new([signal_hook::consts::SIGCHLD])?;
    let timer = Timer::new()?;
    #[cfg(target_os = "linux")]
    process::set_child_subreaper(Some(process::getpid()))?;

    let (Setup { job, scope, state, blocked }, [stream, stdin]) = receive_setup(&wrapper)?;
    let mut session = Session { stream: stream.into(), state };
    // Check the lock again, because `bruit lock` may have been suspended since the grant.
    if session.is_overdue() || !session.update() {
        Report::Ended(Outcome::NotStarted(session.release_unused())).send(&wrapper);
        return Ok(());
    }

    // Call `getpgrp` through the nix crate. It returns 0 for a process group outside the PID namespace, and
    // rustix assumes a positive id.
    let group = unistd::getpgrp();
    let job = start_job(&job, scope, &blocked, stdin)?;
    inherited.close_with_stderr();

    // Install the signal handler only after the job has started, so that the job inherits the original signal
    // disposition.
    let exec_failed = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(job::EXEC_FAILED_SIGNAL as i32, Arc::clone(&exec_failed))?;
    (signal::Signal::SIGCHLD | job::EXEC_FAILED_SIGNAL).thread_unblock()?;

    Report::Started(job.as_raw_nonzero().get()).send(&wrapper);
    wrapper.set_nonblocking(true)?;
    if scope == Scope::Group {
        session.register_group(Some(job.as_raw_nonzero().get()));
    }

    let mut supervisor = Supervisor { job, scope, group, exit: None, wrapper: Some(wrapper) };
    let termination = supervisor.supervise(&mut session, &exits, &timer);

    let reason =
        if exec_failed.load(Ordering::SeqCst) { session.release_unused() } else { session.release() };
    supervisor.report(&Report::Ended(match (termination, supervisor.exit) {
        (Termination::Complete, Some(exit)) => Outcome::Exited(exit.status),
        (Termination::LeftProcesses, Some(exit)) => Outcome::LeftProcesses(exit.status),
        (Termination::Lost, _) | (_, None) => Outcome::Lost(reason),
    }));
    Ok(())
}

/// Starts the job, and returns its first process. Afterwards the supervisor is outside the caller's group.
fn start_job(job: &Job, scope: Scope, blocked: &[i32], stdin: OwnedFd) -> io::Result<Pid> {
    let child = internal::spawn(move || {
        let mut command = job::command(job, blocked);
        command.stdin(stdin.try_clone()?);
        if scope == Scope::Group {
            command.process_group(0);
        }
        Ok(command)
    })?;

    if scope != Scope::Group {
        // Start a new session, not just a new process group. If the job's parent stayed in the same session,
        // the caller's process group could not become orphaned.
        process::setsid()?;
    }
    Ok(Pid::from_child(&child))
}

/// How the supervision of a job ended.
#[derive(Clone, Copy)]
enum Termination {
    Complete,
    /// The job's first process exited, and left other processes that had to be stopped.
    LeftProcesses,
    /// The lock was lost while the first process ran.
    Lost,
}

/// The exit of the job's first process.
#[derive(Clone, Copy)]
struct Exit {
    status: i32,
    /// The time at which the supervisor stops the job's remaining processes.
    grace_deadline: Duration,
}

impl Exit {
    fn new(status: i32) -> Self {
        let has_code = ExitStatus::from_raw(status).code().is_some();
        Self { status, grace_deadline: now() + if has_code { GRACE_AFTER_EXIT } else { GRACE_AFTER_SIGNAL } }
    }
}

struct Supervisor {
    /// The job's first process.
    job: Pid,
    scope: Scope,
    /// The process group in which the supervisor was started. This is the caller's group unless the scope is
    /// [`Scope::Group`].
    group: unistd::Pid,
    exit: Option<Exit>,
    /// The socket to the wrapper (the `bruit lock` process), or `None` once that process has exited.
    wrapper: Option<UnixStream>,
}

impl Supervisor {
    /// Supervises the job until all of its processes have exited.
    fn supervise(&mut self, session: &mut Session, exits: &SignalPipe, timer: &Timer) -> Termination {
        let mut termination = Termination::Complete;
        let mut kill_at = None;
        loop {
            exits.take();
            let is_held = session.update();
            if !self.reap() {
                return termination;
            }
            self.forward_signals();
            if !is_held && self.exit.is_none() {
                termination = Termination::Lost;
            }

            let grace_deadline = self.exit.map_or(Duration::MAX, |exit| exit.grace_deadline);
            if kill_at.is_none() && (!is_held || grace_deadline <= now() || self.wrapper.is_none()) {
                kill_at = Some(session.kill_time());
                if self.scope.signal(self.job, &[Signal::TERM, Signal::CONT]) && self.exit.is_some() {
                    termination = Termination::LeftProcesses;
                }
            }

            let mut wake_at = kill_at.unwrap_or_else(|| session.deadline().min(grace_deadline));
            if kill_at.is_some_and(|at| at <= now()) {
                // Each child's exit wakes this loop, which then kills any remaining processes.
                self.scope.signal(self.job, &[Signal::KILL]);
                wake_at = now() + KILL_INTERVAL;
            }
            if self.scope == Scope::Group && self.exit.is_some() {
                wake_at = wake_at.min(now() + GROUP_POLL_INTERVAL);
            }

            let wrapper = self.wrapper.as_ref().map(UnixStream::as_fd);
            timer.wait([Some(exits.as_fd()), wrapper, session.source()], Some(wake_at));
        }
    }

    /// Collects the children that have exited. Returns whether any process of the job is left.
    fn reap(&mut self) -> bool {
        let is_group = self.scope == Scope::Group;
        let options =
            if is_group { WaitOptions::NOHANG | WaitOptions::UNTRACED } else { WaitOptions::NOHANG };

        let has_children = loop {
            match process::wait(options) {
                Ok(Some((pid, status))) if pid == self.job && self.exit.is_none() => {
                    match status.stopping_signal() {
                        Some(signal) => self.report(&Report::Stopped(signal)),
                        None => self.exit = Some(Exit::new(status.as_raw())),
                    }
                }
                Ok(Some(_)) => {}
                Err(Errno::CHILD) => break false,
                Ok(None) | Err(_) => break true,
            }
        };

        if is_group { self.exit.is_none() || group_exists(self.job) } else { has_children }
    }

    fn report(&self, report: &Report) {
        if let Some(wrapper) = &self.wrapper {
            report.send(wrapper);
        }
    }

    /// Forwards the signals that `bruit lock` has received to the job, except those that the job has already
    /// received through its process group.
    fn forward_signals(&mut self) {
        let mut message = [0; 2];
        while let Some(wrapper) = &mut self.wrapper {
            match wrapper.read_exact(&mut message) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(_) => self.wrapper = None,
                Ok(()) => {
                    let [signal, went_to_group] = message;
                    let group = unistd::getpgid(Some(unistd::Pid::from_raw(self.job.as_raw_nonzero().get())));
                    let has_arrived = went_to_group != 0 && group == Ok(self.group);
                    let signal = Signal::from_named_raw(signal.into());
                    if has_arrived || self.exit.is_some() {
                        continue;
                    }

                    let _ = match signal {
                        // Signal the job's whole process group, as the terminal would. These signals usually
                        // come from the terminal.
                        Some(signal @ (Signal::INT | Signal::QUIT)) if self.scope == Scope::Group => {
                            process::kill_process_group(self.job, signal)
                        }
                        Some(signal) => process::kill_process(self.job, signal),
                        None => Ok(()),
                    };
                }
            }
        }
    }
}
