//! Runs a job where there is no subreaper or no `/proc`. The job is a process group of its own, which can be
//! signalled as a whole, and which gets the terminal if `bruit lock` has it.

use std::io::stdin;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Duration;

use nix::poll::PollTimeout;
use nix::sys::signal::{self, SigSet};
use nix::unistd::{self, getpgrp, tcgetpgrp, tcsetpgrp};
use rustix::io::Errno;
use rustix::process::{self, Pid, Signal, WaitOptions, kill_process_group};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::Signals;

use super::session::Session;
use super::timer::{self, now};
use super::{Job, Outcome, not_runnable};
use crate::base::failure::Failure;
use crate::base::process::is_ignored;

/// Nothing reports the end of a process group, so it is checked this often.
const CHECKS_EVERY_MS: u8 = 20;
/// How long to wait for a group after SIGKILL. Zombies that nobody collects would keep it forever.
const KILLS_FOR: Duration = Duration::from_secs(1);

pub(super) fn run(mut session: Session, job: &Job) -> Result<Outcome, Failure> {
    let forwarded =
        [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2].into_iter().filter(|it| !is_ignored(*it));
    // Without a handler, an ignored SIGCHLD would discard the job's exit status.
    let mut signals = Signals::new(forwarded.chain([SIGCHLD])).map_err(Failure::refused)?;
    if !session.update() {
        return Ok(Outcome::NotStarted(session.release()));
    }
    let mut command = Command::new(&job.command[0]);
    command.args(&job.command[1..]).envs(job.variables.iter().map(|(name, value)| (name, value)));
    let group = match command.process_group(0).spawn() {
        Ok(child) => Pid::from_child(&child),
        Err(error) => {
            session.release();
            return Err(not_runnable(&job.command[0], &error));
        }
    };
    let mut group = Group { id: group, has_terminal: false };
    group.take_terminal();
    session.register_group(Some(group.id.as_raw_nonzero().get()));
    let mut status = None;
    while status.is_none() && session.update() {
        let pending =
            signals.pending().filter(|signal| *signal != SIGCHLD).filter_map(Signal::from_named_raw);
        pending.for_each(|signal| _ = process::kill_process(group.id, signal));
        timer::wait(session.source(), CHECKS_EVERY_MS.into());
        status = group.reap();
    }
    group.end(session.kill_time());
    group.return_terminal();
    let reason = session.release();
    Ok(status.map_or(Outcome::Lost(reason), Outcome::Exited))
}

struct Group {
    id: Pid,
    has_terminal: bool,
}

impl Group {
    /// Gives the job the terminal if this process is in the foreground.
    fn take_terminal(&mut self) {
        self.has_terminal = tcgetpgrp(stdin()) == Ok(getpgrp());
        if self.has_terminal {
            let _ = tcsetpgrp(stdin(), unistd::Pid::from_raw(self.id.as_raw_nonzero().get()));
        }
        // It is stopped if it has read too early, and after Ctrl-Z.
        let _ = kill_process_group(self.id, Signal::CONT);
    }

    fn return_terminal(&self) {
        if self.has_terminal {
            // A background process would be stopped for this call.
            let _ = SigSet::from(signal::Signal::SIGTTOU).thread_block();
            let _ = tcsetpgrp(stdin(), getpgrp());
        }
    }

    /// Returns the wait status of the first process if it has exited. After Ctrl-Z, this process stops with it.
    fn reap(&mut self) -> Option<i32> {
        let (_, status) =
            process::waitpid(Some(self.id), WaitOptions::NOHANG | WaitOptions::UNTRACED).ok()??;
        if self.has_terminal && status.stopping_signal() == Some(Signal::TSTP.as_raw()) {
            self.return_terminal();
            let _ = process::kill_process(process::getpid(), Signal::STOP);
            self.take_terminal();
        }
        (!status.stopped()).then(|| status.as_raw())
    }

    /// Ends what is left of the group: with SIGTERM, and with SIGKILL from `kill_at`.
    fn end(&self, kill_at: Duration) {
        let _ = (kill_process_group(self.id, Signal::TERM), kill_process_group(self.id, Signal::CONT));
        let gives_up = kill_at.max(now()) + KILLS_FOR;
        while process::test_kill_process_group(self.id) != Err(Errno::SRCH) && now() < gives_up {
            if kill_at <= now() {
                let _ = kill_process_group(self.id, Signal::KILL);
            }
            timer::wait([], PollTimeout::from(CHECKS_EVERY_MS));
            let _ = process::waitpid(Some(self.id), WaitOptions::NOHANG);
        }
    }
}
