//! The seen set of one epoch of one origin: the highest sequence number, and the missing ranges below it
//! (rule C1). All other messages up to that number were received or are no longer needed.

use alloc::vec::Vec;

use serde::Serialize;

use crate::base::limits::RANGES_MAX;

/// Sorted inclusive ranges that neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Ranges {
    all: Vec<(u64, u64)>,
}

impl Ranges {
    pub(crate) const fn of(all: Vec<(u64, u64)>) -> Self {
        Self { all }
    }

    pub(crate) fn as_slice(&self) -> &[(u64, u64)] {
        &self.all
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn first(&self) -> Option<u64> {
        self.all.first().map(|(first, _)| *first)
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        let index = self.all.partition_point(|(_, last)| *last < number);
        self.all.get(index).is_some_and(|(first, _)| *first <= number)
    }

    /// The parts of the ranges within `first` and `last`.
    pub(crate) fn within(&self, first: u64, last: u64) -> impl DoubleEndedIterator<Item = (u64, u64)> {
        let start = self.all.partition_point(|(_, end)| *end < first);
        let end = self.all.partition_point(|(begin, _)| *begin <= last).max(start);
        self.all[start..end].iter().map(move |(begin, end)| ((*begin).max(first), (*end).min(last)))
    }

    /// The numbers that are in both lists.
    pub(crate) fn common(&self, other: &Self) -> Vec<(u64, u64)> {
        other.all.iter().flat_map(|(first, last)| self.within(*first, *last)).collect()
    }

    /// Adds a range that does not overlap any other. Ranges that touch become one.
    pub(crate) fn add(&mut self, first: u64, last: u64) {
        let index = self.all.partition_point(|(_, end)| *end < first);
        let touches_next = self.all.get(index).is_some_and(|(begin, _)| last + 1 == *begin);
        let touches_previous = index > 0 && self.all[index - 1].1 + 1 == first;

        match (touches_previous, touches_next) {
            (true, true) => {
                self.all[index - 1].1 = self.all[index].1;
                self.all.remove(index);
            }
            (true, false) => self.all[index - 1].1 = last,
            (false, true) => self.all[index].0 = first,
            // Most lists never have a second range, and `insert` would allocate room for four.
            (false, false) if self.all.capacity() == 0 => self.all = alloc::vec![(first, last)],
            (false, false) => self.all.insert(index, (first, last)),
        }
    }

    /// Removes the numbers from `first` to `last`.
    pub(crate) fn remove(&mut self, first: u64, last: u64) {
        let start = self.all.partition_point(|(_, end)| *end < first);
        let end = self.all.partition_point(|(begin, _)| *begin <= last);
        if start >= end {
            return;
        }

        let before = (self.all[start].0 < first).then(|| (self.all[start].0, first - 1));
        let after = (self.all[end - 1].1 > last).then(|| (last + 1, self.all[end - 1].1));
        self.all.splice(start..end, before.into_iter().chain(after));
    }
}

/// The sequence numbers that this node has seen in one epoch of one origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Seen {
    top: u64,
    missing: Ranges,
}

/// The result of inserting a sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SeenResult {
    /// The number was missing, or is above all that were known.
    New,
    /// The number was received before, or is not wanted.
    Known,
    /// Inserting the number would exceed the limit on missing ranges, so it stays unknown or missing.
    Full,
}

impl Seen {
    /// Creates a set in which all sequence numbers up to `top` count as seen.
    pub(crate) const fn new(top: u64) -> Self {
        Self { top, missing: Ranges::of(Vec::new()) }
    }

    /// Restores a persisted set.
    pub(crate) const fn restore(top: u64, missing: Ranges) -> Self {
        Self { top, missing }
    }

    /// The highest number that is known to exist.
    pub(crate) const fn top(&self) -> u64 {
        self.top
    }

    /// The number up to which nothing is missing.
    pub(crate) fn contiguous(&self) -> u64 {
        self.missing.first().map_or(self.top, |first| first - 1)
    }

    pub(crate) const fn missing(&self) -> &Ranges {
        &self.missing
    }

    pub(crate) fn has(&self, seq: u64) -> bool {
        seq <= self.top && !self.missing.contains(seq)
    }

    /// Records that the sequence numbers up to `top` exist. Returns false if they were already known, or if
    /// the limit on ranges is reached.
    pub(crate) fn learn(&mut self, top: u64) -> bool {
        let extends = self.missing.as_slice().last().is_some_and(|(_, last)| *last == self.top);
        if top <= self.top || !extends && self.missing.as_slice().len() >= RANGES_MAX {
            return false;
        }
        self.missing.add(self.top + 1, top);
        self.top = top;
        true
    }

