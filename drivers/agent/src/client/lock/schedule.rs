//! `bruit schedule`: repeats `bruit lock` with an internal command, the holder, which performs one run.
//!
//! The lock's supervisor therefore ends the processes of each run before the next one can start.

mod holder;

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};
use std::{env, io, iter};

use bruit_driver::Schedule;
use nix::poll::PollTimeout;
use rustix::fs::{Access, access};
use rustix::process::{self, Pid, WaitOptions};
use signal_hook::consts::SIGCHLD;

use super::signals::SignalPipe;
use super::{EXIT_NOT_FOUND, internal, timer};
use crate::base::failure::Failure;
use crate::base::label::quoted;
use crate::base::output::warn;
use crate::cli::{LockArgs, ScheduleArgs, ScheduleRole};
use crate::client::schedules::local_time;
use holder::{stop_signals, unix_seconds};

const RETRY_DELAY_INITIAL: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(8);
const ANNOUNCED_RUNS: usize = 3;

pub(crate) fn run(args: &ScheduleArgs, control: Option<PathBuf>) -> Result<(), Failure> {
    let schedule = match args.every {
        Some(period) => Schedule::every(&args.name, period),
        None => Schedule::cron(&args.name, args.expression.as_deref().unwrap_or_default(), &args.time_zone),
    };
    let schedule = schedule.map_err(|error| Failure::Usage(error.to_string()))?;
    let schedule = schedule.attempts(args.attempts).start_within(args.start_within.unwrap_or(Duration::MAX));

    match args.role {
        Some(ScheduleRole::Holder) => holder::run(&schedule, &args.command, control),
        Some(ScheduleRole::Lock) => lock(args, control),
        None => {
            require_executable(&args.command[0])?;
            announce(&schedule, &args.time_zone);
            repeat_turns()
        }
    }
}

/// Reports a mistyped command now, instead of at its first due time.
fn require_executable(program: &OsStr) -> Result<(), Failure> {
    let is_executable = |path: &Path| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    let is_found = if program.as_encoded_bytes().contains(&b'/') {
        is_executable(Path::new(program))
    } else {
        env::var_os("PATH")
            .is_none_or(|path| env::split_paths(&path).any(|dir| is_executable(&dir.join(program))))
    };

    let text = format!("command not found, or not executable: {}", quoted(&program.to_string_lossy()));
    if is_found { Ok(()) } else { Err(Failure::Exit(EXIT_NOT_FOUND, text)) }
}

fn announce(schedule: &Schedule, zone: &str) {
    let times = iter::successors(Some(SystemTime::now()), |time| Some(schedule.next_after(*time))).skip(1);
    let times: Vec<_> =
        times.take(ANNOUNCED_RUNS).filter_map(|time| local_time(unix_seconds(time), zone)).collect();
    warn(&format!("next runs of {}: {}", quoted(schedule.name()), times.join(", ")));
}

/// Competes for the lock again and again, until a signal arrives.
fn repeat_turns() -> Result<(), Failure> {
    let stop = stop_signals()?;
    let exits = SignalPipe::new([SIGCHLD]).map_err(Failure::refused)?;
    let mut delay = Duration::ZERO;
    let mut is_first = true;

    while !timer::wait([stop.as_fd()], delay.try_into().unwrap_or(PollTimeout::MAX)) {
        let started = Instant::now();
        let code = run_turn(&stop, &exits).map_err(Failure::refused)?;

        // Other failures are retried, because the agent also refuses the lock while it leaves or starts.
        if is_first && code == Some(Failure::USAGE_EXIT_CODE) {
            return Err(Failure::Exit(Failure::USAGE_EXIT_CODE, String::new()));
        }
        is_first = false;

        let was_stable = code == Some(0) || started.elapsed() > RETRY_DELAY_MAX;
        delay =
            if was_stable { Duration::ZERO } else { (delay * 2).clamp(RETRY_DELAY_INITIAL, RETRY_DELAY_MAX) };
    }
    Ok(())
}

/// Runs `bruit lock` once, and returns its exit code.
fn run_turn(stop: &SignalPipe, exits: &SignalPipe) -> io::Result<Option<u8>> {
    // The holder inherits this socket as its standard input, so each side can detect that the other has exited.
    let (mut socket, inherited) = UnixStream::pair()?;
    let mut child = internal::spawn(move || {
        let mut command = with_role("lock");
        command.stdin(OwnedFd::from(inherited.try_clone()?));
        Ok(command)
    })?;

    while !timer::wait([stop.as_fd()], PollTimeout::ZERO) {
        // Wait for any child, because as PID 1 this process also adopts orphans.
        exits.take();
        while let Some((pid, status)) = process::wait(WaitOptions::NOHANG)? {
            if pid == Pid::from_child(&child) {
                return Ok(status.exit_status().and_then(|code| code.try_into().ok()));
            }
        }
        timer::wait([stop.as_fd(), exits.as_fd()], PollTimeout::NONE);
    }

    // Without `bruit lock`, the supervisor stops the job as it does after the loss of the lock.
    child.kill()?;
    child.wait()?;
    io::copy(&mut socket, &mut io::sink())?;
    Ok(None)
}

fn lock(args: &ScheduleArgs, control: Option<PathBuf>) -> Result<(), Failure> {
    #[cfg(target_os = "linux")]
    process::set_parent_process_death_signal(Some(process::Signal::KILL)).map_err(Failure::refused)?;

    let holder = with_role("holder");
    let command = iter::once(holder.get_program()).chain(holder.get_args()).map(OsString::from).collect();
    let args = LockArgs {
        name: args.name.clone(),
        wait: None,
        attempt: false,
        min_hold: None,
        ttl: args.ttl,
        command,
    };
    super::run(&args, control, false)
}

/// Returns this process's own command line, for the internal process with this role.
fn with_role(role: &str) -> Command {
    let mut args: Vec<OsString> = env::args_os().skip(1).collect();
    let separator =
        args.iter().position(|arg| arg == "--").expect("the command is required, and follows `--`");
    args.insert(separator, format!("--role={role}").into());

    let mut command = internal::own_program("schedule-lock");
    command.args(args);
    command
}
