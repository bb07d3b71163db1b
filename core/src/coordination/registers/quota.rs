//! How large a write may make the table: the quota, and the reserve for the records of schedules (rule I19).

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::env::Env;
use super::message::{Change, Outcome, ReplicaSet};
use super::table::{TABLE_BYTES_MAX, Table, row_bytes};
use crate::api::register::{Fence, RegisterRequest};
use crate::base::limits::{REGISTERS_RESERVE_BYTES, SHORT_REGISTER_BYTES};

/// The key of a schedule's record is this prefix, followed by the name of the schedule and of its lock.
pub const SCHEDULE_PREFIX: &str = "bruit.schedule/";
/// The same for an operator's request to run a schedule.
pub const RUN_REQUEST_PREFIX: &str = "bruit.run-now/";
const RECORD_PREFIXES: [&str; 2] = [SCHEDULE_PREFIX, RUN_REQUEST_PREFIX];

/// A replica of 0.2.0 applies no entry to a larger table.
const OUTDATED_BYTES_MAX: usize = 4 << 20;
const RESERVE_BYTES: usize = REGISTERS_RESERVE_BYTES as usize;

/// Returns whether a key belongs to one of bruit's own records.
#[must_use]
pub fn is_record(key: &str) -> bool {
    RECORD_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Returns how much of a table with these bytes counts against `registers.quota_bytes`.
#[must_use]
pub fn bytes_against_quota(bytes: usize, record_bytes: usize) -> usize {
    bytes - record_bytes.min(Purpose::Application.reserve_bytes())
}

/// Returns whether a table takes more than four fifths of the quota. That lasts down to three quarters, so that a
/// size near the threshold causes no stream of gossip.
pub(super) fn is_nearly_full(table: &Table, was_nearly_full: bool, env: &Env<'_>) -> bool {
    let may_be_limited = table.bytes() > OUTDATED_BYTES_MAX / 2;
    let quota = if may_be_limited { Room::of(table, env).quota } else { env.settings.quota_bytes as usize };
    table.bytes() > quota - quota / if was_nearly_full { 4 } else { 5 }
}

/// What a write is for. Each purpose has a third of the reserve that the previous ones cannot take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// This includes an import of records.
    Application,
    NewRecord,
    /// A job whose result cannot be stored would run again.
    ExistingRecord,
}

impl Purpose {
    pub(super) fn of(request: &RegisterRequest, table: &Table) -> Self {
        let key = request.key.as_str();
        let is_from_holder =
            |name| request.fence.is_some_and(|fence| fence == Fence::lock(name, fence.token));
        let has_schedule = |name| table.get(&format!("{SCHEDULE_PREFIX}{name}")).is_some();

        let is_own = key.strip_prefix(SCHEDULE_PREFIX).is_some_and(is_from_holder)
            || key.strip_prefix(RUN_REQUEST_PREFIX).is_some_and(has_schedule);
        if !is_own || request.payload_bytes() > SHORT_REGISTER_BYTES {
            Self::Application
        } else if table.get(key).is_none() {
            Self::NewRecord
        } else {
            Self::ExistingRecord
        }
    }

    /// Returns the size of the records that may lie beyond the quota after such a write.
    const fn reserve_bytes(self) -> usize {
        match self {
            Self::Application => RESERVE_BYTES / 3,
            Self::NewRecord => RESERVE_BYTES / 3 * 2,
            Self::ExistingRecord => RESERVE_BYTES,
        }
    }
}

/// The limits of a table, given the releases of its replicas.
#[derive(Clone, Copy, Debug)]
struct Room {
    quota: usize,
    /// The limit for the quota and the reserve together.
    total: usize,
}

impl Room {
    fn of(table: &Table, env: &Env<'_>) -> Self {
        let replicas = env.voters.iter().chain(table.sets.iter().flat_map(ReplicaSet::keys));
        let mut support = replicas.filter(|id| **id != env.me).map(|id| env.directory.has_reserve(*id));

        let quota = env.settings.quota_bytes as usize;
        if support.clone().any(|has_reserve| has_reserve == Some(false)) {
            let total = OUTDATED_BYTES_MAX;
            return Self { quota: quota.min(total - RESERVE_BYTES), total };
        }

        // A voter without a record may be outdated too, unless an earlier leader has already exceeded its limit.
        let may_exceed = table.bytes() > OUTDATED_BYTES_MAX || support.all(|known| known.is_some());
        Self { quota, total: if may_exceed { TABLE_BYTES_MAX } else { OUTDATED_BYTES_MAX } }
    }
}

/// Returns the size of the registers with a prefix after some changes. Their keys are distinct, and their prefixes
/// come first, in order, and do not overlap.
fn bytes_after(counted: &str, rows: &[Change], table: &Table) -> usize {
    let mut bytes = if counted.is_empty() { table.bytes() } else { table.bytes_with_prefix(counted) };
    let mut prefixes: Vec<&String> = Vec::new();
    for change in rows {
        if let Change::DeletePrefix(prefix) = change {
            if prefix.starts_with(counted) {
                bytes -= table.bytes_with_prefix(prefix);
            } else if counted.starts_with(prefix) {
                bytes = 0;
            }
            prefixes.push(prefix);
        } else if let Change::Row { key, value } = change
            && key.starts_with(counted)
        {
            let earlier = &prefixes[..prefixes.partition_point(|prefix| *prefix <= key)];
            let is_deleted = earlier.last().is_some_and(|prefix| key.starts_with(*prefix));
            bytes = bytes - if is_deleted { 0 } else { table.stored_bytes(key) }
                + row_bytes(key, value.as_deref());
        }
    }
    bytes
}

/// Checks the size of the table after the `rows` of a write. A write that needs no more space is allowed even
/// if a limit was lowered below the table's size.
pub(super) fn check_quota(
    purpose: Purpose,
    rows: &[Change],
    table: &Table,
    env: &Env<'_>,
) -> Result<(), Outcome> {
    let bytes = bytes_after("", rows, table);
    if bytes <= (env.settings.quota_bytes as usize).min(OUTDATED_BYTES_MAX - RESERVE_BYTES) {
        return Ok(());
    }

    let room = Room::of(table, env);
    if bytes <= room.quota.min(room.total - RESERVE_BYTES) {
        return Ok(());
    }

    let records_before = RECORD_PREFIXES.iter().map(|prefix| table.bytes_with_prefix(prefix)).sum();
    let records = RECORD_PREFIXES.iter().map(|prefix| bytes_after(prefix, rows, table)).sum();

    if purpose == Purpose::Application {
        let before = bytes_against_quota(table.bytes(), records_before);
        check_growth(before, bytes_against_quota(bytes, records), room.quota)?;
    } else {
        // The reserve lies on top of the applications' data, even if that exceeds a lowered quota.
        check_growth(table.bytes(), bytes, room.quota.max(bytes - records) + purpose.reserve_bytes())?;
    }
    check_growth(table.bytes(), bytes, room.total)
}

fn check_growth(before: usize, bytes: usize, max: usize) -> Result<(), Outcome> {
    if bytes > max.max(before) { Err(Outcome::OverQuota { bytes, max }) } else { Ok(()) }
}
