//! Cache of the rows of recently accessed members.
//!
//! Handling a message looks up the same member many times, and a probed member responds soon. In a large
//! cluster, or a simulation of many nodes, each avoided lookup saves two CPU cache misses.

use crate::base::id::NodeId;

/// One member is remembered for each of so many kinds of ids.
const KINDS: usize = 4;

/// A few member ids with their rows, and the last id that was not found.
#[derive(Clone, Debug, Default)]
pub(super) struct LookupCache {
    places: [(NodeId, u32); KINDS],
    absent: NodeId,
}

const fn kind(id: NodeId) -> usize {
    id.0.to_le_bytes()[0] as usize % KINDS
}

impl LookupCache {
    /// The place of a member, if it is remembered.
    #[inline(always)]
    pub(super) fn find(&self, id: NodeId) -> Option<u32> {
        let (near, row) = self.places[kind(id)];
        (near == id && id != NodeId::NOBODY).then_some(row)
    }

    #[inline(always)]
    pub(super) const fn note(&mut self, id: NodeId, row: u32) {
        self.places[kind(id)] = (id, row);
    }

    /// Whether the table is known to have no entry with this id.
    #[inline(always)]
    pub(super) fn lacks(&self, id: NodeId) -> bool {
        self.absent == id
    }

    pub(super) const fn note_absent(&mut self, id: NodeId) {
        self.absent = id;
    }

    /// Notes an entry that is new.
    pub(super) const fn note_added(&mut self, id: NodeId, row: u32) {
        self.absent = NodeId::NOBODY;
        self.note(id, row);
    }

    /// Forgets a member that leaves its place.
    pub(super) fn forget(&mut self, id: NodeId) {
        if self.find(id).is_some() {
            self.places[kind(id)] = Default::default();
        }
    }
}
