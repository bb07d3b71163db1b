//! The stored record of a schedule, and the view of it that applications get.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bruit_core::limits::SHORT_REGISTER_BYTES;
use bruit_core::registers::{RUN_REQUEST_PREFIX, SCHEDULE_PREFIX};
use crc::{CRC_16_IBM_SDLC, Crc};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The key of a schedule's register is this prefix, followed by the schedule's name.
pub const KEY_PREFIX: &str = SCHEDULE_PREFIX;
/// The same for the register of a [`RunRequest`].
pub const REQUEST_PREFIX: &str = RUN_REQUEST_PREFIX;
pub(super) const FORMAT: u32 = 1;
const ERROR_BYTES_MAX: usize = 200;

/// Whole seconds. A time counts them from 1970.
pub(super) type Seconds = u64;
/// A time in the year 9999, which every platform can represent and print.
pub(super) const NEVER: Seconds = 253_400_000_000;

/// How far a clock may be behind the latest write. Beyond that, one of the two clocks is wrong.
pub(super) const CLOCK_TOLERANCE: Seconds = 300;

pub(super) fn system_time(time: Seconds) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(time.min(NEVER))
}

/// The state of a schedule's latest run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum RunState {
    /// No run has been due yet.
    #[default]
    New,
    /// An attempt has started, and has recorded no result. Its member may have crashed.
    Running,
    /// The job has completed.
    Succeeded,
    /// The latest attempt has failed.
    Failed,
    /// The run could not start in time.
    Skipped,
    /// The record is damaged, or has the format of a later release.
    Unreadable,
}

/// An operator's request to repeat the latest run. It has its own register, because a holder overwrites the
/// record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunRequest {
    /// One more than the number of the last request that a holder has taken.
    number: u32,
    /// The record's next due time. Its run ends the request, so that a forgotten one does no harm.
    pub(super) next: Seconds,
}

impl RunRequest {
    /// Creates the next request for a stored record. Concurrent requests are equal, and share one run.
    ///
    /// # Errors
    /// The record is unreadable.
    pub fn new(record: &[u8]) -> Result<Self, String> {
        Record::decode(record).map(|record| record.next_request())
    }
}

/// The content of a request's register.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PendingRequest {
    #[serde(flatten)]
    pub(super) request: RunRequest,
    /// The time at which the operator stops waiting. Release 0.1.7 neither writes nor reads it.
    #[serde(default)]
    pub(super) expires: Option<Seconds>,
}

impl PendingRequest {
    /// Creates a request that no holder takes after `expires`, in seconds since 1970.
    #[must_use]
    pub const fn new(request: RunRequest, expires: u64) -> Self {
        Self { request, expires: Some(expires) }
    }
}

/// The offset from UTC that a holder's time zone database gives for a due time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ZoneOffset {
    /// The due time. Release 0.1.6 advances `next` without updating this.
    pub(super) at: Seconds,
    pub(super) seconds: i32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) format: u32,
    pub(super) rule: String,
    /// The first due time that no holder has claimed or skipped. It is later than `due`.
    pub(super) next: Seconds,
    /// The time of the latest write. It never decreases.
    pub(super) written: Seconds,
    /// The due time of the latest successful run.
    pub(super) last_success: Option<Seconds>,
    /// The first due time that no success has covered.
    pub(super) success_due: Seconds,
    /// The due time of the latest run, which the next four fields describe.
    pub(super) due: Option<Seconds>,
    pub(super) attempt: u32,
    pub(super) state: RunState,
    pub(super) member: String,
    pub(super) error: String,
    /// The graceful stops of the latest run, each of which has given its attempt back.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) stops: u32,
    /// The offset with which `next` was computed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) offset: Option<ZoneOffset>,
    /// The last request that a holder has taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) request: Option<RunRequest>,
    /// The due times of the latest successful run and of the previous successful run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) period: Option<(Seconds, Option<Seconds>)>,
    /// The checksum of the rule before the latest change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) former: Option<u16>,
    /// Whether that change has restored the rule before it, and no run has succeeded since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) reverted: bool,
    /// The fields of later releases, which a holder must keep.
    #[serde(flatten)]
    pub(super) unknown: Map<String, Value>,
}

const fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl Record {
    /// Returns the only request that a holder would take now.
    pub(super) fn next_request(&self) -> RunRequest {
        RunRequest { number: self.request.map_or(1, |last| last.number.wrapping_add(1)), next: self.next }
    }

    /// Returns the record with this rule, and notes whether that undoes the latest change.
    pub(super) fn with_rule(self, rule: String) -> Self {
        const CHECKSUM: Crc<u16> = Crc::<u16>::new(&CRC_16_IBM_SDLC);
        if rule == self.rule {
            return self;
        }

        let reverted = self.former == Some(CHECKSUM.checksum(rule.as_bytes()));
        Self { former: Some(CHECKSUM.checksum(self.rule.as_bytes())), reverted, rule, ..self }
    }

    /// Returns the start of the period that the latest run covers. A repeated run keeps its period.
    pub(super) fn since(&self) -> Option<Seconds> {
        self.period.filter(|(due, _)| Some(*due) == self.due).map_or(self.last_success, |(_, since)| since)
    }

    /// Returns whether an operator has requested the latest run.
    pub(super) fn is_requested(&self) -> bool {
        self.request.is_some_and(|request| request.next == self.next)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let damaged =
            |error| format!("unreadable schedule record ({error}); delete its register to reset it");
        let value: Value = serde_json::from_slice(bytes).map_err(damaged)?;
        if let Some(format) = value["format"].as_u64().filter(|format| *format != u64::from(FORMAT)) {
            return Err(format!("unknown format {format} of the schedule record; upgrade this member"));
        }
        serde_json::from_value(value).map_err(damaged)
    }

    /// Encodes the record for the register `key`, with as much of the error and the member's name as fits.
    pub(super) fn encode(mut self, key: &str) -> Vec<u8> {
        while self.error.len() > ERROR_BYTES_MAX {
            self.error.pop();
        }

        loop {
            let bytes = serde_json::to_vec(&self).expect("a record has only string keys");
            let fits = key.len() + bytes.len() <= SHORT_REGISTER_BYTES;

            // JSON escapes make the length hard to predict, so remove one character at a time.
            let expendable = if self.error.is_empty() { &mut self.member } else { &mut self.error };
            if fits || expendable.is_empty() {
                return bytes;
            }
            expendable.pop();
        }
    }
}

/// The stored state of a schedule. Its strings come from other members, and are not escaped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScheduleStatus {
    /// The schedule's name.
    pub name: String,
    /// The rule of its latest holder, such as `0 3 * * * Europe/Berlin` or `every 60s`.
    pub rule: String,
    /// The next due time. All times are seconds since 1970.
    pub next: u64,
    /// The due time of the latest successful run.
    pub last_success: Option<u64>,
    /// The first due time that no success has covered. The schedule is overdue if this is long ago.
    pub success_due: u64,
    /// The due time of the latest run.
    pub due: Option<u64>,
    /// The number of attempts that this run has used.
    pub attempt: u32,
    /// The state of this run.
    pub state: RunState,
    /// The name of the member that started its latest attempt.
    pub member: String,
    /// The first 200 bytes of that attempt's error, or an empty string.
    pub error: String,
    /// The time of the latest write, by the writer's clock.
    #[serde(default)]
    pub written: u64,
    /// Whether the rule has changed back to an earlier one since the last success, which suggests that the hosts
    /// have different rules.
    #[serde(default)]
    pub rule_reverted: bool,
}

impl ScheduleStatus {
    /// Returns whether the record was written so far in the future of `now` that no run starts. If the
    /// writer's clock was wrong, delete the register.
    #[must_use]
    pub fn is_blocked(&self, now: SystemTime) -> bool {
        now < system_time(self.written.saturating_sub(CLOCK_TOLERANCE))
    }

    /// Returns whether a job has started, and has recorded neither a result nor a graceful stop.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.state == RunState::Running && self.error.is_empty()
    }

    /// Reads a register. Returns `None` if the key does not belong to a schedule.
    #[doc(hidden)]
    #[must_use]
    pub fn read(key: &str, value: &[u8]) -> Option<Self> {
        let name = key.strip_prefix(KEY_PREFIX)?.to_owned();
        let unreadable = |error| Record { state: RunState::Unreadable, error, ..Record::default() };
        let Record {
            rule,
            next,
            last_success,
            success_due,
            due,
            attempt,
            state,
            member,
            error,
            written,
            reverted,
            ..
        } = Record::decode(value).unwrap_or_else(unreadable);
        Some(Self {
            name,
            rule,
            next,
            last_success,
            success_due,
            due,
            attempt,
            state,
            member,
            error,
            written,
            rule_reverted: reverted,
        })
    }
}
