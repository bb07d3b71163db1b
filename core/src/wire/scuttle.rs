//! The messages of the store, and the segments of maps that its parcels carry (Scuttlebutt, van Renesse et al., LADIS 2008).

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::sizes::{FRONTIER_BYTES, PULL_BYTES};
use crate::base::id::NodeId;
use crate::base::limits::KEY_BYTES_MAX;

/// States how far the sender's copies of some maps are. The receiver pulls what it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frontiers<'a> {
    bytes: &'a [u8],
}

/// How far a copy of one member's map is.
#[doc(alias = "map version")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frontier {
    /// The member that writes the map.
    pub owner: NodeId,
    /// The epoch of the owner in which it has written the map.
    pub epoch: u64,
    /// The version of the map.
    pub version: u64,
    /// A fingerprint of the content at that version.
    pub sum: u64,
}

/// Asks for what is missing of some maps. The receiver answers with a segment of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pull<'a> {
    bytes: &'a [u8],
}

/// The version up to which the sender of a [`Pull`] has one map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The member that writes the map.
    pub owner: NodeId,
    /// The epoch of the owner in which it has written the map.
    pub epoch: u64,
    /// The floor that the sender knows: deleted keys up to this version are forgotten.
    pub floor: u64,
    /// The version up to which the sender has received the map.
    pub from: u64,
}

impl<'a> Frontiers<'a> {
    /// The frontiers that [`Frontier::put`] has written to `bytes`.
    #[must_use]
    pub const fn of(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// The frontiers.
    pub fn iter(self) -> impl Iterator<Item = Frontier> + 'a {
        self.bytes.chunks_exact(FRONTIER_BYTES).map(|chunk| {
            let [owner, epoch, version, sum] = words(chunk);
            Frontier { owner: NodeId(owner), epoch, version, sum }
        })
    }
}

impl Frontier {
    /// Appends it to a list.
    pub fn put(&self, out: &mut Vec<u8>) {
        [self.owner.0, self.epoch, self.version, self.sum].into_iter().for_each(|word| out.put_u64(word));
    }
}

impl<'a> Pull<'a> {
    /// The positions that [`Position::put`] has written to `bytes`.
    #[must_use]
    pub const fn of(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// The positions.
    pub fn iter(self) -> impl Iterator<Item = Position> + 'a {
        self.bytes.chunks_exact(PULL_BYTES).map(|chunk| {
            let [owner, epoch, floor, from] = words(chunk);
            Position { owner: NodeId(owner), epoch, floor, from }
        })
    }
}

impl Position {
    /// Appends it to a list.
    pub fn put(&self, out: &mut Vec<u8>) {
        [self.owner.0, self.epoch, self.floor, self.from].into_iter().for_each(|word| out.put_u64(word));
    }
}

fn words<const N: usize>(chunk: &[u8]) -> [u64; N] {
    let mut reader = Reader::new(chunk);
    core::array::from_fn(|_| reader.u64().expect("the length was checked when the message was decoded"))
}

/// Reads a list of entries of one length.
fn read_list<'a>(mut body: Reader<'a>, len: usize) -> Result<&'a [u8], DecodeError> {
    let bytes = body.rest();
    if bytes.len().is_multiple_of(len) { Ok(bytes) } else { Err(DecodeError::Truncated) }
}

impl<'a> Body<'a> for Frontiers<'a> {
    fn decode(body: Reader<'a>) -> Result<Self, DecodeError> {
        read_list(body, FRONTIER_BYTES).map(Self::of)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put(self.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name}")?;
        self.iter()
            .try_for_each(|frontier| write!(f, " {}:{}:{}", frontier.owner, frontier.epoch, frontier.version))
    }
}

impl<'a> Body<'a> for Pull<'a> {
    fn decode(body: Reader<'a>) -> Result<Self, DecodeError> {
        read_list(body, PULL_BYTES).map(Self::of)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put(self.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name}")?;
        self.iter().try_for_each(|at| write!(f, " {}:{} above {}", at.owner, at.epoch, at.from))
    }
}

