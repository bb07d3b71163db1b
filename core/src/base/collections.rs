//! A hash map for look-ups only, and a slab. What is iterated often is kept in an ordered collection.

use core::hash::{BuildHasher, Hash, Hasher};

use alloc::vec::Vec;
use hashbrown::{Equivalent, HashMap, hash_map::Entry};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Fills a tree item by item. `collect` sorts first, and brings four kilobytes of code for that with each type of tree.
pub(crate) fn one_by_one<T, C: Default + Extend<T>>(items: impl Iterator<Item = T>) -> C {
    let mut tree = C::default();
    tree.extend(items);
    tree
}

/// A hash map that cannot be iterated, so that no decision can depend on its order.
///
/// The hasher is keyed from the node's seed. A replay therefore hashes alike, and a peer cannot choose ids that
/// fall into one bucket.
#[derive(Clone, Debug)]
pub(crate) struct Lookup<K, V> {
    map: HashMap<K, V, Keyed>,
}

impl<K: Eq + Hash, V> Lookup<K, V> {
    pub(crate) fn new(key: u64) -> Self {
        Self { map: HashMap::with_hasher(Keyed { key }) }
    }

    /// The number that keys the hashes.
    pub(crate) fn secret(&self) -> u64 {
        self.map.hasher().key
    }

    pub(crate) fn get<Q: Equivalent<K> + Hash + ?Sized>(&self, key: &Q) -> Option<&V> {
        self.map.get(key)
    }

    /// The key as the map holds it, and its value.
    pub(crate) fn find<Q: Equivalent<K> + Hash + ?Sized>(&self, key: &Q) -> Option<(&K, &V)> {
        self.map.get_key_value(key)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.map.get_mut(key)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.map.insert(key, value)
    }

    /// Adds what `make` returns, unless the key is there. Returns whether it was added.
    pub(crate) fn insert_with(&mut self, key: K, make: impl FnOnce() -> V) -> bool {
        let Entry::Vacant(place) = self.map.entry(key) else { return false };
        place.insert(make());
        true
    }

    /// Removes a key, and returns it as the map held it, with its value.
    pub(crate) fn take<Q: Equivalent<K> + Hash + ?Sized>(&mut self, key: &Q) -> Option<(K, V)> {
        self.map.remove_entry(key)
    }

    /// Removes and returns what is there, if `is_it`.
    pub(crate) fn remove_if(&mut self, key: K, is_it: impl Fn(&V) -> bool) -> Option<V> {
        match self.map.entry(key) {
            Entry::Occupied(place) if is_it(place.get()) => Some(place.remove()),
            Entry::Occupied(_) | Entry::Vacant(_) => None,
        }
    }

    /// Removes what `keeps` does not keep. It is asked in no order, so it must depend on the entry alone.
    pub(crate) fn retain(&mut self, keeps: impl Fn(&K) -> bool) {
        self.map.retain(|key, _| keeps(key));
    }

    pub(crate) fn len(&self) -> usize {
        self.map.len()
    }
}

impl<K: Ord, V> Lookup<K, V> {
    /// All entries in the order of their keys, which costs a sort.
    pub(crate) fn sorted(&self) -> Vec<(&K, &V)> {
        let mut sorted: Vec<(&K, &V)> = self.map.iter().collect();
        sorted.sort_unstable_by(|a, b| a.0.cmp(b.0));
        sorted
    }
}

/// Serialises the entries sorted by key, so that equal maps have equal bytes.
impl<K: Ord + Serialize, V: Serialize> Serialize for Lookup<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.map.hasher().key, self.sorted()).serialize(serializer)
    }
}

impl<'de, K: Eq + Hash + Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for Lookup<K, V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (key, entries) = <(u64, Vec<(K, V)>)>::deserialize(deserializer)?;
        let mut lookup = Self::new(key);
        lookup.map.extend(entries);
        Ok(lookup)
    }
}

/// Makes hashers that multiply each word with a secret key and fold the product: a few cycles for an id.
#[derive(Clone, Copy, Debug)]
struct Keyed {
    key: u64,
}

impl BuildHasher for Keyed {
    type Hasher = KeyedHasher;

    fn build_hasher(&self) -> KeyedHasher {
        KeyedHasher { key: self.key | 1, state: self.key.rotate_left(32) }
    }
}

