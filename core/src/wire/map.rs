//! The messages and segments that replicate member maps (Scuttlebutt, van Renesse et al., LADIS 2008).

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::sizes::{MAP_VERSION_BYTES, PULL_BYTES};
use crate::base::id::NodeId;
use crate::base::limits::KEY_BYTES_MAX;

/// Lists the versions of some of the sender's map replicas. The receiver pulls the entries that it is
/// missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frontiers<'a> {
    bytes: &'a [u8],
}

/// The version that a replica of a member map has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MapVersion {
    /// The member that writes the map.
    pub owner: NodeId,
    /// The owner's epoch when it wrote the map.
    pub epoch: u64,
    /// The version of the map.
    pub version: u64,
    /// A fingerprint of the content at that version.
    pub sum: u64,
}

/// Requests the missing entries of some maps. The receiver responds with a segment of each map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pull<'a> {
    bytes: &'a [u8],
}

/// The version up to which the sender of a [`Pull`] has received one map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The member that writes the map.
    pub owner: NodeId,
    /// The owner's epoch when it wrote the map.
    pub epoch: u64,
    /// The sender's floor: the version up to which tombstones have been purged.
    pub floor: u64,
    /// The version up to which the sender has received the map.
    pub from: u64,
}

impl<'a> Frontiers<'a> {
    /// Wraps the map versions that [`MapVersion::put`] has written to `bytes`.
    #[must_use]
    pub const fn of(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// Iterates over the map versions.
    pub fn iter(self) -> impl Iterator<Item = MapVersion> + 'a {
        self.bytes.as_chunks::<MAP_VERSION_BYTES>().0.iter().map(|chunk| {
            let [owner, epoch, version, sum] = read_u64s(chunk);
            MapVersion { owner: NodeId(owner), epoch, version, sum }
        })
    }
}

impl MapVersion {
    /// Returns the response with which a member declines the handover of a map (rule D15). No replica has
    /// this value, because an empty map has the fingerprint 0.
    pub(crate) const fn declined(owner: NodeId) -> Self {
        Self { owner, epoch: 0, version: 0, sum: 1 }
    }

    /// Appends the encoded map version to `out`.
    pub fn put(&self, out: &mut Vec<u8>) {
        for field in [self.owner.0, self.epoch, self.version, self.sum] {
            out.put_u64(field);
        }
    }
}

impl<'a> Pull<'a> {
    /// Wraps the positions that [`Position::put`] has written to `bytes`.
    #[must_use]
    pub const fn of(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    /// Iterates over the positions.
    pub fn iter(self) -> impl Iterator<Item = Position> + 'a {
        self.bytes.as_chunks::<PULL_BYTES>().0.iter().map(|chunk| {
            let [owner, epoch, floor, from] = read_u64s(chunk);
            Position { owner: NodeId(owner), epoch, floor, from }
        })
    }
}

impl Position {
    /// The value of `from` that requests the withheld entries of a map (rule E17). `floor` is then the number
    /// of the last entry received. No map has this version.
    pub(crate) const WITHHELD: u64 = u64::MAX;
    /// The value of `from` that limits the preceding request (rule D3). `floor` is then the last version that
    /// its sender needs.
    const GAP_END: u64 = u64::MAX - 1;

    /// Returns the position that follows this one, so that the response ends at `version`.
    pub(crate) const fn with_gap_end(self, version: u64) -> Self {
        Self { floor: version, from: Self::GAP_END, ..self }
    }

    pub(crate) const fn is_gap_end(self) -> bool {
        self.from == Self::GAP_END
    }

    /// Returns the version at which the response to `request` may end, if this position states one.
    pub(crate) fn gap_end_of(self, request: Self) -> Option<u64> {
        (self == request.with_gap_end(self.floor) && self.floor > request.from).then_some(self.floor)
    }

    /// Appends the encoded position to `out`.
    pub fn put(&self, out: &mut Vec<u8>) {
        for field in [self.owner.0, self.epoch, self.floor, self.from] {
            out.put_u64(field);
        }
    }
}

fn read_u64s<const N: usize>(chunk: &[u8]) -> [u64; N] {
    let mut reader = Reader::new(chunk);
    core::array::from_fn(|_| reader.u64().expect("the length was checked when the message was decoded"))
}

