//! What is known of one epoch of one origin: its numbers, and which of their payloads are kept.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::ages::Ages;
use super::cache::Handle;
use super::seen::{Ranges, Seen};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::broadcast::read::Mark;
use crate::wire::{STATE_GAPS_MAX, State};

/// One epoch of one origin.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::broadcast) struct Epoch {
    pub(in crate::broadcast) epoch: u64,
    /// Whether the origin's record names this epoch or a later one, so that others take the mark of it. What was restored from the disk may be
    /// of a process that nobody else has met.
    pub(super) published: bool,
    pub(in crate::broadcast) seen: Seen,
    pub(in crate::broadcast) ages: Ages,
    /// The payloads that are kept, by their numbers.
    pub(super) held: VecDeque<(u64, Handle)>,
    /// The numbers that are neither missing nor held: those that were given up, or dropped before later ones.
    pub(super) unheld: Ranges,
    /// The highest number that was received, and not only heard of.
    pub(in crate::broadcast) received: u64,
    /// The numbers up to this one were sent before this node joined (rule C4).
    pub(in crate::broadcast) before: u64,
    /// The numbers up to this one were known when this node joined, or [a moment](super::SAME_MOMENT) later. They are wanted, and nobody is told if they
    /// are lost.
    pub(super) early: u64,
    /// With `Order::Origin`, everything up to this number has become ready to be delivered.
    pub(super) released: u64,
    /// With `Order::Origin`, the messages of this epoch wait until this time for the last ones of the former epoch.
    pub(in crate::broadcast) waits: Option<Time>,
}

impl Epoch {
    pub(super) const fn new(epoch: u64, seen: Seen, before: u64) -> Self {
        Self {
            epoch,
            published: true,
            released: before,
            seen,
            ages: Ages::new(),
            held: VecDeque::new(),
            unheld: Ranges::of(Vec::new()),
            received: 0,
            before,
            early: 0,
            waits: None,
        }
    }

    #[inline]
    pub(super) fn place(&self, seq: u64) -> Result<usize, usize> {
        // Most questions are about the latest messages.
        match self.held.back() {
            Some((last, _)) if *last < seq => Err(self.held.len()),
            Some((last, _)) if *last == seq => Ok(self.held.len() - 1),
            _ => self.held.binary_search_by_key(&seq, |(held, _)| *held),
        }
    }

    /// The payload of a message, if it is kept.
    pub(in crate::broadcast) fn get(&self, seq: u64) -> Option<Handle> {
        self.place(seq).ok().map(|place| self.held[place].1)
    }

    /// The payloads from `first` to `last`, in ascending order.
    pub(in crate::broadcast) fn held(
        &self,
        first: u64,
        last: u64,
    ) -> impl DoubleEndedIterator<Item = (u64, Handle)> {
        let (Ok(start) | Err(start)) = self.place(first);
        let end = self.held.partition_point(|(seq, _)| *seq <= last).max(start);
        self.held.range(start..end).copied()
    }

    /// The mark of this epoch as the application sees it.
    pub(in crate::broadcast) fn mark(&self, origin: NodeId) -> Mark {
        Mark {
            origin,
            epoch: self.epoch,
            contiguous: self.seen.contiguous(),
            highest: self.seen.top(),
            gaps: self.seen.missing().as_slice().to_vec(),
        }
    }

    /// Lists a payload. If it is the first one, the numbers up to the next one are listed as not held.
    pub(super) fn hold(&mut self, seq: u64, handle: Handle) {
        let (Ok(place) | Err(place)) = self.place(seq);
        if place == 0 {
            let next = self.held.front().map_or(self.seen.top() + 1, |(seq, _)| *seq);
            if seq + 1 < next {
                self.unheld.add(seq + 1, next - 1);
                let missing: SmallVec<[(u64, u64); 4]> = self.seen.missing().within(seq, next).collect();
                missing.into_iter().for_each(|(first, last)| self.unheld.remove(first, last));
            }
        }
        if place == self.held.len() {
            self.held.push_back((seq, handle));
        } else {
            self.held.insert(place, (seq, handle));
        }
    }

    /// Forgets which numbers below the first payload are not held: a state does not list them.
    pub(super) fn forget_unheld(&mut self) {
        let low = self.held.front().map_or(u64::MAX, |(seq, _)| *seq);
        self.unheld.remove(0, low - 1);
    }

    /// What this node has of the epoch, from a number on.
    pub(in crate::broadcast) fn state(&self, origin: NodeId, from: u64, now: Time) -> State {
        let low = self.held.front().map_or(1, |(seq, _)| *seq).max(from);
        let missing = self.seen.missing().within(low, u64::MAX);
        let all = self.list(origin, missing.chain(self.unheld.within(low, u64::MAX)).collect(), now);
        State { from: from.min(all.top), ..all }
    }

    /// What this node has received of the epoch, without regard to what it holds.
    pub(in crate::broadcast) fn received(&self, origin: NodeId, now: Time) -> State {
        self.list(origin, self.seen.missing().as_slice().iter().copied().collect(), now)
    }

    fn list(&self, origin: NodeId, mut gaps: SmallVec<[(u64, u64); 4]>, now: Time) -> State {
        gaps.sort_unstable();
        let more = gaps.len() > STATE_GAPS_MAX;
        gaps.truncate(STATE_GAPS_MAX);
        let (low, top) = (self.held.front().map_or(0, |(seq, _)| *seq), self.seen.top());
        let idle = u32::try_from(self.ages.age_of(top, now).as_millis()).unwrap_or(u32::MAX);
        State { origin, epoch: self.epoch, before: 0, low, top, idle, from: 0, more, gaps }
    }
}
