//! The leader's counts of the locks that may be held, from which it makes the summary for the voters (rule
//! E24).
//!
//! Names are counted by their hash. A collision can delay a grant, but cannot cause a wrong grant.

use alloc::borrow::ToOwned as _;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use super::stop_grace;
use crate::api::config::ElectionConfig;
use crate::api::status::{StartupWait, WaitReason};
use crate::base::sorted::SortedMap;
use crate::base::time::Time;
use crate::wire::{Counter, LockSummary};

/// The maximum time for which the leader reserves a lock, in lease durations.
const RESERVATION_LEASES_MAX: u8 = 4;

/// How long the leader reserves a lock after each request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Reservation {
    /// The duration on the leader's clock. It covers the TTL and the grace period under worst-case clock
    /// drift.
    pub(super) duration: Duration,
    /// `duration` rounded up to whole lease durations, which is its class in the lock summary.
    pub(super) leases: u8,
}

impl Reservation {
    /// Returns the reservation for a TTL. The TTL is capped at the default, as in the leader's response.
    pub(super) fn for_ttl(ttl: Duration, settings: &ElectionConfig) -> Self {
        let ttl = ttl.min(settings.lock_ttl());
        let nominal = ttl + stop_grace(ttl);
        let leases =
            (1..RESERVATION_LEASES_MAX).find(|leases| nominal <= settings.lease * u32::from(*leases));
        Self { duration: with_drift(nominal, settings), leases: leases.unwrap_or(RESERVATION_LEASES_MAX) }
    }

    /// The reservation of a lock with the default TTL. No lock is reserved for longer.
    pub(super) fn longest(settings: &ElectionConfig) -> Self {
        Self::for_ttl(settings.lock_ttl(), settings)
    }
}

fn with_drift(nominal: Duration, settings: &ElectionConfig) -> Duration {
    ElectionConfig { lease: nominal, ..settings.clone() }.grant()
}

fn duration_of_leases(leases: u8, settings: &ElectionConfig) -> Duration {
    with_drift(settings.lease * leases.into(), settings)
}

/// Moves one item between two counts. No count is zero.
fn move_one<K: Ord + Copy>(counts: &mut SortedMap<K, u32>, from: Option<K>, to: Option<K>) {
    if let Some(from) = from
        && let Some(count) = counts.remove(&from).filter(|count| *count > 1)
    {
        counts.insert(from, count - 1);
    }
    if let Some(to) = to {
        *counts.entry(to).or_default() += 1;
    }
}

/// Locks that earlier leaders granted and whose holders have not contacted this leader yet. All of these
/// locks expire by `until`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct UnclaimedLocks {
    count: u8,
    until: Time,
}

/// A leader's counts of the locks that may be held, grouped by the hash of the lock name. Each lease starts
/// with new counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Counters {
    /// Until this time any lock may be held, because this leader has inherited no summary of the held locks.
    holders_unknown_until: Option<Time>,
    /// Until this time, a holder may have a deadline from a longer lease, which outlasts this leader's
    /// reservation.
    pub(super) longer_leases_end: Time,
    /// The number of counters.
    len: u16,
    unclaimed: SortedMap<u16, UnclaimedLocks>,
    /// The number of locks for each (counter index, reservation in lease durations).
    counted: SortedMap<(u16, u8), u32>,
    /// The number of locks for each reservation.
    reservations: SortedMap<Reservation, u32>,
    /// `counted` in the form that is sent to the voters. It is updated one counter at a time.
    summary: LockSummary,
    /// The locks that cannot be granted or renewed yet, each with the summary version that a majority must
    /// acknowledge first.
    pending: SortedMap<String, u64>,
    /// The version of the summary. It increases when a lock is added, when a lock's reservation grows, and when a
    /// request arrives (rule E38).
    version: u64,
    has_changed: bool,
}

impl Counters {
    pub(super) fn inherit(
        summary: Option<&LockSummary>,
        len: u16,
        settings: &ElectionConfig,
        now: Time,
    ) -> Self {
        let unclaimed = |(index, Counter { count, leases })| {
            let rounded = duration_of_leases(leases, settings);
            let reservation = summary.map_or(rounded, |summary| summary.reservation(leases, rounded));
            (index, UnclaimedLocks { count, until: now + reservation })
        };
        let mut counters = Self { len, has_changed: true, ..Self::default() };
        match summary {
            Some(summary) => {
                counters.unclaimed.extend(summary.counters().filter(|(index, _)| *index < len).map(unclaimed))
            }
            None => counters.holders_unknown_until = Some(now + Reservation::longest(settings).duration),
        }
        counters
    }

