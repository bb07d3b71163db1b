//! The work of the member that holds a schedule's lock: wait, claim, run, and record the result.

use std::time::Duration;

use bruit_core::Backoff;
use bruit_core::text::quoted;

use super::holder::{Holder, Occurrence, RequestFailure, TurnResult};
use super::job;
use super::record::{
    CLOCK_TOLERANCE, KEY_PREFIX, PendingRequest, REQUEST_PREFIX, Record, RunState, Seconds, system_time,
};
use super::rule::Schedule;
use super::step::{Step, after_stop, first_record, has_other_zone_data, requested_claim, step};
use crate::base::text::span;

/// How often a waiting holder reads the wall clock, which can be set at any time.
const CLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// After this many readings of the clock it reads the record again, which an operator may have deleted.
const READINGS_PER_RECORD: u32 = 60;
/// After this many readings it looks for an operator's request, which costs one read of a register.
const READINGS_PER_REQUEST: u32 = 3;
const REQUEST_DELAY: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Waits for the next run, runs it and records its result. Returns early if the turn ends, or if the holder
/// should yield.
///
/// # Errors
/// The job has failed, or this holder cannot continue. The caller should pass the lock on.
pub async fn run_next(schedule: &Schedule, holder: &impl Holder) -> TurnResult {
    let turn = Turn::new(schedule, holder);
    let Some(claim) = turn.claim_next().await? else { return Ok(()) };
    let result = job::run(holder, turn.announce(&claim), turn.record_stop(&claim)).await;
    turn.record_result(claim, result).await
}

/// Calls [`run_next`] for a holder whose futures block the thread.
///
/// # Errors
/// Fails like [`run_next`].
pub fn run_next_blocking(schedule: &Schedule, holder: &impl Holder) -> TurnResult {
    let turn = Turn::new(schedule, holder);
    let Some(claim) = job::complete(turn.claim_next())? else { return Ok(()) };
    let result = job::run_blocking(holder, turn.announce(&claim), turn.record_stop(&claim));
    job::complete(turn.record_result(claim, result))
}

struct Turn<'a, H> {
    schedule: &'a Schedule,
    holder: &'a H,
    key: String,
}

impl<'a, H: Holder> Turn<'a, H> {
    fn new(schedule: &'a Schedule, holder: &'a H) -> Self {
        Self { schedule, holder, key: format!("{KEY_PREFIX}{}", schedule.name()) }
    }

    /// Waits for the next run, and returns its stored claim. Returns `None` if the turn ends first.
    async fn claim_next(&self) -> TurnResult<Option<Record>> {
        let mut has_warned = false;
        while self.holder.is_held() && !self.holder.should_yield() {
            // Over a bad link, the read can fail for longer than a run lasts.
            let read = || async {
                let result = self.holder.read(&self.key).await;
                if self.holder.should_yield() { Ok(None) } else { result.map(Some) }
            };
            let Some(bytes) = self.repeat(read).await? else { break };
            let Some(stored) = bytes.as_deref().map(Record::decode).transpose()? else {
                self.create().await?;
                continue;
            };
            if !has_warned && has_other_zone_data(self.schedule, &stored) {
                has_warned = true;
                self.holder.warn(&format!(
                    "time zone data differ: another host has computed other due times for {}; update tzdata on all hosts",
                    quoted(self.schedule.name())
                ));
            }

            let Some(claim) = self.advance(&stored).await? else { continue };
            let claim = Record { member: self.holder.member(), ..claim };
            self.store(claim.clone()).await?;
            if self.may_start(&claim) {
                return Ok(Some(claim));
            }

            // The claim can take seconds. An attempt that must not start any more is given back.
            self.store(stored).await?;
        }
        Ok(None)
    }

    /// Stores the first record. That can be long after the start, and a run that was due meanwhile is made up
    /// for, unless another process may have started it.
    async fn create(&self) -> TurnResult {
        // The clock is read last, so that the time without other holders is never overstated.
        let uncontested = self.holder.uncontested_for();
        let clock = self.holder.wall_clock();
        let since = clock.saturating_sub(uncontested).as_secs();
        let record = first_record(self.schedule, since, clock.as_secs());
        self.store(record).await?;

        let first_due = self.holder.started_at().map(|start| self.schedule.after(start.as_secs()));
        if let Some(first_due) = first_due.filter(|due| *due <= since) {
            let skipped = Record { due: Some(self.schedule.latest(first_due, since)), ..Record::default() };
            let reason =
                "is skipped, because the schedule had no record, and that run may have started before";
            self.log("schedule-skipped", &skipped, reason);
        }
        Ok(())
    }

    /// Performs one step, and returns the claim if a run should start.
    async fn advance(&self, stored: &Record) -> TurnResult<Option<Record>> {
        let step = step(self.schedule, stored, self.now());
        if let Step::Run(new) | Step::Store(new) | Step::Skip(new) = &step {
            self.report_new_rule(stored, new);
        }

        match step {
            Step::Run(claim) => Ok(Some(claim)),
            Step::WaitUntil(time) => self.wait_until(time, stored).await,
            Step::Store(record) => self.store(record).await.map(|()| None),
            Step::Skip(record) => {
                self.log("schedule-skipped", &record, "is too late to start");
                self.store(record).await.map(|()| None)
            }
            Step::ClockBehind(by) => {
                let text = format!(
                    "wall clock behind: the schedule's record was written {} in this host's future; correct this \
                     clock, or delete the register {} if the writer's clock was wrong",
                    span(Duration::from_secs(by)),
                    quoted(&self.key)
                );
                Err(text.into())
            }
        }
    }

