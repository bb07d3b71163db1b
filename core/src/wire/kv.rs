//! The entries of the cluster's keys, as parcels and the disk carry them.

use alloc::vec::Vec;

use super::codec::{Put, Reader};
use super::error::DecodeError;
use crate::base::id::hash64;
use crate::base::limits::KEY_BYTES_MAX;

/// The prefix of KV entries. No member map segment starts with it, so releases without a KV store reject it
/// (rule D13).
const MARK: [u8; 4] = [0; 4];
/// The bits of the flags.
const REPAIRS: u8 = 1;
const HAS_MORE: u8 = 2;

/// Entries of the cluster's keys: a parcel, or the whole table on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvEntries<'a> {
    /// Why they were sent.
    pub purpose: KvPurpose,
    entries: &'a [u8],
}

/// Why entries were sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KvPurpose {
    /// They were written a moment ago.
    Fresh,
    /// The receiver lacked them in a comparison. If there is more, it compares again.
    Repair {
        /// Whether the sender has found more than it has sent.
        has_more: bool,
    },
}

/// The last write of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvItem<'a> {
    /// The time of the write, in nanoseconds since 1970, and above the stamps of all that its writer had seen (rule D9).
    pub stamp: u64,
    /// The key.
    pub key: &'a str,
    /// What the key has.
    pub state: KvState<'a>,
}

/// What a key has. All times are in milliseconds from now on, because clocks differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KvState<'a> {
    /// It was deleted.
    Deleted {
        /// For how long that is remembered.
        rest: u64,
    },
    /// Its value has ended.
    Ended {
        /// The hash of the value.
        hash: u64,
        /// For how long that is remembered.
        rest: u64,
    },
    /// A value that stays.
    Value(&'a [u8]),
    /// A value with a time to live.
    Mortal {
        /// The value.
        value: &'a [u8],
        /// For how long it is valid.
        life: u64,
    },
    /// A value with a time to live that was read from a disk, so that nobody knows whether it has ended (rule D11).
    Unsure {
        /// The hash of the value.
        hash: u64,
        /// For how long the key is remembered.
        rest: u64,
    },
}

impl<'a> KvEntries<'a> {
    /// Whether these bytes are entries of the cluster's keys, and not a segment of a map.
    #[must_use]
    pub fn are_in(bytes: &[u8]) -> bool {
        bytes.starts_with(&MARK)
    }

    /// Checks the entries.
    ///
    /// # Errors
    /// The bytes end too early, or a field has an impossible value.
    pub fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        if reader.bytes(MARK.len())? != MARK {
            return Err(DecodeError::Invalid("mark"));
        }
        let flags = reader.u8()?;
        let repair = KvPurpose::Repair { has_more: flags & HAS_MORE != 0 };
        let purpose = if flags & REPAIRS == 0 { KvPurpose::Fresh } else { repair };
        let entries = Self { purpose, entries: reader.rest() };
        let mut items = Items::new(entries.entries);
        while items.reader.remaining() > 0 {
            items.read()?;
        }
        Ok(entries)
    }

    /// The entries, in the order in which they were written to the bytes.
    pub fn iter(self) -> impl Iterator<Item = KvItem<'a>> {
        let mut items = Items::new(self.entries);
        core::iter::from_fn(move || if items.reader.remaining() == 0 { None } else { items.read().ok() })
    }
}

/// Entries of the cluster's keys that have changed since a whole table was written to the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvChanges<'a> {
    /// The hashes of the tables to which they belong, 8 bytes each.
    tables: &'a [u8],
    /// The entries.
    pub entries: KvEntries<'a>,
}

impl<'a> KvChanges<'a> {
    /// Checks the content of a slot.
    ///
    /// # Errors
    /// The bytes end too early, or a field has an impossible value.
    pub fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let count = usize::from(reader.u8()?);
        Ok(Self { tables: reader.bytes(8 * count)?, entries: KvEntries::read(reader.rest())? })
    }

    /// The hash of a table: of the content of [`Slot::Kv`](crate::Slot).
    #[must_use]
    pub fn hash_of(table: &[u8]) -> u64 {
        hash64(table)
    }

    /// Whether they belong to the table with this hash. Those of another table are older than it, or of another cluster.
    #[must_use]
    pub fn belong_to(&self, table: u64) -> bool {
        self.tables.chunks_exact(8).any(|named| named == table.to_le_bytes())
    }

    /// The bytes of a slot: the hashes of the tables, and then the entries.
    pub(crate) fn bytes(tables: impl ExactSizeIterator<Item = u64>, entries: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(1 + 8 * tables.len() + entries.len());
        bytes.put_u8(u8::try_from(tables.len()).expect("few tables are written at once"));
        tables.for_each(|table| bytes.put_u64(table));
        bytes.put(entries);
        bytes
    }
}

/// Reads entries. A stamp is written as its difference to the one before.
struct Items<'a> {
    reader: Reader<'a>,
    stamp: u64,
}

impl<'a> Items<'a> {
    const fn new(entries: &'a [u8]) -> Self {
        Self { reader: Reader::new(entries), stamp: 0 }
    }

