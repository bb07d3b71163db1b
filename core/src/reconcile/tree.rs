//! The fingerprints of one table, and the answer to a range that differs.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::wire::{KeyRange, WAYS};

/// A part that has at most this many of our items is listed rather than divided.
pub(super) const LIST_MAX: usize = 8;
/// A [`Tree`] that reaches this many items starts to keep the sums of its ranges.
const SUMS_FROM: usize = 1_024;

/// The fingerprints of the items of a table. Ids are placed on a line of 64-bit positions, and the fingerprint of a range is the sum
/// of those of its items.
pub(crate) trait Fingerprints {
    /// The fingerprint of the whole line.
    fn root(&self) -> u64;

    /// The fingerprint of one item.
    fn leaf(&self, id: NodeId) -> Option<u64>;

    /// The items of a range, in the order of the line.
    fn items(&self, range: KeyRange) -> impl Iterator<Item = (NodeId, u64)>;

    /// The parts of a range.
    fn parts(&self, range: KeyRange) -> [Part; WAYS] {
        self.sum_parts(range)
    }

    /// Says that these items will be looked at next, which changes no result.
    fn read_ahead(&self, _ids: impl Iterator<Item = NodeId>) {}

    /// The parts of a range, from a walk over its items.
    fn sum_parts(&self, range: KeyRange) -> [Part; WAYS] {
        let mut parts = [Part::default(); WAYS];
        let shift = 60_u32.saturating_sub(4 * u32::from(range.depth()));
        for (id, fingerprint) in self.items(range) {
            let way = usize::try_from(position(id) >> shift & 0xf).expect("four bits");
            parts[way].fingerprint = parts[way].fingerprint.wrapping_add(fingerprint);
            parts[way].count += 1;
        }
        parts
    }

    /// Appends to `steps` the answers to a node whose range has the fingerprints `theirs` in its
    /// parts (rule B9).
    ///
    /// The items of a part are handed over unasked only if the other node has none there. Otherwise it may hold a newer
    /// version of one of them, and this node would never learn of it: a list is answered in both directions.
    fn compare(&self, range: KeyRange, theirs: &[u64; WAYS], steps: &mut Vec<Step>) {
        if range.depth() == KeyRange::DEPTH_MAX {
            steps.push(Step::List(range));
            return;
        }
        let mine = self.parts(range);
        for (way, (theirs, Part { fingerprint, count })) in (0..).zip(theirs.iter().zip(mine)) {
            let part = range.child(way);
            if *theirs == fingerprint {
                continue;
            }
            steps.push(if *theirs == 0 {
                Step::HandOver(part)
            } else if count <= LIST_MAX || part.depth() == KeyRange::DEPTH_MAX {
                Step::List(part)
            } else {
                Step::Divide(part)
            });
        }
    }

    /// Compares the items of a range with the other node's items `theirs`. Appends to `give` the items that the other
    /// node lacks or has differently, and to `want` those that this node lacks or has differently.
    fn differences(
        &self,
        range: KeyRange,
        theirs: &mut [(NodeId, u64)],
        give: &mut Vec<NodeId>,
        want: &mut Vec<NodeId>,
    ) {
        theirs.sort_unstable();
        give.extend(self.items(range).filter(|item| theirs.binary_search(item).is_err()).map(|(id, _)| id));
        let once = theirs.chunk_by(|one, other| one.0 == other.0).map(|same| same[0]);
        want.extend(once.filter(|(id, fp)| self.leaf(*id) != Some(*fp)).map(|(id, _)| id));
    }
}

/// One of the parts of a range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) fingerprint: u64,
    /// The number of items.
    pub(crate) count: usize,
}

impl Part {
    /// Replaces the fingerprint of one item. `None` stands for an absent item.
    fn replace(&mut self, before: Option<u64>, after: Option<u64>) {
        self.fingerprint =
            self.fingerprint.wrapping_sub(before.unwrap_or(0)).wrapping_add(after.unwrap_or(0));
        self.count = self.count + usize::from(after.is_some()) - usize::from(before.is_some());
    }

    fn sum(parts: &[Self]) -> Self {
        Self {
            fingerprint: parts.iter().map(|part| part.fingerprint).fold(0, u64::wrapping_add),
            count: parts.iter().map(|part| part.count).sum(),
        }
    }
}

