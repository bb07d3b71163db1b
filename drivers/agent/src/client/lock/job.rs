//! The first process of a job: it restores the caller's signal mask, and executes the command.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use nix::sys::signal::{self, SigSet, Signal};
use nix::unistd;
use rustix::process::{Pid, getppid};

use super::{EXIT_LOCK_REFUSED, Job, internal, not_runnable};
use crate::base::failure::Failure;

/// The signal that tells the supervisor that the command could not be executed. The exit codes 126 and 127
/// are not enough, because a command that has run can return them too.
pub(super) const EXEC_FAILED_SIGNAL: Signal = Signal::SIGALRM;

/// Returns the command that starts a job as a child of this process. `blocked` are the caller's blocked
/// signals.
pub(super) fn command(job: &Job, blocked: &[i32]) -> Command {
    let blocked: Vec<String> = blocked.iter().map(i32::to_string).collect();
    let mut command = internal::command(internal::JOB);
    command.args([std::process::id().to_string(), blocked.join(",")]).args(&job.command);
    command
}

/// Executes the command. It returns only if that fails.
pub(super) fn exec(mut args: impl Iterator<Item = OsString>) -> Result<(), Failure> {
    let mut numbers = || -> Vec<i32> {
        let list = args.next().unwrap_or_default();
        list.to_string_lossy().split(',').filter_map(|number| number.parse().ok()).collect()
    };
    let supervisor = numbers();
    let blocked = numbers();

    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
        .map_err(Failure::refused)?;
    // Check that the supervisor is still the parent, because it may have died before the parent-death signal
    // was set.
    let program = match args.next() {
        Some(program) if supervisor == [Pid::as_raw(getppid())] => program,
        Some(_) | None => return Err(Failure::Exit(EXIT_LOCK_REFUSED, String::new())),
    };

    let unblocked: SigSet =
        Signal::iterator().filter(|signal| !blocked.contains(&(*signal as i32))).collect();
    unblocked.thread_unblock().map_err(Failure::refused)?;

    let error = Command::new(&program).args(args).exec();
    if supervisor == [Pid::as_raw(getppid())] {
        let _ = signal::kill(unistd::getppid(), EXEC_FAILED_SIGNAL);
    }
    Err(not_runnable(&program, &error))
}