    fn report_new_rule(&self, old: &Record, new: &Record) {
        if old.rule == new.rule {
            return;
        }

        let (name, from, to) = (quoted(self.schedule.name()), quoted(&old.rule), quoted(&new.rule));
        if new.reverted {
            self.holder.warn(&format!(
                "the rule has changed back: {name} had {from}, and has {to} again; give all hosts the same rule and zone"
            ));
        } else {
            self.holder.log(
                "schedule-changed",
                &format!("the rule has changed: {name} had {from}, and now has {to}"),
            );
        }
    }

    fn may_start(&self, claim: &Record) -> bool {
        let now = self.now();
        let is_in_time = |due| due <= now && (claim.is_requested() || !self.schedule.is_too_late(due, now));
        claim.due.is_some_and(is_in_time) && self.holder.is_held()
    }

    /// Logs the start of a run, and returns what its job may know.
    fn announce(&self, claim: &Record) -> Occurrence {
        // The number rises after a graceful stop too, because the job may have left partial work.
        let attempt = claim.attempt.saturating_add(claim.stops);
        self.log("schedule-started", claim, &format!("starts its attempt {attempt}"));
        Occurrence {
            due: system_time(claim.due.unwrap_or_default()),
            since: claim.since().map(system_time),
            attempt,
        }
    }

    /// Gives the attempt back after a graceful stop. If that write fails, the stop counts like a crash.
    async fn record_stop(&self, claim: &Record) {
        if self.holder.is_stopping()
            && let Some(record) = after_stop(self.schedule, claim)
            && self.store(record).await.is_ok()
        {
            self.log("schedule-stopped", claim, "is being stopped, which uses no attempt");
        }
    }

    async fn record_result(&self, mut record: Record, result: TurnResult) -> TurnResult {
        match &result {
            Ok(()) => {
                record.state = RunState::Succeeded;
                record.period = record.due.map(|due| (due, record.since()));
                record.reverted = false;
                record.last_success = record.due;
                record.success_due = record.next;
                self.log("schedule-succeeded", &record, "has succeeded");
            }
            // The end of the turn has interrupted the job, so the next holder retries without a delay.
            Err(_) if !self.holder.is_held() => return result,
            Err(error) => {
                record.state = RunState::Failed;
                record.error = error.to_string();
                if record.attempt >= self.schedule.attempts {
                    let name = quoted(self.schedule.name());
                    self.holder.warn(&format!(
                        "{name} has failed its last attempt, and waits for its next due time"
                    ));
                }
            }
        }

        record.written = record.written.max(self.now());
        self.store(record).await?;
        result
    }

    /// Waits for a time, but at most until the record should be read again. Returns a claim if an operator
    /// requests a run.
    async fn wait_until(&self, time: Seconds, record: &Record) -> TurnResult<Option<Record>> {
        let mut clock = self.holder.wall_clock();
        for reading in 1..=READINGS_PER_RECORD {
            let remaining = Duration::from_secs(time).saturating_sub(clock);
            if remaining.is_zero() || !self.holder.is_held() {
                break;
            }
            self.holder.sleep(remaining.min(CLOCK_INTERVAL)).await;

            // The read must not delay a run that is about to start.
            if reading % READINGS_PER_REQUEST == 1 && remaining > CLOCK_INTERVAL * 2 {
                if self.holder.should_yield() {
                    break;
                }
                if let Some(claim) = self.read_request(record).await {
                    return Ok(Some(claim));
                }
            }
            clock = self.read_clock_after(clock)?;
        }
        Ok(None)
    }

    /// Ends the turn if the wall clock has jumped ahead, because a claim from the future would block the
    /// schedule.
    fn read_clock_after(&self, previous: Duration) -> TurnResult<Duration> {
        let clock = self.holder.wall_clock();
        let step = clock.saturating_sub(previous);
        if step.as_secs() > CLOCK_TOLERANCE && self.holder.is_held() {
            return Err(format!(
                "wall clock stepped {} forward, so another member should take over",
                span(step)
            )
            .into());
        }
        Ok(clock)
    }

    /// Returns the claim for a pending request. A failed read is simply repeated at the next interval.
    async fn read_request(&self, record: &Record) -> Option<Record> {
        if !self.holder.is_held() {
            return None;
        }

        let bytes = self.holder.read(&format!("{REQUEST_PREFIX}{}", self.schedule.name())).await.ok()??;
        let PendingRequest { request, expires } = serde_json::from_slice(&bytes).ok()?;

        // An operator who was killed could not remove the request.
        let is_awaited = expires.is_none_or(|expires| self.now() <= expires);
        requested_claim(record, request, self.now()).filter(|_| is_awaited)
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
        let mut delay = REQUEST_DELAY.first;
        loop {
            let reason = match request().await {
                Ok(response) => return Ok(response),
                Err(RequestFailure::Transient(reason)) if self.holder.is_held() => reason,
                Err(RequestFailure::Transient(reason) | RequestFailure::Fatal(reason)) => {
                    return Err(reason.into());
                }
            };
            if delay == REQUEST_DELAY.first {
                self.holder
                    .log("schedule-delayed", &format!("{} waits: {reason}", quoted(self.schedule.name())));
            }

            self.holder.sleep(delay).await;
            delay = REQUEST_DELAY.after(delay);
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
