//! Replay detection for encrypted datagrams (rule F5).
//!
//! The filter needs no window per sender. A datagram numbered above the highest number from its process is
//! new. For a lower number, the authentication tags of the recent periods distinguish a late datagram from a
//! replay, and anything older than these periods counts as a replay. A sender uses one sequence for all
//! receivers, so a sliding window would drop late datagrams after every large fan-out.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::collections::Lookup;
use crate::base::id::NodeId;
use crate::base::key_id::KeyId;
use crate::base::limits::{REPEATS_MAX, SENDERS_MIN};
use crate::base::time::Time;

/// A datagram that is later than this may count as one that has come before.
const PERIOD: Duration = Duration::from_secs(10);

/// The datagrams that this node has accepted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ReplayFilter {
    /// The number of the present period.
    period: u32,
    /// When it has begun.
    since: Time,
    /// The tags of the datagrams that came in this period and in the one before.
    tags: [Lookup<u64, ()>; 2],
    senders: Lookup<(NodeId, u64), Numbers>,
    /// The number of senders at which those that are not members are forgotten.
    room: usize,
}

/// The highest sequence numbers received from one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Numbers {
    /// The period in which it was heard last.
    period: u32,
    highest: u64,
    /// The key under which the highest one came.
    key: KeyId,
    /// The highest one at the end of the period before that, and of the one before it.
    before: [u64; 2],
}

/// Whether a datagram has been received before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Seen {
    Never,
    Before,
    /// It has just arrived under a different key. A sender that does not know which key the receiver has
    /// tries each.
    Otherwise,
}

impl Numbers {
    const NONE: Self = Self { period: 0, highest: 0, key: KeyId::UNSEALED, before: [0; 2] };

    /// The same numbers as seen from a later period.
    const fn seen_from(self, period: u32) -> Self {
        let Self { highest, key, before: [last, _], .. } = self;
        let before = match period - self.period {
            0 => self.before,
            1 => [highest, last],
            _ => [highest; 2],
        };
        Self { period, highest, key, before }
    }
}

impl ReplayFilter {
    /// `secret` keys the look-ups.
    pub(super) fn new(secret: u64) -> Self {
        let tags = [Lookup::new(secret), Lookup::new(secret)];
        Self { period: 0, since: Time::ZERO, tags, senders: Lookup::new(secret), room: SENDERS_MIN }
    }

    /// Takes the datagram `number` of a process, which came under this key and has this tag.
    pub(super) fn take(
        &mut self,
        sender: (NodeId, u64),
        number: u64,
        (key, tag): (KeyId, u64),
        now: Time,
    ) -> Seen {
        if now.since(self.since) >= PERIOD || self.tags[0].len() >= REPEATS_MAX {
            self.begin_period(now);
        }
        let held = self.senders.get(&sender).copied().unwrap_or(Numbers::NONE);
        let mut numbers = held.seen_from(self.period);
        let [_, oldest] = numbers.before;
        if number == numbers.highest && key != numbers.key {
            self.tags[0].insert(tag, ());
            return Seen::Otherwise;
        }
        let is_new = number > numbers.highest
            || number > oldest && self.tags.iter().all(|tags| tags.get(&tag).is_none());
        if !is_new {
            return Seen::Before;
        }
        if number > numbers.highest {
            (numbers.highest, numbers.key) = (number, key);
        }
        self.tags[0].insert(tag, ());
        self.senders.insert(sender, numbers);
        Seen::Never
    }

    fn begin_period(&mut self, now: Time) {
        let next = Lookup::new(self.tags[0].secret());
        self.tags[1] = core::mem::replace(&mut self.tags[0], next);
        self.since = now;
        self.period += 1;
    }

    /// Whether processes that have gone are to be forgotten.
    pub(super) fn is_full(&self) -> bool {
        self.senders.len() >= self.room
    }

    /// Forgets the processes that are not those of members. The cost is spread over as many new processes.
    pub(super) fn forget(&mut self, is_member: impl Fn(NodeId, u64) -> bool) {
        self.senders.retain(|(id, boot)| is_member(*id, *boot));
        self.room = SENDERS_MIN.max(2 * self.senders.len());
    }
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;

    const ONE: (NodeId, u64) = (NodeId(1), 7);

    fn at(seconds: u64) -> Time {
        Time::from_secs(seconds)
    }

    /// Takes datagrams whose tags are their numbers.
    fn take(history: &mut ReplayFilter, numbers: &[u64], now: Time) -> Vec<bool> {
        numbers
            .iter()
            .map(|number| history.take(ONE, *number, (KeyId(1), *number), now) == Seen::Never)
            .collect()
    }

    // Rule F5.
    #[test]
    fn a_late_datagram_is_used_once() {
        let mut history = ReplayFilter::new(1);
        assert_eq!(
            take(&mut history, &[1, 900, 2, 900, 2, 3], at(1)),
            [true, true, true, false, false, true]
        );
        assert_eq!(take(&mut history, &[4, 3, 901], at(11)), [true, false, true], "in the next period");
        assert_eq!(take(&mut history, &[900, 901, 4, 902], at(21)), [false, false, false, true]);
    }

    #[test]
    fn of_the_copies_under_several_keys_one_is_read() {
        let mut history = ReplayFilter::new(1);
        let seen = [1, 2, 3, 1].map(|key| history.take(ONE, 7, (KeyId(key), key.into()), at(1)));
        assert_eq!(seen, [Seen::Never, Seen::Otherwise, Seen::Otherwise, Seen::Before]);
    }

    #[test]
    fn whatever_is_older_than_two_periods_has_come_before() {
        let mut history = ReplayFilter::new(1);
        take(&mut history, &[900], at(1));
        assert_eq!(take(&mut history, &[5, 901], at(11)), [true, true]);
        assert_eq!(take(&mut history, &[6, 900, 902], at(21)), [false, false, true]);
        assert_eq!(take(&mut history, &[903], at(500)), [true]);
        assert_eq!(take(&mut history, &[902, 901], at(501)), [false, false], "it was silent for a long time");
    }

    #[test]
    fn a_flood_shortens_the_period_and_lets_nothing_come_twice() {
        let mut history = ReplayFilter::new(1);
        let flood: Vec<u64> = (1..=3 * REPEATS_MAX as u64).collect();
        assert!(take(&mut history, &flood, at(1)).iter().all(|is_new| *is_new));
        assert!(take(&mut history, &flood, at(1)).iter().all(|is_new| !is_new));
        assert!(history.tags.iter().all(|tags| tags.len() <= REPEATS_MAX));
    }

    #[test]
    fn processes_that_are_no_members_are_forgotten_when_there_are_many() {
        let mut history = ReplayFilter::new(1);
        for id in 0..5 * SENDERS_MIN as u64 {
            history.take((NodeId(id), 7), 1, (KeyId(1), id), at(1));
            if history.is_full() {
                history.forget(|id, _| id == NodeId(0));
            }
        }
        assert!(history.senders.len() < SENDERS_MIN);
        let again = history.take((NodeId(0), 7), 1, (KeyId(1), 0), at(1));
        assert_eq!(again, Seen::Before, "a member is remembered");
    }
}
