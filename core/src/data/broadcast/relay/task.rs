//! The state of one forward task.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::Key;
use super::stall::Outcome;
use crate::base::time::Time;
use crate::data::broadcast::log::cache::Handle;
use crate::wire::{AckCount, Payload, Progress};

/// A member counts as slow if it is delayed this many times as long as the other members.
const STRAGGLER_FACTOR: u32 = 8;

/// The task of forwarding one message to all members in a range of the member ring.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Task {
    /// The member that delegated the task and its tag, or `None` for a local task.
    pub(super) parent: Option<Key>,
    pub(super) id: Payload,
    pub(super) handle: Handle,
    /// The number of unfinished children (delegated parts), and how many of them are not late.
    pub(super) open: u32,
    pub(super) on_time: u32,
    /// The total number of children, including closed ones.
    pub(super) parts: u32,
    /// The longest time that a child has taken for its first acknowledgement, beyond its round trip.
    pub(super) longest_delay: Duration,
    /// Whether the message must be durable here before the task can end.
    pub(super) awaits_disk: bool,
    pub(super) completed: bool,
    /// Whether the delegating member has asked for this task's status, so a delivery report may be waiting.
    /// Always false for store payloads, which have no delivery reports.
    pub(super) was_polled: bool,
    /// Whether the message goes to selected members instead of all.
    pub(super) has_selected_receivers: bool,
    /// Whether the task keeps a local message pending. It stops doing so once all outstanding
    /// acknowledgements are overdue.
    pub(super) keeps_pending: bool,
    /// The bytes that the message occupies in the window, and when it entered the window.
    pub(super) window_entry: Option<(usize, Time)>,
    /// The total bytes that have entered the send window up to this message, or 0 if the message bypassed the
    /// window.
    pub(super) offset: u64,
    pub(super) ack_count: AckCount,
}

impl Task {
    pub(super) fn new(parent: Option<Key>, id: Payload, handle: Handle) -> Self {
        let ack_count = AckCount::default();
        Self {
            parent,
            id,
            handle,
            open: 0,
            on_time: 0,
            parts: 0,
            longest_delay: Duration::ZERO,
            awaits_disk: false,
            completed: false,
            was_polled: false,
            has_selected_receivers: false,
            keeps_pending: false,
            window_entry: None,
            offset: 0,
            ack_count,
        }
    }

    /// Returns the result of a completed local task, or `None` if stall detection ignores this task.
    pub(super) const fn outcome(&self) -> Option<Outcome> {
        match (self.id.is_broadcast(), !self.has_selected_receivers, self.ack_count.count) {
            (false, true, 0) => Some(Outcome::WriteFailed),
            (false, false, 0) => Some(Outcome::RepairFailed),
            (false, false, _) => Some(Outcome::Repaired),
            (false, true, _) | (true, ..) => None,
        }
    }

    /// Whether a delegate is so far behind the other delegates that later messages need not wait for it (rule
    /// C13). Being last is not enough: if the local link is the bottleneck, all are delayed and one is last.
    /// `delay` excludes the delegate's round trip, because distance alone is no reason to leave it behind.
    pub(super) fn is_outlier(&self, delay: Duration) -> bool {
        let is_among_last = self.on_time < self.parts && self.on_time <= (self.parts / 3).max(1);
        is_among_last && delay >= self.longest_delay * STRAGGLER_FACTOR
    }

    pub(super) fn progress(&self) -> Progress {
        match *self {
            Self { completed: true, ref ack_count, .. } => Progress::Done(ack_count.clone()),
            Self { awaits_disk: true, .. } => Progress::Waits,
            _ => Progress::Held,
        }
    }
}
