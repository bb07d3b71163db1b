//! `bruit schedule`: repeats `bruit lock` with an internal command, the holder, which performs one run.
//!
//! The lock's supervisor therefore ends the processes of each run before the next one can start.

mod holder;

use std::ffi::{OsStr, OsString};
use std::io::Read as _;
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant, SystemTime};
use std::{env, io, iter};

use bruit::Schedule;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use nix::poll::PollTimeout;
use rustix::fs::{Access, access};
use rustix::process::{self, Pid, WaitOptions};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGTERM};

use bruit::core::Backoff;

use super::signals::{SignalPipe, not_ignored};
use super::stderr::warn_if_writable;
use super::{EXIT_NOT_FOUND, Queueing, internal, timer};
use crate::base::failure::Failure;
use crate::base::label::quoted;
use crate::base::output::warn;
use crate::cli::{LockArgs, ScheduleArgs, ScheduleRole};
use crate::client::schedules::{local_time, unix_seconds};
use crate::protocol::refusal::INVALID_TTL;
use holder::Progress;

const RETRY_DELAY: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(8));
const ANNOUNCED_RUNS: usize = 3;
/// The exit code of the internal `bruit lock` if its TTL is refused, which no retry can overcome.
const EXIT_INVALID_TTL: u8 = 78;

pub(crate) fn run(args: &ScheduleArgs, control: Option<PathBuf>) -> Result<(), Failure> {
    let zone = args.time_zone.as_deref().unwrap_or("UTC");
    let schedule = match args.every {
        Some(period) => Schedule::every(&args.name, period),
        None => Schedule::cron(&args.name, args.expression.as_deref().unwrap_or_default(), zone),
    };
    let schedule = schedule.map_err(|error| Failure::Usage(error.to_string()))?;
    let schedule = schedule.attempts(args.attempts).start_within(args.start_within.unwrap_or(Duration::MAX));

    match args.role {
        Some(ScheduleRole::Holder) => holder::run(&schedule, args, control),
        Some(ScheduleRole::Lock) => lock(args, control),
        None => {
            require_executable(&args.command[0])?;
            if args.every.is_none() && args.time_zone.is_none() {
                warn_of_ignored_zone();
            }
            let started = SystemTime::now();
            announce(&schedule, zone, started);
            repeat_turns(unix_seconds(started))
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

fn announce(schedule: &Schedule, zone: &str, started: SystemTime) {
    for warning in schedule.warnings() {
        warn(&format!("warning: {warning}"));
    }

    let times = iter::successors(Some(started), |time| Some(schedule.next_after(*time))).skip(1);
    let times: Vec<_> =
        times.take(ANNOUNCED_RUNS).filter_map(|time| local_time(unix_seconds(time), zone)).collect();
    warn(&format!("next runs of {}: {}", quoted(schedule.name()), times.join(", ")));
}

/// Warns if the expression may be meant in another zone than UTC. A cron daemon would use that zone.
fn warn_of_ignored_zone() {
    const HALF_YEAR: Duration = Duration::from_secs(182 * 86_400);
    let now = Timestamp::now();
    let is_utc =
        |zone: TimeZone| [now, now + HALF_YEAR].iter().all(|time| zone.to_offset(*time).seconds() == 0);

    let variable = ["CRON_TZ", "TZ"].into_iter().find_map(|variable| {
        let value = env::var(variable).ok().filter(|value| !value.is_empty())?;
        let zone = if variable == "TZ" { TimeZone::try_system() } else { TimeZone::get(&value) };
        (!zone.is_ok_and(is_utc)).then(|| format!("{variable} is {}", quoted(&value)))
    });
    let host = || (!is_utc(TimeZone::system())).then(|| "this host is in another zone".to_owned());

    if let Some(other) = variable.or_else(host) {
        warn(&format!(
            "warning: the expression is read as UTC, but {other}; choose the zone with --time-zone"
        ));
    }
}

/// The signals of `bruit schedule`.
struct Signals {
    /// SIGTERM, the first of which lets a running job finish.
    terminate: SignalPipe,
    /// The signals that stop a job immediately.
    interrupt: SignalPipe,
    exits: SignalPipe,
}

impl Signals {
    fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: SignalPipe::new(not_ignored([SIGTERM]))?,
            interrupt: SignalPipe::new(not_ignored([SIGHUP, SIGINT]))?,
            exits: SignalPipe::new([SIGCHLD])?,
        })
    }

    fn stops_within(&self, timeout: PollTimeout) -> bool {
        timer::wait([self.terminate.as_fd(), self.interrupt.as_fd()], timeout)
    }
}

enum TurnEnd {
    /// `bruit lock` has exited with this code, or was killed.
    Exited(Option<u8>),
    /// This process was told to stop.
    Signalled,
}

