//! The work of the member that holds a schedule's lock: wait, claim, run, and record the result.

use std::error::Error;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, SystemTime};

use bruit_core::Rejected;
use bruit_core::registers::RegisterError as ErrorKind;
use bruit_core::text::quoted;

use super::record::{KEY_PREFIX, Record, RunState, Seconds, system_time};
use super::rule::Schedule;
use super::step::{Step, step};
use crate::base::text::span;
use crate::error::register::RegisterError;

/// How often a waiting holder reads the wall clock, which can be set at any time.
const CLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// After this many readings of the clock it reads the record again, which an operator may have deleted.
const READINGS_PER_RECORD: u32 = 60;
const REQUEST_DELAY_INITIAL: Duration = Duration::from_millis(50);
const REQUEST_DELAY_MAX: Duration = Duration::from_secs(2);

type TurnResult<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// The holder of a schedule's lock. Its register requests must be fenced with the lock's token.
pub trait Holder: Sync {
    /// Returns the member's name.
    fn member(&self) -> String;
    /// Returns the wall clock, as the time since 1970.
    fn wall_clock(&self) -> Duration;
    /// Returns whether a job may still start.
    fn is_held(&self) -> bool;
    /// Logs an event.
    fn log(&self, event: &str, text: &str);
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
        let is_transient = matches!(
            error.kind(),
            ErrorKind::Unavailable(_) | ErrorKind::Unknown | ErrorKind::Rejected(Rejected::TooMany { .. })
        );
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
    /// The number of this attempt, from 1.
    pub attempt: u32,
}

/// Waits for the next run, runs it and records its result. Returns early if the turn ends.
///
/// # Errors
/// The job has failed, or this holder cannot continue. The caller should pass the lock on.
pub async fn run_next(schedule: &Schedule, holder: &impl Holder) -> TurnResult {
    Turn { schedule, holder, key: format!("{KEY_PREFIX}{}", schedule.name()) }.run_next().await
}

/// Calls [`run_next`] for a holder whose futures block the thread.
///
/// # Errors
/// Fails like [`run_next`].
pub fn run_next_blocking(schedule: &Schedule, holder: &impl Holder) -> TurnResult {
    let Poll::Ready(result) = pin!(run_next(schedule, holder)).poll(&mut Context::from_waker(Waker::noop()))
    else {
        unreachable!("the futures of a blocking holder complete in their first poll");
    };
    result
}

struct Turn<'a, H> {
    schedule: &'a Schedule,
    holder: &'a H,
    key: String,
}

impl<H: Holder> Turn<'_, H> {
    async fn run_next(&self) -> TurnResult {
        while self.holder.is_held() {
            let bytes = self.repeat(|| self.holder.read(&self.key)).await?;
            let stored = bytes.as_deref().map(Record::decode).transpose()?;

            match step(self.schedule, stored.as_ref(), self.now()) {
                Step::WaitUntil(time) => self.wait_until(time).await,
                Step::Store(record) => self.store(record).await?,
                Step::Skip(record) => {
                    self.log("schedule-skipped", &record, "is too late to start");
                    self.store(record).await?;
                }
                Step::Run(claim) => {
                    let claim = Record { member: self.holder.member(), ..claim };
                    self.store(claim.clone()).await?;
                    if self.may_start(&claim) {
                        return self.run(claim).await;
                    }

                    // The claim can take seconds. An attempt that must not start any more is given back.
                    self.store(stored.expect("only a stored schedule is due")).await?;
                }
                Step::ClockBehind(by) => {
                    let text = format!(
                        "wall clock behind: the schedule's record was written {} in this host's future; correct \
                         this clock, or delete the register {} if the writer's clock was wrong",
                        span(Duration::from_secs(by)),
                        quoted(&self.key)
                    );
                    return Err(text.into());
                }
            }
        }
        Ok(())
    }

    fn may_start(&self, claim: &Record) -> bool {
        let now = self.now();
        claim.due.is_some_and(|due| due <= now && !self.schedule.is_too_late(due, now))
            && self.holder.is_held()
    }

    async fn run(&self, mut record: Record) -> TurnResult {
        self.log("schedule-started", &record, &format!("starts its attempt {}", record.attempt));
        let occurrence = Occurrence {
            due: system_time(record.due.unwrap_or_default()),
            since: record.last_success.map(system_time),
            attempt: record.attempt,
        };
        let result = self.holder.run(occurrence).await;

        match &result {
            Ok(()) => {
                record.state = RunState::Succeeded;
                record.last_success = record.due;
                record.success_due = record.next;
                self.log("schedule-succeeded", &record, "has succeeded");
            }
            // The end of the turn has interrupted the job, so the next holder retries without a delay.
            Err(_) if !self.holder.is_held() => return result,
            Err(error) => {
                record.state = RunState::Failed;
                record.error = error.to_string();
            }
        }

        record.written = record.written.max(self.now());
        self.store(record).await?;
        result
    }

    async fn wait_until(&self, time: Seconds) {
        for _ in 0..READINGS_PER_RECORD {
            let remaining = Duration::from_secs(time).saturating_sub(self.holder.wall_clock());
            if remaining.is_zero() || !self.holder.is_held() {
                return;
            }
            self.holder.sleep(remaining.min(CLOCK_INTERVAL)).await;
        }
    }

    async fn store(&self, record: Record) -> TurnResult {
        let bytes = record.encode(&self.key);
        self.repeat(|| self.holder.write(&self.key, &bytes)).await
    }

    /// Repeats a request while the turn lasts. That is safe for a write, because the fence admits no other
    /// writer in between.
    async fn repeat<T, F>(&self, request: impl Fn() -> F) -> TurnResult<T>
    where
        F: Future<Output = Result<T, RequestFailure>>,
    {
        let mut delay = REQUEST_DELAY_INITIAL;
        loop {
            let reason = match request().await {
                Ok(response) => return Ok(response),
                Err(RequestFailure::Transient(reason)) if self.holder.is_held() => reason,
                Err(RequestFailure::Transient(reason) | RequestFailure::Fatal(reason)) => {
                    return Err(reason.into());
                }
            };
            if delay == REQUEST_DELAY_INITIAL {
                self.holder
                    .log("schedule-delayed", &format!("{} waits: {reason}", quoted(self.schedule.name())));
            }

            self.holder.sleep(delay).await;
            delay = (delay * 2).min(REQUEST_DELAY_MAX);
        }
    }

    fn now(&self) -> Seconds {
        self.holder.wall_clock().as_secs()
    }

    fn log(&self, event: &str, record: &Record, text: &str) {
        let age =
            self.holder.wall_clock().saturating_sub(Duration::from_secs(record.due.unwrap_or_default()));
        self.holder.log(event, &format!("{}, due {} ago, {text}", quoted(self.schedule.name()), span(age)));
    }
}