/// A part of one member's map: all entries that the map has between two versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment<'a> {
    /// Deleted keys up to this version are forgotten, and not in the segment.
    pub floor: u64,
    /// The segment has the entries above this version. With 0 it begins the whole map.
    pub from: u64,
    /// It has those up to this version.
    pub to: u64,
    /// The version of the map from which it was cut. What it shows is complete only with the segments up to this version.
    pub until: u64,
    entries: &'a [u8],
}

/// One entry of a [`Segment`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part<'a> {
    /// The version at which the owner has written it.
    pub version: u64,
    /// The Lamport stamp of the write (rule D6).
    pub stamp: u64,
    /// The key.
    pub key: &'a str,
    /// The value; `None` if the key is deleted.
    pub value: Option<&'a [u8]>,
    /// For how long the value is still valid, in milliseconds, if it is not for ever (rule D5).
    pub life: Option<u64>,
}

impl<'a> Segment<'a> {
    /// Checks a segment.
    ///
    /// # Errors
    /// The bytes end too early, the versions do not ascend within the bounds of the segment, or a key is too long or no UTF-8.
    pub fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let [floor, from, length, rest] = [(); 4].map(|()| reader.varint());
        let (floor, from) = (floor?, from?);
        let to = from.checked_add(length?).ok_or(DecodeError::Invalid("version"))?;
        let until = to.checked_add(rest?).ok_or(DecodeError::Invalid("version"))?;
        if to == from || floor > until || until > u64::MAX / 2 {
            return Err(DecodeError::Invalid("version"));
        }
        let segment = Self { floor, from, to, until, entries: reader.rest() };
        let mut check = Parts { reader: Reader::new(segment.entries), version: from, stamp: 0 };
        while check.reader.remaining() > 0 {
            if check.read()?.version > to {
                return Err(DecodeError::Invalid("version"));
            }
        }
        Ok(segment)
    }

    /// The entries, in the order of their versions.
    pub fn parts(self) -> impl Iterator<Item = Part<'a>> {
        let mut parts = Parts { reader: Reader::new(self.entries), version: self.from, stamp: 0 };
        core::iter::from_fn(move || if parts.reader.remaining() == 0 { None } else { parts.read().ok() })
    }
}

/// Reads entries. Versions and stamps are written as differences to the entry before.
struct Parts<'a> {
    reader: Reader<'a>,
    version: u64,
    stamp: u64,
}

/// The code of a deleted key; the codes of values are above it.
const DELETED: u64 = 0;

impl<'a> Parts<'a> {
    fn read(&mut self) -> Result<Part<'a>, DecodeError> {
        let reader = &mut self.reader;
        let step = reader.varint()?;
        self.version = self.version.checked_add(step).ok_or(DecodeError::Invalid("version"))?;
        // A key that was written later may have an earlier stamp only in a forged segment.
        self.stamp = reader.number_after(self.stamp)?;
        let len = usize::from(reader.u8()?);
        let key = core::str::from_utf8(reader.bytes(len)?).map_err(|_| DecodeError::Invalid("key"))?;
        let code = reader.varint()?;
        let (mut value, mut life) = (None, None);
        if code != DELETED {
            let len = usize::try_from((code >> 1) - (1 - (code & 1))).map_err(|_| DecodeError::Truncated)?;
            value = Some(reader.bytes(len)?);
            life = if code & 1 == 1 { Some(reader.varint()?) } else { None };
        }
        Ok(Part { version: self.version, stamp: self.stamp, key, value, life })
    }
}

/// Writes a segment, entry by entry.
#[derive(Debug)]
pub struct SegmentWriter {
    entries: Vec<u8>,
    from: u64,
    version: u64,
    stamp: u64,
}