    /// Shortens the wait for inherited locks by `age`, the time during which no leader has renewed them (rule
    /// E30).
    pub(super) fn shorten_inherited(&mut self, age: Duration, now: Time) {
        for locks in self.unclaimed.values_mut() {
            locks.until = now + locks.until.since(now).saturating_sub(age);
        }
    }

    /// Extends the wait for unknown locks, if there is one. That includes a predecessor's wait, because a
    /// summary cannot express more than four of the present leases.
    pub(super) fn extend_wait_for_unknown(&mut self, until: Time, now: Time) {
        if now < until && self.blocks_all(now) {
            self.holders_unknown_until = self.holders_unknown_until.max(Some(until));
            self.longer_leases_end = until;
        }
    }

    /// A predecessor passes its own wait for unknown locks on by saturating all counters.
    pub(super) fn blocks_all(&self, now: Time) -> bool {
        self.is_unknown(now) || self.unclaimed.len() == usize::from(self.len)
    }

    fn is_unknown(&self, now: Time) -> bool {
        self.holders_unknown_until.is_some_and(|until| now < until)
    }

    /// Whether a lock that hashes to this counter may still be held under an earlier leader's grant.
    pub(super) fn may_be_held(&self, index: u16, now: Time) -> bool {
        self.is_unknown(now) || self.unclaimed.get(&index).is_some_and(|locks| now < locks.until)
    }

    /// Returns the times at which inherited locks expire.
    pub(super) fn expiries(&self) -> impl Iterator<Item = Time> {
        self.unclaimed.values().map(|locks| locks.until).chain(self.holders_unknown_until)
    }

    /// Returns the wait for the locks that earlier leaders may have granted.
    pub(super) fn startup_wait(&self, now: Time) -> Option<StartupWait> {
        let remaining = self.expiries().max().filter(|until| now < *until)?.since(now);

        let reason = if self.blocks_all(now) { WaitReason::UnknownLocks } else { WaitReason::UnclaimedLocks };
        Some(StartupWait::new(reason, remaining))
    }

    /// Handles a holder's first report that it holds a lock. Returns whether the leader may now grant the
    /// other locks whose names hash to the counter `index`.
    pub(super) fn on_first_claim(&mut self, index: u16) -> bool {
        let Some(locks) = self.unclaimed.get_mut(&index).filter(|locks| locks.count < Counter::SATURATED)
        else {
            return false;
        };
        locks.count -= 1;
        self.has_changed = true;
        locks.count == 0 && self.unclaimed.remove(&index).is_some()
    }

    /// Lowers the inherited counts to those of the previous leader's final summary. `claims` has the counter
    /// of each lock that was claimed from this leader, which that summary counts too (rule E37).
    pub(super) fn lower_inherited(&mut self, summary: &LockSummary, claims: impl Iterator<Item = u16>) {
        let mut counts: SortedMap<u16, u8> =
            summary.counters().map(|(index, counter)| (index, counter.count)).collect();
        for index in claims {
            if let Some(count) = counts.get_mut(&index).filter(|count| **count < Counter::SATURATED) {
                *count = count.saturating_sub(1);
            }
        }

        self.has_changed = true;
        self.unclaimed.retain(|index, locks| {
            locks.count = locks.count.min(counts.get(index).copied().unwrap_or(0));
            locks.count > 0
        });
    }

    /// Changes a lock's reservation in the summary from `before` to `after`. `None` means that the summary does not
    /// include the lock.
    pub(super) fn recount(&mut self, name: &str, index: u16, [before, after]: [Option<Reservation>; 2]) {
        if before == after {
            return;
        }
        self.has_changed = true;
        self.move_count(index, [before, after].map(|reservation| reservation.map_or(0, |it| it.leases)));
        move_one(&mut self.reservations, before, after);

        if after.is_some() {
            self.defer(name);
        } else {
            self.pending.remove(name);
        }
    }

    /// Keeps a lock from being granted until a majority has granted a further renewal.
    pub(super) fn defer(&mut self, name: &str) {
        self.request_round();
        self.pending.insert(name.to_owned(), self.version);
    }

    /// Makes the leader renew its lease as soon as possible.
    pub(super) const fn request_round(&mut self) {
        self.next_version();
        self.has_changed = true;
    }

    /// Returns a version that only later renewals carry.
    pub(super) const fn next_version(&mut self) -> u64 {
        self.version += 1;
        self.version
    }

    pub(super) const fn version(&self) -> u64 {
        self.version
    }

