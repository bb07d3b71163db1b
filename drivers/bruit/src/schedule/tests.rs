use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bruit_core::registers::RegisterRequest;

use super::record::{Record, Seconds};
use super::step::{Step, after_stop, first_record, requested_claim, step};
use super::*;

#[cfg(feature = "cron")]
mod crontab;

const HOUR: Seconds = 3_600;
const DAY: Seconds = 24 * HOUR;
const NOON: Seconds = 100 * DAY + 12 * HOUR;
const MIDNIGHT: Seconds = 101 * DAY;
const FORMAT_1: &str = include_str!("../../tests/fixtures/schedule-format-1.json");

fn every(period: Seconds) -> Schedule {
    Schedule::every("job", Duration::from_secs(period)).expect("valid")
}

/// Returns the record of a daily schedule that was created at noon.
fn created() -> Record {
    first_record(&every(DAY), NOON, NOON)
}

#[track_caller]
fn claimed(schedule: &Schedule, record: &Record, now: Seconds) -> Record {
    let Step::Run(claim) = step(schedule, record, now) else { panic!("no run starts") };
    claim
}

#[test]
fn a_new_schedule_waits_for_its_first_due_time() {
    assert_eq!(step(&every(DAY), &created(), MIDNIGHT - 1), Step::WaitUntil(MIDNIGHT));
    assert_eq!(claimed(&every(DAY), &created(), MIDNIGHT).due, Some(MIDNIGHT));
}

#[test]
fn a_changed_rule_has_no_past_but_keeps_an_owed_run() {
    let Step::Store(changed) = step(&every(HOUR), &created(), NOON + 2 * HOUR) else { panic!("it runs") };
    assert_eq!([changed.next, changed.success_due], [NOON + 3 * HOUR; 2]);
    assert_eq!(claimed(&every(HOUR), &created(), NOON + DAY).due, Some(MIDNIGHT));
}

#[test]
fn only_the_latest_missed_run_starts() {
    let claim = claimed(&every(DAY), &created(), NOON + 30_000 * DAY);
    assert_eq!((claim.due, claim.next, claim.success_due), (Some(30_100 * DAY), 30_101 * DAY, MIDNIGHT));
}

#[test]
fn an_interrupted_run_is_retried_at_once_and_a_failed_one_later() {
    let daily = every(DAY);
    let second = claimed(&daily, &claimed(&daily, &created(), MIDNIGHT), MIDNIGHT);
    let failed = Record { state: RunState::Failed, ..second };
    assert_eq!(step(&daily, &failed, MIDNIGHT), Step::WaitUntil(MIDNIGHT + 20));

    let third = claimed(&daily, &failed, MIDNIGHT + 20);
    let Step::Store(last) = step(&daily, &third, MIDNIGHT + 20) else { panic!("a fourth attempt") };
    assert_eq!((last.state, last.attempt), (RunState::Failed, 3));
    assert_eq!(step(&daily, &last, MIDNIGHT + HOUR), Step::WaitUntil(MIDNIGHT + DAY));
}

#[test]
fn a_clock_far_behind_the_record_ends_the_turn() {
    assert_eq!(step(&every(DAY), &created(), NOON - HOUR), Step::ClockBehind(HOUR));
}

#[test]
fn a_period_of_months_warns_that_it_drifts() {
    let warns = |text| {
        let period = bruit_core::text::duration(text).expect("a duration");
        every(period.as_secs()).warnings().iter().any(|warning| warning.contains("@monthly"))
    };
    assert_eq!(["1 month", "3 months", "1y", "30d"].map(warns), [true, true, true, false]);
}

#[test]
fn invalid_names_and_periods_are_refused() {
    for period in [Duration::ZERO, Duration::from_millis(1_500), Duration::from_secs(u64::MAX)] {
        assert!(Schedule::every("job", period).is_err(), "{period:?}");
    }
    let is_valid = |len| Schedule::every("x".repeat(len), Duration::from_secs(1)).is_ok();
    assert_eq!([0, 1, 240, 241].map(is_valid), [false, true, true, false]);
}

