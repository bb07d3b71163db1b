//! The process that runs under a schedule's lock. It reaches the record through the control socket.

use std::ffi::OsString;
use std::io::stdin;
use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bruit_driver::clock::calendar_nanos;
use bruit_driver::schedule::{Holder, Occurrence, RequestFailure, Schedule, run_next_blocking};
use bruit_udp::TaskResult;
use nix::poll::PollTimeout;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use super::super::signals::{SignalPipe, not_ignored};
use super::super::stderr::warn_if_writable;
use super::super::{internal, timer};
use crate::base::bytes::Bytes;
use crate::base::failure::Failure;
use crate::base::label::quoted;
use crate::cli::FenceArgs;
use crate::client::kv::unexpected_reply;
use crate::client::registers::{EXIT_OUTCOME_UNKNOWN, EXIT_UNAVAILABLE, Session, read_fence};
use crate::protocol::refusal::Code;
use crate::protocol::registers::FenceView;
use crate::protocol::{Reply, Request};

pub(super) fn run(
    schedule: &Schedule,
    command: &[OsString],
    control: Option<PathBuf>,
) -> Result<(), Failure> {
    let result = ProcessHolder::new(command, control)
        .map_err(|failure| failure.to_string())
        .and_then(|holder| run_next_blocking(schedule, &holder).map_err(|error| error.to_string()));
    result.map_err(|text| Failure::Refused(format!("{} failed: {text}", quoted(schedule.name()))))
}

/// Returns a pipe that stays readable once this process has been told to stop.
pub(super) fn stop_signals() -> Result<SignalPipe, Failure> {
    SignalPipe::new(not_ignored([SIGHUP, SIGINT, SIGTERM])).map_err(Failure::refused)
}

pub(super) fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

struct ProcessHolder<'a> {
    command: &'a [OsString],
    control: Option<PathBuf>,
    fence: Option<FenceView>,
    member: String,
    /// The supervisor signals the job too. This process stays, to record a success in the time to stop.
    stop: SignalPipe,
}

impl<'a> ProcessHolder<'a> {
    fn new(command: &'a [OsString], control: Option<PathBuf>) -> Result<Self, Failure> {
        let stop = stop_signals()?;
        let Reply::Info(info) = Session::open(control.clone())?.request(&Request::Info {})? else {
            return Err(unexpected_reply());
        };
        Ok(Self { command, control, fence: read_fence(FenceArgs { fenced: true })?, member: info.name, stop })
    }

    /// Returns whether a signal arrives, or `bruit schedule` exits, within this time.
    fn ends_within(&self, timeout: PollTimeout) -> bool {
        timer::wait([self.stop.as_fd(), stdin().as_fd()], timeout)
    }

    /// Sends a request. Returns `None` if the register does not exist.
    fn request(&self, request: &Request) -> Result<Option<Reply>, RequestFailure> {
        let mut is_absent = false;
        let result = Session::open(self.control.clone()).and_then(|session| {
            session
                .request_and_inspect(request, |response| is_absent = matches!(response.code, Code::NotFound))
        });

        match result {
            Ok(reply) => Ok(Some(reply)),
            Err(_) if is_absent => Ok(None),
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

    fn log(&self, _event: &str, text: &str) {
        warn_if_writable(text);
    }

    async fn sleep(&self, time: Duration) {
        // The timeout is rounded down to milliseconds, and the holder must not wake early.
        self.ends_within((time + Duration::from_millis(1)).try_into().unwrap_or(PollTimeout::MAX));
    }

    async fn read(&self, key: &str) -> Result<Option<Vec<u8>>, RequestFailure> {
        match self.request(&Request::RegisterGet { key: key.to_owned(), fence: self.fence.clone() })? {
            Some(Reply::Register(register)) => Ok(Some(register.value.to_vec().unwrap_or_default())),
            Some(_) => Err(RequestFailure::Fatal(unexpected_reply().to_string())),
            None => Ok(None),
        }
    }

    async fn write(&self, key: &str, value: &[u8]) -> Result<(), RequestFailure> {
        let fence = self.fence.clone();
        self.request(&Request::RegisterPut {
            key: key.to_owned(),
            value: Bytes::of(value),
            expect: None,
            fence,
        })
        .map(drop)
    }

    async fn run(&self, occurrence: Occurrence) -> TaskResult {
        let seconds = |time| unix_seconds(time).to_string();
        let child = internal::spawn(|| {
            let mut command = Command::new(&self.command[0]);
            command.args(&self.command[1..]).stdin(Stdio::null());
            command.env("BRUIT_DUE", seconds(occurrence.due));
            command.env("BRUIT_SINCE", occurrence.since.map(seconds).unwrap_or_default());
            command.env("BRUIT_ATTEMPT", occurrence.attempt.to_string());
            Ok(command)
        });

        let status = child.map_err(|error| format!("cannot start the command: {error}"))?.wait()?;
        if status.success() { Ok(()) } else { Err(status.to_string().into()) }
    }
}
