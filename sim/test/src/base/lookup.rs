//! A hash map without iteration, so that its internal order cannot affect a trace.

use core::hash::{BuildHasherDefault, Hash, Hasher};
use std::collections::HashMap;

use bruit_core::app::mixing::mix;

use super::hash::hash_bytes;

/// A hash map that offers look-up and insertion, and no iteration.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Lookup<K, V>(HashMap<K, V, BuildHasherDefault<WordHasher>>);

impl<K, V> Default for Lookup<K, V> {
    fn default() -> Self {
        Self(HashMap::default())
    }
}

impl<K: Eq + Hash, V> Lookup<K, V> {
    #[doc(hidden)]
    pub fn get(&self, key: &K) -> Option<&V> {
        self.0.get(key)
    }

    #[doc(hidden)]
    pub fn insert(&mut self, key: K, value: V) {
        self.0.insert(key, value);
    }

    /// Returns the value for `key`, after inserting `value` if the key is absent.
    pub(crate) fn entry(&mut self, key: K, value: V) -> &mut V {
        self.0.entry(key).or_insert(value)
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

/// The hasher of [`Lookup`], optimised for keys of a few machine words.
#[derive(Clone, Debug, Default)]
pub(crate) struct WordHasher(u64);

impl Hasher for WordHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 = mix(self.0, hash_bytes(bytes));
    }

    fn write_u32(&mut self, word: u32) {
        self.0 = mix(self.0, word.into());
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = mix(self.0, word);
    }
}
