//! The queue in front of a node that has no capacity for further requests (rule I16).

use core::time::Duration;

use crate::base::sorted::{SortedMap, SortedSet};
use crate::base::time::Time;

/// Under overload, a request waits for its timeout divided by this, and so keeps most of it for the leader.
pub(super) const OVERLOAD_WAIT_DIVISOR: u32 = 10;
/// An expiry shows an overload to the requests whose timeout is at most this many times as long.
const SIMILAR_TIMEOUT_FACTOR: u32 = 2;

/// The requests for which [`View::capacity`](super::View::capacity) has no room yet, oldest first.
///
/// The drivers use it, and so can your own event loop. A burst may wait for half of its callers' timeout. If
/// that does not suffice, the queue stays short until it has been empty: otherwise every request would reach the
/// leader with too little time, and the overload would outlast its cause.
#[derive(Debug)]
pub struct RequestQueue<T> {
    default_timeout: Duration,
    entries: SortedMap<u64, Entry<T>>,
    /// The deadline and the serial number of each entry.
    deadlines: SortedSet<(Time, u64)>,
    last_serial: u64,
    /// The requests with at most this timeout are overloaded.
    overloaded_up_to: Duration,
}

/// A request that has left a [`RequestQueue`].
#[derive(Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "a caller must handle each way out of the queue")]
pub enum Dequeued<T> {
    /// Submit this request, with the rest of its timeout.
    Ready(T),
    /// Fail this request as [`Unavailable`](super::RegisterError::Unavailable).
    Expired(T),
}

#[derive(Debug)]
struct Entry<T> {
    request: T,
    /// The start of the timeout.
    since: Time,
    timeout: Duration,
    /// The longest wait without an overload.
    wait_max: Duration,
}

impl<T> Entry<T> {
    fn deadline(&self, overloaded_up_to: Duration) -> Time {
        let is_overloaded = self.timeout <= overloaded_up_to;
        self.since + if is_overloaded { self.timeout / OVERLOAD_WAIT_DIVISOR } else { self.wait_max }
    }
}

impl<T> RequestQueue<T> {
    /// Creates an empty queue for a node with this `registers.timeout`.
    #[must_use]
    pub const fn new(default_timeout: Duration) -> Self {
        Self {
            default_timeout,
            entries: SortedMap::new(),
            deadlines: SortedSet::new(),
            last_serial: 0,
            overloaded_up_to: Duration::ZERO,
        }
    }

    /// Adds a request that must end `within` some time. Without one, it may wait for the default timeout, and
    /// then gets that time again at the node.
    pub fn push(&mut self, request: T, within: Option<Duration>, now: Time) {
        let timeout = within.unwrap_or(self.default_timeout);
        let wait_max = if within.is_some() { timeout / 2 } else { timeout };

        let entry = Entry { request, since: now, timeout, wait_max };
        self.last_serial += 1;
        self.deadlines.insert((entry.deadline(self.overloaded_up_to), self.last_serial));
        self.entries.insert(self.last_serial, entry);
    }

    /// Removes a request that has expired, or else the oldest one if the node `has_room` for it. Call this after
    /// each step of the node and at [`next_deadline`](Self::next_deadline), until it returns `None`.
    pub fn pop(&mut self, has_room: bool, now: Time) -> Option<Dequeued<T>> {
        if let Some(&(_, serial)) = self.deadlines.first().filter(|(deadline, _)| *deadline <= now) {
            let Entry { request, timeout, .. } = self.remove(serial)?;
            if timeout > self.overloaded_up_to && !self.entries.is_empty() {
                self.on_overload(timeout);
            }
            return Some(Dequeued::Expired(request));
        }

        let (&serial, _) = self.entries.first_key_value().filter(|_| has_room)?;
        self.remove(serial).map(|entry| Dequeued::Ready(entry.request))
    }

    fn remove(&mut self, serial: u64) -> Option<Entry<T>> {
        let entry = self.entries.remove(&serial)?;
        self.deadlines.remove(&(entry.deadline(self.overloaded_up_to), serial));
        if self.entries.is_empty() {
            self.overloaded_up_to = Duration::ZERO;
        }
        Some(entry)
    }

    /// Shortens the waits. One impatient caller says nothing about those with much longer timeouts.
    fn on_overload(&mut self, timeout: Duration) {
        self.overloaded_up_to = timeout.saturating_mul(SIMILAR_TIMEOUT_FACTOR);
        let deadline = |(serial, entry): (&u64, &Entry<T>)| (entry.deadline(self.overloaded_up_to), *serial);
        self.deadlines = self.entries.iter().map(deadline).collect();
    }

    /// Returns when [`pop`](Self::pop) must be called even without a step of the node.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Returns whether no request waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Removes all requests, oldest first.
    pub fn drain(&mut self) -> impl Iterator<Item = T> + use<T> {
        let old = core::mem::replace(self, Self::new(self.default_timeout));
        old.entries.into_values().map(|entry| entry.request)
    }
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::Dequeued::{Expired, Ready};
    use super::*;

    const SECOND: Option<Duration> = Some(Duration::from_secs(1));

    fn at(millis: u64) -> Time {
        Time::ZERO + Duration::from_millis(millis)
    }

    fn expired(queue: &mut RequestQueue<char>, millis: u64) -> Vec<Dequeued<char>> {
        core::iter::from_fn(|| queue.pop(false, at(millis))).collect()
    }

    // Rule I16.
    #[test]
    fn queue_stays_short_from_an_expiry_until_it_is_empty() {
        let mut queue = RequestQueue::new(Duration::from_secs(10));
        for (request, millis) in [('a', 0), ('b', 300), ('c', 450)] {
            queue.push(request, SECOND, at(millis));
        }
        assert_eq!(expired(&mut queue, 499), []);
        assert_eq!(expired(&mut queue, 500), [Expired('a'), Expired('b')]);
        assert_eq!(queue.next_deadline(), Some(at(550)));

        assert_eq!(queue.pop(true, at(510)), Some(Ready('c')));
        queue.push('d', SECOND, at(600));
        assert_eq!(queue.next_deadline(), Some(at(1_100)));
    }

    // Rule I16.
    #[test]
    fn expiry_of_a_short_timeout_leaves_patient_callers_their_time() {
        let mut queue = RequestQueue::new(Duration::from_secs(10));
        queue.push('a', None, at(0));
        queue.push('b', SECOND, at(0));

        assert_eq!(expired(&mut queue, 9_999), [Expired('b')]);
        assert_eq!(expired(&mut queue, 10_000), [Expired('a')]);
    }
}
