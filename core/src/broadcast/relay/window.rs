//! How much of its own messages a node has under way: few at first, more while they arrive, and half as many when several
//! members at a time miss some (the window of TCP: Jacobson, SIGCOMM 1988; rule C13).

use alloc::collections::BTreeMap;
use core::ops::Range;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::base::id::NodeId;
use crate::base::time::Time;

/// The size at the start. A burst of small messages within it does not overflow the buffer of a usual socket.
const SIZE_FIRST: usize = 64 << 10;
/// The least size: one datagram for each delegate.
const SIZE_MIN: usize = 16 << 10;
/// What a message costs beside its bytes: about what a small datagram costs in a receiver's buffer.
const MESSAGE_COST: usize = 256;
/// For how long a message that somebody lacks keeps later ones from pushing it out of the cache, and for how long if that member is heard.
pub(super) const AWAITED_FOR: Duration = Duration::from_millis(250);
const AWAITED_MAX: Duration = Duration::from_secs(2);
/// The number of members of one round trip that are told apart.
const MEMBERS_MAX: usize = 16;

/// The window of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::broadcast) struct Window {
    size: usize,
    used: usize,
    /// The bytes of all messages so far.
    offset: u64,
    /// The messages that have left the window and that late members lack, by their offsets, and when they are awaited.
    late: BTreeMap<u64, Range<Time>>,
    /// Whether nothing was missed yet, so that the window may double in each round trip.
    starts: bool,
    /// The end of the present round trip, and the members that were sent something in it, or that needed it twice.
    ends: Time,
    sent: SmallVec<[NodeId; MEMBERS_MAX]>,
    repeated: SmallVec<[NodeId; MEMBERS_MAX]>,
}

impl Default for Window {
    fn default() -> Self {
        let (sent, repeated, late) = (SmallVec::new(), SmallVec::new(), BTreeMap::new());
        Self { size: SIZE_FIRST, used: 0, offset: 0, late, starts: true, ends: Time::ZERO, sent, repeated }
    }
}

/// What a message of `len` bytes takes of the window.
const fn cost(len: usize) -> usize {
    len + MESSAGE_COST
}

fn note(members: &mut SmallVec<[NodeId; MEMBERS_MAX]>, id: NodeId) {
    if members.len() < MEMBERS_MAX && !members.contains(&id) {
        members.push(id);
    }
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

    /// Notes that a message has arrived, or was given up. The window grows if nothing was missed; `most` is its greatest size.
    pub(in crate::broadcast) fn close(&mut self, len: usize, most: usize, now: Time) {
        self.used -= cost(len);
        self.begin_round(now);
        if self.repeated.is_empty() {
            let more = if self.starts { cost(len) } else { cost(len) * SIZE_MIN / self.size };
            self.size = (self.size + more).min(most.max(SIZE_MIN));
        }
    }

    /// Forgets the members of the last round trip once it is over. Returns whether it is.
    fn begin_round(&mut self, now: Time) -> bool {
        let over = now >= self.ends;
        if over {
            self.sent.clear();
            self.repeated.clear();
        }
        over
    }

    pub(in crate::broadcast) fn on_sent(&mut self, to: NodeId) {
        note(&mut self.sent, to);
    }

    /// Notes that a member has needed something twice. The window shrinks at most once in a round trip, and never because of
    /// one member.
    pub(in crate::broadcast) fn on_repeat(&mut self, to: NodeId, round_trip: Duration, now: Time) {
        if self.begin_round(now) {
            self.ends = now + round_trip;
        }
        let before = self.repeated.len();
        note(&mut self.repeated, to);
        note(&mut self.sent, to);
        let several = (self.sent.len() / 4).max(2);
        if before < several && self.repeated.len() == several {
            self.starts = false;
            self.size = (self.size / 2).max(SIZE_MIN);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRIP: Duration = Duration::from_millis(20);

    // Rule C13.
    #[test]
    fn the_window_grows_while_all_arrives_and_halves_when_several_miss_something() {
        let mut window = Window::default();
        for _ in 0..1_000 {
            window.open(1_000);
            window.close(1_000, 1 << 20, Time::ZERO);
        }
        assert_eq!(window.size, 1 << 20);
        for turn in 0..100 {
            window.on_repeat(NodeId(1), TRIP, Time::from_millis(turn));
        }
        assert_eq!(window.size, 1 << 20, "one member alone does not shrink it");
        (1..9).for_each(|id| window.on_repeat(NodeId(id), TRIP, Time::from_secs(1)));
        assert_eq!(window.size, 1 << 19, "once in a round trip");
        (0..40).for_each(|turn| {
            (1..9).for_each(|id| window.on_repeat(NodeId(id), TRIP, Time::from_secs(2 + turn)))
        });
        assert_eq!(window.size, SIZE_MIN);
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
