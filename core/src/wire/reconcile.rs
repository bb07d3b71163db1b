//! The reconciliation messages, and the key ranges that they refer to (rule B9).

use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::sizes::{COMPARE_RANGE_BYTES, ITEM_BYTES, RANGE_BYTES, SUB_RANGES};
use crate::base::id::NodeId;

/// The bits of a prefix that select one of the sixteen sub-ranges.
const BITS_PER_LEVEL: u8 = 4;

/// The values of a message's credit that have a meaning of their own in the KV store's initial sync (rules D12 and
/// D18). No configuration grants them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub(crate) enum SyncCredit {
    /// Marks the summary of a synced member. No item fits into this credit, so the exchange ends there.
    Synced = 0,
    /// Marks the summary of a member that is still syncing.
    Syncing = 1,
    /// No description fits into this credit, so the receiver responds only with its summary.
    Summary = 2,
    /// Marks a comparison whose fingerprints only select a response.
    Describe = u32::MAX,
}

impl SyncCredit {
    pub(crate) fn of(credit: u32) -> Option<Self> {
        [Self::Synced, Self::Syncing, Self::Summary, Self::Describe]
            .into_iter()
            .find(|it| *it as u32 == credit)
    }
}

/// A range of the key space: all positions that start with the first `4 · depth` bits of `prefix`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyRange {
    prefix: u32,
    depth: u8,
}

impl KeyRange {
    /// The whole key space.
    pub const ROOT: Self = Self { prefix: 0, depth: 0 };

    /// The maximum depth. A range at this depth is not subdivided.
    pub(crate) const DEPTH_MAX: u8 = 8;

    /// Creates a range. Returns `None` if `depth` is too large, or if `prefix` has bits set beyond that
    /// depth.
    #[must_use]
    pub const fn new(prefix: u32, depth: u8) -> Option<Self> {
        if depth > Self::DEPTH_MAX || (depth < Self::DEPTH_MAX && prefix << (BITS_PER_LEVEL * depth) != 0) {
            return None;
        }
        Some(Self { prefix, depth })
    }

    pub(crate) const fn depth(self) -> u8 {
        self.depth
    }

    /// Returns the position of the prefix bits that select a sub-range of a range at this depth.
    const fn child_shift(depth: u8) -> u8 {
        BITS_PER_LEVEL * (Self::DEPTH_MAX - 1 - depth)
    }

    /// Returns one of the sixteen sub-ranges. The depth must be below `DEPTH_MAX`.
    pub(crate) fn child(self, index: u32) -> Self {
        Self { prefix: self.prefix | index << Self::child_shift(self.depth), depth: self.depth + 1 }
    }

    /// Returns the range of which this one is a sub-range, and its index there. The root has no parent.
    pub(crate) fn parent(self) -> Option<(Self, usize)> {
        let depth = self.depth.checked_sub(1)?;
        let shift = Self::child_shift(depth);
        let index = self.prefix >> shift & 0xf;
        Some((Self { prefix: self.prefix ^ index << shift, depth }, index as usize))
    }

    /// Returns the narrowest range that contains a position.
    pub(crate) const fn leaf(position: u64) -> Self {
        Self { prefix: (position >> 32) as u32, depth: Self::DEPTH_MAX }
    }

    /// Returns the first position in the range.
    pub(crate) const fn first(self) -> u64 {
        (self.prefix as u64) << 32
    }

    /// Returns the last position in the range.
    pub(crate) const fn last(self) -> u64 {
        self.first() | if self.depth == 0 { u64::MAX } else { u64::MAX >> (BITS_PER_LEVEL * self.depth) }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let prefix = reader.u32()?;
        Self::new(prefix, reader.u8()?).ok_or(DecodeError::Invalid("range"))
    }

    fn put(self, out: &mut Vec<u8>) {
        out.put_u32(self.prefix);
        out.put_u8(self.depth);
    }
}

/// Carries the fingerprints of the sub-ranges of some ranges. For each sub-range that differs, the receiver
/// responds with:
///
/// - its items after a [`Delta`], if the sender has no items there;
/// - an [`Items`] list, if the receiver has few items there;
/// - otherwise, a deeper [`Compare`].
///
/// The response is limited by `credit`, and by `CREDIT_MAX` per interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compare<'a> {
    /// The table: 0 members, 1 map versions, 2 high-water marks, 3 the KV store, 4 the KV store including
    /// recent changes.
    pub table: u8,
    /// The maximum bytes of items that the sender accepts in response.
    pub credit: u32,
    bytes: &'a [u8],
}

/// Lists the sender's items in some ranges. After a [`Delta`], the receiver sends its items that are unlisted
/// or differ. The receiver requests its own missing items with a [`Want`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Items<'a> {
    /// The table, numbered as in [`Compare::table`]. With 5 and 6, the message has the timestamps of
    /// differing items of the tables 3 and 4.
    pub table: u8,
    /// The maximum bytes of items that the sender accepts in response.
    pub credit: u32,
    bytes: &'a [u8],
}

/// Requests items by id. The receiver sends them after a [`Delta`], up to the credit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Want<'a> {
    /// The table, numbered as in [`Compare::table`].
    pub table: u8,
    /// The maximum bytes of items that the sender accepts in response.
    pub credit: u32,
    bytes: &'a [u8],
}

/// Marks the following items in the datagram as a reconciliation response. The receiver applies them without
/// gossiping them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delta {
    /// The table, numbered as in [`Compare::table`].
    pub table: u8,
}

