//! The process that the caller started, once the lock is held. It forwards signals, and ends the job if the
//! supervisor is killed. It installs no handlers for forwarded signals, so `nohup` works.

use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::thread;
use std::time::Duration;

use nix::poll::PollTimeout;
use nix::sys::signal::SigmaskHow;
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::io::Errno;
use rustix::process::{self, Signal, WaitId, WaitIdOptions};

use super::internal::{self, Inherited, SUPERVISOR};
use super::session::Session;
use super::witness::Witness;
use super::{Job, Outcome, descendants, supervisor, timer};

const KILLS_EVERY: Duration = Duration::from_millis(10);

/// Runs the job under a supervisor, and returns once none of its processes is left.
pub(super) fn run(session: Session, job: Job, inherited: Inherited) -> Outcome {
    let spared = earlier_descendants();
    let (supervised, mut child) = match start(&session, job) {
        Ok((socket, signals, child)) => (supervise(socket, &signals, inherited), Some(child)),
        Err(error) => (Err(Outcome::NotStarted(format!("cannot start the lock supervisor: {error}"))), None),
    };
    let _ = child.as_mut().map(Child::wait);
    supervised.unwrap_or_else(|outcome| {
        // This process has inherited the supervisor's children, and still holds the lock.
        while !descendants::signal(&[Signal::KILL], &spared).is_empty() {
            thread::sleep(KILLS_EVERY);
        }
        session.release();
        outcome
    })
}

/// The processes that do not belong to the job, such as that of `> >(tee log)` in a shell.
fn earlier_descendants() -> BTreeSet<i32> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    let has_children = !matches!(process::waitid(WaitId::All, options), Err(Errno::CHILD));
    if has_children { descendants::signal(&[], &BTreeSet::new()) } else { BTreeSet::new() }
}

fn start(session: &Session, job: Job) -> io::Result<(UnixStream, SignalFd, Child)> {
    process::set_child_subreaper(Some(process::getpid()))?;
    let blocked = internal::forwarded().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let signals =
        SignalFd::with_flags(&internal::forwarded(), SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
    let (socket, theirs) = UnixStream::pair()?;
    let child = internal::spawn(|| {
        let mut command = internal::command(SUPERVISOR);
        command.stdin(OwnedFd::from(theirs.try_clone()?)).envs(job.variables.iter().map(|(k, v)| (k, v)));
        Ok(command)
    })?;
    drop(theirs);
    if session.is_legacy() {
        // An agent of release 0.1.1 waits only for a registered group before it leaves.
        session.register_group(Some(child.id().cast_signed()));
    }
    supervisor::set_up(&socket, session, job, &blocked)?;
    Ok((socket, signals, child))
}

/// Forwards signals until the supervisor exits. The error is the outcome if it reported none.
fn supervise(
    mut supervisor: UnixStream,
    signals: &SignalFd,
    inherited: Inherited,
) -> Result<Outcome, Outcome> {
    let killed = || "the lock supervisor was killed".to_owned();
    supervisor.read_exact(&mut [0]).map_err(|_| Outcome::Lost(killed()))?;
    // The witness starts after the job, so the job has received whatever the witness has.
    let mut witness = Witness::start().ok();
    inherited.close();
    while !timer::wait([supervisor.as_fd()], PollTimeout::ZERO) {
        timer::wait([supervisor.as_fd(), signals.as_fd()], PollTimeout::NONE);
        if let Some(signal) = signals.read_signal().ok().flatten().and_then(|it| it.ssi_signo.try_into().ok())
        {
            let went_to_group = witness.as_mut().is_some_and(|witness| witness.has_received(signal));
            let _ = supervisor.write_all(&[signal, went_to_group.into()]);
        }
    }
    // A supervisor that exits with unread signals causes an error after its report.
    let mut report = Vec::new();
    let _ = supervisor.read_to_end(&mut report);
    serde_json::from_slice(&report).map_err(|_| Outcome::Lost(killed()))
}