/// Returns the rest of the body, which must be a list of entries of `len` bytes each.
fn read_list<'a>(mut body: Reader<'a>, len: usize) -> Result<&'a [u8], DecodeError> {
    let bytes = body.rest();
    if bytes.len().is_multiple_of(len) { Ok(bytes) } else { Err(DecodeError::Truncated) }
}

impl<'a> Body<'a> for Frontiers<'a> {
    fn decode(body: Reader<'a>) -> Result<Self, DecodeError> {
        read_list(body, MAP_VERSION_BYTES).map(Self::of)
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
        self.iter().try_for_each(|position| {
            write!(f, " {}:{} above {}", position.owner, position.epoch, position.from)
        })
    }
}

/// All entries of a member map between two versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment<'a> {
    /// The version up to which tombstones have been purged. The segment does not contain those tombstones.
    pub floor: u64,
    /// The exclusive lower bound of the entries' versions. 0 marks the start of the map.
    pub from: u64,
    /// The inclusive upper bound of the entries' versions.
    pub to: u64,
    /// The version of the source map. A replica is complete only once it has all segments up to this version.
    pub until: u64,
    entries: &'a [u8],
}

/// One entry of a [`Segment`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part<'a> {
    /// The map version at which the owner wrote the entry.
    pub version: u64,
    /// The Lamport timestamp of the write (rule D6).
    pub stamp: u64,
    /// The key.
    pub key: &'a str,
    /// The value; `None` if the key is deleted.
    pub value: Option<&'a [u8]>,
    /// The remaining TTL in milliseconds, or `None` if the value never expires (rule D5).
    pub life: Option<u64>,
}

impl<'a> Segment<'a> {
    /// The bytes that precede a segment of withheld entries (rule E17). They start neither a valid segment nor
    /// KV entries.
    pub(crate) const WITHHELD_PREFIX: [u8; 4] = [0, 0, 0, 1];

    /// Validates an encoded segment.
    ///
    /// # Errors
    /// Fails if the bytes are truncated, if the versions do not ascend within the segment's bounds, or if a
    /// key is too long or not UTF-8.
    pub fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let [floor, from, length, rest] = [(); 4].map(|()| reader.varint());
        let floor = floor?;
        let from = from?;
        let to = from.checked_add(length?).ok_or(DecodeError::Invalid("version"))?;
        let until = to.checked_add(rest?).ok_or(DecodeError::Invalid("version"))?;
        if to == from || floor > until || until > u64::MAX / 2 {
            return Err(DecodeError::Invalid("version"));
        }
        let segment = Self { floor, from, to, until, entries: reader.rest() };

        // Validate every entry now, so that `parts` cannot fail.
        let mut lookahead = EntryReader { reader: Reader::new(segment.entries), version: from, stamp: 0 };
        while lookahead.reader.remaining() > 0 {
            if lookahead.read()?.version > to {
                return Err(DecodeError::Invalid("version"));
            }
        }
        Ok(segment)
    }

    /// Iterates over the entries in version order.
    pub fn parts(self) -> impl Iterator<Item = Part<'a>> {
        let mut parts = EntryReader { reader: Reader::new(self.entries), version: self.from, stamp: 0 };
        core::iter::from_fn(move || if parts.reader.remaining() == 0 { None } else { parts.read().ok() })
    }
}

/// A decoder for the entries of a segment. Versions and timestamps are encoded as differences from the
/// previous entry.
struct EntryReader<'a> {
    reader: Reader<'a>,
    version: u64,
    stamp: u64,
}

/// The code that marks an entry as deleted. Any other code gives the length `len` of the entry's value:
/// `2 * len + 1` for a value with a TTL, and `2 * len + 2` for a value without one.
const DELETED_CODE: u64 = 0;

impl<'a> EntryReader<'a> {
    fn read(&mut self) -> Result<Part<'a>, DecodeError> {
        let reader = &mut self.reader;
        let version_delta = reader.varint()?;
        self.version = self.version.checked_add(version_delta).ok_or(DecodeError::Invalid("version"))?;
        // The difference is signed, because restored entries keep their timestamps.
        self.stamp = reader.delta_encoded(self.stamp)?;
        let len = usize::from(reader.u8()?);
        let key = core::str::from_utf8(reader.bytes(len)?).map_err(|_| DecodeError::Invalid("key"))?;

        let code = reader.varint()?;
        let mut value = None;
        let mut ttl_ms = None;
        if code != DELETED_CODE {
            let len = usize::try_from((code >> 1) - (1 - (code & 1))).map_err(|_| DecodeError::Truncated)?;
            value = Some(reader.bytes(len)?);
            ttl_ms = if code & 1 == 1 { Some(reader.varint()?) } else { None };
        }