/// The fingerprints of a table that has no order of its own for them.
///
/// Only the items, in the order of the line, and the root are stored; the root changes with each item. The fingerprint
/// of a range is summed when it is needed: that costs time in proportion to the range, and only while tables differ.
/// A large table also keeps the sums of its longest ranges, because every request of a joiner needs them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tree {
    items: BTreeMap<u64, u64>,
    root: u64,
    /// The sums of the 256 ranges of depth 2. Empty until the table has had [`SUMS_FROM`] items.
    sums: Vec<Part>,
}

/// The answer to a range that differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Send the fingerprints of the range's parts.
    Divide(KeyRange),
    /// Send the fingerprints of the range's items.
    List(KeyRange),
    /// Send the range's items.
    HandOver(KeyRange),
}

impl Step {
    pub(super) fn divided(&self) -> Option<KeyRange> {
        if let Self::Divide(range) = self { Some(*range) } else { None }
    }

    pub(super) fn listed(&self) -> Option<KeyRange> {
        if let Self::List(range) = self { Some(*range) } else { None }
    }

    pub(super) fn handed_over(&self) -> Option<KeyRange> {
        if let Self::HandOver(range) = self { Some(*range) } else { None }
    }
}

impl Tree {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) const fn root(&self) -> u64 {
        self.root
    }

    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    /// Sets the fingerprint of an item, or removes the item if there is none.
    pub(crate) fn set(&mut self, id: NodeId, fingerprint: Option<u64>) {
        let position = position(id);
        let before = match fingerprint {
            Some(fingerprint) => self.items.insert(position, fingerprint),
            None => self.items.remove(&position),
        };
        self.root = self.root.wrapping_sub(before.unwrap_or(0)).wrapping_add(fingerprint.unwrap_or(0));

        if let Some(sum) = self.sums.get_mut(sum_index(position)) {
            sum.replace(before, fingerprint);
        } else if self.items.len() >= SUMS_FROM {
            self.sums = (0..).take(WAYS).flat_map(|way| self.sum_parts(KeyRange::ROOT.child(way))).collect();
        }
    }
}

/// Returns the index of the range of depth 2 that contains a position.
fn sum_index(position: u64) -> usize {
    position.to_be_bytes()[0].into()
}

impl Fingerprints for Tree {
    fn root(&self) -> u64 {
        self.root
    }

    fn leaf(&self, id: NodeId) -> Option<u64> {
        self.items.get(&position(id)).copied()
    }

    fn items(&self, range: KeyRange) -> impl Iterator<Item = (NodeId, u64)> {
        let items = self.items.range(range.first()..=range.last());
        items.map(|(position, fingerprint)| (id_at(*position), *fingerprint))
    }

    fn parts(&self, range: KeyRange) -> [Part; WAYS] {
        if self.sums.is_empty() || range.depth() > 1 {
            return self.sum_parts(range);
        }

        let sums = &self.sums[sum_index(range.first())..=sum_index(range.last())];
        let width = sums.len() / WAYS;
        core::array::from_fn(|way| Part::sum(&sums[way * width..][..width]))
    }
}

/// The position of an id on the line: a fixed permutation (the finaliser of splitmix64), so that neighbouring ids lie
/// far apart and ranges of one length hold about the same number of items.
#[inline(always)]
pub(crate) const fn position(id: NodeId) -> u64 {
    let id = (id.0 ^ id.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let id = (id ^ id >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    id ^ id >> 31
}

/// The id at a position.
pub(crate) const fn id_at(position: u64) -> NodeId {
    let id = (position ^ position >> 31 ^ position >> 62).wrapping_mul(0x3196_42b2_d24d_8ec3);
    let id = (id ^ id >> 27 ^ id >> 54).wrapping_mul(0x96de_1b17_3f11_9089);
    NodeId(id ^ id >> 30 ^ id >> 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_tree_sums_its_longest_ranges_without_reading_an_item() {
        let mut tree = Tree::new();
        for id in 0..3 * SUMS_FROM as u64 {
            tree.set(NodeId(id), Some(u64::MAX - id));
            tree.set(NodeId(id / 2), (id % 3 == 1).then_some(id));
        }

        let without_items = Tree { items: BTreeMap::new(), ..tree.clone() };
        for range in (0..16).map(|way| KeyRange::ROOT.child(way)).chain([KeyRange::ROOT]) {
            assert_eq!(without_items.parts(range), tree.sum_parts(range));
        }
    }
}
