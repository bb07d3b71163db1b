//! Decides what the holder of a schedule does next, from the stored record and its wall clock.

use super::record::{CLOCK_TOLERANCE, FORMAT, Record, RunRequest, RunState, Seconds};
use super::rule::Schedule;

/// A failed run is retried after this delay, multiplied by the attempts that it has used.
const RETRY_DELAY: Seconds = 10;
/// The graceful stops of one run that use no attempt. The limit ends a job that causes such stops itself.
const STOPS_MAX: u32 = 20;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    WaitUntil(Seconds),
    Store(Record),
    /// Store this record, whose run is too late to start.
    Skip(Record),
    /// Store this claim, and then run the job.
    Run(Record),
    /// End the turn, because the clock is behind the latest write by this time.
    ClockBehind(Seconds),
}

/// Returns the first record of a schedule, which does not catch up on the times until `since`.
pub(super) fn first_record(schedule: &Schedule, since: Seconds, now: Seconds) -> Record {
    let next = schedule.after(since);
    let empty = Record { format: FORMAT, offset: schedule.offset_at(next), ..Record::default() };
    Record { rule: schedule.rule_text(), next, success_due: next, written: now, ..empty }
}

pub(super) fn step(schedule: &Schedule, old: &Record, now: Seconds) -> Step {
    let rule = schedule.rule_text();
    if now + CLOCK_TOLERANCE < old.written {
        return Step::ClockBehind(old.written - now);
    }

    let has_new_rule = old.rule != rule;
    let new = Record { written: now.max(old.written), ..old.clone() }.with_rule(rule);
    if old.next <= now {
        // One run makes up for all missed ones. A changed rule applies only from now on, so the missed run
        // keeps the time that the old rule gave it.
        let due = if has_new_rule { old.next } else { schedule.latest(old.next, now) };
        let next =
            schedule.after(if has_new_rule { now } else { now.max(next_in_local_zone(schedule, old)) });
        let new =
            Record { next, offset: schedule.offset_at(next), due: Some(due), attempt: 0, stops: 0, ..new };
        if schedule.is_too_late(due, now) {
            let state = RunState::Skipped;
            return Step::Skip(Record { state, member: String::new(), error: String::new(), ..new });
        }
        return Step::Run(claim(new));
    }

    if has_new_rule {
        let next = schedule.after(new.written);
        let success_due = if old.success_due == old.next { next } else { old.success_due };
        return Step::Store(Record { next, offset: schedule.offset_at(next), success_due, ..new });
    }
    retry(schedule, old, new, now)
}

/// Returns when this host's zone database reaches the local time of the stored `next`. The writer's database
/// may have reached it earlier, and the run must not repeat.
fn next_in_local_zone(schedule: &Schedule, record: &Record) -> Seconds {
    let stored = record.offset.filter(|offset| offset.at == record.next);
    stored.zip(schedule.offset_at(record.next)).map_or(record.next, |(stored, local)| {
        record.next.saturating_add_signed(i64::from(stored.seconds) - i64::from(local.seconds))
    })
}

/// Returns whether the record's writer has computed other due times from the same rule.
pub(super) fn has_other_zone_data(schedule: &Schedule, record: &Record) -> bool {
    let is_due_here = || schedule.after(record.next.saturating_sub(1)) == record.next;
    record.rule == schedule.rule_text()
        && (next_in_local_zone(schedule, record) != record.next || !is_due_here())
}

/// Returns the claim for an operator's request, unless the request is outdated. The run keeps its due time,
/// which may be its idempotency key, and gets all its attempts again.
pub(super) fn requested_claim(old: &Record, request: RunRequest, now: Seconds) -> Option<Record> {
    let due = old.due.unwrap_or(now);
    if request != old.next_request() || !(due..old.next).contains(&now) {
        return None;
    }

    let written = now.max(old.written);
    Some(claim(Record {
        due: Some(due),
        attempt: 0,
        stops: 0,
        request: Some(request),
        written,
        ..old.clone()
    }))
}

/// Returns the record that gives back the attempt of a gracefully stopped job, if that is allowed. It stays
/// `Running`, so that the next holder retries without a delay.
pub(super) fn after_stop(schedule: &Schedule, claim: &Record) -> Option<Record> {
    (schedule.attempts > 1 && claim.stops < STOPS_MAX).then(|| Record {
        attempt: claim.attempt - 1,
        stops: claim.stops + 1,
        error: "interrupted by a graceful stop".to_owned(),
        ..claim.clone()
    })
}

/// Decides whether the latest run starts again, while no later one is due.
fn retry(schedule: &Schedule, old: &Record, new: Record, now: Seconds) -> Step {
    let due = old.due.unwrap_or_default();
    let may_retry =
        old.attempt < schedule.attempts && (old.is_requested() || !schedule.is_too_late(due, now));

    // A holder reads `Running` only if an earlier attempt was interrupted.
    let retry_at = match (old.state, may_retry) {
        (RunState::Running, true) => due,
        (RunState::Running, false) => {
            return Step::Store(Record { state: RunState::Failed, error: "interrupted".to_owned(), ..new });
        }
        (RunState::Failed, true) => old.written + RETRY_DELAY * Seconds::from(old.attempt),
        _ => return Step::WaitUntil(old.next),
    };
    if now < retry_at { Step::WaitUntil(retry_at.min(old.next)) } else { Step::Run(claim(new)) }
}

fn claim(record: Record) -> Record {
    Record { attempt: record.attempt + 1, state: RunState::Running, error: String::new(), ..record }
}
