//! What a schedule needs from the driver or the command that holds its lock.

use std::error::Error;
use std::time::{Duration, SystemTime};

use bruit_core::registers::RegisterError as ErrorKind;

use crate::error::register::RegisterError;

pub(super) type TurnResult<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// The holder of a schedule's lock. Its register requests must be fenced with the lock's token.
pub trait Holder: Sync {
    /// Returns the member's name.
    fn member(&self) -> String;
    /// Returns the wall clock, as the time since 1970.
    fn wall_clock(&self) -> Duration;
    /// Returns whether a job may still start.
    fn is_held(&self) -> bool;
    /// Returns whether the turn has ended on request, as opposed to the loss of the lock.
    fn is_stopping(&self) -> bool {
        !self.is_held()
    }
    /// Returns whether the lock should pass to another member, because this one has a bad link. No further job
    /// starts then.
    fn should_yield(&self) -> bool {
        false
    }
    /// Returns the wall clock at the start of this process's schedule, if it is known.
    fn started_at(&self) -> Option<Duration> {
        None
    }
    /// Returns for how long this member has held the lock or seen that nobody did, without having read a
    /// record. No run can have started in that time.
    fn uncontested_for(&self) -> Duration {
        Duration::ZERO
    }
    /// Logs an event.
    fn log(&self, event: &str, text: &str);
    /// Logs a warning.
    fn warn(&self, text: &str) {
        self.log("schedule-warning", &format!("warning: {text}"));
    }
    /// Sleeps for this time, or until the turn has ended.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send;
    /// Reads a register.
    fn read(&self, key: &str) -> impl Future<Output = Result<Option<Vec<u8>>, RequestFailure>> + Send;
    /// Writes a register.
    fn write(&self, key: &str, value: &[u8]) -> impl Future<Output = Result<(), RequestFailure>> + Send;
    /// Runs the job.
    fn run(&self, occurrence: Occurrence) -> impl Future<Output = TurnResult> + Send;
}

/// The failure of a holder's register request.
#[derive(Debug)]
#[non_exhaustive]
pub enum RequestFailure {
    /// The same request may succeed later.
    Transient(String),
    /// The turn cannot continue.
    Fatal(String),
}

impl From<RegisterError> for RequestFailure {
    fn from(error: RegisterError) -> Self {
        let is_transient = matches!(error.kind(), ErrorKind::Unavailable(_) | ErrorKind::Unknown);
        if is_transient { Self::Transient(error.to_string()) } else { Self::Fatal(error.to_string()) }
    }
}

/// What a job knows about its run.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Occurrence {
    /// The due time.
    pub due: SystemTime,
    /// The due time of the latest recorded success.
    pub since: Option<SystemTime>,
    /// The number of this start of the run, from 1.
    pub attempt: u32,
}
