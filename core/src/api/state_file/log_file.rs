//! The state file of a slot that is appended to. An append takes one flush, or two if the file grows.
//!
//! ```text
//! file:    header  record …  filler …                                            (little-endian)
//! header:  a state file of format 3 that contains:  salt u64  size u64  durable u64
//! record:  salt u64  length u64  salt ^ length u64  data …  padding  crc-32c u32 of its offset and these bytes
//! filler:  !salt u64
//! ```
//!
//! The header's size makes a truncation visible. Short records overwrite the filler, so that their flush needs no
//! metadata. The random salt keeps a user's value, or a block of an earlier file, from passing for a record.
//!
//! A power loss leaves each sector of an append old or new. Records end at a multiple of eight bytes, so an old sector
//! shows as a whole word of filler. Neither a value nor damage produces such a word, so it proves that the append was
//! never confirmed.

use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use super::{CRC_BYTES, Contents, Damage, MAGIC, decode_as, encode_as};
use crate::base::id::{NodeId, Slot};
use crate::wire::{crc32c, extend_crc32c};

const FORMAT: u16 = 3;
/// The header is overwritten in place, so it must fit one sector.
const HEADER_BYTES: usize = super::HEADER_BYTES + 3 * 8 + CRC_BYTES;
const WORD_BYTES: usize = 8;
const RECORD_HEAD_BYTES: usize = 3 * WORD_BYTES;
/// A file grows by its own size, within these limits.
const FILLER_BYTES_MIN: usize = 1 << 10;
const FILLER_BYTES_MAX: usize = 256 << 10;
/// For a record of this size, writing its filler would take longer than flushing the metadata.
const UNFILLED_BYTES_MIN: usize = 128 << 10;

/// Whether all appends of a file are readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// No confirmed append is missing.
    Intact,
    /// The end is unreadable, and may have had a confirmed append.
    Torn,
    /// An append that was confirmed is unreadable.
    Broken,
}

/// The write position in a state file that can be [appended](crate::Action::Append) to. It does no I/O.
///
/// ```
/// use bruit_core::state_file::{self, LogFile};
/// use bruit_core::{NodeId, Slot};
///
/// let random_salt = 0x5eed_5eed_5eed_5eed;
/// let (mut log, mut file) = LogFile::create(NodeId(1), Slot::Kv, random_salt, b"table");
/// for (offset, bytes) in log.append(b", change") {
///     file.resize(file.len().max(offset + bytes.len()), 0);
///     file[offset..][..bytes.len()].copy_from_slice(&bytes);
/// }
/// assert_eq!(state_file::read(Slot::Kv, file)?.content, b"table, change");
/// # Ok::<(), state_file::Damage>(())
/// ```
#[derive(Clone, Debug)]
pub struct LogFile {
    owner: NodeId,
    slot: Slot,
    salt: u64,
    /// The end of the last record, and of the filler.
    end: usize,
    size: usize,
    content_len: usize,
}

impl LogFile {
    /// The number of bytes that [identify](Self::is_file) a file.
    pub const START_BYTES: usize = super::HEADER_BYTES + 8;

    /// Returns a new file with this content. Write it like any state file, atomically. `salt` must be random.
    #[must_use]
    pub fn create(owner: NodeId, slot: Slot, salt: u64, content: &[u8]) -> (Self, Vec<u8>) {
        let (log, head, tail) = Self::frame(owner, slot, salt, content);
        (log, [&head[..], content, &tail].concat())
    }

    /// Like [`create`](Self::create), but returns the bytes before and after `content`, which saves a copy.
    #[must_use]
    pub fn frame(owner: NodeId, slot: Slot, salt: u64, content: &[u8]) -> (Self, Vec<u8>, Vec<u8>) {
        let end = record_end(HEADER_BYTES + RECORD_HEAD_BYTES + content.len());
        let log = Self { owner, slot, salt, end, size: end, content_len: content.len() };

        let head = record_head(salt, content.len() as u64);
        let file_head = [&log.header(end), head.as_flattened()].concat();
        (log, file_head, record_tail(HEADER_BYTES, head.as_flattened(), content))
    }

