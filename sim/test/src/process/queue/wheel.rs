//! A timer wheel for the next four seconds, with one unordered linked list per time slot.

use std::collections::BinaryHeap;

use super::Entry;

/// The number of slots, which is the capacity of the two-level bitmap.
const SLOTS: u64 = 64 * 64;
const NIL: u32 = u32::MAX;

#[derive(Clone, Debug)]
pub(super) struct TimerWheel {
    /// The current slot. The wheel holds only later slots.
    current: u64,
    /// The first entry of each slot, as a position in `links`.
    heads: Vec<u32>,
    /// The entries of all lists, each with the position of the next one.
    links: Vec<(Entry, u32)>,
    /// The head of the free list in `links`.
    free: u32,
    /// One bit for each slot that has entries.
    used: [u64; 64],
    /// One bit for each word of `used` that is not zero.
    used_words: u64,
}

impl Default for TimerWheel {
    fn default() -> Self {
        Self {
            current: 0,
            heads: vec![NIL; 64 * 64],
            links: Vec::new(),
            free: NIL,
            used: [0; 64],
            used_words: 0,
        }
    }
}

/// Returns the index of a slot in the wheel.
const fn wheel_index(slot: u64) -> usize {
    (slot % SLOTS) as usize
}

impl TimerWheel {
    pub(super) const fn current(&self) -> u64 {
        self.current
    }

    /// Returns whether a future slot is within the wheel's range.
    pub(super) const fn covers(&self, slot: u64) -> bool {
        slot - self.current < SLOTS
    }

    /// Adds an entry, whose slot must be within the wheel's range.
    pub(super) fn push(&mut self, entry: Entry) {
        let index = wheel_index(entry.slot());
        let link = (entry, self.heads[index]);
        self.heads[index] = self.free;
        match self.links.get_mut(self.free as usize) {
            Some(unused) => {
                self.free = unused.1;
                *unused = link;
            }
            None => {
                self.heads[index] = u32::try_from(self.links.len()).expect("fewer than 2^32 entries");
                self.links.push(link);
            }
        }

        self.used[index / 64] |= 1 << (index % 64);
        self.used_words |= 1 << (index / 64);
    }

    /// Returns the next non-empty slot after the current slot.
    pub(super) fn next(&self) -> Option<u64> {
        let next_slot = self.current + 1;
        let start = wheel_index(next_slot);

        // Search the rest of this bitmap word, then the later words, and finally wrap around.
        let rest_of_word = self.used[start / 64] & (!0 << (start % 64));
        let found = if rest_of_word != 0 {
            (start / 64, rest_of_word)
        } else {
            let later_words = self.used_words & (!1 << (start / 64));
            let words = if later_words != 0 { later_words } else { self.used_words };
            let word = words.trailing_zeros() as usize;
            (word, *self.used.get(word)?)
        };

        let found = found.0 as u64 * 64 + u64::from(found.1.trailing_zeros());
        Some(next_slot + (found + SLOTS - start as u64) % SLOTS)
    }

    /// Advances to `slot`, and moves its entries into `current`. All earlier slots must be empty.
    pub(super) fn advance_to(&mut self, slot: u64, current: &mut BinaryHeap<Entry>) {
        self.current = slot;
        let index = wheel_index(slot);

        let mut next = core::mem::replace(&mut self.heads[index], NIL);
        while next != NIL {
            let (entry, after) = &mut self.links[next as usize];
            current.push(*entry);
            let taken = next;
            next = core::mem::replace(after, self.free);
            self.free = taken;
        }

        self.used[index / 64] &= !(1 << (index % 64));
        if self.used[index / 64] == 0 {
            self.used_words &= !(1 << (index / 64));
        }
    }
}
