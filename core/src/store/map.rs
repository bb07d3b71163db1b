//! The map of one owner at one version: its entries, and the order in which they were written.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Bound;

use serde::{Deserialize, Serialize};

use super::entries::{Entries, Entry};
use crate::base::id::{NodeId, hash64};
use crate::base::key::Key;
use crate::base::time::Time;
use crate::wire::{Frontier, Part, Put as _, SegmentWriter, life_of};

/// One map. All copies at one version are equal, deleted keys included (rule D1).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Map {
    /// The epoch of the owner in which it was written.
    pub(super) epoch: u64,
    /// Rises by one with each write.
    pub(super) version: u64,
    /// Deleted keys up to this version are forgotten.
    pub(super) floor: u64,
    entries: Entries,
    /// The keys in their own order, and in that of the versions of their entries.
    keys: BTreeSet<Key>,
    order: BTreeSet<(u64, Key)>,
    /// The keys whose values end, by the time at which they do.
    ends: BTreeSet<(Time, Key)>,
    /// The sum of the fingerprints of all entries.
    sum: u64,
    bytes: usize,
    /// The number of deleted keys.
    deleted: usize,
}

impl Map {
    /// An empty map. The `secret` keys its hashes, so that an owner cannot choose keys that fall into one bucket.
    pub(super) fn new(epoch: u64, secret: u64) -> Self {
        let entries = Entries::new(secret);
        let (keys, order, ends) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        Self { epoch, version: 0, floor: 0, entries, keys, order, ends, sum: 0, bytes: 0, deleted: 0 }
    }

    /// An empty map of the same owner.
    pub(super) fn successor(&self, epoch: u64) -> Self {
        Self::new(epoch, self.entries.secret())
    }

    /// The number of bytes that count against the quota.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The fingerprint of the content.
    pub(super) const fn sum(&self) -> u64 {
        self.sum
    }