    /// Marks a sequence number as received. Unknown numbers below it become missing.
    pub(crate) fn insert(&mut self, seq: u64) -> SeenResult {
        if seq > self.top {
            if seq > self.top + 1 && !self.learn(seq - 1) {
                return SeenResult::Full;
            }
            self.top = seq;
            return SeenResult::New;
        }

        if !self.missing.contains(seq) {
            return SeenResult::Known;
        }

        // Removing a number from the middle of a range splits the range.
        if self.missing.as_slice().len() >= RANGES_MAX && self.missing.contains(seq - 1) {
            return SeenResult::Full;
        }
        self.missing.remove(seq, seq);
        SeenResult::New
    }

    /// Removes and returns the missing ranges between `first` and `last`.
    pub(crate) fn give_up(&mut self, first: u64, last: u64) -> Vec<(u64, u64)> {
        let given_up = self.missing.within(first, last).collect();
        self.missing.remove(first, last);
        given_up
    }

    pub(crate) fn check(&self) {
        let mut after = 0;
        for (first, last) in self.missing.as_slice() {
            assert!(*first > after && first <= last, "ranges are in order, apart, and not empty");
            after = last + 1;
        }
        assert!(after <= self.top + 1, "no gap exceeds the highest sequence number");
        assert!(self.missing.as_slice().len() <= RANGES_MAX + 1, "ranges are bounded");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn seen(received: &[u64]) -> Seen {
        let mut seen = Seen::new(0);
        for seq in received {
            assert_eq!([seen.insert(*seq), seen.insert(*seq)], [SeenResult::New, SeenResult::Known], "{seq}");
            seen.check();
        }
        seen
    }

    #[test]
    fn out_of_order_inserts_leave_correct_gaps() {
        #[track_caller]
        fn check(received: &[u64], contiguous: u64, missing: &[(u64, u64)]) {
            let seen = seen(received);
            assert_eq!((seen.contiguous(), seen.missing().as_slice()), (contiguous, missing));
        }

        check(&[1, 2, 3], 3, &[]);
        check(&[3], 0, &[(1, 2)]);
        check(&[3, 1, 2], 3, &[]);
        check(&[5, 3], 0, &[(1, 2), (4, 4)]);
        check(&[9, 5, 1], 1, &[(2, 4), (6, 8)]);
    }

    #[test]
    fn sequence_numbers_are_treated_as_seen_once_declared_lost() {
        let mut seen = seen(&[10]);
        assert_eq!(seen.give_up(3, 12), [(3, 9)]);
        assert_eq!(
            (seen.insert(4), seen.insert(2), seen.contiguous()),
            (SeenResult::Known, SeenResult::New, 0)
        );
    }

    // Rule C1.
    #[test]
    fn insert_is_rejected_if_it_would_create_too_many_gaps() {
        let mut seen = Seen::new(0);
        let mut seqs = (2..).step_by(2);
        assert!(seqs.by_ref().take(RANGES_MAX).all(|seq| seen.insert(seq) == SeenResult::New));
        let next = seqs.next().expect("there is no last number");
        assert_eq!(seen.insert(next), SeenResult::Full);
        assert_eq!(seen.missing().as_slice().len(), RANGES_MAX);
        assert_eq!(
            (seen.insert(1), seen.insert(next)),
            (SeenResult::New, SeenResult::New),
            "there is room again"
        );
    }

    proptest! {
        #[test]
        fn range_set_behaves_like_a_btree_set(steps in prop::collection::vec((any::<bool>(), 1..60_u64, 0..9_u64), 0..60)) {
            let mut ranges = Ranges::default();
            let mut set = std::collections::BTreeSet::new();

            for (adds, first, len) in steps {
                let last = first + len;
                if !adds {
                    ranges.remove(first, last);
                    set.retain(|number| !(first..=last).contains(number));
                } else if (first..=last).all(|number| !set.contains(&number)) {
                    ranges.add(first, last);
                    set.extend(first..=last);
                }

                let all: Vec<u64> = ranges.as_slice().iter().flat_map(|(first, last)| *first..=*last).collect();
                prop_assert_eq!(all, set.iter().copied().collect::<Vec<_>>());
                prop_assert!(ranges.as_slice().windows(2).all(|pair| pair[0].1 + 1 < pair[1].0));

                let within: Vec<u64> = ranges.within(10, 20).flat_map(|(first, last)| first..=last).collect();
                prop_assert_eq!(within, set.range(10..=20).copied().collect::<Vec<_>>());

                let other = Ranges::of(vec![(5, 12), (14, 30)]);
                let common: Vec<u64> = ranges.common(&other).iter().flat_map(|(first, last)| *first..=*last).collect();
                let expected = set.iter().copied().filter(|number| other.contains(*number));
                prop_assert_eq!(common, expected.collect::<Vec<_>>());
            }
        }
    }
}
