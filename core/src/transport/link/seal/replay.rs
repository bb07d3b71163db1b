//! Replay detection for encrypted datagrams (rule F5).
//!
//! The filter needs no window per sender. A datagram numbered above the highest number from its process is
//! new. For a lower number, the authentication tags of the recent periods distinguish a late datagram from a
//! replay, and anything older than these periods counts as a replay. A sender uses one sequence for all
//! receivers, so a sliding window would drop late datagrams after every large fan-out.
//!
//! A process that resumes from a snapshot repeats sequence numbers. A higher incarnation proves that a
//! datagram is new, so a lower number with a higher incarnation starts a separate sequence.

use alloc::boxed::Box;
use core::time::Duration;

use serde::Serialize;

use crate::base::collections::Lookup;
use crate::base::id::{Incarnation, NodeId};
use crate::base::key_id::KeyId;
use crate::base::limits::{REPEATS_MAX, SENDERS_MIN};
use crate::base::time::Time;

/// The length of the periods into which the replay filter divides time. A datagram that is delayed for more
/// than one period may be treated as a replay.
const PERIOD: Duration = Duration::from_secs(10);

/// The datagrams that this node has accepted.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct ReplayFilter {
    /// The number of the current period.
    period: u32,
    /// When the current period started.
    period_start: Time,
    /// The authentication tags received in the current period and in the previous period.
    tags: [Lookup<u64, ()>; 2],
    senders: Lookup<(NodeId, u64), Sender>,
    /// The number of tracked senders at which non-members are evicted.
    eviction_threshold: usize,
}

/// The sequences of one process.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Sender {
    /// The highest incarnation received from the process.
    incarnation: Incarnation,
    current: SenderState,
    /// The incarnation at which `current` began, and the combined state of all earlier sequences.
    earlier: Option<Box<(Incarnation, SenderState)>>,
}

/// The highest numbers received in one sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct SenderState {
    /// The period in which the last datagram of this sequence arrived.
    period: u32,
    highest: u64,
    /// The key of the datagram with the highest sequence number.
    key: KeyId,
    /// The value of `highest` at the end of each of the two preceding periods, most recent first.
    previous_highest: [u64; 2],
}

/// Whether a datagram has been received before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seen {
    Never,
    Before,
    /// A copy of the datagram, encrypted with a different key, has just arrived. A sender that does not know
    /// the receiver's keys sends one copy per key.
    WithOtherKey,
}

impl Sender {
    const NONE: Self = Self { incarnation: Incarnation::NONE, current: SenderState::NONE, earlier: None };

    /// Returns the state of the sequence to which a datagram belongs, advanced to `period`.
    fn advance_sequence(&mut self, incarnation: Incarnation, sequence: u64, period: u32) -> &mut SenderState {
        if incarnation > self.incarnation && sequence <= self.current.highest {
            let ended = core::mem::replace(&mut self.current, SenderState::NONE);
            let earlier = self.earlier.as_ref().map_or(SenderState::NONE, |earlier| earlier.1);
            self.earlier = Some(Box::new((incarnation, ended.merged_with(earlier, period))));
        }
        self.incarnation = self.incarnation.max(incarnation);

        let state = match self.earlier.as_deref_mut() {
            Some((until, earlier)) if incarnation < *until => earlier,
            _ => &mut self.current,
        };
        *state = state.advanced_to(period);
        state
    }
}

impl SenderState {
    const NONE: Self = Self { period: 0, highest: 0, key: KeyId::UNSEALED, previous_highest: [0; 2] };

    /// Returns this state advanced to `period`.
    const fn advanced_to(self, period: u32) -> Self {
        let Self { highest, key, previous_highest: [last, _], .. } = self;
        let previous_highest = match period - self.period {
            0 => self.previous_highest,
            1 => [highest, last],
            _ => [highest; 2],
        };
        Self { period, highest, key, previous_highest }
    }

    /// Returns a state for `period` that detects the replays of both states.
    fn merged_with(self, other: Self, period: u32) -> Self {
        let [a, b] = [self, other].map(|state| state.advanced_to(period));
        let previous_highest = [0, 1].map(|index| a.previous_highest[index].max(b.previous_highest[index]));
        let higher = if a.highest >= b.highest { a } else { b };
        Self { previous_highest, ..higher }
    }
}

impl ReplayFilter {
    /// Creates an empty filter. `secret` is the hash key for its maps.
    pub(super) fn new(secret: u64) -> Self {
        let tags = [Lookup::new(secret), Lookup::new(secret)];
        Self {
            period: 0,
            period_start: Time::ZERO,
            tags,
            senders: Lookup::new(secret),
            eviction_threshold: SENDERS_MIN,
        }
    }

    /// Records an authenticated datagram, and returns whether it was received before.
    pub(super) fn observe(
        &mut self,
        sender: (NodeId, u64),
        (incarnation, sequence): (Incarnation, u64),
        (key, tag): (KeyId, u64),
        now: Time,
    ) -> Seen {
        if now.since(self.period_start) >= PERIOD || self.tags[0].len() >= REPEATS_MAX {
            self.begin_period(now);
        }

        self.senders.insert_with(sender, || Sender::NONE);
        let stored = self.senders.get_mut(&sender).expect("the sender was just inserted");
        let state = stored.advance_sequence(incarnation, sequence, self.period);
        let [_, oldest] = state.previous_highest;
        if sequence == state.highest && key != state.key {
            self.tags[0].insert(tag, ());
            return Seen::WithOtherKey;
        }

        // Authentication tags are kept for only two periods, so a sequence number from before those periods
        // counts as a replay.
        let is_new = sequence > state.highest
            || sequence > oldest && self.tags.iter().all(|tags| tags.get(&tag).is_none());
        if !is_new {
            return Seen::Before;
        }

        if sequence > state.highest {
            state.highest = sequence;
            state.key = key;
        }
        self.tags[0].insert(tag, ());
        Seen::Never
    }