    /// Returns the length of the slot's content, which is the offset of the next append.
    #[must_use]
    pub const fn content_len(&self) -> usize {
        self.content_len
    }

    /// Returns whether a file that starts with these bytes is this one. Writes to any other would damage it.
    #[must_use]
    pub fn is_file(&self, start: &[u8; Self::START_BYTES]) -> bool {
        self.header(0).starts_with(start)
    }

    /// Returns the size of the file.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Returns the writes that add bytes to the content, each with its offset in the file. Perform them in order,
    /// and flush the file after each one. After a failure, create a new file.
    #[must_use]
    pub fn append(&mut self, bytes: &[u8]) -> Vec<(usize, Vec<u8>)> {
        let start = self.end;
        let head = record_head(self.salt, bytes.len() as u64);
        let head = head.as_flattened();
        let mut record = [head, bytes, &record_tail(start, head, bytes)].concat();
        self.end += record.len();
        self.content_len += bytes.len();
        if self.end <= self.size {
            return vec![(start, record)];
        }

        let is_long = bytes.len() >= UNFILLED_BYTES_MIN;
        self.size = self.end + if is_long { 0 } else { self.end.clamp(FILLER_BYTES_MIN, FILLER_BYTES_MAX) };
        record.extend(filler(self.salt).repeat((self.size - self.end) / WORD_BYTES));
        vec![(start, record), (0, self.header(start))]
    }

    /// Returns the write that marks all appends as durable, so that their damage cannot pass for a torn end. Use it
    /// before a stop, and before a draft replaces its slot.
    #[must_use]
    pub fn seal(&mut self) -> (usize, Vec<u8>) {
        self.size = self.end;
        (0, self.header(self.end))
    }

    fn header(&self, durable: usize) -> Vec<u8> {
        let fields = [self.salt, self.size as u64, durable as u64].map(u64::to_le_bytes);
        encode_as(FORMAT, self.owner, self.slot, fields.as_flattened())
    }
}

const fn filler(salt: u64) -> [u8; WORD_BYTES] {
    (!salt).to_le_bytes()
}

fn record_head(salt: u64, len: u64) -> [[u8; WORD_BYTES]; 3] {
    [salt, len, salt ^ len].map(u64::to_le_bytes)
}

/// Returns the padding and the checksum of the record at `start`.
fn record_tail(start: usize, head: &[u8], data: &[u8]) -> Vec<u8> {
    let data_end = start + head.len() + data.len();
    let mut tail = vec![0; record_end(data_end) - data_end - CRC_BYTES];

    let checksum = [head, data, &tail].into_iter().fold(crc32c(&(start as u64).to_le_bytes()), extend_crc32c);
    tail.extend(checksum.to_le_bytes());
    tail
}

const fn record_end(data_end: usize) -> usize {
    (data_end + CRC_BYTES).next_multiple_of(WORD_BYTES)
}

fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(offset..)?.first_chunk()?))
}

/// Returns where the data of the record at `start` is, if that record is valid.
fn record_at(file: &[u8], salt: u64, start: usize) -> Option<Range<usize>> {
    u64_at(file, start).filter(|found| *found == salt)?;
    let data_start = start + RECORD_HEAD_BYTES;
    let data = data_start..data_start.checked_add(u64_at(file, start + 8)?.try_into().ok()?)?;

    let tail = record_tail(start, file.get(start..data_start)?, file.get(data.clone())?);
    file[data.end..].starts_with(&tail).then_some(data)
}