    /// Changes one lock's reservation from `before` to `after` lease durations, and updates the counter
    /// `index` in the summary of held locks.
    fn move_count(&mut self, index: u16, [before, after]: [u8; 2]) {
        let key = |leases| (leases != 0).then_some((index, leases));
        move_one(&mut self.counted, key(before), key(after));

        // Rebuild the counter, because its saturating count and its maximum cannot be decremented.
        self.summary.reset(index);
        for ((_, leases), count) in self.counted.range((index, 1)..=(index, RESERVATION_LEASES_MAX)) {
            self.summary.add(index, *count, *leases);
        }
    }

    pub(super) fn is_pending(&self, name: &str) -> bool {
        self.pending.contains_key(name)
    }

    /// Removes and returns the names of the pending locks that are included in this version of the summary.
    pub(super) fn take_pending(&mut self, version: u64) -> Vec<String> {
        let names =
            self.pending.iter().filter(|(_, needed)| **needed <= version).map(|(name, _)| name.clone());
        let names: Vec<String> = names.collect();
        for name in &names {
            self.pending.remove(name);
        }
        names
    }

    /// Forgets expired inherited locks. The summary also changes as the remaining inherited locks age.
    pub(super) fn expire(&mut self, now: Time) {
        self.has_changed |= self.holders_unknown_until.is_some() || !self.unclaimed.is_empty();
        self.holders_unknown_until.take_if(|until| *until <= now);
        self.unclaimed.retain(|_, locks| now < locks.until);
    }

    /// Returns the lock summary and its version. Returns `None` if the summary is unchanged.
    pub(super) fn take_summary(
        &mut self,
        settings: &ElectionConfig,
        now: Time,
    ) -> Option<(u64, LockSummary)> {
        core::mem::take(&mut self.has_changed).then(|| (self.version, self.summary_at(settings, now)))
    }

    /// Returns the summary of this leader's locks, and of the inherited locks that may be held at `now`.
    pub(super) fn summary_at(&self, settings: &ElectionConfig, now: Time) -> LockSummary {
        let mut summary = self.summary.clone();
        summary.make_exact();
        let classes =
            [1, 2, 3, 4].map(|leases| Reservation { duration: duration_of_leases(leases, settings), leases });
        for class in classes {
            let longest = self.reservations.range(..=class).next_back().map(|(longest, _)| longest);
            if let Some(longest) = longest.filter(|longest| longest.leases == class.leases) {
                summary.note_reservation(class.leases, longest.duration, class.duration);
            }
        }

        // Add the inherited locks only now, because their remaining time keeps changing. Such locks exist
        // only after a failover.
        let note = |summary: &mut LockSummary, until: Time| {
            let rest = until.since(now);
            let class = classes.into_iter().find(|class| rest <= class.duration).unwrap_or(classes[3]);
            summary.note_reservation(class.leases, rest, class.duration);
            class.leases
        };
        for (index, locks) in self.unclaimed.iter().filter(|(_, locks)| now < locks.until) {
            let leases = note(&mut summary, locks.until);
            summary.add(*index, locks.count.into(), leases);
        }

        // Saturated counters pass the rest of the wait for unknown locks on to a successor.
        if let Some(until) = self.holders_unknown_until.filter(|until| now < *until) {
            let leases = note(&mut summary, until);
            summary.saturate(self.len, leases);
        }
        summary
    }

    #[cfg(test)]
    #[cfg(any(clippy, not(debug_assertions)))]
    pub(super) fn forget_versions(&mut self) {
        self.version = 0;
        self.pending.values_mut().for_each(|version| *version = 0);
    }

    pub(super) fn counted(&self) -> usize {
        self.counted.values().map(|count| *count as usize).sum()
    }

    pub(super) fn check(&self) {
        let mut rebuilt = LockSummary::default();
        for ((index, leases), count) in &self.counted {
            rebuilt.add(*index, *count, *leases);
        }
        assert_eq!(self.summary, rebuilt, "the incremental summary equals a rebuilt one");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Rule E24.
    #[test]
    fn lock_summary_counter_is_recomputed_after_an_unlock() {
        let mut counters = Counters::default();
        let mut change = |locks: usize, leases: [u8; 2]| {
            for _ in 0..locks {
                counters.move_count(7, leases);
                counters.check();
            }
            counters.summary.counters().next().map(|(_, counter)| (counter.count, counter.leases))
        };

        assert_eq!(change(70, [0, 1]), Some((Counter::SATURATED, 1)));
        assert_eq!(change(1, [1, 4]), Some((Counter::SATURATED, 4)));
        assert_eq!(change(1, [4, 0]), Some((Counter::SATURATED, 1)));
        assert_eq!(change(9, [1, 0]), Some((60, 1)));
        assert_eq!(change(60, [1, 0]), None);
    }
}
