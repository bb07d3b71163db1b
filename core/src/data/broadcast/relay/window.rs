//! Admission of local messages to the relay (rule C13).
//!
//! The congestion windows protect the network. This window only keeps the send queues in front of them short,
//! so that a new message or write does not wait behind a long backlog there.

use alloc::collections::VecDeque;
use core::ops::Range;
use core::time::Duration;

use serde::Serialize;

use crate::base::sorted::SortedMap;
use crate::base::time::{Time, nanos};

const SIZE_INITIAL: usize = 64 << 10;
/// The minimum window. Below it, the send queues would run empty while waiting for the slowest path.
const SIZE_MIN: usize = 20 << 10;
/// The window shrinks while messages are delayed by more than this, beyond the network round trips.
const BACKLOG_MAX: Duration = Duration::from_millis(400);
/// The overhead of a message, which approximates that of a small datagram in a receive buffer.
const MESSAGE_COST: usize = 256;
/// How long a message is protected from cache eviction while a late member is missing it.
pub(super) const LATE_GRACE: Duration = Duration::from_millis(250);
/// How long a message is protected from cache eviction if the late member is still responsive. It counts from
/// the first transmission, so that the time to notice a slow member does not lower the rate of the others.
pub(super) const LATE_GRACE_MAX: Duration = Duration::from_secs(2);

/// The send window, which limits the bytes of local messages that are being relayed.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::data::broadcast) struct Window {
    size: usize,
    used: usize,
    /// The bytes of all messages so far.
    offset: u64,
    /// The offsets of the messages in the window, in ascending order.
    open: VecDeque<u64>,
    /// For each message that a slow member still lacks, the period in which it must stay cached. Keyed by the
    /// message's byte offset.
    late: SortedMap<u64, Range<Time>>,
    /// The longest recent round trip to a delegate, without queueing.
    longest_distance: Duration,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            size: SIZE_INITIAL,
            used: 0,
            offset: 0,
            open: VecDeque::new(),
            late: SortedMap::new(),
            longest_distance: Duration::ZERO,
        }
    }
}

/// Returns the window space that a message of `len` bytes occupies.
const fn cost(len: usize) -> usize {
    len + MESSAGE_COST
}

impl Window {
    pub(in crate::data::broadcast) const fn size(&self) -> usize {
        self.size
    }

    /// Whether a message of `len` bytes may start now. An empty window admits any message.
    pub(in crate::data::broadcast) const fn has_room(&self, len: usize) -> bool {
        self.used == 0 || self.used + cost(len) <= self.size
    }

    /// Whether more than `bytes` were sent after a message that is still in the window. If that message turns
    /// out to be lost, the later ones must not have displaced it from the cache.
    pub(in crate::data::broadcast) fn is_ahead_by(&self, bytes: u64) -> bool {
        self.open.front().is_some_and(|oldest| self.offset - oldest > bytes)
    }

    pub(in crate::data::broadcast) fn open(&mut self, len: usize) {
        self.used += cost(len);
        self.offset += cost(len) as u64;
        self.open.push_back(self.offset);
    }

    /// Records the round trip to a delegate. An earlier maximum decays over some thousand acknowledgements.
    pub(in crate::data::broadcast) fn on_distance(&mut self, distance: Duration) {
        let longest = nanos(self.longest_distance);
        self.longest_distance = distance.max(Duration::from_nanos(longest - longest / 4_096));
    }

    pub(in crate::data::broadcast) const fn longest_distance(&self) -> Duration {
        self.longest_distance
    }

    /// The offset of the last message.
    pub(in crate::data::broadcast) const fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the time until which new messages must wait. They wait if more than `bytes` were sent after a
    /// message that is protected from eviction.
    pub(in crate::data::broadcast) fn waits_until(&mut self, bytes: u64, now: Time) -> Option<Time> {
        while self.late.first_key_value().is_some_and(|(_, awaited)| awaited.end <= now) {
            self.late.pop_first();
        }
        let (offset, awaited) = self.late.first_key_value()?;
        (self.offset - offset > bytes).then_some(awaited.end)
    }

    pub(in crate::data::broadcast) fn on_late(&mut self, offset: u64, sent_at: Time, now: Time) {
        self.late.insert(offset, sent_at..now + LATE_GRACE);
    }

