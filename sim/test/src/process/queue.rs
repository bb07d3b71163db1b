//! The event queue, ordered by (time, tie-breaker, sequence). Tie-breakers derive from the seed.
//!
//! Time is divided into slots of about a millisecond. Only the entries of the current slot are ordered, in a
//! small heap. The following slots are in a timer [`wheel`], where insertion takes constant time. Entries
//! beyond its range wait in a second heap.

mod wheel;

use core::cmp::Ordering;
use std::collections::BinaryHeap;

use bruit_core::Time;

use crate::base::Index;
use crate::network::DatagramId;
use wheel::TimerWheel;

/// A queued event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// Ticks a process, if it still needs the tick.
    Wake(Index),
    /// A datagram arrives at its receiver.
    Deliver(DatagramId),
    /// A datagram has passed the queue of its receiver's link.
    Dequeued(DatagramId),
    /// Lets a process read from its inbox, if it is no longer busy.
    Read(Index),
    /// Checks whether a process's queues have drained after its CPU and bandwidth limits were lifted.
    Drained(Index),
    /// Stops a process if it has asked to exit or its grace period has ended.
    Exit(Index),
    /// A write becomes durable. The number identifies it in [`Writes`](super::engine::Writes).
    Durable(u32),
    /// The application's file write with this number becomes durable.
    File(u32),
    /// The scheduled operation with this number is applied.
    Op(u32),
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    time: Time,
    /// The 24-bit tie-breaker in the high bits, and the 40-bit sequence number in the low bits.
    order: u64,
    due: Due,
}

impl Entry {
    const fn key(&self) -> u128 {
        (self.time.as_nanos() as u128) << 64 | self.order as u128
    }

    const fn slot(&self) -> u64 {
        slot(self.time)
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    /// Reverses the order, because `BinaryHeap` is a max-heap.
    fn cmp(&self, other: &Self) -> Ordering {
        other.key().cmp(&self.key())
    }
}

const SEQUENCE_BITS: u32 = 40;
/// Each slot of the timer wheel spans 2²⁰ nanoseconds.
const SLOT_BITS: u32 = 20;

const fn slot(time: Time) -> u64 {
    time.as_nanos() >> SLOT_BITS
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Queue {
    /// The entries of the current slot and of earlier slots.
    current: BinaryHeap<Entry>,
    /// The entries in the near future.
    wheel: TimerWheel,
    /// The entries that were beyond the wheel's range when they were added.
    overflow: BinaryHeap<Entry>,
    sequence: u64,
}

impl Queue {
    /// Adds an entry. Among entries with equal times, the smaller `tie` comes first.
    pub(crate) fn push(&mut self, time: Time, tie: u64, due: Due) {
        self.sequence += 1;
        assert!(self.sequence < 1 << SEQUENCE_BITS, "2^40 entries take months to process");
        let order = tie >> (64 - 24) << SEQUENCE_BITS | self.sequence;
        let entry = Entry { time, order, due };

        if entry.slot() <= self.wheel.current() {
            self.current.push(entry);
        } else if self.wheel.covers(entry.slot()) {
            self.wheel.push(entry);
        } else {
            self.overflow.push(entry);
        }
    }

    /// Removes and returns the earliest entry, if it is due at `until` or before.
    pub(crate) fn pop(&mut self, until: Time) -> Option<(Time, Due)> {
        if self.current.is_empty() {
            self.advance(until);
        }

        let first = self.current.peek().filter(|entry| entry.time <= until)?;
        let taken = (first.time, first.due);
        self.current.pop();
        Some(taken)
    }

    /// Returns a time before which no entry is due.
    pub(crate) fn idle_until(&self) -> Time {
        if let Some(first) = self.current.peek() {
            return first.time;
        }

        let near = self.wheel.next().map_or(Time::MAX, |slot| Time::from_nanos(slot << SLOT_BITS));
        self.overflow.peek().map_or(near, |entry| entry.time.min(near))
    }

    /// Advances to the next non-empty slot, unless that slot starts after `until`.
    fn advance(&mut self, until: Time) {
        let overflow = self.overflow.peek().map_or(u64::MAX, Entry::slot);
        let next = self.wheel.next().map_or(overflow, |near| near.min(overflow));
        if next > slot(until) {
            return;
        }

        self.wheel.advance_to(next, &mut self.current);
        while self.overflow.peek().is_some_and(|entry| entry.slot() == next) {
            self.current.extend(self.overflow.pop());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Random;

    #[test]
    fn entries_are_ordered_by_time_then_tie_breaker_then_insertion() {
        let mut queue = Queue::default();
        let entries = [(2, 0, 1), (1, u64::MAX, 2), (1, 0, 3), (1, 0, 4), (3, 0, 5)];
        for (time, tie, op) in entries {
            queue.push(Time::from_secs(time), tie, Due::Op(op));
        }
        let taken: Vec<_> =
            core::iter::from_fn(|| queue.pop(Time::from_secs(2))).map(|(_, due)| due).collect();
        assert_eq!(taken, [3, 4, 2, 1].map(Due::Op));
    }

    #[test]
    #[ignore = "long"]
    fn near_and_distant_events_are_popped_in_time_order() {
        let mut queue = Queue::default();
        let mut random = Random::new(5, 100, 0);
        let mut now = Time::ZERO;
        let mut waiting = Vec::new();

        for op in 0..20_000 {
            // Choose a delay between zero and 18 minutes.
            let ahead = random.next_u64() >> (24 + random.below(40));
            let time = Time::from_nanos(now.as_nanos() + ahead);
            queue.push(time, 0, Due::Op(op));
            waiting.push((time, op));

            if random.chance(700_000) {
                let until = Time::from_nanos(now.as_nanos() + random.below(3_000_000));
                let earliest = waiting.iter().copied().min().filter(|(time, _)| *time <= until);
                assert_eq!(queue.pop(until), earliest.map(|(time, op)| (time, Due::Op(op))));
                waiting.retain(|entry| Some(*entry) != earliest);
                now = earliest.map_or(until, |(time, _)| time);
            }
        }

        waiting.sort_unstable();
        let rest: Vec<_> = core::iter::from_fn(|| queue.pop(Time::MAX)).collect();
        assert!(rest.into_iter().eq(waiting.into_iter().map(|(time, op)| (time, Due::Op(op)))));
    }
}
