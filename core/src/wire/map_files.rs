//! Reads a stored member map: a snapshot, and the changes since it was written (rule D7).

use alloc::vec::Vec;

use super::codec::Reader;
use super::error::DecodeError;
use super::map::{Part, Segment};
use super::slot_records::slot_records;
use crate::base::id::hash64;
use crate::base::sorted::SortedSet;

/// A stored member map.
#[derive(Clone, Debug)]
pub struct MapFiles<'a> {
    content: &'a [u8],
    segments: Vec<Segment<'a>>,
}

impl<'a> MapFiles<'a> {
    /// Validates the content of [`Slot::Map`](crate::Slot::Map).
    ///
    /// # Errors
    /// Fails if a record is not a valid segment.
    pub fn read(content: &'a [u8]) -> Result<Self, DecodeError> {
        let segments = slot_records(content)?.into_iter().map(Segment::read).collect::<Result<_, _>>()?;
        Ok(Self { content, segments })
    }

    /// Adds what release 0.2 has stored in [`Slot::MapRecent`](crate::Slot::MapRecent), unless it extends another
    /// snapshot.
    ///
    /// # Errors
    /// Fails if it is not a hash followed by a valid segment.
    pub fn add_changes(&mut self, bytes: &'a [u8]) -> Result<(), DecodeError> {
        let mut reader = Reader::new(bytes);
        let snapshot_hash = reader.u64()?;
        let changes = Segment::read(reader.rest())?;

        if snapshot_hash == hash64(self.content) {
            self.segments.push(changes);
        }
        Ok(())
    }

    /// Iterates over the latest entry of each key, in the order of the writes.
    pub fn parts(self) -> impl Iterator<Item = Part<'a>> {
        let parts: Vec<Part<'a>> = self.segments.into_iter().flat_map(Segment::parts).collect();
        let mut later_keys = SortedSet::new();
        let latest: Vec<_> = parts.into_iter().rev().filter(|part| later_keys.insert(part.key)).collect();
        latest.into_iter().rev()
    }
}