/// Returns whether `rest`, the bytes from the last valid record to the header's size, has no confirmed append.
fn is_unconfirmed(rest: &[u8], salt: u64) -> bool {
    // An append that ends beyond the size is confirmed only after the next header.
    let (words, _) = rest.as_chunks::<WORD_BYTES>();
    let Some(head) = words.first_chunk::<3>() else { return true };
    let len = u64::from_le_bytes(head[1]);
    if *head != record_head(salt, len) {
        return head.contains(&filler(salt));
    }

    let record_words = len.saturating_add((RECORD_HEAD_BYTES + CRC_BYTES) as u64).div_ceil(WORD_BYTES as u64);
    let record = usize::try_from(record_words).ok().and_then(|count| words.get(..count));
    record.is_none_or(|record| record.contains(&filler(salt)))
}

fn next_record(file: &[u8], salt: u64, from: usize) -> Option<Range<usize>> {
    (from..file.len()).find_map(|start| record_at(file, salt, start))
}

pub(super) fn has_signature(file: &[u8]) -> bool {
    file.strip_prefix(MAGIC).is_some_and(|rest| rest.starts_with(&FORMAT.to_le_bytes()))
}

pub(super) fn read(slot: Slot, mut file: Vec<u8>) -> Result<Contents, Damage> {
    let (owner, fields) = decode_as(FORMAT, slot, file.get(..HEADER_BYTES).ok_or(Damage::TooShort)?)?;
    let [salt, size, durable] = [0, 8, 16].map(|offset| u64_at(fields, offset).unwrap_or_default());

    let mut content_len = 0;
    let mut end = HEADER_BYTES;
    while let Some(data) = record_at(&file, salt, end) {
        end = record_end(data.end);
        file.copy_within(data.clone(), content_len);
        content_len += data.len();
    }
    if end == HEADER_BYTES {
        return Err(Damage::Checksum);
    }

    let rest = usize::try_from(size).ok().and_then(|size| file.get(end..size.max(end)));
    let condition = if (end as u64) < durable || next_record(&file, salt, end).is_some() {
        Condition::Broken
    } else if rest.is_some_and(|rest| is_unconfirmed(rest, salt)) {
        Condition::Intact
    } else {
        Condition::Torn
    };

    file.truncate(content_len);
    Ok(Contents { owner, content: file, condition })
}

/// Returns the data of all records, or `None` if this is no log file. The first record may have the only readable
/// salt.
pub(super) fn salvage(file: &[u8]) -> Option<Vec<u8>> {
    let first_salt = u64_at(file, HEADER_BYTES)?;
    let salt = if record_at(file, first_salt, HEADER_BYTES).is_some() {
        first_salt
    } else {
        u64_at(file, super::HEADER_BYTES).filter(|_| has_signature(file))?
    };

    let mut content = Vec::new();
    let mut end = HEADER_BYTES;
    loop {
        let next = next_record(file, salt, end);

        // A damaged record usually still has most of its data.
        let gap_end = next.as_ref().map_or(file.len(), |data| data.start - RECORD_HEAD_BYTES);
        let damaged = file.get(end + RECORD_HEAD_BYTES..gap_end).unwrap_or_default();
        if u64_at(file, end) == Some(salt) || next.is_some() {
            let len = u64_at(file, end + 8).and_then(|len| usize::try_from(len).ok()).unwrap_or(usize::MAX);
            content.extend_from_slice(
                damaged.get(..len).unwrap_or(&damaged[..damaged.len().saturating_sub(CRC_BYTES)]),
            );
        }

        let Some(data) = next else { return Some(content) };
        end = record_end(data.end);
        content.extend_from_slice(&file[data]);
    }
}

#[cfg(test)]
mod tests {
    use super::super::read;
    use super::*;

    fn write(file: &mut Vec<u8>, (offset, bytes): (usize, Vec<u8>)) {
        file.resize(file.len().max(offset + bytes.len()), 0);
        file[offset..][..bytes.len()].copy_from_slice(&bytes);
    }

