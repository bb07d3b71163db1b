//! Admission of local messages to the relay (rule C13).
//!
//! The congestion windows protect the network. This window only keeps the send queues in front of them short,
//! so that a new message or write does not wait behind a long backlog there.

use alloc::collections::BTreeMap;
use core::ops::Range;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::time::Time;

const SIZE_FIRST: usize = 64 << 10;
/// With less, the send queues run empty while they wait for the slowest path.
const SIZE_MIN: usize = 20 << 10;
/// The window shrinks while messages take this much longer than the round trips explain.
const BACKLOG_MAX: Duration = Duration::from_millis(400);
/// What a message costs beside its bytes: about what a small datagram costs in a receiver's buffer.
const MESSAGE_COST: usize = 256;
/// For how long a message that somebody lacks keeps later ones from pushing it out of the cache, and for how long if that member is heard.
pub(super) const AWAITED_FOR: Duration = Duration::from_millis(250);
pub(super) const AWAITED_MAX: Duration = Duration::from_secs(2);

/// The window of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::broadcast) struct Window {
    size: usize,
    used: usize,
    /// The bytes of all messages so far.
    offset: u64,
    /// The messages that have left the window and that late members lack, by their offsets, and when they are awaited.
    late: BTreeMap<u64, Range<Time>>,
}

impl Default for Window {
    fn default() -> Self {
        Self { size: SIZE_FIRST, used: 0, offset: 0, late: BTreeMap::new() }
    }
}

/// What a message of `len` bytes takes of the window.
const fn cost(len: usize) -> usize {
    len + MESSAGE_COST
}

impl Window {
    /// Whether a message of `len` bytes may start now. One always may.
    pub(in crate::broadcast) const fn has_room(&self, len: usize) -> bool {
        self.used == 0 || self.used + cost(len) <= self.size
    }

    pub(in crate::broadcast) const fn open(&mut self, len: usize) {
        self.used += cost(len);
        self.offset += cost(len) as u64;
    }

    /// The offset of the last message.
    pub(in crate::broadcast) const fn offset(&self) -> u64 {
        self.offset
    }

    /// Until when a message is awaited that more than `bytes` have followed.
    pub(in crate::broadcast) fn waits_until(&mut self, bytes: u64, now: Time) -> Option<Time> {
        while self.late.first_key_value().is_some_and(|(_, awaited)| awaited.end <= now) {
            self.late.pop_first();
        }
        let (offset, awaited) = self.late.first_key_value()?;
        (self.offset - offset > bytes).then_some(awaited.end)
    }

    pub(in crate::broadcast) fn on_late(&mut self, offset: u64, now: Time) {
        self.late.insert(offset, now..now + AWAITED_FOR);
    }

    /// Awaits a message of a flood for longer, because a member that lacks it is heard. Returns whether it does.
    pub(in crate::broadcast) fn prolong(&mut self, offset: u64, now: Time) -> bool {
        // Count from the oldest late message: nothing follows the latest ones while the flood waits for that one.
        let oldest = self.late.first_key_value().map_or(offset, |(oldest, _)| *oldest);
        let is_flood = self.offset - oldest > SIZE_FIRST as u64;
        let Some(awaited) = self.late.get_mut(&offset).filter(|_| is_flood) else { return false };
        awaited.end = awaited.start + AWAITED_MAX;
        now < awaited.end
    }

    /// Notes that nobody is asked for a message any more.
    pub(in crate::broadcast) fn on_ended(&mut self, offset: u64) {
        self.late.remove(&offset);
    }

    /// Notes that a message has arrived or was given up, after it has `waited` in queues. `most` is the maximum
    /// size of the window.
    pub(in crate::broadcast) fn close(&mut self, len: usize, waited: Duration, most: usize) {
        if waited > BACKLOG_MAX {
            self.size = self.size.saturating_sub(cost(len) / 2).max(SIZE_MIN);
        } else if self.used >= self.size / 2 || self.size < SIZE_FIRST {
            self.size = (self.size + cost(len)).min(most.max(SIZE_FIRST));
        }
        self.used -= cost(len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Rule C13.
    #[test]
    fn the_window_grows_until_messages_wait_in_the_queues() {
        let mut window = Window::default();
        for (waited, size) in [(BACKLOG_MAX, 1 << 20), (BACKLOG_MAX * 2, SIZE_MIN)] {
            for _ in 0..2_000 {
                while window.has_room(1_000) {
                    window.open(1_000);
                }
                window.close(1_000, waited, 1 << 20);
            }
            assert_eq!(window.size, size);
        }
    }

    // Rule C13.
    #[test]
    fn the_latest_message_of_a_stalled_flood_is_awaited_as_long_as_the_oldest() {
        let mut window = Window::default();
        let [oldest, latest] = [100, SIZE_FIRST + 1].map(|len| {
            window.open(len);
            window.on_late(window.offset(), Time::ZERO);
            window.offset()
        });
        assert!(window.prolong(latest, Time::ZERO));
        window.on_ended(oldest);
        window.open(SIZE_FIRST);
        assert_eq!(window.waits_until(0, Time::ZERO + AWAITED_FOR), Some(Time::ZERO + AWAITED_MAX));
    }

    #[test]
    fn one_message_of_any_length_may_always_be_under_way() {
        let mut window = Window::default();
        assert!(window.has_room(1 << 20));
        window.open(1 << 20);
        assert!(!window.has_room(1));
    }
}
