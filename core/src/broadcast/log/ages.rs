//! When the numbers of an epoch became known: a few notes (time, highest number), the older the sparser. They tell how long a
//! number has been missing, and which numbers were sent before somebody joined (rule C4).

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::time::{Time, nanos};
use crate::config::BroadcastConfig;

/// The number of notes. Each is less than 2.5 times as old as the next one, also after years.
const NOTES_MAX: usize = 32;
/// The number of notes with a small cache. Ages are then underestimated by a larger factor.
const NOTES_COMPACT_MAX: usize = 10;
/// Numbers that become known within this time share a note.
const RESOLUTION: i64 = 10_000_000;

/// The notes of one epoch, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ages {
    /// The time in nanoseconds, which may lie before the origin of time, and the highest number that was known then.
    notes: Vec<(i64, u64)>,
}

fn signed(time: Time) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}

fn ago(now: Time, age: Duration) -> i64 {
    signed(now).saturating_sub(i64::try_from(nanos(age)).unwrap_or(i64::MAX))
}

impl Ages {
    pub(crate) const fn new() -> Self {
        Self { notes: Vec::new() }
    }

    /// Notes that the numbers up to `top` have been known for `age`.
    pub(crate) fn note(&mut self, top: u64, age: Duration, now: Time, settings: &BroadcastConfig) {
        let at = ago(now, age);
        if self.notes.last().is_some_and(|(_, known)| top < *known) {
            return;
        }
        // Somebody has known it for longer than this node, and with it all numbers below.
        while self.notes.pop_if(|(since, _)| *since > at).is_some() {}
        let most = if settings.is_compact() { NOTES_COMPACT_MAX } else { NOTES_MAX };
        if self.notes.len() > most / 2 {
            // Doubling would allocate up to twice the limit.
            self.notes.reserve_exact((most + 1).saturating_sub(self.notes.len()));
        }
        match self.notes.last_mut() {
            Some((_, known)) if top == *known => return,
            Some((since, known)) if at.saturating_sub(*since) < RESOLUTION => *known = top,
            _ => self.notes.push((at, top)),
        }
        if self.notes.len() > most {
            self.thin_out(signed(now));
        }
    }

    /// Removes the note whose neighbours are closest together, compared with its age. What it said became known counts as
    /// known a little later.
    fn thin_out(&mut self, now: i64) {
        let weight = |place: usize| {
            let gap = i128::from(self.notes[place + 1].0 - self.notes[place - 1].0);
            gap * 1_000_000 / i128::from((now - self.notes[place].0).max(1))
        };
        if let Some(place) = (1..self.notes.len() - 1).min_by_key(|place| weight(*place)) {
            self.notes.remove(place);
        }
    }

    /// The highest number that was known `age` ago.
    pub(crate) fn top_at(&self, age: Duration, now: Time) -> u64 {
        let at = ago(now, age);
        let place = self.notes.partition_point(|(since, _)| *since <= at);
        place.checked_sub(1).map_or(0, |place| self.notes[place].1)
    }

    /// For how long this number has been known.
    pub(crate) fn age_of(&self, seq: u64, now: Time) -> Duration {
        let place = self.notes.partition_point(|(_, known)| *known < seq);
        let since = self.notes.get(place).map_or(signed(now), |(since, _)| *since);
        Duration::from_nanos(u64::try_from(signed(now).saturating_sub(since)).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    #[test]
    fn notes_tell_what_was_known_at_a_time() {
        let mut ages = Ages::default();
        ages.note(20, secs(60), Time::from_secs(10), &BroadcastConfig::relay());
        ages.note(21, secs(0), Time::from_secs(10), &BroadcastConfig::relay());
        ages.note(22, secs(0), Time::from_secs(15), &BroadcastConfig::relay());
        let now = Time::from_secs(20);
        assert_eq!(
            [secs(80), secs(69), secs(10), secs(6), secs(0)].map(|age| ages.top_at(age, now)),
            [0, 20, 21, 21, 22]
        );
        assert_eq!([20, 21, 22, 23].map(|seq| ages.age_of(seq, now)), [secs(70), secs(10), secs(5), secs(0)]);
        ages.note(22, secs(8), now, &BroadcastConfig::relay());
        assert_eq!(ages.age_of(22, now), secs(8), "somebody has known it for longer");
        ages.note(23, secs(15), now, &BroadcastConfig::relay());
        assert_eq!([20, 22, 23].map(|seq| ages.age_of(seq, now)), [secs(70), secs(15), secs(15)]);
    }

    #[test]
    fn old_notes_are_sparse_and_right_within_a_factor() {
        let mut ages = Ages::default();
        for seq in 1..=200_000 {
            ages.note(seq, Duration::ZERO, Time::from_millis(seq * 20), &BroadcastConfig::relay());
        }
        assert!(ages.notes.len() <= NOTES_MAX);
        let now = Time::from_millis(200_000 * 20);
        for seq in (1..200_000).step_by(997) {
            let (told, true_age) = (ages.age_of(seq, now), Duration::from_millis((200_000 - seq) * 20));
            assert!(
                told <= true_age && told * 5 / 2 + Duration::from_millis(50) >= true_age,
                "{seq}: {told:?} {true_age:?}"
            );
        }
    }

    #[test]
    fn with_a_small_cache_recent_ages_are_still_right_within_a_factor() {
        let (mut ages, settings) = (Ages::default(), crate::Config::small("test").broadcast);
        for seq in 1..=100_000 {
            let now = Time::from_secs(seq);
            ages.note(seq, Duration::ZERO, now, &settings);
            // A missing message must become old enough to be requested, and to be declared lost.
            for (age, at_least) in [(20, secs(1)), (600, settings.lost_after)] {
                assert!(seq <= age || ages.age_of(seq - age, now) >= at_least, "{seq}: {ages:?}");
            }
        }
        assert_eq!(ages.notes.capacity(), NOTES_COMPACT_MAX + 1);
    }
}
