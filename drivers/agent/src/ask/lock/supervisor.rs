//! The supervisor: the job's parent and subreaper, which holds the connection of the lock.
//!
//! It ends all descendants when the lock is lost, when the wrapper or the agent goes away, or when the job's
//! first process exits. It releases the lock only after `wait` has reported that no child is left.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, BufReader, IoSlice, IoSliceMut, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{self, SigSet};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd;
use rustix::io::Errno;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use rustix::process::{self, Pid, Signal, WaitOptions};
use serde::{Deserialize, Serialize};

use super::internal::{self, Inherited};
use super::session::{Session, State};
use super::timer::{Timer, now};
use super::{Job, Outcome, descendants, job};

/// How often descendants that survive SIGKILL are searched for again.
const KILLS_EVERY: Duration = Duration::from_millis(200);

/// What the wrapper sends first, after the descriptors of the connection and of standard input.
#[derive(Debug, Serialize, Deserialize)]
struct Setup {
    job: Job,
    state: State,
    /// The signals that the caller has blocked.
    blocked: Vec<i32>,
}

/// Sends the supervisor its task. It responds with one byte once the job runs, and with the [`Outcome`] as it
/// exits. In between it takes two bytes for each signal: its number, and whether the group has received it.
pub(super) fn set_up(
    mut socket: &UnixStream,
    session: &Session,
    job: Job,
    blocked: &SigSet,
) -> io::Result<()> {
    let stdin = io::stdin();
    let descriptors = [session.stream.as_fd(), stdin.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    sendmsg(socket, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;
    let blocked = blocked.iter().map(|signal| signal as i32).collect();
    let mut line = serde_json::to_vec(&Setup { job, state: session.state.clone(), blocked })?;
    line.push(b'\n');
    socket.write_all(&line)
}

fn receive_setup(wrapper: &UnixStream) -> io::Result<(Setup, [OwnedFd; 2])> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(wrapper, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let mut descriptors = Vec::new();
    if let Some(RecvAncillaryMessage::ScmRights(received)) = control.drain().next() {
        descriptors.extend(received);
    }
    let descriptors =
        descriptors.try_into().map_err(|_| io::Error::other("the lock's connection is missing"))?;
    // The wrapper sends nothing more until the job runs, so the buffer holds only this line.
    let mut line = Vec::new();
    BufReader::new(wrapper).read_until(b'\n', &mut line)?;
    Ok((serde_json::from_slice(&line)?, descriptors))
}

pub(super) fn run(mut wrapper: UnixStream, inherited: Inherited) -> io::Result<()> {
    signal::Signal::iterator().collect::<SigSet>().thread_block()?;
    // Without a handler, an ignored SIGCHLD would discard the job's exit status.
    signal_hook::flag::register(signal_hook::consts::SIGCHLD, Arc::default())?;
    let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
    let (exits, timer) = (SignalFd::with_flags(&signal::Signal::SIGCHLD.into(), flags)?, Timer::new()?);
    process::set_child_subreaper(Some(process::getpid()))?;
    let (Setup { job, state, blocked }, [stream, stdin]) = receive_setup(&wrapper)?;
    let mut session = Session { stream: stream.into(), state };
    // The wrapper may have been stopped since the grant.
    if !session.update() {
        return report(&wrapper, b"\n", &Outcome::NotStarted(session.release()));
    }
    let child = internal::spawn(|| {
        let mut command = job::command(&job, &blocked);
        command.stdin(stdin.try_clone()?);
        Ok(command)
    })?;
    drop(stdin);
    // rustix assumes a positive id, but a group from outside the PID namespace is 0.
    let group = unistd::getpgrp();
    // Not `setpgid`: a parent in the same session would keep the caller's group from being orphaned.
    process::setsid()?;
    inherited.close_with_stderr();
    let _ = wrapper.write_all(b"\n");
    wrapper.set_nonblocking(true)?;
    let mut supervisor =
        Supervisor { job: Pid::from_child(&child), group, status: None, wrapper: Some(wrapper) };
    let is_lost = supervisor.supervise(&mut session, &exits, &timer);
    let reason = session.release();
    let outcome = supervisor.status.filter(|_| !is_lost).map_or(Outcome::Lost(reason), Outcome::Exited);
    supervisor.wrapper.map_or(Ok(()), |wrapper| report(&wrapper, b"", &outcome))
}

fn report(mut wrapper: &UnixStream, prefix: &[u8], outcome: &Outcome) -> io::Result<()> {
    wrapper.write_all(&[prefix, &serde_json::to_vec(outcome)?].concat())
}

struct Supervisor {
    /// The job's first process, and the caller's process group.
    job: Pid,
    group: unistd::Pid,
    /// The wait status of the first process, once it has exited.
    status: Option<i32>,
    /// `None` once the wrapper is gone.
    wrapper: Option<UnixStream>,
}

impl Supervisor {
    /// Returns when no descendant is left, and whether the lock was lost while the job ran.
    fn supervise(&mut self, session: &mut Session, exits: &SignalFd, timer: &Timer) -> bool {
        let (mut is_lost, mut kill_at, nobody) = (false, None, BTreeSet::new());
        loop {
            while let Ok(Some(_)) = exits.read_signal() {}
            let is_held = session.update();
            if !self.reap() {
                return is_lost;
            }
            self.forward_signals();
            is_lost |= !is_held && self.status.is_none();
            if kill_at.is_none() && (!is_held || self.status.is_some() || self.wrapper.is_none()) {
                kill_at = Some(session.kill_time());
                descendants::signal(&[Signal::TERM, Signal::CONT], &nobody);
            }
            let mut wake_at = kill_at.unwrap_or_else(|| session.deadline());
            if kill_at.is_some_and(|at| at <= now()) {
                // Each exit wakes this loop for another round.
                descendants::signal(&[Signal::KILL], &nobody);
                wake_at = now() + KILLS_EVERY;
            }
            let wrapper = self.wrapper.as_ref().map(UnixStream::as_fd);
            timer.wait([Some(exits.as_fd()), wrapper, session.source()], Some(wake_at));
        }
    }

    /// Collects the children that have exited. Returns whether any child is left.
    fn reap(&mut self) -> bool {
        loop {
            match process::wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.job => {
                    self.status = self.status.or(Some(status.as_raw()))
                }
                Ok(Some(_)) => {}
                Err(Errno::CHILD) => return false,
                Ok(None) | Err(_) => return true,
            }
        }
    }

    /// Passes on the wrapper's signals, except those that have reached the job through its process group.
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
                    if let Some(signal) = signal.filter(|_| !has_arrived && self.status.is_none()) {
                        let _ = process::kill_process(self.job, signal);
                    }
                }
            }
        }
    }
}
