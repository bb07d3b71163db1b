//! The event queue of a simulation, ordered by (time, tie, sequence). The ties are drawn from the seed.
//!
//! Simulated time is divided into slots of about a millisecond. Only the entries of the present slot are in
//! order, in a small heap. Those of the next slots wait in a [`ring`] of lists, so adding one takes the same
//! time however many there are. What is due later than that waits in a second heap.

mod ring;

use core::cmp::Ordering;
use std::collections::BinaryHeap;

use bruit_core::Time;

use crate::base::Index;
use crate::network::DatagramId;
use ring::Ring;

/// The reason of a queue entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// A process may need a tick.
    Wake(Index),
    /// A datagram arrives at its receiver.
    Deliver(DatagramId),
    /// A datagram has passed the queue of its receiver's link.
    Dequeued(DatagramId),
    /// A busy process may be able to read from its inbox.
    Read(Index),
    /// The queues of a process whose limits were lifted may be empty.
    Drained(Index),
    /// A process exits, or its grace period may have ended.
    Exit(Index),
    /// A write becomes durable; the number is that of [`Writes`](super::engine::Writes).
    Durable(u32),
    /// A file of an application becomes durable; the number is that of the write.
    File(u32),
    /// An operation of the plan is carried out, by its number.
    Op(u32),
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    time: Time,
    /// 24 bits of the tie above 40 bits of the sequence.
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
    /// The earliest entry compares as the greatest, because a `BinaryHeap` returns the greatest.
    fn cmp(&self, other: &Self) -> Ordering {
        other.key().cmp(&self.key())
    }
}

const SEQUENCE_BITS: u32 = 40;
/// A slot has 2²⁰ nanoseconds.
const SLOT_BITS: u32 = 20;

const fn slot(time: Time) -> u64 {
    time.as_nanos() >> SLOT_BITS
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Queue {
    /// The entries of the present slot, and of earlier ones.
    present: BinaryHeap<Entry>,
    /// The entries of the slots that the ring reaches.
    ring: Ring,
    /// The entries that were beyond the reach of the ring when they were added.
    far: BinaryHeap<Entry>,
    sequence: u64,
}

impl Queue {
    /// Adds an entry. Of entries with equal times the one with the smaller `tie` comes first.
    pub(crate) fn push(&mut self, time: Time, tie: u64, due: Due) {
        self.sequence += 1;
        debug_assert!(self.sequence < 1 << SEQUENCE_BITS, "2^40 entries take months to process");
        let order = tie >> (64 - 24) << SEQUENCE_BITS | self.sequence;
        let entry = Entry { time, order, due };
        if entry.slot() <= self.ring.present() {
            self.present.push(entry);
        } else if self.ring.reaches(entry.slot()) {
            self.ring.push(entry);
        } else {
            self.far.push(entry);
        }
    }

    /// Removes and returns the earliest entry, if it is due at `until` or before.
    pub(crate) fn pop(&mut self, until: Time) -> Option<(Time, Due)> {
        if self.present.is_empty() {
            self.open_next_slot(until);
        }
        let first = self.present.peek().filter(|entry| entry.time <= until)?;
        let taken = (first.time, first.due);
        self.present.pop();
        Some(taken)
    }

    /// Makes the next slot that has entries the present one, unless it begins after `until`.
    fn open_next_slot(&mut self, until: Time) {
        let far = self.far.peek().map_or(u64::MAX, Entry::slot);
        let next = self.ring.next().map_or(far, |near| near.min(far));
        if next > slot(until) {
            return;
        }
        self.ring.open(next, &mut self.present);
        while self.far.peek().is_some_and(|entry| entry.slot() == next) {
            self.present.extend(self.far.pop());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::Random;

    #[test]
    fn time_then_tie_then_sequence() {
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
    fn entries_leave_in_order_however_far_ahead_they_were_added() {
        let (mut queue, mut random, mut now) = (Queue::default(), Random::new(5, 100, 0), Time::ZERO);
        let mut waiting = Vec::new();
        for op in 0..20_000 {
            // From the same nanosecond to 18 minutes ahead.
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