impl SegmentWriter {
    /// Begins a segment that follows the version `from`.
    #[must_use]
    pub const fn new(from: u64) -> Self {
        Self { entries: Vec::new(), from, version: from, stamp: 0 }
    }

    /// The number of bytes so far.
    pub(crate) const fn len(&self) -> usize {
        self.entries.len()
    }

    /// Removes all entries after the first `len` bytes; no further one can follow.
    pub(crate) fn truncate(&mut self, len: usize) {
        self.entries.truncate(len);
    }

    /// Appends an entry; its version is not below that of the one before.
    pub fn push(&mut self, part: &Part<'_>) {
        debug_assert!(part.key.len() <= KEY_BYTES_MAX, "keys are checked when they are written");
        let out = &mut self.entries;
        out.put_varint(part.version - self.version);
        out.put_number_after(self.stamp, part.stamp);
        (self.version, self.stamp) = (part.version, part.stamp);
        out.put_u8(u8::try_from(part.key.len()).expect("a key is short"));
        out.put(part.key.as_bytes());
        let Some(value) = part.value else { return out.put_varint(DELETED) };
        let len = value.len() as u64;
        match part.life {
            None => out.put_varint((len + 1) << 1),
            Some(_) => out.put_varint(len << 1 | 1),
        }
        out.put(value);
        part.life.into_iter().for_each(|life| out.put_varint(life));
    }

    /// The whole segment, up to the version `to` of a map that is at `until`.
    #[must_use]
    pub fn finish(self, floor: u64, to: u64, until: u64) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.entries.len() + 24);
        [floor, self.from, to - self.from, until - to]
            .into_iter()
            .for_each(|number| bytes.put_varint(number));
        bytes.put(&self.entries);
        bytes
    }
}

/// A remaining life in whole milliseconds, rounded up.
pub(crate) fn life_of(left: Duration) -> u64 {
    u64::try_from(left.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_entry_costs_four_bytes_beside_its_key_and_value() {
        let mut writer = SegmentWriter::new(6);
        let part = |version, value| Part { version, stamp: version + 90, key: "k", value, life: None };
        writer.push(&part(7, Some(&b"v"[..])));
        let before = writer.len();
        writer.push(&part(8, Some(&b"w"[..])));
        assert_eq!(writer.len() - before, 4 + 2);
        writer.push(&part(9, None));
        let bytes = writer.finish(3, 9, 9);
        let segment = Segment::read(&bytes).expect("it was just written");
        assert_eq!((segment.floor, segment.from, segment.to, segment.until), (3, 6, 9, 9));
        let parts: Vec<_> = segment.parts().collect();
        assert_eq!(parts, [part(7, Some(b"v")), part(8, Some(b"w")), part(9, None)]);
    }

    proptest! {
        #[test]
        fn segments_survive_the_wire(
            from in 0_u64..1 << 40,
            entries in prop::collection::vec(
                (0_u64..1 << 30, 0_u64..1 << 62, "[a-z]{0,9}", prop::option::of(prop::collection::vec(any::<u8>(), 0..200)),
                 prop::option::of(any::<u64>())), 0..20),
        ) {
            let mut writer = SegmentWriter::new(from);
            let mut version = from;
            let parts: Vec<_> = entries.iter().map(|(step, stamp, key, value, life)| {
                version += step;
                let life = life.filter(|_| value.is_some());
                Part { version, stamp: *stamp, key, value: value.as_deref(), life }
            }).collect();
            parts.iter().for_each(|part| writer.push(part));
            let bytes = writer.finish(from, version + 1, version + 5);
            let segment = Segment::read(&bytes).expect("it was just written");
            prop_assert_eq!((segment.to, segment.until), (version + 1, version + 5));
            prop_assert_eq!(segment.parts().collect::<Vec<_>>(), parts);
        }

        #[test]
        fn no_bytes_make_a_segment_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            if let Ok(segment) = Segment::read(&bytes) {
                prop_assert!(segment.parts().all(|part| part.version <= segment.to));
            }
        }
    }
}
