//! The process that runs under a schedule's lock. It reaches the record through the control socket.

use std::ffi::OsString;
use std::io::stdin;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use bruit::TaskResult;
use bruit::internal::clock::calendar_nanos;
use bruit::internal::schedule::{Holder, Occurrence, RequestFailure, Schedule, run_next_blocking};
use nix::poll::PollTimeout;
use rustix::io::Errno;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use super::super::signals::{SignalPipe, not_ignored};
use super::super::stderr::warn_if_writable;
use super::super::{internal, timer};
use crate::base::bytes::Bytes;
use crate::base::failure::Failure;
use crate::base::label::quoted;
use crate::cli::ScheduleArgs;
use crate::client::connection::EXIT_OUTCOME_UNKNOWN;
use crate::client::registers::{EXIT_UNAVAILABLE, Session, job_fence};
use crate::client::schedules::unix_seconds;
use crate::protocol::Request;
use crate::protocol::info::InfoView;
use crate::protocol::registers::FenceView;

pub(super) fn run(schedule: &Schedule, args: &ScheduleArgs, control: Option<PathBuf>) -> Result<(), Failure> {
    let result = ProcessHolder::new(schedule.name(), args, control)
        .map_err(|failure| failure.to_string())
        .and_then(|holder| run_next_blocking(schedule, &holder).map_err(|error| error.to_string()));
    result.map_err(|text| Failure::Refused(format!("{} failed: {text}", quoted(schedule.name()))))
}

fn read_info(control: Option<PathBuf>) -> Result<InfoView, Failure> {
    Session::open(control)?.info()
}

/// How far the holder has come. It sends each step to `bruit schedule` as one byte, through its standard
/// input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The holder writes the record, so it may be about to start a job.
    Writing = 1,
    Running = 2,
}

struct ProcessHolder<'a> {
    lock: &'a str,
    command: &'a [OsString],
    started_at: Option<Duration>,
    control: Option<PathBuf>,
    fence: Option<FenceView>,
    member: String,
    /// The supervisor signals the job too. This process stays, to record the interruption in the time to
    /// stop.
    stop: SignalPipe,
    /// The latest [`Progress`], or 0.
    progress: AtomicU8,
}

impl<'a> ProcessHolder<'a> {
    fn new(lock: &'a str, args: &'a ScheduleArgs, control: Option<PathBuf>) -> Result<Self, Failure> {
        let stop = SignalPipe::new(not_ignored([SIGHUP, SIGINT, SIGTERM])).map_err(Failure::refused)?;
        let info = read_info(control.clone())?;
        Ok(Self {
            lock,
            command: &args.command,
            started_at: args.started.map(Duration::from_secs),
            control,
            fence: Some(job_fence()?),
            member: info.name,
            stop,
            progress: AtomicU8::new(0),
        })
    }

    /// Returns whether the turn ends within this time. A signal always ends it. `bruit schedule` closes the
    /// standard input to end only a turn whose job has not started.
    fn ends_within(&self, timeout: PollTimeout) -> bool {
        if self.progress.load(Ordering::SeqCst) == Progress::Running as u8 {
            timer::wait([self.stop.as_fd()], timeout)
        } else {
            timer::wait([self.stop.as_fd(), stdin().as_fd()], timeout)
        }
    }

    fn report(&self, progress: Progress) {
        if self.progress.fetch_max(progress as u8, Ordering::SeqCst) < progress as u8 {
            // This fails only if `bruit schedule` has exited.
            let _ = rustix::io::write(stdin(), &[progress as u8]);
        }
    }

    fn request<T>(&self, send: impl FnOnce(Session) -> Result<T, Failure>) -> Result<T, RequestFailure> {
        match Session::open(self.control.clone()).and_then(send) {
            Ok(reply) => Ok(reply),
            Err(Failure::Exit(EXIT_UNAVAILABLE | EXIT_OUTCOME_UNKNOWN, text)) => {
                Err(RequestFailure::Transient(text))
            }
            Err(failure) => Err(RequestFailure::Fatal(failure.to_string())),
        }
    }
}

impl Holder for ProcessHolder<'_> {
    fn member(&self) -> String {
        self.member.clone()
    }

    fn wall_clock(&self) -> Duration {
        Duration::from_nanos(calendar_nanos())
    }

    fn is_held(&self) -> bool {
        !self.ends_within(PollTimeout::ZERO)
    }

    fn is_stopping(&self) -> bool {
        // After the loss of the lock, the agent can hardly store the record.
        timer::wait([self.stop.as_fd()], PollTimeout::ZERO)
    }

    fn should_yield(&self) -> bool {
        // If the agent does not respond, the next register request reports that.
        read_info(self.control.clone()).is_ok_and(|info| info.yielding.iter().any(|lock| lock == self.lock))
    }

    fn started_at(&self) -> Option<Duration> {
        self.started_at
    }

    fn uncontested_for(&self) -> Duration {
        let millis =
            read_info(self.control.clone()).ok().and_then(|mut info| info.uncontested_ms.remove(self.lock));
        Duration::from_millis(millis.unwrap_or(0))
    }

    fn log(&self, _event: &str, text: &str) {
        warn_if_writable(text);
    }

    async fn sleep(&self, time: Duration) {
        // The timeout is rounded down to milliseconds, and the holder must not wake early.
        self.ends_within((time + Duration::from_millis(1)).try_into().unwrap_or(PollTimeout::MAX));
    }

    async fn read(&self, key: &str) -> Result<Option<Vec<u8>>, RequestFailure> {
        self.request(|session| session.get(key, self.fence.clone()))
    }

    async fn write(&self, key: &str, value: &[u8]) -> Result<(), RequestFailure> {
        self.report(Progress::Writing);
        let fence = self.fence.clone();
        let put = Request::RegisterPut { key: key.to_owned(), value: Bytes::of(value), expect: None, fence };
        self.request(|session| session.request(&put)).map(drop)
    }

    async fn run(&self, occurrence: Occurrence) -> TaskResult {
        self.report(Progress::Running);
        let seconds = |time| unix_seconds(time).to_string();
        let spawn = |prefix: &[&str]| {
            internal::spawn(|| {
                let mut words = prefix.iter().map(OsString::from).chain(self.command.iter().cloned());
                let mut command = Command::new(words.next().unwrap_or_default());
                command.args(words).stdin(Stdio::null());
                command.env("BRUIT_DUE", seconds(occurrence.due));
                command.env("BRUIT_SINCE", occurrence.since.map(seconds).unwrap_or_default());
                command.env("BRUIT_ATTEMPT", occurrence.attempt.to_string());
                Ok(command)
            })
        };

        // Like cron, run a script that lacks `#!`. glibc passes it to the shell by itself, but musl does not.
        let child = spawn(&[]).or_else(|error| match Errno::from_io_error(&error) {
            Some(Errno::NOEXEC) => spawn(&["/bin/sh", "-c", r#"exec "$0" "$@""#]),
            _ => Err(error),
        });

        let status = child.map_err(|error| format!("cannot start the command: {error}"))?.wait()?;

        // Many commands exit with 0 after a signal has ended their work.
        if !self.is_held() {
            return Err("the run was interrupted".into());
        }
        if status.success() { Ok(()) } else { Err(status.to_string().into()) }
    }
}