    /// Keeps a message cached for longer during a flood, for a slow member that is still responding. Returns
    /// whether the extension is in effect.
    pub(in crate::data::broadcast) fn prolong(&mut self, offset: u64, now: Time) -> bool {
        // Detect a flood by the bytes sent since the oldest protected message. That message blocks new sends,
        // so few bytes may follow a newer one.
        let oldest = self.late.first_key_value().map_or(offset, |(oldest, _)| *oldest);
        let is_high_load = self.offset - oldest > SIZE_INITIAL as u64;
        if !is_high_load {
            return false;
        }

        let Some(awaited) = self.late.get_mut(&offset) else { return false };
        awaited.end = awaited.end.max(awaited.start + LATE_GRACE_MAX);
        now < awaited.end
    }

    /// Allows a message to be evicted from the cache, because its relay has completed.
    pub(in crate::data::broadcast) fn on_ended(&mut self, offset: u64) {
        self.late.remove(&offset);
    }

    /// Records that the message at `offset` has arrived or was given up, after it has `waited` in queues.
    /// `size_max` is the maximum size of the window.
    pub(in crate::data::broadcast) fn close(
        &mut self,
        offset: u64,
        len: usize,
        waited: Duration,
        size_max: usize,
    ) {
        if self.open.front() == Some(&offset) {
            self.open.pop_front();
        } else if let Ok(index) = self.open.binary_search(&offset) {
            self.open.remove(index);
        }

        if waited > BACKLOG_MAX {
            self.size = self.size.saturating_sub(cost(len) / 2).max(SIZE_MIN);
        } else if self.used >= self.size / 2 || self.size < SIZE_INITIAL {
            self.size = (self.size + cost(len)).min(size_max.max(SIZE_INITIAL));
        }
        self.used -= cost(len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Rule C13.
    #[test]
    fn window_grows_until_messages_are_delayed() {
        let mut window = Window::default();
        for (waited, size) in [(BACKLOG_MAX, 1 << 20), (BACKLOG_MAX * 2, SIZE_MIN)] {
            for _ in 0..2_000 {
                while window.has_room(1_000) {
                    window.open(1_000);
                }
                window.close(window.open[0], 1_000, waited, 1 << 20);
            }
            assert_eq!(window.size, size);
        }
    }

    // Rule C13.
    #[test]
    fn newest_message_of_a_flood_stays_cached_for_a_slow_member() {
        let mut window = Window::default();
        let [oldest, latest] = [100, SIZE_INITIAL + 1].map(|len| {
            window.open(len);
            window.on_late(window.offset(), Time::ZERO, Time::ZERO);
            window.offset()
        });
        assert!(window.prolong(latest, Time::ZERO));
        window.on_ended(oldest);
        window.open(SIZE_INITIAL);
        assert_eq!(window.waits_until(0, Time::ZERO + LATE_GRACE), Some(Time::ZERO + LATE_GRACE_MAX));
    }

    // Rule C13.
    #[test]
    fn flood_does_not_run_ahead_of_an_unacknowledged_message() {
        let mut window = Window::default();
        window.open(1_000);
        let unacknowledged = window.offset();
        for _ in 0..10 {
            window.open(1_000);
            window.close(window.offset(), 1_000, Duration::ZERO, SIZE_INITIAL);
        }
        assert!(window.is_ahead_by(10_000));

        window.close(unacknowledged, 1_000, Duration::ZERO, SIZE_INITIAL);
        assert!(!window.is_ahead_by(0));
    }

    #[test]
    fn empty_window_admits_message_of_any_size() {
        let mut window = Window::default();
        assert!(window.has_room(1 << 20));
        window.open(1 << 20);
        assert!(!window.has_room(1));
    }

    // Rule C13.
    #[test]
    fn time_to_notice_a_slow_member_counts_towards_the_wait_for_it() {
        let mut window = Window::default();
        window.open(1_000);
        let offset = window.offset();
        window.open(SIZE_INITIAL);

        let now = Time::from_secs(1);
        window.on_late(offset, Time::ZERO, now);
        assert!(window.prolong(offset, now));
        assert_eq!(window.waits_until(0, now), Some(Time::ZERO + LATE_GRACE_MAX));
    }
}
