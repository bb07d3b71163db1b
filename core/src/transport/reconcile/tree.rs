//! The fingerprints of one table, and the response to a range that differs.

use alloc::vec::Vec;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::sorted::SortedMap;
use crate::wire::{KeyRange, SUB_RANGES};

/// If a differing range has at most this many local items, the response lists them instead of subdividing it.
pub(super) const LIST_MAX: usize = 8;
/// A [`Tree`] that reaches this many items starts to cache the fingerprints of its widest ranges.
const RANGE_CACHE_THRESHOLD: usize = 1_024;

/// The fingerprints of a table's items. Each id has a 64-bit position, and the fingerprint of a range of
/// positions is the sum of its items' fingerprints.
pub(crate) trait Fingerprints {
    /// Returns the fingerprint of the whole table.
    fn root(&self) -> u64;

    /// The fingerprint of one item.
    fn leaf(&self, id: NodeId) -> Option<u64>;

    /// Returns the items of a range, ordered by position.
    fn items(&self, range: KeyRange) -> impl Iterator<Item = (NodeId, u64)>;

    /// Returns the fingerprint and the item count of each sub-range of `range`.
    fn parts(&self, range: KeyRange) -> [Part; SUB_RANGES] {
        self.sum_parts(range)
    }

    /// Hints that these items will be read next. It does not affect any result.
    fn prefetch(&self, _ids: impl Iterator<Item = NodeId>) {}

    /// Computes the fingerprint and the item count of each sub-range by iterating over the items.
    fn sum_parts(&self, range: KeyRange) -> [Part; SUB_RANGES] {
        let mut parts = [Part::default(); SUB_RANGES];
        let shift = 60_u32.saturating_sub(4 * u32::from(range.depth()));
        for (id, fingerprint) in self.items(range) {
            let index = usize::try_from(position(id) >> shift & 0xf).expect("four bits fit in a usize");
            parts[index].fingerprint = parts[index].fingerprint.wrapping_add(fingerprint);
            parts[index].count += 1;
        }
        parts
    }

    /// Compares each sub-range with a peer's fingerprint, and appends the responses to `steps` (rule B9).
    ///
    /// Items are sent without a request only if the peer has none in the sub-range. Otherwise this node sends
    /// their fingerprints first, because the peer may have newer versions.
    fn compare(&self, range: KeyRange, remote: &[u64; SUB_RANGES], steps: &mut Vec<Step>) {
        if range.depth() == KeyRange::DEPTH_MAX {
            steps.push(Step::List(range));
            return;
        }

        let local = self.parts(range);
        for (index, (remote, Part { fingerprint, count })) in (0..).zip(remote.iter().zip(local)) {
            let part = range.child(index);
            if *remote == fingerprint {
                continue;
            }
            steps.push(if *remote == 0 {
                Step::HandOver(part)
            } else if count <= LIST_MAX || part.depth() == KeyRange::DEPTH_MAX {
                Step::List(part)
            } else {
                Step::Divide(part)
            });
        }
    }

    /// Compares the items of a range with a peer's items. Appends the ids to send to `to_send`, and the ids
    /// to request to `want`. An item that differs is appended to both.
    fn differences(
        &self,
        range: KeyRange,
        remote: &mut [(NodeId, u64)],
        to_send: &mut Vec<NodeId>,
        want: &mut Vec<NodeId>,
    ) {
        remote.sort_unstable();
        to_send
            .extend(self.items(range).filter(|item| remote.binary_search(item).is_err()).map(|(id, _)| id));
        let unique = remote.chunk_by(|one, other| one.0 == other.0).map(|same| same[0]);
        want.extend(unique.filter(|(id, fp)| self.leaf(*id) != Some(*fp)).map(|(id, _)| id));
    }
}

/// The fingerprint and the item count of one sub-range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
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

/// Stores the fingerprints for a table that does not keep them itself.
///
/// The tree stores the items by position, and updates the root incrementally. Range fingerprints are summed
/// on demand in linear time, which happens only while tables differ. A large table also caches the sums of
/// its widest ranges, because every request of a new member needs them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Tree {
    items: SortedMap<u64, u64>,
    root: u64,
    /// The cached fingerprints of the 256 ranges of depth 2. Empty until the table has had [`RANGE_CACHE_THRESHOLD`]
    /// items.
    sums: Vec<Part>,
}

/// The response to a range that differs.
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
        } else if self.items.len() >= RANGE_CACHE_THRESHOLD {
            self.sums = (0..)
                .take(SUB_RANGES)
                .flat_map(|index| self.sum_parts(KeyRange::ROOT.child(index)))
                .collect();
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

    fn parts(&self, range: KeyRange) -> [Part; SUB_RANGES] {
        if self.sums.is_empty() || range.depth() > 1 {
            return self.sum_parts(range);
        }

        let sums = &self.sums[sum_index(range.first())..=sum_index(range.last())];
        let width = sums.len() / SUB_RANGES;
        core::array::from_fn(|index| Part::sum(&sums[index * width..][..width]))
    }
}

/// The items of two trees that have no item in common.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Union<'a>(pub(super) &'a Tree, pub(super) &'a Tree);

impl Fingerprints for Union<'_> {
    fn root(&self) -> u64 {
        self.0.root.wrapping_add(self.1.root)
    }

    fn leaf(&self, id: NodeId) -> Option<u64> {
        self.0.leaf(id).or_else(|| self.1.leaf(id))
    }

    fn items(&self, range: KeyRange) -> impl Iterator<Item = (NodeId, u64)> {
        let (mut left, mut right) = (self.0.items(range).peekable(), self.1.items(range).peekable());
        core::iter::from_fn(move || {
            let next_right = right.peek().map(|(id, _)| position(*id));
            left.next_if(|(id, _)| next_right.is_none_or(|next| position(*id) < next))
                .or_else(|| right.next())
        })
    }

    fn parts(&self, range: KeyRange) -> [Part; SUB_RANGES] {
        let (left, right) = (self.0.parts(range), self.1.parts(range));
        core::array::from_fn(|index| Part::sum(&[left[index], right[index]]))
    }
}

/// Maps an id to its position with a fixed permutation (the finaliser of splitmix64), so that ranges of equal
/// width hold about the same number of items even if ids are consecutive.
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
    fn fingerprints_of_the_widest_ranges_are_cached_in_a_large_tree() {
        let mut tree = Tree::new();
        for id in 0..3 * RANGE_CACHE_THRESHOLD as u64 {
            tree.set(NodeId(id), Some(u64::MAX - id));
            tree.set(NodeId(id / 2), (id % 3 == 1).then_some(id));
        }

        let without_items = Tree { items: SortedMap::new(), ..tree.clone() };
        for range in (0..16).map(|index| KeyRange::ROOT.child(index)).chain([KeyRange::ROOT]) {
            assert_eq!(without_items.parts(range), tree.sum_parts(range));
        }
    }
}
