//! The wrapper where there is no subreaper or no `/proc`. The job is a process group of its own, which the
//! supervisor can signal as a whole. This process forwards signals, manages the terminal, and ends the job if
//! the supervisor is killed.

use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::time::Duration;

use nix::sys::signal::SigSet;
use rustix::process::{Pid, Signal};
use signal_hook::iterator::Signals;

use super::internal::InheritedFds;
use super::scope::Scope;
use super::session::Session;
use super::signals::{FORWARDED_SIGNALS, Pid1SignalGuard, not_ignored};
use super::supervisor::{self, Report};
use super::terminal::Terminal;
use super::timer::{self, now};
use super::{Job, Outcome};

/// The interval for polling pending signals, and for checking whether a killed process group has exited.
const POLL_INTERVAL_MS: u8 = 20;
/// How long to wait for a process group after SIGKILL. Unreaped zombies could keep the group alive forever.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the job under a supervisor, and returns once its process group is gone.
pub(super) fn run(session: Session, job: Job, pid1_guard: Pid1SignalGuard) -> Outcome {
    let (socket, mut signals, mut child) = match start(&session, job, pid1_guard) {
        Ok(started) => started,
        Err(error) => {
            session.release_unused();
            return supervisor::not_started(&error);
        }
    };

    let outcome = match Report::read(&socket) {
        Some(Report::Started(group)) => {
            let terminal = Terminal::open(group);
            InheritedFds::default().close();
            let outcome = supervise(&socket, &mut signals, terminal.as_ref());
            if let (None, Some(group)) = (&outcome, Pid::from_raw(group)) {
                kill(group);
            }
            outcome
        }
        Some(Report::Ended(outcome)) => Some(outcome),
        Some(Report::Stopped(_)) | None => None,
    };

    let _ = child.wait();
    outcome.unwrap_or_else(|| {
        session.release();
        supervisor::killed()
    })
}

fn start(
    session: &Session,
    job: Job,
    pid1_guard: Pid1SignalGuard,
) -> io::Result<(UnixStream, Signals, Child)> {
    let signals = Signals::new(not_ignored(FORWARDED_SIGNALS))?;
    drop(pid1_guard);
    let (socket, child) = supervisor::spawn(&job, Scope::Group)?;
    supervisor::set_up(&socket, session, job, Scope::Group, &SigSet::thread_get_mask()?)?;
    Ok((socket, signals, child))
}

/// Forwards signals until the job has ended. Returns `None` if the supervisor was killed.
fn supervise(
    mut supervisor: &UnixStream,
    signals: &mut Signals,
    terminal: Option<&Terminal>,
) -> Option<Outcome> {
    loop {
        for signal in signals.pending().filter_map(|signal| u8::try_from(signal).ok()) {
            let _ = supervisor.write_all(&[signal, 0]);
        }

        if timer::wait([supervisor.as_fd()], POLL_INTERVAL_MS.into()) {
            match (Report::read(supervisor)?, terminal) {
                (Report::Ended(outcome), _) => return Some(outcome),
                (Report::Stopped(signal), Some(terminal)) => terminal.on_stop(signal),
                (Report::Stopped(_) | Report::Started(_), _) => {}
            }
        }
    }
}

fn kill(group: Pid) {
    let deadline = now() + KILL_TIMEOUT;
    while Scope::Group.signal(group, &[Signal::KILL]) && now() < deadline {
        timer::wait([], POLL_INTERVAL_MS.into());
    }
}
