//! The place of one key in a map.

use super::iter::Position;
use super::map::SortedMap;

impl<K: Ord, V> SortedMap<K, V> {
    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.search(&key) {
            Ok(position) => Entry::Occupied(OccupiedEntry { map: self, position }),
            Err(position) => Entry::Vacant(VacantEntry { map: self, position, key }),
        }
    }

    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        if self.is_empty() { None } else { Some(OccupiedEntry { map: self, position: (0, 0) }) }
    }
}

#[derive(Debug)]
pub enum Entry<'a, K, V> {
    Occupied(OccupiedEntry<'a, K, V>),
    Vacant(VacantEntry<'a, K, V>),
}

impl<'a, K, V> Entry<'a, K, V> {
    pub fn or_insert(self, value: V) -> &'a mut V {
        match self {
            Self::Occupied(entry) => entry.into_mut(),
            Self::Vacant(entry) => entry.insert(value),
        }
    }

    pub fn or_insert_with(self, new: impl FnOnce() -> V) -> &'a mut V {
        match self {
            Self::Occupied(entry) => entry.into_mut(),
            Self::Vacant(entry) => entry.insert(new()),
        }
    }

    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }

    pub fn and_modify(mut self, modify: impl FnOnce(&mut V)) -> Self {
        if let Self::Occupied(entry) = &mut self {
            modify(entry.get_mut());
        }
        self
    }
}

#[derive(Debug)]
pub struct OccupiedEntry<'a, K, V> {
    pub(super) map: &'a mut SortedMap<K, V>,
    pub(super) position: Position,
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    pub fn key(&self) -> &K {
        &self.map.chunks[self.position.0][self.position.1].0
    }

    pub fn get(&self) -> &V {
        &self.map.chunks[self.position.0][self.position.1].1
    }

    pub fn get_mut(&mut self) -> &mut V {
        self.map.at_mut(self.position)
    }

    pub fn into_mut(self) -> &'a mut V {
        self.map.at_mut(self.position)
    }

    pub fn remove_entry(self) -> (K, V) {
        self.map.remove_at(self.position)
    }

    pub fn remove(self) -> V {
        self.remove_entry().1
    }
}

#[derive(Debug)]
pub struct VacantEntry<'a, K, V> {
    pub(super) map: &'a mut SortedMap<K, V>,
    pub(super) position: Position,
    pub(super) key: K,
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    pub fn insert(self, value: V) -> &'a mut V {
        let position = self.map.insert_at(self.position, self.key, value);
        self.map.at_mut(position)
    }
}
