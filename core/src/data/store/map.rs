//! The map of one owner at one version: its entries, and the order in which they were written.

use alloc::vec::Vec;
use core::ops::Bound;

use serde::Serialize;

use super::entries::{Entries, Entry, WITHHELD};
use crate::base::id::{NodeId, hash64};
use crate::base::key::Key;
use crate::base::sorted::SortedSet;
use crate::base::time::Time;
use crate::wire::{MapVersion, Part, Put as _, SegmentWriter};

/// One member map. All replicas at one version are equal, including their tombstones (rule D1),
/// except for withheld entries.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Map {
    /// The owner's epoch in which the map was written.
    pub(super) epoch: u64,
    /// Incremented by each write.
    pub(super) version: u64,
    /// Tombstones up to this version have been purged.
    pub(super) floor: u64,
    /// The epoch for which the owner's withheld entries were added.
    pub(super) withheld_epoch: Option<u64>,
    entries: Entries,
    /// The keys in key order, and in version order.
    keys: SortedSet<Key>,
    order: SortedSet<(u64, Key)>,
    /// The keys whose values have a TTL, ordered by expiry.
    expiries: SortedSet<(Time, Key)>,
    /// The sum of the fingerprints of all entries.
    sum: u64,
    bytes: usize,
    /// The number of tombstones.
    deleted: usize,
}

impl Map {
    /// Creates an empty map. `secret` keys the hash function, so that an owner cannot force collisions.
    pub(super) fn new(epoch: u64, secret: u64) -> Self {
        let entries = Entries::new(secret);
        let keys = SortedSet::new();
        let order = SortedSet::new();
        let expiries = SortedSet::new();
        Self {
            epoch,
            version: 0,
            floor: 0,
            withheld_epoch: None,
            entries,
            keys,
            order,
            expiries,
            sum: 0,
            bytes: 0,
            deleted: 0,
        }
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

    /// Returns the number of entries, including tombstones.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn get(&self, key: &str) -> Option<&Entry> {
        self.find(key).map(|(_, entry)| entry)
    }

    /// Returns the stored key and its entry.
    pub(super) fn find(&self, key: &str) -> Option<(&str, &Entry)> {
        self.entries.find(key).map(|(key, entry)| (key.as_str(), entry))
    }

    /// Returns the entries whose keys start with `prefix`, in key order, including tombstones.
    pub(super) fn range(&self, prefix: &str) -> impl Iterator<Item = (&str, &Entry)> {
        let prefix = prefix.as_bytes();
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let keys = self.keys.range::<[u8], _>(from).take_while(move |key| key.as_bytes().starts_with(prefix));
        keys.filter_map(|key| self.entries.get(key).map(|entry| (key.as_str(), entry)))
    }

    /// Replaces the entry of a key, and returns the previous entry.
    pub(super) fn set(&mut self, key: Key, entry: Entry) -> Option<Entry> {
        let known = self.entries.find(key.as_str()).map(|(key, _)| Key::clone(key));
        let key = known.unwrap_or_else(|| {
            self.keys.insert(Key::clone(&key));
            key
        });

        self.sum = self.sum.wrapping_add(entry.fingerprint(&key));
        self.bytes += entry.bytes(key.as_bytes());
        self.deleted += usize::from(entry.value.is_none());
        self.order.insert((entry.version, Key::clone(&key)));
        if entry.expires_at < Time::MAX && entry.value.is_some() {
            self.expiries.insert((entry.expires_at, Key::clone(&key)));
        }

        let before = self.entries.insert(Key::clone(&key), entry)?;
        self.remove_from_indices(&key, &before);
        Some(before)
    }

    fn remove_from_indices(&mut self, key: &Key, entry: &Entry) {
        self.sum = self.sum.wrapping_sub(entry.fingerprint(key));
        self.bytes -= entry.bytes(key.as_bytes());
        self.deleted -= usize::from(entry.value.is_none());

        // Keep an index entry if the key's new value has the same version or expiry, and so still needs it.
        let current = self.entries.get(key);
        if current.is_none_or(|current| current.version != entry.version) {
            self.order.remove(&(entry.version, Key::clone(key)));
        }
        if current.is_none_or(|current| current.expires_at != entry.expires_at || current.value.is_none()) {
            self.expiries.remove(&(entry.expires_at, Key::clone(key)));
        }
    }

    /// Returns the next expiry of a value.
    pub(super) fn next_expiry(&self) -> Option<Time> {
        self.expiries.first().map(|(at, _)| *at)
    }

    /// Returns the number of values with a TTL that have not expired.
    pub(super) fn expiring(&self) -> usize {
        self.expiries.len()
    }

    /// Returns the next key whose value has expired. Its entry stays until the owner deletes it (rule D5).
    pub(super) fn pop_expired(&mut self, now: Time) -> Option<Key> {
        if self.next_expiry()? > now {
            return None;
        }
        self.expiries.pop_first().map(|(_, key)| key)
    }

    /// Purges the tombstones up to the version `floor`.
    pub(super) fn raise_floor(&mut self, floor: u64) {
        if floor <= self.floor {
            return;
        }

        let old = self.order.iter().take_while(|(version, _)| *version <= floor);
        let is_deleted = |key: &Key| self.entries.get(key).is_some_and(|entry| entry.value.is_none());
        let deleted: Vec<Key> = old.filter(|(_, key)| is_deleted(key)).map(|(_, key)| key.clone()).collect();
        for key in deleted {
            self.remove(&key);
        }
        self.floor = floor;
    }

