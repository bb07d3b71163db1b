//! Divides the free space in a datagram fairly between traffic classes (rule G6), by deficit round robin
//! (Shreedhar and Varghese, SIGCOMM 1995).
//!
//! Each class with messages for the datagram's receiver gets an equal share of the space. If a class's next
//! item exceeds its share, the class carries the share over as a deficit, up to one datagram. A class that
//! has sent everything carries nothing over. The class that is served last may use all remaining space.

use alloc::vec::Vec;

use serde::Serialize;

/// The deficit round robin state of all traffic classes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Shares {
    classes: Vec<TrafficClass>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct TrafficClass {
    /// The unused bytes that the class has carried over, at most one datagram.
    deficit: usize,
    /// The number of consecutive datagrams that had no room for the class's next item. This breaks ties
    /// between classes whose deficit is a whole datagram.
    skipped: u32,
}

/// The result of packing one class's messages into a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Packed {
    pub(crate) bytes: usize,
    pub(crate) wants_more: bool,
}

impl Shares {
    /// Creates the state for `classes` traffic classes, at most 64.
    pub(crate) fn new(classes: usize) -> Self {
        Self { classes: alloc::vec![TrafficClass::default(); classes] }
    }

    /// Fills a datagram that has `room` bytes left.
    ///
    /// Calls `pack` once for each class that satisfies `has_pending`, with the number of bytes that the class
    /// may use. The class with the largest deficit is served first.
    pub(crate) fn fill(
        &mut self,
        room: usize,
        has_pending: impl Fn(usize) -> bool,
        mut pack: impl FnMut(usize, usize) -> Packed,
    ) {
        let mut waiting = 0_u64;
        for index in 0..self.classes.len() {
            if has_pending(index) {
                waiting |= 1 << index;
            }
        }

        // Divide by at least two, so that a traffic class cannot save up bytes faster when it is alone than
        // when it has a competitor.
        let share = room / waiting.count_ones().max(2) as usize;
        let mut remaining = room;
        while let Some(index) = self.next_class(waiting, room) {
            waiting &= !(1 << index);
            let class = &mut self.classes[index];
            let granted = class.deficit + share;
            let packed = pack(index, if waiting == 0 { remaining } else { granted.min(remaining) });
            remaining -= packed.bytes;

            // A class keeps the unused bytes that it saved from larger datagrams, even if this datagram is
            // small.
            let unused = granted.saturating_sub(packed.bytes).min(room.max(class.deficit));
            class.deficit = if packed.wants_more { unused } else { 0 };
            let was_skipped = packed.wants_more && packed.bytes == 0;
            class.skipped = if was_skipped { class.skipped.saturating_add(1) } else { 0 };
        }
    }