    fn file_of(salt: u64, records: &[&[u8]]) -> (LogFile, Vec<u8>) {
        let (mut log, mut file) = LogFile::create(NodeId(1), Slot::Kv, salt, records[0]);
        for change in records[1..].iter().flat_map(|record| log.append(record)) {
            write(&mut file, change);
        }
        (log, file)
    }

    fn restored(file: &[u8]) -> Option<(Condition, Vec<u8>)> {
        read(Slot::Kv, file.to_vec()).ok().map(|contents| (contents.condition, contents.content))
    }

    fn damaged_at(file: &[u8], at: usize) -> [Vec<u8>; 3] {
        let mut flipped = file.to_vec();
        flipped[at] ^= 1;
        let mut zeroed = file.to_vec();
        zeroed[at..].fill(0);
        [flipped, zeroed, file[..at].to_vec()]
    }

    #[test]
    fn no_flipped_bit_truncation_or_zeroed_end_passes_for_an_older_content() {
        let (mut log, open) = file_of(7, &[b"a", b"b", &[b'c'; 1_100], b"d"]);
        let (_, whole) = restored(&open).expect("the file is readable");
        assert_eq!(whole.len(), 1_103);
        let mut sealed = open.clone();
        write(&mut sealed, log.seal());

        for (file, excuse) in [(&open, Condition::Torn), (&sealed, Condition::Broken)] {
            assert_eq!(restored(file), Some((Condition::Intact, whole.clone())));
            for at in 0..file.len() {
                for (condition, content) in damaged_at(file, at).iter().filter_map(|file| restored(file)) {
                    assert!(whole.starts_with(&content), "offset {at}");
                    assert!(
                        content == whole || [excuse, Condition::Broken].contains(&condition),
                        "offset {at}"
                    );
                }
            }
        }
    }

    #[test]
    fn an_interrupted_append_loses_only_itself_whichever_sectors_were_written() {
        const SECTOR_BYTES: usize = 512;

        // The appends start and end at every position of a word, around the ends of a sector and of the filler.
        for (earlier, len) in (340..400).flat_map(|earlier| [10, 500, 700, 2_000].map(|len| (earlier, len))) {
            let (mut log, before) = file_of(7, &[b"a", b"b", &vec![b'b'; earlier]]);
            let (offset, record) = log.append(&vec![b'c'; len]).swap_remove(0);
            let sectors = offset / SECTOR_BYTES..(offset + record.len()).div_ceil(SECTOR_BYTES);

            for written in 0..1_u32 << sectors.len().min(6) {
                let mut file = before.clone();
                for sector in sectors.clone().filter(|sector| written >> (sector - sectors.start) & 1 == 1) {
                    let start = offset.max(sector * SECTOR_BYTES);
                    let end = (offset + record.len()).min((sector + 1) * SECTOR_BYTES);
                    write(&mut file, (start, record[start - offset..end - offset].to_vec()));
                }

                let (condition, content) = restored(&file).expect("the file is readable");
                assert_eq!(condition, Condition::Intact, "{earlier}, {len}, {written:b}");
                assert!([0, len].contains(&(content.len() - 2 - earlier)));
            }
        }
    }

    #[test]
    fn reading_ends_at_a_damaged_record_and_salvage_continues() {
        let (_, mut file) = file_of(7, &[b"first", b"second", b"third"]);
        let at = file.windows(6).position(|bytes| bytes == b"second").expect("the record is there");
        file[at] = b'S';

        assert_eq!(restored(&file), Some((Condition::Broken, b"first".to_vec())));
        assert_eq!(salvage(&file), Some(b"firstSecondthird".to_vec()));
    }

    #[test]
    fn a_record_of_another_file_is_not_read() {
        let (log, mut file) = file_of(7, &[b"a", b"b"]);
        let (_, other) = file_of(8, &[b"a", b"b", b"c"]);
        file[log.end..].copy_from_slice(&other[log.end..]);
        assert_eq!(restored(&file), Some((Condition::Torn, b"ab".to_vec())));
    }
}