    /// Removes the entry of a key, without leaving a tombstone.
    pub(super) fn remove(&mut self, key: &Key) {
        if let Some(entry) = self.entries.remove(key) {
            self.keys.remove(key);
            self.remove_from_indices(key, &entry);
        }
    }

    /// Returns the entries in version order, including tombstones.
    pub(super) fn by_version(&self) -> impl Iterator<Item = (&Key, &Entry)> {
        self.order.iter().filter_map(|(_, key)| Some((key, self.entries.get(key)?)))
    }

    /// Removes the withheld entries, and returns their keys.
    pub(super) fn remove_withheld(&mut self) -> Vec<Key> {
        let withheld = self.by_version().take_while(|(_, entry)| entry.version == WITHHELD);
        let keys: Vec<Key> = withheld.map(|(key, _)| key.clone()).collect();
        for key in &keys {
            self.remove(key);
        }
        keys
    }

    /// Whether the map has a tombstone.
    pub(super) const fn has_tombstones(&self) -> bool {
        self.deleted > 0
    }

    /// Whether the map has a tombstone at or below this version.
    pub(super) fn has_tombstones_up_to(&self, version: u64) -> bool {
        let old = self.order.iter().take_while(|(at, _)| *at <= version);
        old.into_iter().any(|(_, key)| self.entries.get(key).is_some_and(|entry| entry.value.is_none()))
    }

    /// Returns the version and content hash of this replica.
    pub(super) const fn map_version(&self, owner: NodeId) -> MapVersion {
        MapVersion { owner, epoch: self.epoch, version: self.version, sum: self.sum }
    }

    /// Returns the fingerprint by which anti-entropy compares replicas.
    pub(super) fn fingerprint(&self, owner: NodeId) -> u64 {
        let mut bytes = Vec::with_capacity(40);
        self.map_version(owner).put(&mut bytes);
        bytes.put_u64(self.floor);
        hash64(&bytes)
    }

    /// Encodes the changes after version `from` as a segment of about `limit` bytes. A version is never
    /// split.
    pub(super) fn encode_segment(&self, from: u64, limit: usize, now: Time) -> Vec<u8> {
        self.encode_range(from, self.version, limit, now)
    }

    /// Like [`encode_segment`](Self::encode_segment), but ends at version `end` at the latest.
    pub(super) fn encode_range(&self, from: u64, end: u64, limit: usize, now: Time) -> Vec<u8> {
        let end = end.min(self.version);
        let mut writer = SegmentWriter::new(from);

        // `complete` marks the end of the last fully encoded version: its byte offset and its version number.
        let mut to = from;
        let mut complete = None;
        let changes = self.order.range((from + 1, "".into())..);
        for (version, key) in changes.take_while(|(version, _)| *version <= end) {
            let Some(entry) = self.entries.get(key) else { continue };
            if *version != to && to > from {
                complete = Some((writer.len(), to));
            }
            to = *version;
            writer.push(&entry.part(key, now));

            if writer.len() > limit
                && let Some((len, to)) = complete
            {
                writer.truncate(len);
                return writer.finish(self.floor, to, self.version);
            }
        }
        writer.finish(self.floor, end, self.version)
    }

    /// Copies the changes after version `from`, unless they take more than `bytes_max`.
    pub(super) fn copy_changes(&self, from: u64, bytes_max: usize) -> Option<Self> {
        let mut copy = Self { version: self.version, floor: self.floor, ..self.successor(self.epoch) };
        let changes = self
            .order
            .range((from + 1, "".into())..)
            .filter_map(|(_, key)| Some((key, self.entries.get(key)?)));
        changes
            .clone()
            .try_fold(bytes_max, |room, (key, entry)| room.checked_sub(entry.bytes(key.as_bytes())))?;

        for (key, entry) in changes {
            copy.set(key.clone(), entry.clone());
        }
        Some(copy)
    }

    /// Encodes all entries for the disk, including the withheld ones.
    pub(super) fn encode_all(&self, now: Time) -> Vec<u8> {
        let mut writer = SegmentWriter::new(0);
        for (key, entry) in self.by_version() {
            writer.push(&Part { version: entry.version.max(1), ..entry.part(key, now) });
        }

        let version = self.version.max(1);
        writer.finish(self.floor, version, version)
    }

    /// Moves the map to another epoch of its owner.
    pub(super) const fn use_epoch(&mut self, epoch: u64) {
        self.epoch = epoch;
    }

    /// Checks the invariants between the fields.
    pub(super) fn check(&self) {
        assert_eq!(self.entries.len(), self.order.len(), "each entry is in the version index");
        assert_eq!(self.entries.len(), self.keys.len(), "each key is listed");
        assert!(self.keys.iter().all(|key| self.entries.get(key).is_some()), "each listed key has an entry");

        let mut sum = 0_u64;
        let mut bytes = 0;
        let mut deleted = 0;
        for (version, key) in &self.order {
            let entry = self.entries.get(key).filter(|entry| entry.version == *version);
            let entry = entry.unwrap_or_else(|| panic!("{key} is indexed at its version"));
            assert!(entry.version <= self.version, "no entry is ahead of its map");
            assert!(
                entry.value.is_some() || entry.version > self.floor,
                "tombstones up to the floor are purged"
            );
            sum = sum.wrapping_add(entry.fingerprint(key));
            bytes += entry.bytes(key.as_bytes());
            deleted += usize::from(entry.value.is_none());
        }

        assert_eq!((sum, bytes), (self.sum, self.bytes), "the content is counted");
        assert_eq!(deleted, self.deleted, "the tombstones are counted");
    }
}
