//! The delegated parts of forward tasks, indexed by tag and by retry deadline.

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use serde::Serialize;

use crate::base::collections::Lookup;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::wire::RingArc;

/// The hash key. A constant is safe, because tags are random and peers cannot choose them.
const HASH_KEY: u64 = 0x9e37_79b9_7f4a_7c15;

/// A range of the member ring (an arc) to which another member, the delegate, must forward a message.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Child {
    /// The slab index of the forward task.
    pub(super) task: u32,
    pub(super) to: NodeId,
    pub(super) arc: RingArc,
    /// Whether the delegate has the message and is forwarding it to the rest of the arc.
    pub(super) has_message: bool,
    /// Whether only the delegate's own receipt of the message is awaited, and not its forwarding to other
    /// members.
    pub(super) awaits_only_delegate: bool,
    /// Whether only the message id is sent, because the delegate may have the message already.
    pub(super) is_offer: bool,
    /// Whether the message may be sent through another member if the delegate is not directly reachable.
    pub(super) may_use_intermediary: bool,
    /// Whether an acknowledgement was overdue.
    pub(super) late: bool,
    /// How often the delegate has reported that its task is still in progress.
    pub(super) progress_reports: u8,
    /// The number of unacknowledged sends, and the time of the last one.
    pub(super) sends: u8,
    pub(super) sent: Time,
    pub(super) due: Time,
    /// The number of the latest transmission in the delegate's send queue.
    pub(super) transmission: u64,
    /// Whether the message was delayed in a queue. If so, its acknowledgement does not measure the round
    /// trip.
    pub(super) was_delayed: bool,
}

/// All parts of forward tasks that this node has delegated, by tag.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Children {
    open: Lookup<u32, Child>,
    /// The deadlines. Entries of removed or rescheduled children are dropped lazily.
    due: BinaryHeap<Reverse<(Time, u32)>>,
}

impl Child {
    /// Creates a delegated part of the forward task at index `task`. Nothing is sent yet.
    pub(super) const fn new(task: u32, to: NodeId, arc: RingArc, now: Time) -> Self {
        Self {
            task,
            to,
            arc,
            has_message: false,
            awaits_only_delegate: false,
            is_offer: false,
            may_use_intermediary: false,
            late: false,
            progress_reports: 0,
            sends: 0,
            sent: now,
            due: now,
            transmission: 0,
            was_delayed: false,
        }
    }
}

impl Default for Children {
    fn default() -> Self {
        Self { open: Lookup::new(HASH_KEY), due: BinaryHeap::new() }
    }
}

impl Children {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn get(&self, tag: u32) -> Option<&Child> {
        self.open.get(&tag)
    }

    /// Adds the child that `make` returns, unless the tag is in use. Returns whether it was added.
    pub(super) fn add(&mut self, tag: u32, make: impl FnOnce() -> Child) -> bool {
        self.open.insert_with(tag, || {
            let child = make();
            self.due.push(Reverse((child.due, tag)));
            child
        })
    }

    /// Applies `change` to the delegated part with this tag, if there is one.
    pub(super) fn update(&mut self, tag: u32, change: impl FnOnce(&mut Child)) {
        let Some(child) = self.open.get_mut(&tag) else { return };
        let before = child.due;
        change(child);
        if child.due != before {
            self.due.push(Reverse((child.due, tag)));
        }
    }

    pub(super) fn remove(&mut self, tag: u32) -> Option<Child> {
        self.remove_if(tag, |_| true)
    }

    pub(super) fn remove_if(&mut self, tag: u32, predicate: impl Fn(&Child) -> bool) -> Option<Child> {
        let child = self.open.remove_if(tag, predicate);
        if self.open.len() == 0 {
            self.due.clear();
        }
        child
    }

    /// Returns the earliest deadline of any delegated part.
    pub(super) fn next(&mut self) -> Option<Time> {
        while let Some(Reverse((due, tag))) = self.due.peek().copied() {
            if self.open.get(&tag).is_some_and(|child| child.due == due) {
                return Some(due);
            }
            if self.due.len() > 2 * self.open.len() {
                self.drop_stale_deadlines();
            } else {
                self.due.pop();
            }
        }
        None
    }

    /// Drops all stale deadlines. One pass is cheaper than popping each of them.
    fn drop_stale_deadlines(&mut self) {
        let Self { open, due } = self;
        due.retain(|Reverse((due, tag))| open.get(tag).is_some_and(|child| child.due == *due));
    }

    /// Returns the tag of the next child that is due. The caller must remove or reschedule that child.
    pub(super) fn pop_due(&mut self, now: Time) -> Option<u32> {
        self.next().filter(|due| *due <= now)?;
        self.due.pop().map(|Reverse((_, tag))| tag)
    }

    /// Returns the sorted tags of the parts that satisfy `predicate`.
    pub(super) fn tags_where(&self, predicate: impl Fn(&Child) -> bool) -> Vec<u32> {
        self.open.keys_where(predicate).into_iter().copied().collect()
    }

    pub(super) fn check(&self) {
        let mut due: Vec<(Time, u32)> = self.due.iter().map(|Reverse(entry)| *entry).collect();
        due.sort_unstable();
        let is_due = |(tag, child): (&u32, &Child)| due.binary_search(&(child.due, *tag)).is_ok();
        assert!(self.open.sorted().into_iter().all(is_due), "each child is due once");
    }
}