    fn begin_period(&mut self, now: Time) {
        let next = Lookup::new(self.tags[0].secret());
        self.tags[1] = core::mem::replace(&mut self.tags[0], next);
        self.period_start = now;
        self.period += 1;
    }

    /// Returns whether so many senders are tracked that non-members should be evicted.
    pub(super) fn is_full(&self) -> bool {
        self.senders.len() >= self.eviction_threshold
    }

    /// Evicts the processes that are not members. The next eviction waits until the number of senders has
    /// doubled, which amortises the cost.
    pub(super) fn evict_non_members(&mut self, is_member: impl Fn(NodeId, u64) -> bool) {
        self.senders.retain(|(id, boot)| is_member(*id, *boot));
        self.eviction_threshold = SENDERS_MIN.max(2 * self.senders.len());
    }
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;

    const SENDER: (NodeId, u64) = (NodeId(1), 7);
    const FIRST: Incarnation = Incarnation::first(1);

    fn at(seconds: u64) -> Time {
        Time::from_secs(seconds)
    }

    /// Returns whether the filter accepts each datagram.
    fn observe(filter: &mut ReplayFilter, sequences: &[u64], now: Time) -> Vec<bool> {
        observe_in_epoch(filter, 1, sequences, now)
    }

    fn observe_in_epoch(filter: &mut ReplayFilter, epoch: u64, sequences: &[u64], now: Time) -> Vec<bool> {
        let is_accepted = |sequence: &u64| {
            let tag = epoch << 32 | sequence;
            filter.observe(SENDER, (Incarnation::first(epoch), *sequence), (KeyId(1), tag), now)
                == Seen::Never
        };
        sequences.iter().map(is_accepted).collect()
    }

    #[test]
    fn higher_incarnation_restarts_the_sequence_without_admitting_replays() {
        let mut filter = ReplayFilter::new(1);
        observe_in_epoch(&mut filter, 1, &[5, 900], at(1));
        for (epoch, start) in [(2, 10), (3, 40)] {
            for (sequence, seconds) in [(5, start), (6, start + 10), (7, start + 20)] {
                let accepted = observe_in_epoch(&mut filter, epoch, &[sequence, sequence], at(seconds + 1));
                assert_eq!(accepted, [true, false]);
            }
        }

        assert_eq!(observe_in_epoch(&mut filter, 1, &[5, 900, 901], at(62)), [false, false, true]);
        assert_eq!(observe_in_epoch(&mut filter, 2, &[5, 7], at(62)), [false, false]);
        assert_eq!(observe_in_epoch(&mut filter, 3, &[5, 7, 8], at(62)), [false, false, true]);
    }

    // Rule F5.
    #[test]
    fn reordered_datagram_is_accepted_exactly_once() {
        let mut filter = ReplayFilter::new(1);
        assert_eq!(
            observe(&mut filter, &[1, 900, 2, 900, 2, 3], at(1)),
            [true, true, true, false, false, true]
        );
        assert_eq!(observe(&mut filter, &[4, 3, 901], at(11)), [true, false, true], "in the next period");
        assert_eq!(observe(&mut filter, &[900, 901, 4, 902], at(21)), [false, false, false, true]);
    }

    #[test]
    fn datagram_sent_with_several_keys_is_accepted_once() {
        let mut filter = ReplayFilter::new(1);
        let seen =
            [1, 2, 3, 1].map(|key| filter.observe(SENDER, (FIRST, 7), (KeyId(key), key.into()), at(1)));
        assert_eq!(seen, [Seen::Never, Seen::WithOtherKey, Seen::WithOtherKey, Seen::Before]);
    }

    #[test]
    fn datagram_older_than_two_periods_counts_as_a_replay() {
        let mut filter = ReplayFilter::new(1);
        observe(&mut filter, &[900], at(1));
        assert_eq!(observe(&mut filter, &[5, 901], at(11)), [true, true]);
        assert_eq!(observe(&mut filter, &[6, 900, 902], at(21)), [false, false, true]);
        assert_eq!(observe(&mut filter, &[903], at(500)), [true]);
        assert_eq!(observe(&mut filter, &[902, 901], at(501)), [false, false], "after a long silence");
    }

    #[test]
    fn replay_filter_stays_bounded_during_a_flood() {
        let mut filter = ReplayFilter::new(1);
        let flood: Vec<u64> = (1..=3 * REPEATS_MAX as u64).collect();
        assert!(observe(&mut filter, &flood, at(1)).iter().all(|is_new| *is_new));
        assert!(observe(&mut filter, &flood, at(1)).iter().all(|is_new| !is_new));
        assert!(filter.tags.iter().all(|tags| tags.len() <= REPEATS_MAX));
    }

    #[test]
    fn full_replay_filter_evicts_only_non_members() {
        let mut filter = ReplayFilter::new(1);
        for id in 0..5 * SENDERS_MIN as u64 {
            filter.observe((NodeId(id), 7), (FIRST, 1), (KeyId(1), id), at(1));
            if filter.is_full() {
                filter.evict_non_members(|id, _| id == NodeId(0));
            }
        }

        assert!(filter.senders.len() < SENDERS_MIN);
        let replayed = filter.observe((NodeId(0), 7), (FIRST, 1), (KeyId(1), 0), at(1));
        assert_eq!(replayed, Seen::Before, "a member is remembered");
    }
}