        Ok(Part { version: self.version, stamp: self.stamp, key, value, life: ttl_ms })
    }
}

/// An incremental encoder for a segment.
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

    /// Returns the number of entry bytes written so far.
    pub(crate) const fn len(&self) -> usize {
        self.entries.len()
    }

    /// Removes all entries after the first `len` bytes. The caller must not push further entries, because the
    /// next entry would be delta-encoded against a removed entry.
    pub(crate) fn truncate(&mut self, len: usize) {
        self.entries.truncate(len);
    }

    /// Appends an entry, whose version must not be below the previous entry's version.
    pub fn push(&mut self, part: &Part<'_>) {
        debug_assert!(part.key.len() <= KEY_BYTES_MAX, "keys are checked when they are written");

        let out = &mut self.entries;
        out.put_varint(part.version - self.version);
        out.put_delta_encoded(self.stamp, part.stamp);
        self.version = part.version;
        self.stamp = part.stamp;
        out.put_u8(u8::try_from(part.key.len()).expect("a key has at most 255 bytes"));
        out.put(part.key.as_bytes());

        let Some(value) = part.value else { return out.put_varint(DELETED_CODE) };
        let len = value.len() as u64;
        match part.life {
            None => out.put_varint((len + 1) << 1),
            Some(_) => out.put_varint(len << 1 | 1),
        }
        out.put(value);
        if let Some(ttl_ms) = part.life {
            out.put_varint(ttl_ms);
        }
    }

    /// Returns the encoded segment, which ends at version `to`. `until` is the version of the source map.
    #[must_use]
    pub fn finish(self, floor: u64, to: u64, until: u64) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.entries.len() + 24);
        for field in [floor, self.from, to - self.from, until - to] {
            bytes.put_varint(field);
        }
        bytes.put(&self.entries);
        bytes
    }
}

/// Converts a remaining TTL to whole milliseconds, rounding up.
pub(crate) fn ttl_millis(remaining: Duration) -> u64 {
    u64::try_from(remaining.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn encoded_map_entry_has_four_bytes_of_overhead() {
        let mut writer = SegmentWriter::new(6);
        let part = |version, value| Part { version, stamp: version + 90, key: "k", value, life: None };
        writer.push(&part(7, Some(&b"v"[..])));

        let before = writer.len();
        writer.push(&part(8, Some(&b"w"[..])));
        assert_eq!(writer.len() - before, 4 + 2);

        writer.push(&part(9, None));
        let bytes = writer.finish(3, 9, 9);
        let segment = Segment::read(&bytes).expect("the encoding is valid");
        assert_eq!((segment.floor, segment.from, segment.to, segment.until), (3, 6, 9, 9));
        let parts: Vec<_> = segment.parts().collect();
        assert_eq!(parts, [part(7, Some(b"v")), part(8, Some(b"w")), part(9, None)]);
    }

    proptest! {
        #[test]
        fn segments_round_trip(
            from in 0_u64..1 << 40,
            entries in prop::collection::vec(
                (
                    0_u64..1 << 30,
                    0_u64..1 << 62,
                    "[a-z]{0,9}",
                    prop::option::of(prop::collection::vec(any::<u8>(), 0..200)),
                    prop::option::of(any::<u64>()),
                ),
                0..20,
            ),
        ) {
            let mut writer = SegmentWriter::new(from);
            let mut version = from;
            let parts: Vec<_> = entries.iter().map(|(version_delta, stamp, key, value, ttl_ms)| {
                version += version_delta;
                let ttl_ms = if value.is_some() { *ttl_ms } else { None };
                Part { version, stamp: *stamp, key, value: value.as_deref(), life: ttl_ms }
            }).collect();

            for part in &parts {
                writer.push(part);
            }
            let bytes = writer.finish(from, version + 1, version + 5);

            let segment = Segment::read(&bytes).expect("the encoding is valid");
            prop_assert_eq!((segment.to, segment.until), (version + 1, version + 5));
            prop_assert_eq!(segment.parts().collect::<Vec<_>>(), parts);
        }

        #[test]
        fn segment_decoder_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            if let Ok(segment) = Segment::read(&bytes) {
                prop_assert!(segment.parts().all(|part| part.version <= segment.to));
            }
        }
    }
}
