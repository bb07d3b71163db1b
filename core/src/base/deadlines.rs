//! The timer deadlines of one subsystem.

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use crate::base::time::Time;

/// A set of deadlines, at most one for each key, popped in the order of (time, key).
///
/// The set is a sorted vector with the earliest deadline last. A node has about ten deadlines in steady
/// state, and resetting a deadline does not allocate. Even with a thousand concurrent suspicions, setting a
/// deadline costs only a short `memmove`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Deadlines<K> {
    latest_first: Vec<(Time, K)>,
}

/// Returns the earlier of two optional times, or `None` if both are `None`.
pub(crate) fn soonest(one: Option<Time>, other: Option<Time>) -> Option<Time> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (only, None) | (None, only) => only,
    }
}

impl<K: Copy + Ord> Deadlines<K> {
    pub(crate) const fn new() -> Self {
        Self { latest_first: Vec::new() }
    }

    /// Sets the deadline of `key` to `at`, replacing any previous deadline.
    pub(crate) fn set(&mut self, key: K, at: Time) {
        self.cancel(key);
        let index = self.latest_first.partition_point(|entry| *entry > (at, key));
        self.latest_first.insert(index, (at, key));
    }

    /// Sets the deadline of `key` to `at`, but always later than `now`. Otherwise a tick could fire the
    /// deadline that it has just set, and loop forever (rule G3).
    pub(crate) fn arm(&mut self, key: K, at: Time, now: Time) {
        let at = at.max(now + Duration::from_nanos(1));
        // Time saturates at `Time::MAX`, so a timer that is re-armed at that time would fire forever.
        if at == Time::MAX { self.cancel(key) } else { self.set(key, at) }
    }

    /// Sets the deadline like [`arm`](Self::arm), unless `key` is already due earlier.
    pub(crate) fn arm_by(&mut self, key: K, at: Time, now: Time) {
        if self.at(key).is_none_or(|due| due > at) {
            self.arm(key, at, now);
        }
    }

    /// Removes the deadline of `key`, if it has one.
    pub(crate) fn cancel(&mut self, key: K) {
        if let Some(index) = self.latest_first.iter().rposition(|(_, k)| *k == key) {
            self.latest_first.remove(index);
        }
    }

    /// Returns the deadline of `key`, if any.
    pub(crate) fn at(&self, key: K) -> Option<Time> {
        self.latest_first.iter().rev().find(|(_, k)| *k == key).map(|(at, _)| *at)
    }

    /// Returns the earliest deadline.
    pub(crate) fn next(&self) -> Option<Time> {
        self.latest_first.last().map(|(at, _)| *at)
    }

    /// Removes the earliest deadline and returns its key, if the deadline is due at `now`.
    pub(crate) fn pop_due(&mut self, now: Time) -> Option<K> {
        let (at, _) = self.latest_first.last()?;
        if *at > now {
            return None;
        }
        self.latest_first.pop().map(|(_, key)| key)
    }

    /// Adds `delay` to the deadline of each key that satisfies `applies_to` (rule B7).
    pub(crate) fn postpone(&mut self, delay: Duration, applies_to: impl Fn(K) -> bool) {
        for (at, key) in &mut self.latest_first {
            if applies_to(*key) {
                *at = *at + delay;
            }
        }
        self.latest_first.sort_unstable_by(|a, b| b.cmp(a));
    }

    /// Delays the deadline of each key that satisfies `applies_to` until at least `earliest`. The cost is one
    /// pass and one sort, however many deadlines change.
    pub(crate) fn delay_until(&mut self, earliest: Time, applies_to: impl Fn(K) -> bool) {
        for (at, key) in &mut self.latest_first {
            if applies_to(*key) {
                *at = earliest.max(*at);
            }
        }
        self.latest_first.sort_unstable_by(|a, b| b.cmp(a));
    }

    /// Iterates over the keys, from the latest deadline to the earliest.
    pub(crate) fn keys(&self) -> impl Iterator<Item = K> {
        self.latest_first.iter().map(|(_, key)| *key)
    }

    pub(crate) fn clear(&mut self) {
        self.latest_first.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_deadlines_are_popped_in_order_of_time_then_key() {
        let mut deadlines = Deadlines::new();
        deadlines.set('b', Time::from_millis(5));
        deadlines.set('a', Time::from_millis(5));
        deadlines.set('c', Time::from_millis(9));
        deadlines.set('c', Time::from_millis(1));
        deadlines.cancel('x');
        assert_eq!(deadlines.next(), Some(Time::from_millis(1)));

        let due = |deadlines: &mut Deadlines<char>, ms| deadlines.pop_due(Time::from_millis(ms));
        assert_eq!(due(&mut deadlines, 0), None);
        assert_eq!(
            [due(&mut deadlines, 9), due(&mut deadlines, 9), due(&mut deadlines, 9)],
            [Some('c'), Some('a'), Some('b')]
        );
        assert_eq!(due(&mut deadlines, 9), None);
    }

    #[test]
    fn armed_deadline_is_always_in_the_future() {
        let now = Time::from_secs(5);
        let mut deadlines = Deadlines::new();
        for at in [Time::ZERO, now] {
            deadlines.arm('a', at, now);
            assert_eq!(deadlines.pop_due(now), None, "armed for {at}");
            assert_eq!(deadlines.next(), Some(now + Duration::from_nanos(1)), "armed for {at}");
        }

        deadlines.arm('a', Time::from_secs(6), now);
        assert_eq!(deadlines.next(), Some(Time::from_secs(6)));
    }

    #[test]
    fn setting_an_upper_bound_never_postpones_a_deadline() {
        let mut deadlines = Deadlines::new();
        let now = Time::from_secs(5);
        deadlines.arm('a', Time::from_secs(9), now);

        deadlines.arm_by('a', Time::from_secs(10), now);
        assert_eq!(deadlines.at('a'), Some(Time::from_secs(9)));

        deadlines.arm_by('a', Time::from_secs(7), now);
        assert_eq!(deadlines.at('a'), Some(Time::from_secs(7)));
    }

    #[test]
    fn only_the_selected_deadlines_are_postponed() {
        let mut deadlines = Deadlines::new();
        deadlines.set(1, Time::from_secs(1));
        deadlines.set(2, Time::from_secs(2));

        deadlines.postpone(Duration::from_secs(5), |key| key == 1);
        assert_eq!(deadlines.at(1), Some(Time::from_secs(6)));
        assert_eq!(deadlines.next(), Some(Time::from_secs(2)));
    }

    #[test]
    fn selected_deadlines_are_delayed_only_if_they_are_too_early() {
        let mut deadlines = Deadlines::new();
        for key in 1..=4 {
            deadlines.set(key, Time::from_secs(key));
        }

        deadlines.delay_until(Time::from_secs(3), |key| key != 1);
        let due: Vec<_> = (0..4).filter_map(|_| deadlines.pop_due(Time::from_secs(3))).collect();
        assert_eq!((due, deadlines.at(4)), (vec![1, 2, 3], Some(Time::from_secs(4))));
    }
}
