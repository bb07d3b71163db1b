//! The parts of forward tasks that were given to delegates: by the tag that their answers carry, and by the time at which each
//! is asked again.

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::base::collections::Lookup;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::wire::RingArc;

/// The key of the hashes: tags are random, so that nobody can choose them.
const KEY: u64 = 0x9e37_79b9_7f4a_7c15;

/// A part of a forward task that was given to a delegate.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Child {
    /// The place of the forward task.
    pub(super) task: u32,
    pub(super) to: NodeId,
    pub(super) arc: RingArc,
    /// Whether the delegate has the message and brings it to the others of the arc.
    pub(super) held: bool,
    /// Whether others have its part, so that it answers for itself alone.
    pub(super) alone: bool,
    /// Whether the message is offered and not sent, because the member may have it already.
    pub(super) offers: bool,
    /// Whether the message may go through a third member if the delegate is reached only so.
    pub(super) may_go_round: bool,
    /// Whether an answer was late.
    pub(super) late: bool,
    /// How often the delegate has said that it goes on.
    pub(super) answers: u8,
    /// The number of sends without an answer, and the time of the last one.
    pub(super) sends: u8,
    pub(super) sent: Time,
    pub(super) due: Time,
    /// The number of its latest transmission in the member's send queue.
    pub(super) transmission: u64,
    /// Whether it has waited in a queue, so that its acknowledgement does not measure the round trip.
    pub(super) was_delayed: bool,
}

/// All children of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Children {
    open: Lookup<u32, Child>,
    /// When children are due. One that has ended, or is due later now, keeps its entry until then.
    due: BinaryHeap<Reverse<(Time, u32)>>,
}

impl Child {
    /// A part of the forward task in this place, which is about to be sent.
    pub(super) const fn new(task: u32, to: NodeId, arc: RingArc, now: Time) -> Self {
        let [held, alone, offers, may_go_round, late] = [false; 5];
        Self {
            task,
            to,
            arc,
            held,
            alone,
            offers,
            may_go_round,
            late,
            answers: 0,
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
        Self { open: Lookup::new(KEY), due: BinaryHeap::new() }
    }
}

impl Children {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn get(&self, tag: u32) -> Option<&Child> {
        self.open.get(&tag)
    }

    /// Adds the child that `make` returns, unless another one has this number. Returns whether it was added.
    pub(super) fn add(&mut self, tag: u32, make: impl FnOnce() -> Child) -> bool {
        self.open.insert_with(tag, || {
            let child = make();
            self.due.push(Reverse((child.due, tag)));
            child
        })
    }

    /// Changes a child, if it is open.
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

    pub(super) fn remove_if(&mut self, tag: u32, is_it: impl Fn(&Child) -> bool) -> Option<Child> {
        let child = self.open.remove_if(tag, is_it);
        if self.open.len() == 0 {
            self.due.clear();
        }
        child
    }

    /// The time at which the next child is due.
    pub(super) fn next(&mut self) -> Option<Time> {
        while let Some(Reverse((due, tag))) = self.due.peek().copied() {
            if self.open.get(&tag).is_some_and(|child| child.due == due) {
                return Some(due);
            }
            if self.due.len() > 2 * self.open.len() {
                self.forget_ended();
            } else {
                self.due.pop();
            }
        }
        None
    }

    /// Drops the entries of children that have ended or are due later: one pass costs less than to pop each.
    fn forget_ended(&mut self) {
        let Self { open, due } = self;
        due.retain(|Reverse((due, tag))| open.get(tag).is_some_and(|child| child.due == *due));
    }

    /// The next child that is due. It must end, or be made due later.
    pub(super) fn pop_due(&mut self, now: Time) -> Option<u32> {
        self.next().filter(|due| *due <= now)?;
        self.due.pop().map(|Reverse((_, tag))| tag)
    }

    /// The children of one delegate, in the order of their tags.
    pub(super) fn of(&self, id: NodeId) -> Vec<u32> {
        let all = self.open.sorted();
        all.into_iter().filter(|(_, child)| child.to == id).map(|(tag, _)| *tag).collect()
    }

    pub(super) fn check(&self) {
        let mut due: Vec<(Time, u32)> = self.due.iter().map(|Reverse(entry)| *entry).collect();
        due.sort_unstable();
        let is_due = |(tag, child): (&u32, &Child)| due.binary_search(&(child.due, *tag)).is_ok();
        assert!(self.open.sorted().into_iter().all(is_due), "each child is due once");
    }
}
