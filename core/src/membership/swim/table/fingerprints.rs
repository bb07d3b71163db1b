//! Fingerprints of the table entries, for reconciliation (rule B4).

use alloc::vec::Vec;

use serde::Serialize;

use super::Table;
use super::entry::Entry;
use super::head::Flags;
use super::rows::Rows;
use crate::base::id::{EMPTY_HASH, MemberState, NodeId, hash64};
use crate::transport::reconcile::{Fingerprints, Part, position};
use crate::wire::{KeyRange, RecordBuffer, SUB_RANGES};

/// The sum of the entry fingerprints in each range of the index. With these sums, the first response to a
/// root hash mismatch needs no table scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct FingerprintSums {
    root: u64,
    parts: [Part; SUB_RANGES],
    /// The sums of each range's subranges. Empty until the table first becomes large.
    subparts: Vec<[Part; SUB_RANGES]>,
}

impl FingerprintSums {
    /// Updates the sums when the fingerprint at `position` changes from `before` to `after`.
    fn replace(&mut self, position: u64, before: Option<u64>, after: Option<u64>) {
        let change = after.unwrap_or(0).wrapping_sub(before.unwrap_or(0));
        let apply = |part: &mut Part| {
            part.fingerprint = part.fingerprint.wrapping_add(change);
            part.count = part.count + usize::from(after.is_some()) - usize::from(before.is_some());
        };

        self.root = self.root.wrapping_add(change);
        apply(&mut self.parts[child_index(position)]);
        if let Some(subparts) = self.subparts.get_mut(child_index(position)) {
            apply(&mut subparts[child_index(position << 4)]);
        }
    }
}

/// Returns the index of the top-level range that contains `position`.
fn child_index(position: u64) -> usize {
    usize::try_from(position >> 60).expect("four bits")
}

impl Table {
    /// Returns the root hash, which covers all entries except retired tombstones.
    pub(in crate::membership::swim) const fn root(&self) -> u64 {
        self.sums.root
    }

    /// Recomputes an entry's fingerprint from its record and, for a tombstone, its verdict.
    pub(super) fn update_fingerprint(&mut self, row: u32) {
        match fingerprint(self.entry(row)) {
            Some(fingerprint) => self.set_fingerprint(row, Some(fingerprint)),
            None => self.clear_fingerprint(row),
        }
    }

    /// Updates an entry's fingerprint, given the hash `content` of its record.
    pub(super) fn set_record_fingerprint(&mut self, row: u32, content: u64) {
        let entry = self.entry(row);
        if entry.is_live() { self.set_fingerprint(row, Some(content)) } else { self.update_fingerprint(row) }
    }

    pub(super) fn clear_fingerprint(&mut self, row: u32) {
        self.set_fingerprint(row, None);
    }

    fn set_fingerprint(&mut self, row: u32, leaf: Option<u64>) {
        let head = self.rows.head_mut(row);
        let before = head.has(Flags::HAS_FINGERPRINT).then_some(head.leaf);
        head.leaf = leaf.unwrap_or(0);
        head.set(Flags::HAS_FINGERPRINT, leaf.is_some());
        self.sums.replace(position(head.id), before, leaf);
    }

    /// Starts to maintain a fingerprint sum for each subrange, in addition to the sum for each top-level
    /// range.
    pub(super) fn enable_subrange_sums(&mut self) {
        if self.sums.subparts.is_empty() {
            self.sums.subparts = (0..)
                .take(SUB_RANGES)
                .map(|child_index| self.sum_parts(KeyRange::ROOT.child(child_index)))
                .collect();
        }
    }

    pub(super) fn check_sums(&self) {
        let subparts = alloc::vec![[Part::default(); SUB_RANGES]; self.sums.subparts.len()];
        let mut sums = FingerprintSums { subparts, ..FingerprintSums::default() };
        for entry in self.iter() {
            let id = entry.id();
            let leaf = self.leaf(entry.id());
            assert_eq!(leaf, fingerprint(entry), "{id} has its leaf");
            sums.replace(position(id), None, leaf);
        }
        assert_eq!(sums, self.sums, "the sums are those of the leaves");
    }
}

/// Computes an entry's fingerprint. A retired tombstone has none (rule B3).
fn fingerprint(entry: Entry<'_>) -> Option<u64> {
    if entry.is_retired_tombstone() {
        return None;
    }

    let mut buffer = RecordBuffer::new();
    let content = entry.record(&mut buffer).map_or(EMPTY_HASH, |record| hash64(record.bytes()));
    if entry.is_live() {
        return Some(content);
    }

    let id = entry.id();
    let incarnation = entry.incarnation();
    let mut verdict = [0; 29];
    verdict[..8].copy_from_slice(&id.0.to_le_bytes());
    verdict[8..16].copy_from_slice(&content.to_le_bytes());
    verdict[16..24].copy_from_slice(&incarnation.epoch.to_le_bytes());
    verdict[24..28].copy_from_slice(&incarnation.counter.to_le_bytes());
    verdict[28] = u8::from(entry.state() == MemberState::Left) | u8::from(entry.is_removed()) << 1;
    Some(hash64(&verdict))
}

#[inline]
fn fingerprint_at(rows: &Rows, row: u32) -> Option<(NodeId, u64)> {
    let head = rows.head(row);
    head.has(Flags::HAS_FINGERPRINT).then_some((head.id, head.leaf))
}

impl Fingerprints for Table {
    fn root(&self) -> u64 {
        self.root()
    }

    fn leaf(&self, id: NodeId) -> Option<u64> {
        fingerprint_at(&self.rows, self.find(id)?).map(|(_, leaf)| leaf)
    }

    fn items(&self, range: KeyRange) -> impl Iterator<Item = (NodeId, u64)> {
        let rows = self.by_position.range(range.first(), range.last(), &self.rows);
        rows.filter_map(|row| fingerprint_at(&self.rows, row))
    }

    fn parts(&self, range: KeyRange) -> [Part; SUB_RANGES] {
        match (range.depth(), self.sums.subparts.get(child_index(range.first()))) {
            (0, _) => self.sums.parts,
            (1, Some(subparts)) => *subparts,
            _ => self.sum_parts(range),
        }
    }

    #[inline]
    fn prefetch(&self, ids: impl Iterator<Item = NodeId>) {
        if self.is_large() {
            self.fetch(ids);
        }
    }
}
