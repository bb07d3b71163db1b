//! The members that were looked for last, with their places.
//!
//! A message is about one member, and looks at it many times; and the member that is probed answers soon. In a large group, or in a
//! simulation of many nodes, each look-up that is saved saves the processor two waits for memory.

use crate::base::id::NodeId;

/// One member is remembered for each of so many kinds of ids.
const KINDS: usize = 4;

/// Some members and their places in the table, and the last id that was looked for in vain.
#[derive(Clone, Debug, Default)]
pub(super) struct Near {
    places: [(NodeId, u32); KINDS],
    absent: NodeId,
}

const fn kind(id: NodeId) -> usize {
    id.0.to_le_bytes()[0] as usize % KINDS
}

impl Near {
    /// The place of a member, if it is remembered.
    #[inline(always)]
    pub(super) fn find(&self, id: NodeId) -> Option<u32> {
        let (near, place) = self.places[kind(id)];
        (near == id && id != NodeId::NOBODY).then_some(place)
    }

    #[inline(always)]
    pub(super) const fn note(&mut self, id: NodeId, place: u32) {
        self.places[kind(id)] = (id, place);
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
    pub(super) const fn note_added(&mut self, id: NodeId, place: u32) {
        self.absent = NodeId::NOBODY;
        self.note(id, place);
    }

    /// Forgets a member that leaves its place.
    pub(super) fn forget(&mut self, id: NodeId) {
        if self.find(id).is_some() {
            self.places[kind(id)] = Default::default();
        }
    }
}