    fn read(&mut self) -> Result<KvItem<'a>, DecodeError> {
        let reader = &mut self.reader;
        self.stamp = reader.number_after(self.stamp)?;
        let len = usize::from(reader.u8()?);
        let key = core::str::from_utf8(reader.bytes(len)?).map_err(|_| DecodeError::Invalid("key"))?;
        let code = reader.u8()?;
        let mut value = || {
            let len = usize::try_from(reader.varint()?).map_err(|_| DecodeError::Truncated)?;
            reader.bytes(len)
        };
        let state = match code {
            0 => KvState::Deleted { rest: reader.varint()? },
            1 => KvState::Ended { hash: reader.u64()?, rest: reader.varint()? },
            2 => KvState::Value(value()?),
            3 => KvState::Mortal { value: value()?, life: reader.varint()? },
            4 => KvState::Unsure { hash: reader.u64()?, rest: reader.varint()? },
            _ => return Err(DecodeError::Invalid("state of a key")),
        };
        Ok(KvItem { stamp: self.stamp, key, state })
    }
}

/// Writes entries, one by one.
#[derive(Debug)]
pub struct KvWriter {
    bytes: Vec<u8>,
    stamp: u64,
}

impl KvWriter {
    /// Begins with the purpose of the entries.
    #[must_use]
    pub fn new(purpose: KvPurpose) -> Self {
        let mut bytes = MARK.to_vec();
        bytes.put_u8(match purpose {
            KvPurpose::Fresh => 0,
            KvPurpose::Repair { has_more: false } => REPAIRS,
            KvPurpose::Repair { has_more: true } => REPAIRS | HAS_MORE,
        });
        Self { bytes, stamp: 0 }
    }

    /// The number of bytes so far.
    pub(crate) const fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether there is no entry yet.
    pub(crate) const fn is_empty(&self) -> bool {
        self.bytes.len() == MARK.len() + 1
    }

    /// Says that there is more than was written.
    pub(crate) fn announce_more(&mut self) {
        self.bytes[MARK.len()] |= HAS_MORE;
    }

    /// Appends an entry.
    pub fn push(&mut self, item: &KvItem<'_>) {
        debug_assert!(item.key.len() <= KEY_BYTES_MAX, "keys are checked when they are written");
        let out = &mut self.bytes;
        out.put_number_after(self.stamp, item.stamp);
        self.stamp = item.stamp;
        out.put_u8(u8::try_from(item.key.len()).expect("a key is short"));
        out.put(item.key.as_bytes());
        let put_value = |out: &mut Vec<u8>, code, value: &[u8]| {
            out.put_u8(code);
            out.put_varint(value.len() as u64);
            out.put(value);
        };
        match item.state {
            KvState::Deleted { rest } => {
                out.put_u8(0);
                out.put_varint(rest);
            }
            KvState::Value(value) => put_value(out, 2, value),
            KvState::Mortal { value, life } => {
                put_value(out, 3, value);
                out.put_varint(life);
            }
            KvState::Ended { hash, rest } | KvState::Unsure { hash, rest } => {
                out.put_u8(if matches!(item.state, KvState::Ended { .. }) { 1 } else { 4 });
                out.put_u64(hash);
                out.put_varint(rest);
            }
        }
    }

    /// The bytes.
    #[must_use]
    pub fn finish(self) -> Vec<u8> {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::super::Segment;
    use super::*;
    use proptest::prelude::*;

    // Rule D13.
    #[test]
    fn entries_have_golden_bytes_that_no_map_begins_with() {
        let states = [
            KvState::Value(b"on"),
            KvState::Deleted { rest: 200 },
            KvState::Ended { hash: 7, rest: 1 },
            KvState::Mortal { value: b"", life: 5 },
            KvState::Unsure { hash: 7, rest: 1 },
        ];
        let items = [9, 10, 8, 8, 8].into_iter().zip(states);
        let items: Vec<_> = items.map(|(stamp, state)| KvItem { stamp, key: "k", state }).collect();
        let mut writer = KvWriter::new(KvPurpose::Repair { has_more: false });
        items.iter().for_each(|item| writer.push(item));
        writer.announce_more();
        let bytes = writer.finish();
        let golden = [
            &[0, 0, 0, 0, 3][..],
            &[18, 1, b'k', 2, 2, b'o', b'n'],
            &[2, 1, b'k', 0, 0xc8, 1],
            &[5, 1, b'k', 1, 7, 0, 0, 0, 0, 0, 0, 0, 1],
            &[0, 1, b'k', 3, 0, 5],
            &[0, 1, b'k', 4, 7, 0, 0, 0, 0, 0, 0, 0, 1],
        ];
        assert_eq!(bytes, golden.concat());
        let read = KvEntries::read(&bytes).expect("just written");
        assert_eq!(read.purpose, KvPurpose::Repair { has_more: true });
        assert_eq!(read.iter().collect::<Vec<_>>(), items);
        assert!(KvEntries::are_in(&bytes) && Segment::read(&bytes).is_err(), "older members refuse it");
    }

    proptest! {
        #[test]
        fn no_bytes_make_entries_panic_and_all_that_is_read_is_written_alike(
            bytes in prop::collection::vec(any::<u8>(), 0..200),
        ) {
            let bytes = [&[0; 4][..], &bytes].concat();
            if let Ok(entries) = KvEntries::read(&bytes) {
                let mut writer = KvWriter::new(entries.purpose);
                entries.iter().for_each(|item| writer.push(&item));
                let again = writer.finish();
                let read = KvEntries::read(&again).expect("just written");
                prop_assert!(read.iter().eq(entries.iter()));
            }
        }
    }
}