/// Competes for the lock again and again, until a signal arrives.
fn repeat_turns(first_start: u64) -> Result<(), Failure> {
    let signals = Signals::new().map_err(Failure::refused)?;
    let mut delay = Duration::ZERO;
    let mut is_first = true;

    while !signals.stops_within(delay.try_into().unwrap_or(PollTimeout::MAX)) {
        let started = Instant::now();
        let TurnEnd::Exited(code) = run_turn(&signals, first_start).map_err(Failure::refused)? else { break };

        // Other failures are retried, because the agent also refuses the lock while it leaves or starts.
        if code == Some(EXIT_INVALID_TTL) || is_first && code == Some(Failure::USAGE_EXIT_CODE) {
            return Err(Failure::Exit(Failure::USAGE_EXIT_CODE, String::new()));
        }
        is_first = false;

        let was_stable = code == Some(0) || started.elapsed() > RETRY_DELAY.max;
        delay = if was_stable { Duration::ZERO } else { RETRY_DELAY.after(delay) };
    }
    Ok(())
}

/// Runs `bruit lock` once.
fn run_turn(signals: &Signals, first_start: u64) -> io::Result<TurnEnd> {
    // The holder inherits this socket as its standard input, so each side can detect that the other has exited.
    let (mut socket, inherited) = UnixStream::pair()?;
    let mut child = internal::spawn(move || {
        let mut command = with_options(&["--role=lock", &format!("--started={first_start}")]);
        command.stdin(OwnedFd::from(inherited.try_clone()?));
        Ok(command)
    })?;

    if let exited @ TurnEnd::Exited(_) = wait_for(&child, signals)? {
        return Ok(exited);
    }
    if signals.terminate.take()
        && forbid_new_job(&socket)
        && let TurnEnd::Exited(_) = wait_for(&child, signals)?
    {
        return Ok(TurnEnd::Signalled);
    }

    // Without `bruit lock`, the supervisor stops the job as it does after the loss of the lock.
    child.kill()?;
    child.wait()?;
    io::copy(&mut socket, &mut io::sink())?;
    Ok(TurnEnd::Signalled)
}

fn wait_for(child: &Child, signals: &Signals) -> io::Result<TurnEnd> {
    while !signals.stops_within(PollTimeout::ZERO) {
        // Wait for any child, because as PID 1 this process also adopts orphans.
        signals.exits.take();
        while let Some((pid, status)) = process::wait(WaitOptions::NOHANG)? {
            if pid == Pid::from_child(child) {
                return Ok(TurnEnd::Exited(status.exit_status().and_then(|code| code.try_into().ok())));
            }
        }
        timer::wait(
            [&signals.terminate, &signals.interrupt, &signals.exits].map(AsFd::as_fd),
            PollTimeout::NONE,
        );
    }
    Ok(TurnEnd::Signalled)
}

/// Tells the holder to start no job. Returns whether it may already have started one.
fn forbid_new_job(mut socket: &UnixStream) -> bool {
    // The holder reports its claim before it checks the socket, so one side always notices the other. Both
    // calls fail only if the holder has exited.
    let mut progress = [0; 2];
    let _ = socket.shutdown(Shutdown::Write);
    if timer::wait([socket.as_fd()], PollTimeout::ZERO) {
        let _ = socket.read(&mut progress);
    }

    if progress.contains(&(Progress::Running as u8)) {
        warn_if_writable("waiting for the running job to finish; a second SIGTERM stops it");
    }
    progress.contains(&(Progress::Writing as u8))
}

fn lock(args: &ScheduleArgs, control: Option<PathBuf>) -> Result<(), Failure> {
    #[cfg(target_os = "linux")]
    process::set_parent_process_death_signal(Some(process::Signal::KILL)).map_err(Failure::refused)?;

    let holder = with_options(&["--role=holder"]);
    let command = iter::once(holder.get_program()).chain(holder.get_args()).map(OsString::from).collect();
    let args = LockArgs {
        name: args.name.clone(),
        wait: None,
        attempt: false,
        min_hold: None,
        ttl: args.ttl,
        command,
    };
    match super::run(&args, Queueing::Standby, control, false) {
        Err(Failure::Refused(text)) if args.ttl.is_some() && text.contains(INVALID_TTL) => {
            Err(Failure::Exit(EXIT_INVALID_TTL, format!("{text}; change --ttl")))
        }
        result => result,
    }
}

/// Returns this process's own command line, with the options of an internal process.
fn with_options(options: &[&str]) -> Command {
    let mut args: Vec<OsString> = env::args_os().skip(1).collect();
    let separator =
        args.iter().position(|arg| arg == "--").expect("the command is required, and follows `--`");
    args.splice(separator..separator, options.iter().map(OsString::from));

    let mut command = internal::own_program("schedule-lock");
    command.args(args);
    command
}
