//! Detects that this node's writes to the store reach no other member.
//!
//! One failed payload is normal, because anti-entropy repairs it. A stall is a series of failures that begins
//! with a new write and that no successful repair ends.

use core::time::Duration;

use serde::Serialize;

use crate::base::time::Time;

/// Failures must continue for this long to be a stall.
pub(super) const STALL_AFTER: Duration = Duration::from_secs(10);
/// A series of failures ends after this long without another failure. Anti-entropy retries more often than
/// this, so a lasting fault forms a single series.
const FAILURE_GAP_MAX: Duration = Duration::from_secs(30);

/// How the transfer of one store payload ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// No member acknowledged new writes.
    WriteFailed,
    /// The receiver did not acknowledge a repair.
    RepairFailed,
    /// The receiver acknowledged a repair.
    Repaired,
}

/// The times of the first and the last failure of the current series.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct FailureStreak(Option<(Time, Time)>);

impl FailureStreak {
    pub(super) fn record(&mut self, outcome: Outcome, now: Time) {
        let first = self.series(now).map(|(first, _)| first);
        self.0 = match outcome {
            Outcome::WriteFailed => Some((first.unwrap_or(now), now)),
            Outcome::RepairFailed => first.map(|first| (first, now)),
            Outcome::Repaired => None,
        };
    }

    /// The time at which the current stall began.
    pub(super) fn since(self, now: Time) -> Option<Time> {
        self.series(now).filter(|(first, last)| last.since(*first) >= STALL_AFTER).map(|(first, _)| first)
    }

    fn series(self, now: Time) -> Option<(Time, Time)> {
        self.0.filter(|(_, last)| now.since(*last) < FAILURE_GAP_MAX)
    }
}