    /// Returns the class with the largest deficit in the bit set `class_mask`. Among classes whose deficit
    /// covers all of `room`, the class that has waited longest wins.
    fn next_class(&self, class_mask: u64, room: usize) -> Option<usize> {
        if class_mask.is_power_of_two() {
            return Some(class_mask.trailing_zeros() as usize);
        }

        let rank = |TrafficClass { deficit, skipped }| {
            (deficit.min(room), if deficit >= room { skipped } else { 0 })
        };
        let indexes = (0..self.classes.len()).filter(|index| class_mask & 1 << index != 0);
        indexes.min_by_key(|index| core::cmp::Reverse(rank(self.classes[*index])))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Fills datagrams of 100 bytes, and returns the bytes that each class has sent. `items` contains the
    /// item count and item length of each class.
    fn fill_fixed<const N: usize>(datagrams: usize, items: [(usize, usize); N]) -> [usize; N] {
        let mut shares = Shares::new(N);
        let mut remaining = items;

        for _ in 0..datagrams {
            let mut room = 100;
            let has_pending = remaining.map(|(count, _)| count > 0);
            shares.fill(
                100,
                |class| has_pending[class],
                |class, allowance| {
                    let (count, len) = &mut remaining[class];
                    let fit = (allowance.min(room) / *len).min(*count);
                    *count -= fit;
                    room -= fit * *len;
                    Packed { bytes: fit * *len, wants_more: *count > 0 }
                },
            );
        }

        core::array::from_fn(|class| (items[class].0 - remaining[class].0) * items[class].1)
    }

    // Rule G6.
    #[test]
    fn saturated_classes_get_equal_shares() {
        assert_eq!(fill_fixed(100, [(9_999, 10), (9_999, 10)]), [5_000; 2]);
        assert_eq!(fill_fixed(100, [(9_999, 5), (9_999, 5), (9_999, 5), (9_999, 5)]), [2_500; 4]);
    }

    // Rule G6.
    #[test]
    fn light_class_is_served_while_another_class_floods() {
        assert_eq!(fill_fixed(2, [(3, 20), (9_999, 10)]), [60, 140]);
    }

    // Rule G6.
    #[test]
    fn item_larger_than_its_share_is_eventually_sent() {
        let [long, _] = fill_fixed(10, [(9, 90), (9_999, 1)]);
        assert!(long >= 4 * 90, "{long}");
    }

    // Rule G6.
    #[test]
    fn traffic_class_without_competition_gets_the_whole_datagram() {
        assert_eq!(fill_fixed(1, [(0, 1), (10, 10)]), [0, 100]);
    }

    /// Fills one datagram per element of `rooms`, and returns the bytes that each class has sent. While a
    /// class is active, it has unlimited items of its length in `lens`.
    fn fill_varying<const N: usize>(
        rooms: impl Iterator<Item = usize>,
        lens: [usize; N],
        is_active: impl Fn(usize, usize) -> bool,
    ) -> [usize; N] {
        let mut shares = Shares::new(N);
        let mut sent = [0; N];

        for (index, room) in rooms.enumerate() {
            let mut remaining = room;
            shares.fill(
                room,
                |class| is_active(class, index),
                |class, allowance| {
                    assert!(is_active(class, index), "only active classes are served");
                    assert!(allowance <= remaining, "the allowance must fit in the datagram");
                    let bytes = allowance / lens[class] * lens[class];
                    remaining -= bytes;
                    sent[class] += bytes;
                    Packed { bytes, wants_more: true }
                },
            );
        }
        sent
    }

    fn check_fairness<const N: usize>(lens: [usize; N]) -> Result<(), TestCaseError> {
        let sent = fill_varying(core::iter::repeat_n(100, 100 * N), lens, |_, _| true);
        for class in 0..N {
            prop_assert!(sent[class] >= 100 * 100 / 4, "{:?} of {:?}", sent, lens);
        }

        let are_lens_equal = lens.iter().all(|len| *len == lens[0]);
        let min = sent.iter().min().expect("there is at least one class");
        let max = sent.iter().max().expect("there is at least one class");
        prop_assert!(!are_lens_equal || max - min <= 300, "{:?} of {:?}", sent, lens);
        Ok(())
    }

    // Rule G6.
    #[test]
    fn traffic_class_keeps_its_unused_share_after_a_small_datagram() {
        let rooms = || [100, 20].into_iter().cycle().take(400);
        let sent = fill_varying(rooms(), [90, 1], |_, _| true);
        assert!(sent[0] > 0, "{sent:?}");
    }

    // Rule G6.
    #[test]
    fn intermittently_active_class_does_not_starve() {
        let sent = fill_varying([100].into_iter().cycle().take(400), [1, 90], |class, index| {
            class == 0 || index % 2 == 0
        });
        assert!(sent[1] > 0, "{sent:?}");
    }

    proptest! {
        #[test]
        fn neither_of_two_traffic_classes_starves(lens in prop::array::uniform2(1_usize..=100)) { check_fairness(lens)? }
        #[test]
        fn none_of_three_classes_starves(lens in prop::array::uniform3(1_usize..=100)) { check_fairness(lens)? }
        #[test]
        fn none_of_five_classes_starves(lens in prop::array::uniform5(1_usize..=100)) { check_fairness(lens)? }
        #[test]
        #[ignore = "long"]
        fn none_of_six_classes_starves(lens in prop::array::uniform6(1_usize..=100)) { check_fairness(lens)? }

        #[test]
        fn traffic_classes_never_send_more_bytes_than_fit(
            rooms in prop::collection::vec(0_usize..1_500, 1..60),
            lens in prop::array::uniform5(1_usize..=1_500),
            present in any::<u64>(),
        ) {
            let total: usize = rooms.iter().sum();
            let is_active = |class: usize, index: usize| present >> ((class * 13 + index) % 64) & 1 == 1;
            let sent = fill_varying(rooms.into_iter(), lens, is_active);
            prop_assert!(sent.iter().sum::<usize>() <= total);
        }

        #[test]
        fn no_class_starves_in_datagrams_of_varying_size(
            rooms in prop::collection::vec(100_usize..1_400, 2..8),
            lens in prop::array::uniform3(1_usize..=100),
        ) {
            let sent = fill_varying(rooms.iter().copied().cycle().take(400), lens, |_, _| true);
            let total: usize = rooms.iter().copied().cycle().take(400).sum();
            for class in 0..3 {
                prop_assert!(sent[class] >= total / 3 / 4, "{:?} of {:?}", sent, lens);
            }
        }
    }

    proptest! {
        /// Each active class gets a share of the bytes, for any item lengths.
        #[test]
        fn no_active_class_starves_while_others_are_idle(
            lens in prop::array::uniform4(1_usize..=100),
            idle in prop::array::uniform4(any::<bool>()),
        ) {
            let items = core::array::from_fn(|class| (if idle[class] { 0 } else { 99_999 }, lens[class]));
            let sent: [usize; 4] = fill_fixed(400, items);

            let active = idle.iter().filter(|idle| !**idle).count();
            for class in 0..4 {
                prop_assert_eq!(sent[class] == 0, idle[class]);
                if !idle[class] {
                    // The bound is loose, because one long item may leave no room in a datagram for another
                    // class's share.
                    prop_assert!(sent[class] >= 400 * 100 / active / 4, "{:?} of {:?}", sent, lens);
                }
            }
        }
    }
}