#[test]
fn format_1_opens_whole_and_keeps_unknown_fields() {
    let record = Record::decode(FORMAT_1.as_bytes()).expect("valid");
    assert!(record.unknown.is_empty());
    assert_eq!(record.encode("key"), FORMAT_1.trim_end().as_bytes());

    let extended = Record::decode(FORMAT_1.replace('}', r#","later":[1]}"#).as_bytes()).expect("valid");
    let claim = claimed(&every(DAY), &extended, extended.next);
    assert!(claim.encode("key").ends_with(br#","later":[1]}"#));
}

#[test]
fn an_unreadable_record_is_listed_with_its_remedy() {
    for (value, remedy) in [(r#"{"format":2}"#, "upgrade"), (r#"{"format":1}"#, "delete"), ("[", "delete")] {
        let status = ScheduleStatus::read("bruit.schedule/job", value.as_bytes()).expect("a schedule");
        assert!(status.state == RunState::Unreadable && status.error.contains(remedy), "{status:?}");
    }
}

#[test]
fn the_largest_record_fits_into_a_register() {
    let key = format!("{KEY_PREFIX}{}", "x".repeat(240));
    let record = Record::decode(FORMAT_1.as_bytes()).expect("valid");
    let offset = Some(record::ZoneOffset { at: record.next, seconds: -43_200 });
    let record = Record { stops: 20, offset, request: Some(record.next_request()), ..record };
    let record =
        Record { rule: "1".repeat(200), member: "\"".repeat(255), error: "\0é".repeat(999), ..record };
    assert_eq!(RegisterRequest::put(&key, record.encode(&key)).validate(), Ok(()));
}

/// A holder whose writes take five seconds.
struct SlowHolder {
    now: AtomicU64,
    value: Mutex<Vec<u8>>,
    /// By how much the clock jumps during each sleep.
    clock_step: Seconds,
    job: fn(),
}

impl SlowHolder {
    fn before_midnight() -> Self {
        Self { now: (MIDNIGHT - 3).into(), value: created().encode("key").into(), clock_step: 0, job: || {} }
    }

    fn record(&self) -> Record {
        Record::decode(&self.value.lock().expect("not poisoned")).expect("valid")
    }
}

impl Holder for SlowHolder {
    fn member(&self) -> String {
        "a".to_owned()
    }

    fn wall_clock(&self) -> Duration {
        Duration::from_secs(self.now.load(Relaxed))
    }

    fn is_held(&self) -> bool {
        self.now.load(Relaxed) < MIDNIGHT + 60
    }

    fn log(&self, _: &str, _: &str) {}

    async fn sleep(&self, time: Duration) {
        self.now.fetch_add(time.as_secs() + self.clock_step, Relaxed);
    }

    async fn read(&self, _: &str) -> Result<Option<Vec<u8>>, RequestFailure> {
        Ok(Some(self.value.lock().expect("not poisoned").clone()))
    }

    async fn write(&self, _: &str, value: &[u8]) -> Result<(), RequestFailure> {
        self.now.fetch_add(5, Relaxed);
        *self.value.lock().expect("not poisoned") = value.to_vec();
        Ok(())
    }

    async fn run(&self, _: Occurrence) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        (self.job)();
        Ok(())
    }
}

#[test]
fn a_claim_that_outlasts_the_window_is_given_back() {
    for (window, expected) in [(4, (RunState::Skipped, 0)), (5, (RunState::Succeeded, 1))] {
        let holder = SlowHolder::before_midnight();
        run_next_blocking(&every(DAY).start_within(Duration::from_secs(window)), &holder)
            .expect("no failure");

        let record = holder.record();
        assert_eq!((record.state, record.attempt), expected);
    }
}

#[test]
fn graceful_stops_use_no_attempt_up_to_their_own_limit() {
    for (attempts, expected) in [(1, 1), (3, 23)] {
        let schedule = every(DAY).attempts(attempts);
        let mut record = created();
        let mut starts = 0;
        while let Step::Run(claim) = step(&schedule, &record, MIDNIGHT) {
            starts += 1;
            record = after_stop(&schedule, &claim).unwrap_or(claim);
        }
        assert_eq!(starts, expected);
    }
}

#[test]
fn a_request_repeats_the_latest_run_once_and_ends_with_the_next_run() {
    let schedule = every(DAY).start_within(Duration::from_secs(5));
    let failed = Record { state: RunState::Failed, attempt: 3, ..claimed(&schedule, &created(), MIDNIGHT) };
    let request = failed.next_request();

    let claim = requested_claim(&failed, request, MIDNIGHT + HOUR).expect("the request is current");
    assert_eq!((claim.due, claim.attempt, claim.next), (failed.due, 1, failed.next));
    assert_eq!(claimed(&schedule, &claim, MIDNIGHT + HOUR).attempt, 2);

    assert_eq!(requested_claim(&claim, request, MIDNIGHT + HOUR), None);
    assert_eq!(requested_claim(&claimed(&schedule, &failed, MIDNIGHT + DAY), request, MIDNIGHT + DAY), None);
}

#[test]
fn a_panic_is_recorded_as_a_failure() {
    let holder = SlowHolder { job: || panic!("no database"), ..SlowHolder::before_midnight() };
    assert!(run_next_blocking(&every(DAY), &holder).is_err());
    assert_eq!((holder.record().state, &*holder.record().error), (RunState::Failed, "panicked: no database"));
}

#[test]
fn a_holder_whose_clock_jumps_ahead_claims_no_run() {
    let holder = SlowHolder { now: NOON.into(), clock_step: 12 * HOUR, ..SlowHolder::before_midnight() };
    assert!(run_next_blocking(&every(DAY), &holder).is_err());
    assert_eq!(holder.record(), created());
}

#[cfg(feature = "cron")]
#[test]
fn a_local_time_runs_once_although_the_writer_had_other_zone_data() {
    for (expression, next) in [("0 0 * * *", MIDNIGHT + DAY), ("0 * * * *", MIDNIGHT)] {
        let schedule = Schedule::cron("job", expression, "UTC").expect("valid");
        let early = MIDNIGHT - HOUR;
        let offset = Some(record::ZoneOffset { at: early, seconds: 3_600 });
        let stored = Record { rule: schedule.rule_text(), next: early, offset, ..created() };

        assert_eq!(claimed(&schedule, &stored, early).next, next);
        assert_eq!(step::has_other_zone_data(&schedule, &stored), next != MIDNIGHT);
    }
}
