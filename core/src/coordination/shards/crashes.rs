//! The crashes of other participants (rule H8).
//!
//! A crashed process may return without a disk, or under another name. The survivors therefore remember and
//! publish each crash until a new process inherits it.

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::backoff::{FAILURE_COUNT_RESET_LEASES, FAILURE_RETENTION_LEASES};
use super::extension::{CRASHES_MAX, Crash};
use super::record::Record;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::membership::swim::Membership;

/// A process that was live and had a non-zero weight when the shard set was last evaluated.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Worker {
    id: NodeId,
    boot: u64,
    failures: u8,
    /// The time since which the process has owned shards or has been eligible for them.
    working_since: Option<Time>,
}

impl Worker {
    fn crash(self, lease: Duration, now: Time) -> Crash {
        let failures = match self.working_since {
            // The process crashed during its backoff, so no work was interrupted.
            None => self.failures,
            Some(since) if now.since(since) >= lease * FAILURE_COUNT_RESET_LEASES => 1,
            Some(_) => self.failures.saturating_add(1),
        };
        Crash { id: self.id, boot: self.boot, failures }
    }
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct CrashLog {
    /// The live processes with a non-zero weight at the previous evaluation of the set, ordered by id.
    workers: Vec<Worker>,
    /// Each crash with the time at which it is forgotten, the oldest first.
    crashes: Vec<(Crash, Time)>,
}

impl CrashLog {
    pub(super) fn crashes(&self) -> impl Iterator<Item = Crash> {
        self.crashes.iter().map(|(crash, _)| *crash)
    }

    pub(super) fn next_expiry(&self) -> Option<Time> {
        self.crashes.first().map(|(_, until)| *until)
    }

    /// Detects crashes by comparing the other participants' records with their previous records.
    pub(super) fn observe(&mut self, others: &[Record], membership: &Membership, lease: Duration, now: Time) {
        let workers = others.iter().filter_map(|record| self.worker(record, now)).collect();
        for worker in core::mem::replace(&mut self.workers, workers) {
            let has_ended = membership.members.live_boot(worker.id) != Some(worker.boot);
            if has_ended && !membership.peers().has_left(worker.id) {
                self.remember(worker.crash(lease, now), now + lease * FAILURE_RETENTION_LEASES);
            }
        }

        // Forget the crash of a process that is live again, because that process was only unreachable.
        self.crashes.retain(|(crash, until)| {
            let is_live = membership.members.live_boot(crash.id) == Some(crash.boot);
            now < *until && !is_live && !is_inherited(*crash, others)
        });
    }

    /// Removes and returns the crash of the process that this process replaces. Prefers a crash with this
    /// member's id, and otherwise takes the crash of a member that has not returned.
    pub(super) fn take_predecessor(&mut self, others: &[Record], membership: &Membership) -> Option<Crash> {
        let members = &membership.members;
        let is_predecessor = |crash: &Crash| {
            if crash.id == members.id() {
                crash.boot != members.boot()
            } else {
                members.live_boot(crash.id).is_none() && !is_inherited(*crash, others)
            }
        };

        let survivors = others.iter().filter(|record| record.is_live);
        let published = survivors.flat_map(|record| &record.extension.crashes);
        let candidates = published.copied().chain(self.crashes()).filter(is_predecessor);
        let crash = candidates.max_by_key(|crash| (crash.id == members.id(), crash.failures))?;

        self.crashes.retain(|(other, _)| other.id != crash.id);
        Some(crash)
    }

    fn worker(&self, record: &Record, now: Time) -> Option<Worker> {
        let Record { participant, boot, extension, .. } = record;
        if !record.is_live || participant.weight == 0 {
            return None;
        }

        let position = self.workers.binary_search_by_key(&participant.id, |worker| worker.id).ok();
        let before = position.map(|index| self.workers[index]).filter(|worker| worker.boot == *boot);
        let is_working = !extension.is_backing_off || !participant.owned.is_empty();
        let working_since = is_working.then(|| before.and_then(|worker| worker.working_since).unwrap_or(now));
        Some(Worker { id: participant.id, boot: *boot, failures: extension.failures, working_since })
    }

    fn remember(&mut self, mut crash: Crash, until: Time) {
        // Keep the failure count of the member's previous crash, because the new process may have crashed
        // before it could inherit that count.
        if let Some(index) = self.crashes.iter().position(|(earlier, _)| earlier.id == crash.id) {
            let (earlier, _) = self.crashes.remove(index);
            crash.failures = crash.failures.max(earlier.failures);
        }

        if self.crashes.len() == CRASHES_MAX {
            self.crashes.remove(0);
        }
        self.crashes.push((crash, until));
    }
}

fn is_inherited(crash: Crash, records: &[Record]) -> bool {
    records.iter().any(|record| record.extension.inherited == Some(crash.boot))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_crashes_are_remembered() {
        let mut log = CrashLog::default();
        for id in 1..=10 {
            log.remember(Crash { id: NodeId(id), boot: id, failures: 1 }, Time::MAX);
        }
        assert!(log.crashes().map(|crash| crash.id.0).eq(3..=10));
    }

    #[test]
    fn backoff_increases_only_if_a_process_crashes_soon_after_starting_work() {
        let lease = Duration::from_secs(5);
        let now = Time::ZERO + lease * FAILURE_COUNT_RESET_LEASES;
        for (working_since, failures) in [(Some(now), 4), (None, 3), (Some(Time::ZERO), 1)] {
            let worker = Worker { id: NodeId(1), boot: 1, failures: 3, working_since };
            assert_eq!(worker.crash(lease, now).failures, failures);
        }
    }
}
