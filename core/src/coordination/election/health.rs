//! The states in which an election fails although the voters are up. Nothing here affects a vote.

use core::time::Duration;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::time::Time;

/// A voter counts as ignored once the leader has not used its votes for this many leases. A few lost votes, or the
/// fetch of a new roster, take less.
const IGNORED_AFTER_LEASES: u32 = 2;

/// An election counts as stalled after this many leases, which is twice the time of a slow failover.
const STALLED_AFTER_LEASES: u32 = 3;

#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Health {
    /// The first and the last of the latest renewals, if none of them has shown that this voter's votes count.
    uncounted: Option<(Time, Time)>,
    /// Since when a majority of the voters has been up without a leader.
    vacant_since: Option<Time>,
    /// The end of the longest wait that another voter has announced.
    announced_until: Time,
    announced_by: Option<NodeId>,
}

impl Health {
    pub(super) const fn on_counted_renewal(&mut self) {
        self.uncounted = None;
    }

    pub(super) fn on_uncounted_renewal(&mut self, lease: Duration, now: Time) {
        let recent = self.uncounted.filter(|(_, last)| now < *last + lease);
        self.uncounted = Some((recent.map_or(now, |(first, _)| first), now));
    }

    pub(super) fn is_ignored(&self, lease: Duration, now: Time) -> bool {
        self.uncounted.is_some_and(|(first, last)| {
            now < last + lease && last.since(first) >= lease * IGNORED_AFTER_LEASES
        })
    }

    pub(super) fn set_vacant(&mut self, is_vacant: bool, now: Time) {
        // A wait can end early (rule E3). One that continues is announced again in the next election.
        if self.vacant_since.is_some() && !is_vacant {
            self.announced_until = Time::ZERO;
        }
        self.vacant_since = is_vacant.then(|| self.vacant_since.unwrap_or(now));
    }

    pub(super) fn on_wait_announced(&mut self, voter: NodeId, until: Time) {
        if until > self.announced_until {
            self.announced_until = until;
            self.announced_by = Some(voter);
        }
    }

    /// Returns the voter that has announced the longest wait, and its end, while there is no leader.
    pub(super) fn announced_wait(&self) -> Option<(NodeId, Time)> {
        self.vacant_since.and(self.announced_by).map(|voter| (voter, self.announced_until))
    }

    /// Returns how long there has been no leader, if the announced waits do not explain that.
    pub(super) fn stall(&self, abstains_until: Time, lease: Duration, now: Time) -> Option<Duration> {
        let since = self.vacant_since?;
        let unexplained = now.since(since.max(abstains_until).max(self.announced_until));
        (unexplained >= lease * STALLED_AFTER_LEASES).then(|| now.since(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_wait_does_not_hide_the_stall_of_a_later_election() {
        let lease = Duration::from_secs(5);
        let after = |leases: u32| Time::ZERO + lease * leases;
        let mut health = Health::default();

        health.set_vacant(true, after(0));
        health.on_wait_announced(NodeId(1), after(100));
        assert_eq!(health.stall(Time::ZERO, lease, after(5)), None);

        health.set_vacant(false, after(6));
        health.set_vacant(true, after(10));
        assert_eq!(health.stall(Time::ZERO, lease, after(15)), Some(lease * 5));
    }
}