    /// The number of entries, deleted ones included.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn get(&self, key: &str) -> Option<&Entry> {
        self.find(key).map(|(_, entry)| entry)
    }

    /// The entry of a key, and the key as the map holds it.
    pub(super) fn find(&self, key: &str) -> Option<(&str, &Entry)> {
        self.entries.find(key).map(|(key, entry)| (key.as_str(), entry))
    }

    /// The entries whose keys begin with `prefix`, in the order of their keys, deleted ones included.
    pub(super) fn range(&self, prefix: &str) -> impl Iterator<Item = (&str, &Entry)> {
        let prefix = prefix.as_bytes();
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let keys = self.keys.range::<[u8], _>(from).take_while(move |key| key.as_bytes().starts_with(prefix));
        keys.filter_map(|key| self.entries.get(key).map(|entry| (key.as_str(), entry)))
    }

    /// Replaces the entry of a key, and returns the one before.
    pub(super) fn set(&mut self, key: Key, entry: Entry) -> Option<Entry> {
        let known = self.entries.find(key.as_str()).map(|(key, _)| Key::clone(key));
        let key = known.unwrap_or_else(|| {
            self.keys.insert(Key::clone(&key));
            if self.keys.len().is_power_of_two() {
                self.pack_order();
            }
            key
        });
        self.sum = self.sum.wrapping_add(entry.fingerprint(&key));
        self.bytes += entry.bytes(key.as_bytes());
        self.deleted += usize::from(entry.value.is_none());
        self.order.insert((entry.version, Key::clone(&key)));
        if entry.ends < Time::MAX && entry.value.is_some() {
            self.ends.insert((entry.ends, Key::clone(&key)));
        }
        let before = self.entries.insert(Key::clone(&key), entry)?;
        self.discount(&key, &before);
        Some(before)
    }

    /// Rebuilds the version index with full nodes. Appending versions leaves each node half empty.
    fn pack_order(&mut self) {
        self.order = core::mem::take(&mut self.order).into_iter().collect();
    }

    fn discount(&mut self, key: &Key, entry: &Entry) {
        self.sum = self.sum.wrapping_sub(entry.fingerprint(key));
        self.bytes -= entry.bytes(key.as_bytes());
        self.deleted -= usize::from(entry.value.is_none());
        // An entry that was replaced at the same version, or with the same end, keeps its place.
        let now = self.entries.get(key);
        if now.is_none_or(|now| now.version != entry.version) {
            self.order.remove(&(entry.version, Key::clone(key)));
        }
        if now.is_none_or(|now| now.ends != entry.ends || now.value.is_none()) {
            self.ends.remove(&(entry.ends, Key::clone(key)));
        }
    }

    /// The time at which the next value ends.
    pub(super) fn next_end(&self) -> Option<Time> {
        self.ends.first().map(|(at, _)| *at)
    }

    /// Returns the number of values with a TTL that have not expired.
    pub(super) fn expiring(&self) -> usize {
        self.ends.len()
    }

    /// Removes and returns a key whose value has ended. Its entry stays: the owner deletes it (rule D5).
    pub(super) fn pop_ended(&mut self, now: Time) -> Option<Key> {
        if self.next_end()? > now {
            return None;
        }
        self.ends.pop_first().map(|(_, key)| key)
    }

    /// Forgets the deleted keys up to the version `floor`.
    pub(super) fn raise_floor(&mut self, floor: u64) {
        if floor <= self.floor {
            return;
        }
        let old = self.order.iter().take_while(|(version, _)| *version <= floor);
        let is_deleted = |key: &Key| self.entries.get(key).is_some_and(|entry| entry.value.is_none());
        let deleted: Vec<Key> = old.filter(|(_, key)| is_deleted(key)).map(|(_, key)| key.clone()).collect();
        for key in deleted {
            if let Some(entry) = self.entries.remove(&key) {
                self.keys.remove(&key);
                self.discount(&key, &entry);
            }
        }
        self.floor = floor;
    }

    /// Whether a deleted key is kept.
    pub(super) const fn has_deleted(&self) -> bool {
        self.deleted > 0
    }

    /// Whether a deleted key up to this version is kept.
    pub(super) fn has_deleted_up_to(&self, version: u64) -> bool {
        let old = self.order.iter().take_while(|(at, _)| *at <= version);
        old.into_iter().any(|(_, key)| self.entries.get(key).is_some_and(|entry| entry.value.is_none()))
    }

    /// How far this copy is.
    pub(super) const fn frontier(&self, owner: NodeId) -> Frontier {
        Frontier { owner, epoch: self.epoch, version: self.version, sum: self.sum }
    }

    /// The fingerprint of the frontier, by which copies are compared.
    pub(super) fn fingerprint(&self, owner: NodeId) -> u64 {
        let mut bytes = Vec::with_capacity(40);
        self.frontier(owner).put(&mut bytes);
        bytes.put_u64(self.floor);
        hash64(&bytes)
    }

    /// Cuts the segment that follows the version `from`, of about `limit` bytes. The entries of one version stay together.
    pub(super) fn cut(&self, from: u64, limit: usize, now: Time) -> Vec<u8> {
        let mut writer = SegmentWriter::new(from);
        // The last version that is complete, and the bytes up to it.
        let (mut to, mut complete) = (from, None);
        for (version, key) in self.order.range((from + 1, "".into())..) {
            let Some(entry) = self.entries.get(key) else { continue };
            if *version != to && to > from {
                complete = Some((writer.len(), to));
            }
            to = *version;
            let life = (entry.ends < Time::MAX).then(|| life_of(entry.ends.since(now)));
            let value = entry.value.as_deref();
            let life = life.filter(|_| value.is_some());
            writer.push(&Part { version: to, stamp: entry.stamp, key: key.as_str(), value, life });
            if let Some((len, to)) = complete.filter(|_| writer.len() > limit) {
                writer.truncate(len);
                return writer.finish(self.floor, to, self.version);
            }
        }
        writer.finish(self.floor, self.version, self.version)
    }

    /// Moves the map to another epoch of its owner.
    pub(super) const fn use_epoch(&mut self, epoch: u64) {
        self.epoch = epoch;
    }

    /// Checks the invariants between the fields.
    pub(super) fn check(&self) {
        assert_eq!(self.entries.len(), self.order.len(), "each entry has its place in the order");
        let (mut sum, mut bytes, mut deleted) = (0_u64, 0, 0);
        assert_eq!(self.entries.len(), self.keys.len(), "each key is listed");
        assert!(self.keys.iter().all(|key| self.entries.get(key).is_some()), "each listed key has an entry");
        for (version, key) in &self.order {
            let entry = self.entries.get(key).filter(|entry| entry.version == *version);
            let entry = entry.unwrap_or_else(|| panic!("{key} has its place"));
            assert!(entry.version <= self.version, "no entry is ahead of its map");
            assert!(
                entry.value.is_some() || entry.version > self.floor,
                "what was deleted long ago is forgotten"
            );
            sum = sum.wrapping_add(entry.fingerprint(key));
            bytes += entry.bytes(key.as_bytes());
            deleted += usize::from(entry.value.is_none());
        }
        assert_eq!((sum, bytes), (self.sum, self.bytes), "the content is counted");
        assert_eq!(deleted, self.deleted, "and so are the deleted keys");
    }
}