#[derive(Debug)]
struct KeyedHasher {
    key: u64,
    state: u64,
}

impl Hasher for KeyedHasher {
    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks();
        words.iter().for_each(|word| self.write_u64(u64::from_le_bytes(*word)));
        if !rest.is_empty() {
            let mut word = [0; 8];
            word[..rest.len()].copy_from_slice(rest);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn write_u32(&mut self, word: u32) {
        self.write_u64(word.into());
    }

    #[expect(clippy::cast_possible_truncation, reason = "the two halves of the product are what is wanted")]
    fn write_u64(&mut self, word: u64) {
        let product = u128::from(self.state ^ word) * u128::from(self.key);
        self.state = (product as u64) ^ ((product >> 64) as u64);
    }

    fn finish(&self) -> u64 {
        self.state ^ self.state.rotate_left(23)
    }
}

/// Things in numbered places. The place of a thing that was removed is given to another one.
///
/// The places lie in pages, so that things need not be moved when there are more of them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Slab<T> {
    /// All pages but the last one are full.
    pages: Vec<Vec<Option<T>>>,
    vacant: Vec<u32>,
    len: usize,
}

/// The number of places in a page.
const PAGE: usize = 64;

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self { pages: Vec::new(), vacant: Vec::new(), len: 0 }
    }
}

impl<T> Slab<T> {
    pub(crate) fn insert(&mut self, thing: T) -> u32 {
        self.len += 1;
        if let Some(place) = self.vacant.pop() {
            self.pages[place as usize / PAGE][place as usize % PAGE] = Some(thing);
            return place;
        }
        if self.len % PAGE == 1 {
            // A few things take no whole page.
            self.pages.push(if self.len == 1 { Vec::new() } else { Vec::with_capacity(PAGE) });
        }
        let page = &mut self.pages[(self.len - 1) / PAGE];
        if page.len() >= PAGE / 2 && page.len() == page.capacity() {
            // Doubling would waste a tenth of the heap of `Config::small`.
            page.reserve_exact(PAGE / 4);
        }
        page.push(Some(thing));
        u32::try_from(self.len - 1).expect("fewer than 2³² things")
    }

    pub(crate) fn get(&self, place: u32) -> Option<&T> {
        self.pages.get(place as usize / PAGE)?.get(place as usize % PAGE)?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, place: u32) -> Option<&mut T> {
        self.pages.get_mut(place as usize / PAGE)?.get_mut(place as usize % PAGE)?.as_mut()
    }

    pub(crate) fn remove(&mut self, place: u32) -> Option<T> {
        let thing = self.pages.get_mut(place as usize / PAGE)?.get_mut(place as usize % PAGE)?.take()?;
        self.vacant.push(place);
        self.len -= 1;
        Some(thing)
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// All things in the order of their places.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        (0..).zip(self.pages.iter().flatten()).filter_map(|(place, thing)| Some((place, thing.as_ref()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slab_gives_vacant_places_away_before_it_makes_new_ones() {
        let mut slab = Slab::default();
        let places: Vec<u32> = (0..200).map(|thing| slab.insert(thing)).collect();
        assert!(places.iter().copied().eq(0..200));
        assert_eq!([70, 130, 70].map(|place| slab.remove(place)), [Some(70), Some(130), None]);
        assert_eq!((slab.len(), slab.get(70), slab.get(200)), (198, None, None));
        assert_eq!([1, 2, 3].map(|thing| slab.insert(thing)), [130, 70, 200]);
        assert_eq!((slab.len(), slab.iter().count(), slab.iter().last()), (201, 201, Some((200, &3))));
    }

    #[test]
    fn the_same_content_is_written_in_the_same_bytes() {
        let (mut one, mut two) = (Lookup::new(7), Lookup::new(7));
        for id in 0..100_u64 {
            one.insert(id, id);
            two.insert(99 - id, 99 - id);
        }
        let bytes = postcard::to_allocvec(&one).expect("plain data");
        assert_eq!(bytes, postcard::to_allocvec(&two).expect("plain data"));
        let back: Lookup<u64, u64> = postcard::from_bytes(&bytes).expect("just written");
        assert_eq!((back.len(), back.get(&42)), (100, Some(&42)));
    }
}
