//! The format of [`Slot::RegistersLog`]: a header, and then the entries since the snapshot. A change of the header is
//! appended between two entries.

use alloc::vec::Vec;

use serde::Serialize;

use super::codec::{Codec, codec};
use super::message::{Ballot, Entry, Stamp};
use crate::api::boot::Boot;
use crate::base::id::Slot;
use crate::wire::Reader;

/// These bytes precede each further header. An entry starts with an era, which is never so high.
const HEADER_MARK: [u8; 8] = [0xFF; 8];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct LogHeader {
    pub(super) disk_id: u64,
    pub(super) may_be_rolled_back: bool,
    pub(super) promised: Ballot,
    /// The origin and the stamp of the table. The entries that follow a header raise its stamp.
    pub(super) origin: u64,
    pub(super) stamp: Stamp,
}

codec!(struct LogHeader { disk_id, may_be_rolled_back, promised, origin, stamp });

impl LogHeader {
    /// Adds this header to the end of a log.
    pub(super) fn append_to(&self, log: &mut Vec<u8>) {
        log.extend_from_slice(&HEADER_MARK);
        self.write(log);
    }
}

/// Iterates over the entries of a log, up to the first one that is unreadable.
#[derive(Debug)]
pub(super) struct LogReader<'a> {
    log: &'a [u8],
    /// The length of what has been read.
    read: usize,
    /// The latest header so far, and its offset.
    pub(super) header: LogHeader,
    pub(super) header_at: usize,
}

impl<'a> LogReader<'a> {
    pub(super) fn new(log: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(log);
        let header = LogHeader::read(&mut reader)?;
        Some(Self { log, read: log.len() - reader.remaining(), header, header_at: 0 })
    }

    pub(super) const fn has_read_all(&self) -> bool {
        self.read == self.log.len()
    }
}

impl Iterator for LogReader<'_> {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        while let Some(rest) = self.log[self.read..].strip_prefix(&HEADER_MARK) {
            let mut reader = Reader::new(rest);
            self.header = LogHeader::read(&mut reader)?;
            self.header_at = self.log.len() - rest.len();
            self.read = self.log.len() - reader.remaining();
        }

        let mut reader = Reader::new(&self.log[self.read..]);
        let entry = Entry::read(&mut reader)?;
        self.read = self.log.len() - reader.remaining();
        self.header.stamp = self.header.stamp.max(entry.stamp);
        Some(entry)
    }
}

impl Boot {
    /// Declares that a file of the [registers](crate::registers) was damaged, and was restored as missing.
    /// Call this after restoring all slots.
    ///
    /// If no member has another copy, the registers then need a recovery, instead of starting empty. That does
    /// not apply if [`Slot::RegisterUse`] shows that the files had no data.
    pub fn mark_registers_damaged(&mut self) {
        let is_missing = |slot| self.slot(slot).unwrap_or_default().is_empty();

        // Either remaining file shows the loss by itself. Otherwise, supply a log that lacks its entries.
        if self.has_disk() && is_missing(Slot::Registers) && is_missing(Slot::RegistersLog) {
            let log = LogHeader { stamp: Stamp::LOST, ..LogHeader::default() }.encode();
            self.set_slot(Slot::RegistersLog, Some(log));
        }
    }
}
