//! Decides what the holder of a schedule does next, from the stored record and its wall clock.

use super::record::{FORMAT, Record, RunState, Seconds};
use super::rule::Schedule;

/// A failed run is retried after this delay, multiplied by the attempts that it has used.
const RETRY_DELAY: Seconds = 10;
/// How far a holder's clock may be behind the latest write. Beyond that, another member should take over.
const CLOCK_TOLERANCE: Seconds = 300;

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

pub(super) fn step(schedule: &Schedule, stored: Option<&Record>, now: Seconds) -> Step {
    let rule = schedule.rule_text();
    let Some(old) = stored else {
        // A new schedule has no past.
        let next = schedule.after(now);
        let empty = Record { format: FORMAT, ..Record::default() };
        return Step::Store(Record { rule, next, success_due: next, written: now, ..empty });
    };
    if now + CLOCK_TOLERANCE < old.written {
        return Step::ClockBehind(old.written - now);
    }

    let has_new_rule = old.rule != rule;
    let new = Record { rule, written: now.max(old.written), ..old.clone() };
    if old.next <= now {
        // Missed runs coalesce. A changed rule has no past, but a run that was owed stays owed.
        let due = if has_new_rule { old.next } else { schedule.latest(old.next, now) };
        let new = Record { next: schedule.after(now), due: Some(due), attempt: 0, ..new };
        if schedule.is_too_late(due, now) {
            let state = RunState::Skipped;
            return Step::Skip(Record { state, member: String::new(), error: String::new(), ..new });
        }
        return claim(new);
    }

    if has_new_rule {
        let next = schedule.after(new.written);
        let success_due = if old.success_due == old.next { next } else { old.success_due };
        return Step::Store(Record { next, success_due, ..new });
    }
    retry(schedule, old, new, now)
}

/// Decides whether the latest run starts again, while no later one is due.
fn retry(schedule: &Schedule, old: &Record, new: Record, now: Seconds) -> Step {
    let due = old.due.unwrap_or_default();
    let may_retry = old.attempt < schedule.attempts && !schedule.is_too_late(due, now);

    // A holder reads `Running` only if an earlier attempt was interrupted.
    let retry_at = match (old.state, may_retry) {
        (RunState::Running, true) => due,
        (RunState::Running, false) => {
            return Step::Store(Record { state: RunState::Failed, error: "interrupted".to_owned(), ..new });
        }
        (RunState::Failed, true) => old.written + RETRY_DELAY * Seconds::from(old.attempt),
        _ => return Step::WaitUntil(old.next),
    };
    if now < retry_at { Step::WaitUntil(retry_at.min(old.next)) } else { claim(new) }
}

fn claim(record: Record) -> Step {
    Step::Run(Record {
        attempt: record.attempt + 1,
        state: RunState::Running,
        error: String::new(),
        ..record
    })
}
