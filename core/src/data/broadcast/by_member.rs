//! A map from member ids to values, which caches the order of lookups.
//!
//! Handling a datagram looks up the same member many times, and consecutive messages go to the same members
//! in the same order. The map therefore finds the last entry, and its previous successor, without a search.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::Serialize;

use crate::base::id::NodeId;

/// A map keyed by member id.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct ByMember<T> {
    indices: BTreeMap<NodeId, usize>,
    entries: Vec<Entry<T>>,
    /// The index of the last entry that was looked up.
    #[serde(skip)]
    last_index: usize,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Entry<T> {
    id: NodeId,
    value: T,
    /// The index of the entry that was looked up after this one.
    #[serde(skip)]
    next: usize,
}

impl<T> Default for ByMember<T> {
    fn default() -> Self {
        Self { indices: BTreeMap::new(), entries: Vec::new(), last_index: 0 }
    }
}

impl<T> ByMember<T> {
    fn is_at(&self, index: usize, id: NodeId) -> bool {
        self.entries.get(index).is_some_and(|entry| entry.id == id)
    }

    #[inline(always)]
    fn seek(&mut self, id: NodeId) -> Option<usize> {
        if !self.is_at(self.last_index, id) {
            let next = self.entries.get(self.last_index).map_or(0, |entry| entry.next);
            self.last_index = if self.is_at(next, id) { next } else { self.search(id)? };
        }
        Some(self.last_index)
    }

    fn search(&mut self, id: NodeId) -> Option<usize> {
        let index = *self.indices.get(&id)?;
        if let Some(before) = self.entries.get_mut(self.last_index) {
            before.next = index;
        }
        Some(index)
    }

    pub(super) fn get(&self, id: NodeId) -> Option<&T> {
        let index = if self.is_at(self.last_index, id) { self.last_index } else { *self.indices.get(&id)? };
        self.entries.get(index).map(|entry| &entry.value)
    }

    pub(super) fn get_mut(&mut self, id: NodeId) -> Option<&mut T> {
        let index = self.seek(id)?;
        self.entries.get_mut(index).map(|entry| &mut entry.value)
    }

    /// Returns the value of a member, inserting the default if there is none.
    #[inline(always)]
    pub(super) fn get_or_default(&mut self, id: NodeId) -> &mut T
    where
        T: Default,
    {
        let index = self.seek(id).unwrap_or_else(|| self.insert(id, T::default()));
        &mut self.entries[index].value
    }

    fn insert(&mut self, id: NodeId, value: T) -> usize {
        let index = self.entries.len();
        self.indices.insert(id, index);
        self.entries.push(Entry { id, value, next: 0 });
        index
    }

    pub(super) fn remove(&mut self, id: NodeId) -> Option<T> {
        let index = self.indices.remove(&id)?;
        let removed = self.entries.swap_remove(index);
        if let Some(moved) = self.entries.get(index) {
            self.indices.insert(moved.id, index);
        }
        Some(removed.value)
    }

    /// Iterates over the entries in id order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (NodeId, &T)> {
        let entries = self.indices.values().filter_map(|index| self.entries.get(*index));
        entries.map(|entry| (entry.id, &entry.value))
    }

    /// Iterates mutably over the values in arbitrary order.
    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.entries.iter_mut().map(|entry| &mut entry.value)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn map_behaves_like_a_btree_map(steps in prop::collection::vec((1..9_u64, 0..4_u8), 0..200)) {
            let mut map = ByMember::<u32>::default();
            let mut model = BTreeMap::<NodeId, u32>::new();

            for (id, step) in steps {
                let id = NodeId(id);
                match step {
                    0 => prop_assert_eq!(map.remove(id), model.remove(&id)),
                    1 => prop_assert_eq!(map.get_mut(id), model.get_mut(&id)),
                    _ => {
                        *map.get_or_default(id) += 1;
                        *model.entry(id).or_default() += 1;
                    }
                }

                prop_assert!((1..9).map(NodeId).all(|id| map.get(id) == model.get(&id)));
                prop_assert!(map.iter().eq(model.iter().map(|(id, count)| (*id, count))));
            }
        }
    }
}
