//! Backoff after failed work, both for each dropped shard and for the member as a whole (rule H8).

use core::time::Duration;

use serde::Serialize;

use super::extension::Crash;
use crate::base::sorted::SortedMap;
use crate::base::time::Time;

/// A member gives a shard up when the application has dropped it this many times in a row.
const DROPS_MAX: u8 = 3;
/// A shard's drop count resets after this many leases of uninterrupted work.
const DROP_COUNT_RESET_LEASES: u32 = 2;
/// The longest delay before a member requests a dropped shard again, in leases.
const RETRY_LEASES_MAX: u32 = 2;
/// The initial backoff of a member, in leases.
const BACKOFF_LEASES: u32 = 2;
/// The maximum number of times that further failures double a backoff.
const DOUBLINGS_MAX: u8 = 5;
/// A member's failure count resets after this many leases of work.
pub(super) const FAILURE_COUNT_RESET_LEASES: u32 = 12;
/// A drop or a crash is remembered for twice the longest backoff.
pub(super) const FAILURE_RETENTION_LEASES: u32 = 2 * (BACKOFF_LEASES << DOUBLINGS_MAX);

/// The action to take when the application releases a shard without being asked to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DropAction {
    /// The member keeps the lock until this time, and then requests it again.
    RetryAt(Time),
    /// The member releases the lock for another member.
    GiveUp,
}

/// This member's recent attempts to work on one shard.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Attempts {
    gained_at: Time,
    drops: u8,
    retry_at: Time,
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct WorkBackoff {
    /// One entry for each shard that this process has ever gained.
    attempts: SortedMap<u16, Attempts>,
    /// The number of consecutive failures, including those of the processes that this one replaces.
    pub(super) failures: u8,
    /// The boot number of the crashed process that this process replaces.
    pub(super) inherited: Option<u64>,
    until: Time,
}

impl WorkBackoff {
    pub(super) fn is_active(&self, now: Time) -> bool {
        now < self.until
    }

    pub(super) fn may_request(&self, shard: u16, now: Time) -> bool {
        self.attempts.get(&shard).is_none_or(|attempts| attempts.retry_at <= now)
    }

    /// Whether this process may take over the failure count of a crashed process. It does so at most once,
    /// and only before it gains a shard.
    pub(super) fn may_inherit(&self) -> bool {
        self.inherited.is_none() && self.attempts.is_empty()
    }

    /// Inherits the failure count of a crashed process, whose shards have new owners by `recovered_at`.
    pub(super) fn inherit(&mut self, crash: Crash, recovered_at: Time, lease: Duration) {
        self.inherited = Some(crash.boot);
        self.failures = crash.failures;
        self.until = recovered_at + doubled(lease * BACKOFF_LEASES, self.failures);
    }

    pub(super) fn on_gain(&mut self, shard: u16, now: Time) {
        self.attempts.entry(shard).or_default().gained_at = now;
    }

    pub(super) fn on_drop(&mut self, shard: u16, lease: Duration, now: Time) -> DropAction {
        let attempts = self.attempts.entry(shard).or_default();
        if now >= attempts.retry_at + lease * FAILURE_RETENTION_LEASES {
            attempts.drops = 0;
        }
        attempts.retry_at = now + retry_delay(&mut attempts.drops, now.since(attempts.gained_at), lease);

        if attempts.drops < DROPS_MAX {
            return DropAction::RetryAt(attempts.retry_at);
        }

        // Shards that fail together count as one failure of the member.
        if !self.is_active(now) {
            let was_stable = now.since(self.until) >= lease * FAILURE_COUNT_RESET_LEASES;
            self.failures = if was_stable { 1 } else { self.failures.saturating_add(1) };
            self.until = now + doubled(lease * BACKOFF_LEASES, self.failures);
        }
        DropAction::GiveUp
    }
}

/// Counts a failure of work that has run for `worked`, and returns the delay before the next attempt.
#[doc(hidden)]
pub fn retry_delay(failures: &mut u8, worked: Duration, lease: Duration) -> Duration {
    let was_stable = worked >= lease * DROP_COUNT_RESET_LEASES;
    *failures = if was_stable { 1 } else { failures.saturating_add(1) };
    doubled(first_retry(lease), *failures).min(lease * RETRY_LEASES_MAX)
}

/// Returns the retry delay after the application has dropped a shard for the first time.
pub(super) fn first_retry(lease: Duration) -> Duration {
    lease / 5
}

/// Doubles a delay for each failure after the first.
fn doubled(first: Duration, failures: u8) -> Duration {
    first * (1 << failures.saturating_sub(1).min(DOUBLINGS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(5);

    /// Drops shard 0 until the member gives it up. Returns the length of the resulting backoff in seconds.
    fn fail(backoff: &mut WorkBackoff, now: Time) -> u64 {
        backoff.on_gain(0, now);
        while backoff.on_drop(0, LEASE, now) != DropAction::GiveUp {}
        backoff.until.since(now).as_secs()
    }

    #[test]
    fn consecutive_failures_double_the_backoff_up_to_its_limit() {
        let mut backoff = WorkBackoff::default();
        for seconds in [10, 20, 40, 80, 160, 320, 320] {
            let now = backoff.until;
            assert_eq!(fail(&mut backoff, now), seconds);
        }

        let later = backoff.until + LEASE * FAILURE_COUNT_RESET_LEASES;
        assert_eq!(fail(&mut backoff, later), 10);
    }

    #[test]
    fn drop_count_of_a_shard_is_reset_after_a_long_time() {
        for (idle, work) in [(1, DROP_COUNT_RESET_LEASES), (FAILURE_RETENTION_LEASES + 1, 0)] {
            let mut backoff = WorkBackoff::default();
            fail(&mut backoff, Time::ZERO);

            backoff.on_gain(0, Time::ZERO + LEASE * idle);
            let now = Time::ZERO + LEASE * (idle + work);
            assert_eq!(backoff.on_drop(0, LEASE, now), DropAction::RetryAt(now + Duration::from_secs(1)));
        }
    }
}
