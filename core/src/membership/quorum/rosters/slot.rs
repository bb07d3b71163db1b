//! The format of `roster.slot`.

use alloc::vec::Vec;

use crate::api::roster::RosterVersion;

/// The bit of the roster's first byte that marks the slot of a copied directory. The write of a confirmed roster
/// removes the mark, so no crash can separate the two.
const COPY_MARK: u8 = 0x80;

/// The content of [`Slot::Roster`](crate::Slot::Roster).
#[derive(Debug)]
pub(crate) struct RosterSlot {
    pub(super) version: RosterVersion,
    /// The encoded roster.
    pub(super) bytes: Vec<u8>,
    pub(crate) is_copy: bool,
}

impl RosterSlot {
    pub(crate) fn read(slot: &[u8]) -> Option<Self> {
        let (version, bytes) = slot.split_first_chunk()?;
        let (first, rest) = bytes.split_first()?;
        Some(Self {
            version: RosterVersion(u32::from_le_bytes(*version)),
            bytes: [&[first & !COPY_MARK], rest].concat(),
            is_copy: first & COPY_MARK != 0,
        })
    }

    pub(crate) fn encode(mut self) -> Vec<u8> {
        if self.is_copy {
            self.bytes[0] |= COPY_MARK;
        }
        [&self.version.bits().to_le_bytes(), &self.bytes[..]].concat()
    }
}
