//! Fingerprints of the table entries, for reconciliation (rule B4).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::Table;
use super::entry::Entry;
use super::head::Flags;
use super::rows::Rows;
use crate::base::id::{HASH_OF_NOTHING, MemberState, NodeId, hash64};
use crate::reconcile::{Fingerprints, Part, position};
use crate::wire::{KeyRange, RecordBuffer, WAYS};

/// The sum of the leaves in each range of the index, so that the first response to a mismatch needs no scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FingerprintSums {
    root: u64,
    parts: [Part; WAYS],
    /// The parts of each part, once the table has been large.
    finer: Vec<[Part; WAYS]>,
}

impl FingerprintSums {
    /// Replaces a leaf at this position.
    fn replace(&mut self, position: u64, before: Option<u64>, now: Option<u64>) {
        let change = now.unwrap_or(0).wrapping_sub(before.unwrap_or(0));
        let follow = |part: &mut Part| {
            part.fingerprint = part.fingerprint.wrapping_add(change);
            part.count = part.count + usize::from(now.is_some()) - usize::from(before.is_some());
        };
        self.root = self.root.wrapping_add(change);
        follow(&mut self.parts[way(position)]);
        if let Some(finer) = self.finer.get_mut(way(position)) {
            follow(&mut finer[way(position << 4)]);
        }
    }
}

/// The part of the whole line in which a position lies.
fn way(position: u64) -> usize {
    usize::try_from(position >> 60).expect("four bits")
}

impl Table {
    /// The fingerprint of all entries that are spread.
    pub(in crate::membership) const fn root(&self) -> u64 {
        self.sums.root
    }

    /// Gives an entry its fingerprint: its record, and the verdict of a tombstone that is still spread.
    pub(super) fn hash(&mut self, row: u32) {
        match fingerprint(self.entry(row)) {
            Some(fingerprint) => self.set_leaf(row, Some(fingerprint)),
            None => self.unlist(row),
        }
    }

    /// Gives an entry its fingerprint, whose record has this hash.
    pub(super) fn list(&mut self, row: u32, content: u64) {
        let entry = self.entry(row);
        if entry.is_live() { self.set_leaf(row, Some(content)) } else { self.hash(row) }
    }

    pub(super) fn unlist(&mut self, row: u32) {
        self.set_leaf(row, None);
    }

    fn set_leaf(&mut self, row: u32, leaf: Option<u64>) {
        let head = self.rows.head_mut(row);
        let before = head.has(Flags::HAS_LEAF).then_some(head.leaf);
        head.leaf = leaf.unwrap_or(0);
        head.set(Flags::HAS_LEAF, leaf.is_some());
        self.sums.replace(position(head.id), before, leaf);
    }

    /// Keeps the sums of the second depth, too, from now on.
    pub(super) fn refine_sums(&mut self) {
        if self.sums.finer.is_empty() {
            self.sums.finer = (0..).take(WAYS).map(|way| self.sum_parts(KeyRange::ROOT.child(way))).collect();
        }
    }

    pub(super) fn check_sums(&self) {
        let finer = alloc::vec![[Part::default(); WAYS]; self.sums.finer.len()];
        let mut sums = FingerprintSums { finer, ..FingerprintSums::default() };
        for entry in self.iter() {
            let (id, leaf) = (entry.id(), self.leaf(entry.id()));
            assert_eq!(leaf, fingerprint(entry), "{id} has its leaf");
            sums.replace(position(id), None, leaf);
        }
        assert_eq!(sums, self.sums, "the sums are those of the leaves");
    }
}

/// The leaf of an entry (rule B3).
fn fingerprint(entry: Entry<'_>) -> Option<u64> {
    if entry.is_held_back() {
        return None;
    }
    let mut buffer = RecordBuffer::new();
    let content = entry.record(&mut buffer).map_or(HASH_OF_NOTHING, |record| hash64(record.bytes()));
    if entry.is_live() {
        return Some(content);
    }
    let (id, incarnation) = (entry.id(), entry.incarnation());
    let mut verdict = [0; 29];
    verdict[..8].copy_from_slice(&id.0.to_le_bytes());
    verdict[8..16].copy_from_slice(&content.to_le_bytes());
    verdict[16..24].copy_from_slice(&incarnation.epoch.to_le_bytes());
    verdict[24..28].copy_from_slice(&incarnation.counter.to_le_bytes());
    verdict[28] = u8::from(entry.state() == MemberState::Left) | u8::from(entry.is_removed()) << 1;
    Some(hash64(&verdict))
}

#[inline]
fn leaf_at(rows: &Rows, row: u32) -> Option<(NodeId, u64)> {
    let head = rows.head(row);
    head.has(Flags::HAS_LEAF).then_some((head.id, head.leaf))
}

impl Fingerprints for Table {
    fn root(&self) -> u64 {
        self.root()
    }

    fn leaf(&self, id: NodeId) -> Option<u64> {
        leaf_at(&self.rows, self.find(id)?).map(|(_, leaf)| leaf)
    }

    fn items(&self, range: KeyRange) -> impl Iterator<Item = (NodeId, u64)> {
        let places = self.line.range(range.first(), range.last(), &self.rows);
        places.filter_map(|row| leaf_at(&self.rows, row))
    }

    fn parts(&self, range: KeyRange) -> [Part; WAYS] {
        match (range.depth(), self.sums.finer.get(way(range.first()))) {
            (0, _) => self.sums.parts,
            (1, Some(finer)) => *finer,
            _ => self.sum_parts(range),
        }
    }

    #[inline]
    fn read_ahead(&self, ids: impl Iterator<Item = NodeId>) {
        if self.is_large() {
            self.fetch(ids);
        }
    }
}
