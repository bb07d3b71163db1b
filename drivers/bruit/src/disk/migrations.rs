//! Conversions of the bytes that earlier releases have stored. The core converts the contents of slots.

use std::borrow::Cow;

use bruit_core::{NodeId, Slot, state_file};

/// The records of a write-ahead log of release 0.1.3, which has neither a header nor increments.
#[derive(Debug)]
pub(super) struct PlainWal<'a> {
    /// The owner and the content of each version of the slot, oldest first.
    pub(super) records: Vec<(NodeId, &'a [u8])>,
    /// Whether the records fill the file without a gap.
    pub(super) is_intact: bool,
}

impl<'a> PlainWal<'a> {
    /// Reads the records. Each is a `u32` length and the slot's whole file.
    pub(super) fn read(wal: &'a [u8]) -> Self {
        let record_at = |offset: usize| {
            let (length, rest) = wal.get(offset..)?.split_first_chunk()?;
            let file = rest.get(..u32::from_le_bytes(*length) as usize)?;
            let record = state_file::decode(Slot::RegistersLog, file).ok()?;
            Some((record, offset + length.len() + file.len()))
        };
        let mut records: Vec<_> = std::iter::successors(record_at(0), |(_, end)| record_at(*end)).collect();
        let readable = records.last().map_or(0, |(_, end)| *end);

        // This format has no salt. After damage, trust only a record that ends with the file.
        records.extend((readable..wal.len()).filter_map(record_at).find(|(_, end)| *end == wal.len()));
        Self {
            records: records.into_iter().map(|(record, _)| record).collect(),
            is_intact: readable == wal.len(),
        }
    }
}

/// Commands with this variant index or a higher one were renumbered after version 0.1.0.
const FIRST_RENUMBERED_COMMAND: u8 = 12;

/// Converts an event of a journal that `version` wrote to the present encoding.
pub(super) fn journal_event<'a>(bytes: &'a [u8], version: &str) -> Cow<'a, [u8]> {
    let mut event = Cow::Borrowed(bytes);

    // 2 and 6 are the indices of `EventRecord::Command` and `EventRecord::ScopedCommand`.
    if version == "0.1.0" && matches!(bytes, [2 | 6, FIRST_RENUMBERED_COMMAND..=u8::MAX, ..]) {
        event.to_mut()[1] = bytes[1].saturating_add(1);
    }
    event
}
