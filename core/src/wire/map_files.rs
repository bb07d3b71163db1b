//! The two slots of a member map: a snapshot, and the changes since it was written (rule D7).

use alloc::vec::Vec;

use super::codec::Reader;
use super::error::DecodeError;
use super::map::{Part, Segment};
use crate::base::id::hash64;
use crate::base::sorted::SortedSet;

/// A stored member map.
#[derive(Clone, Copy, Debug)]
pub struct MapFiles<'a> {
    snapshot_bytes: &'a [u8],
    snapshot: Segment<'a>,
    changes: Option<Segment<'a>>,
}

impl<'a> MapFiles<'a> {
    /// Validates the content of [`Slot::Map`](crate::Slot::Map).
    ///
    /// # Errors
    /// Fails if it is not a valid segment.
    pub fn read(snapshot_bytes: &'a [u8]) -> Result<Self, DecodeError> {
        Ok(Self { snapshot_bytes, snapshot: Segment::read(snapshot_bytes)?, changes: None })
    }

    /// Adds the content of [`Slot::MapRecent`](crate::Slot::MapRecent), unless it extends another snapshot.
    ///
    /// # Errors
    /// Fails if it is not a hash followed by a valid segment.
    pub fn add_changes(&mut self, bytes: &'a [u8]) -> Result<(), DecodeError> {
        let mut reader = Reader::new(bytes);
        let snapshot_hash = reader.u64()?;
        let changes = Segment::read(reader.rest())?;

        self.changes = (snapshot_hash == Self::hash_of(self.snapshot_bytes)).then_some(changes);
        Ok(())
    }

    /// Iterates over the latest entry of each key, in the order of the writes.
    pub fn parts(self) -> impl Iterator<Item = Part<'a>> {
        let changes = move || self.changes.into_iter().flat_map(Segment::parts);
        let changed_keys: SortedSet<&str> = changes().map(|part| part.key).collect();
        self.snapshot.parts().filter(move |part| !changed_keys.contains(part.key)).chain(changes())
    }

    pub(crate) fn hash_of(snapshot: &[u8]) -> u64 {
        hash64(snapshot)
    }

    pub(crate) fn encode_changes(snapshot_hash: u64, segment: &[u8]) -> Vec<u8> {
        [&snapshot_hash.to_le_bytes(), segment].concat()
    }
}
