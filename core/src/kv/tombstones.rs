//! Tombstone retention for deleted and expired keys (rule D10).
//!
//! ```text
//! earlier: lasting tombstones only ◄── latest: any tombstone ◄── a key is deleted or expires
//! ```
//!
//! Values that expire in large numbers, such as sessions, evict each other's tombstones but never that of a
//! delete. Two members that receive the same keys retain the same tombstones, in whatever order the keys
//! arrive.

use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::entry::Entry;
use crate::base::key::Key;
use crate::base::limits::KV_REMEMBERED_MAX;

/// Orders tombstones by the timestamp of the key's last write, then by key.
type SortKey = (u64, Key);

/// The retained tombstones.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Tombstones {
    /// The most keys of each kind.
    max: usize,
    /// Whether only the latest ones are kept, as by members of earlier versions.
    only_latest: bool,
    /// The latest ones, and whether each [lasts](Entry::lasts). Members of earlier versions have only these.
    latest: BTreeMap<SortKey, bool>,
    /// Earlier ones, which all last.
    earlier: BTreeSet<SortKey>,
    /// How many of both last.
    lasting: usize,
}

/// The result of [`Tombstones::balance`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Balance {
    /// The key is one of the earlier ones now, or is none of them any more.
    Moved(Key),
    /// The key must be forgotten.
    Excess(Key),
}

impl Default for Tombstones {
    fn default() -> Self {
        Self::new(KV_REMEMBERED_MAX)
    }
}

impl Tombstones {
    pub(super) const fn new(max: usize) -> Self {
        Self { max, only_latest: false, latest: BTreeMap::new(), earlier: BTreeSet::new(), lasting: 0 }
    }

    /// Keeps only the latest ones, as members of earlier versions.
    pub(super) const fn keep_only_latest(&mut self) {
        self.only_latest = true;
    }

    pub(super) fn len(&self) -> usize {
        self.latest.len() + self.earlier.len()
    }

    /// The keys, the one that was written last first.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.latest.keys().rev().chain(self.earlier.iter().rev()).map(|(_, key)| key)
    }

    /// The keys that members of earlier versions have forgotten.
    pub(super) fn earlier(&self) -> impl Iterator<Item = &Key> {
        self.earlier.iter().map(|(_, key)| key)
    }

    /// Whether a key without a value is one of [`earlier`](Self::earlier).
    pub(super) fn is_earlier(&self, key: &Key, entry: &Entry) -> bool {
        self.earlier.last().is_some_and(|(stamp, last)| (entry.stamp, key) <= (*stamp, last))
    }

    /// The stamp of the first write that is remembered, if there is no room for another delete.
    pub(super) fn first_of_full(&self) -> Option<u64> {
        let first = self.earlier.first().or_else(|| self.latest.keys().next());
        first.filter(|_| self.lasting >= self.max).map(|(stamp, _)| *stamp)
    }

    pub(super) fn insert(&mut self, key: &Key, entry: &Entry) {
        self.latest.insert((entry.stamp, key.clone()), entry.lasts());
        self.lasting += usize::from(entry.lasts());
    }

    pub(super) fn remove(&mut self, key: &Key, entry: &Entry) {
        let place = (entry.stamp, key.clone());
        if self.latest.remove(&place).is_some() || self.earlier.remove(&place) {
            self.lasting -= usize::from(entry.lasts());
        }
    }

    /// Brings one key to its place, and returns it; `None` if all are there.
    pub(super) fn balance(&mut self) -> Option<Balance> {
        if self.latest.len() > self.max {
            let (place, lasts) = self.latest.pop_first()?;
            let key = place.1.clone();
            if !lasts || self.only_latest {
                self.lasting -= usize::from(lasts);
                return Some(Balance::Excess(key));
            }
            self.earlier.insert(place);
            return Some(Balance::Moved(key));
        }
        if self.lasting > self.max {
            let (_, key) = self.earlier.pop_first()?;
            self.lasting -= 1;
            return Some(Balance::Excess(key));
        }
        if self.latest.len() == self.max {
            return None;
        }
        let place = self.earlier.pop_last()?;
        let key = place.1.clone();
        self.latest.insert(place, true);
        Some(Balance::Moved(key))
    }

    pub(super) fn check(&self) {
        assert!(self.latest.len() <= self.max, "not too much is remembered");
        let lasting = self.earlier.len() + self.latest.values().filter(|lasts| **lasts).count();
        assert_eq!(self.lasting, lasting, "what lasts is counted");
        assert!(lasting <= self.max, "not too many deletes are remembered");
        let (last, first) = (self.earlier.last(), self.latest.keys().next());
        assert!(last.is_none() || last < first, "the earlier ones are earlier");
    }
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