impl<'a> Compare<'a> {
    /// Wraps the ranges that [`put_compare_range`] has written to `bytes`.
    pub(crate) const fn of(table: u8, credit: u32, bytes: &'a [u8]) -> Self {
        Self { table, credit, bytes }
    }

    /// If this message's first range is the whole key space, returns the fingerprints of its sub-ranges.
    pub(crate) fn parts(self) -> Option<[u64; SUB_RANGES]> {
        self.ranges().next().filter(|(range, _)| *range == KeyRange::ROOT).map(|(_, parts)| parts)
    }

    /// Iterates over the ranges, each with the fingerprints of its sub-ranges.
    pub fn ranges(self) -> impl Iterator<Item = (KeyRange, [u64; SUB_RANGES])> + 'a {
        self.bytes.as_chunks::<COMPARE_RANGE_BYTES>().0.iter().map(|chunk| {
            let mut reader = Reader::new(chunk);
            let range = KeyRange::read(&mut reader).expect(VALIDATED);
            (range, core::array::from_fn(|_| reader.u64().expect(VALIDATED)))
        })
    }
}

/// One range of an [`Items`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeItems<'a> {
    /// The range that contains the items.
    pub range: KeyRange,
    bytes: &'a [u8],
}

impl<'a> RangeItems<'a> {
    /// Iterates over the id and fingerprint of each of the sender's items in the range.
    pub fn iter(self) -> impl Iterator<Item = (NodeId, u64)> + 'a {
        self.bytes.as_chunks::<ITEM_BYTES>().0.iter().map(|chunk| {
            let mut reader = Reader::new(chunk);
            (reader.id().expect(VALIDATED), reader.u64().expect(VALIDATED))
        })
    }

    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let range = KeyRange::read(reader)?;
        let count = usize::from(reader.u8()?);
        Ok(Self { range, bytes: reader.bytes(count * ITEM_BYTES)? })
    }
}

impl<'a> Items<'a> {
    /// Wraps the ranges that [`put_items_range`] has written to `bytes`.
    pub(crate) const fn of(table: u8, credit: u32, bytes: &'a [u8]) -> Self {
        Self { table, credit, bytes }
    }

    /// Iterates over the ranges with their items.
    pub fn ranges(self) -> impl Iterator<Item = RangeItems<'a>> {
        let mut reader = Reader::new(self.bytes);
        core::iter::from_fn(
            move || {
                if reader.remaining() == 0 { None } else { RangeItems::read(&mut reader).ok() }
            },
        )
    }
}

impl<'a> Want<'a> {
    /// Wraps a list of encoded ids, eight bytes each.
    pub(crate) const fn of(table: u8, credit: u32, bytes: &'a [u8]) -> Self {
        Self { table, credit, bytes }
    }

    /// Iterates over the ids of the requested items.
    pub fn ids(self) -> impl Iterator<Item = NodeId> + 'a {
        self.bytes.as_chunks::<8>().0.iter().map(|chunk| Reader::new(chunk).id().expect(VALIDATED))
    }
}

const VALIDATED: &str = "the length was checked when the message was decoded";

/// Appends one range of a [`Compare`], with the fingerprints of its sub-ranges.
pub(crate) fn put_compare_range(out: &mut Vec<u8>, range: KeyRange, parts: &[u64; SUB_RANGES]) {
    range.put(out);
    for fingerprint in parts {
        out.put_u64(*fingerprint);
    }
}

/// Appends one range of an [`Items`] message, with at most 255 items.
pub(crate) fn put_items_range(out: &mut Vec<u8>, range: KeyRange, items: &[(NodeId, u64)]) {
    range.put(out);
    out.put_u8(u8::try_from(items.len()).expect("a listed range has at most 255 items"));
    for (id, fingerprint) in items {
        out.put_id(*id);
        out.put_u64(*fingerprint);
    }
}

fn put_list(out: &mut Vec<u8>, table: u8, credit: u32, bytes: &[u8]) {
    out.put_u8(table);
    out.put_u32(credit);
    out.put(bytes);
}

impl<'a> Body<'a> for Compare<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let table = body.u8()?;
        let credit = body.u32()?;

        let mut lookahead = body;
        while lookahead.remaining() > 0 {
            KeyRange::read(&mut lookahead)?;
            lookahead.bytes(COMPARE_RANGE_BYTES - RANGE_BYTES)?;
        }
        Ok(Self { table, credit, bytes: body.rest() })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_list(out, self.table, self.credit, self.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {} ranges", self.ranges().count())
    }
}

impl<'a> Body<'a> for Items<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let table = body.u8()?;
        let credit = body.u32()?;

        let mut lookahead = body;
        while lookahead.remaining() > 0 {
            RangeItems::read(&mut lookahead)?;
        }
        Ok(Self { table, credit, bytes: body.rest() })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_list(out, self.table, self.credit, self.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}", self.ranges().flat_map(RangeItems::iter).count())
    }
}

impl<'a> Body<'a> for Want<'a> {
    fn decode(mut body: Reader<'a>) -> Result<Self, DecodeError> {
        let table = body.u8()?;
        let credit = body.u32()?;
        let bytes = body.rest();

        if bytes.len().is_multiple_of(8) {
            Ok(Self { table, credit, bytes })
        } else {
            Err(DecodeError::Truncated)
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        put_list(out, self.table, self.credit, self.bytes);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}", self.ids().count())
    }
}

impl Body<'_> for Delta {
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { table: body.u8()? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(self.table);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}", self.table)
    }
}
