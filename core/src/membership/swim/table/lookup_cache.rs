//! Cache of the rows of recently accessed members.
//!
//! Handling a message looks up the same member many times, and a probed member responds soon. In a large
//! cluster, or a simulation of many nodes, each avoided lookup saves two CPU cache misses.

use crate::base::id::NodeId;

/// The number of slots. The cache is direct-mapped by the id's low bits.
const SLOTS: usize = 4;

/// A few member ids with their rows, and the last id that was not found.
#[derive(Clone, Debug, Default)]
pub(super) struct LookupCache {
    slots: [(NodeId, u32); SLOTS],
    absent: NodeId,
}

const fn slot_of(id: NodeId) -> usize {
    id.0.to_le_bytes()[0] as usize % SLOTS
}

impl LookupCache {
    /// Returns a member's row, if it is cached.
    #[inline(always)]
    pub(super) fn find(&self, id: NodeId) -> Option<u32> {
        let (cached_id, row) = self.slots[slot_of(id)];
        (cached_id == id && id != NodeId::NOBODY).then_some(row)
    }

    #[inline(always)]
    pub(super) const fn note(&mut self, id: NodeId, row: u32) {
        self.slots[slot_of(id)] = (id, row);
    }

    /// Whether the table is known to have no entry with this id.
    #[inline(always)]
    pub(super) fn is_absent(&self, id: NodeId) -> bool {
        self.absent == id
    }

    pub(super) const fn note_absent(&mut self, id: NodeId) {
        self.absent = id;
    }

    /// Caches a newly inserted entry, and clears the cached miss.
    pub(super) const fn note_added(&mut self, id: NodeId, row: u32) {
        self.absent = NodeId::NOBODY;
        self.note(id, row);
    }

    /// Invalidates the slot of a removed member.
    pub(super) fn forget(&mut self, id: NodeId) {
        if self.find(id).is_some() {
            self.slots[slot_of(id)] = Default::default();
        }
    }
}
