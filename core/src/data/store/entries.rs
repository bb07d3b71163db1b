//! The entries of a map by their keys.

use alloc::boxed::Box;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::hash::{Hash, Hasher};
use core::time::Duration;

use hashbrown::Equivalent;
use serde::Serialize;

use crate::api::write::Write;
use crate::base::collections::Lookup;
use crate::base::id::hash64;
use crate::base::key::{ENTRY_BYTES, Key, KeyRef};
use crate::base::time::Time;
use crate::wire::{Part, ttl_millis};

/// The version of a withheld entry (rule E17). No segment of a map's versions contains it.
pub(super) const WITHHELD: u64 = 0;

/// The latest write of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Entry {
    /// The version of the map at which it was written, or [`WITHHELD`].
    pub(super) version: u64,
    /// The Lamport timestamp of the write (rule D6).
    pub(super) stamp: u64,
    /// `None` if the key is deleted.
    pub(super) value: Option<Box<[u8]>>,
    /// The expiry of the value, or `Time::MAX` if it has no TTL.
    pub(super) expires_at: Time,
}

const YEAR: Duration = Duration::from_secs(365 * 86_400);
/// Messages and entries mark a transient value by this lifetime. No process runs for long enough to bring that down
/// to `TTL_MAX`, to which every real TTL is cut.
const TRANSIENT_LIFE: Duration = YEAR.saturating_mul(100);
const TTL_MAX: Duration = YEAR.saturating_mul(50);

/// Returns when the value of a write expires.
pub(super) fn expiry_of(write: &Write, now: Time) -> Time {
    let life = if write.is_transient { Some(TRANSIENT_LIFE) } else { write.ttl.map(|ttl| ttl.min(TTL_MAX)) };
    life.map_or(Time::MAX, |life| now + life)
}

/// Returns whether a remaining lifetime marks a transient value.
pub(super) fn is_transient(life: Duration) -> bool {
    life > TTL_MAX + YEAR
}

impl Entry {
    pub(super) fn is_transient(&self, now: Time) -> bool {
        self.expires_at < Time::MAX && is_transient(self.expires_at.since(now))
    }

    /// Returns the value, unless it is deleted or has expired (rule D5).
    pub(super) fn live(&self, now: Time) -> Option<&[u8]> {
        if self.expires_at > now { self.value.as_deref() } else { None }
    }

    /// Whether a restart would restore this entry from the disk (rule D5).
    pub(super) fn is_restorable(&self) -> bool {
        self.value.is_some() && self.expires_at == Time::MAX
    }

    /// Converts this entry to its form on the wire and on disk.
    pub(super) fn part<'a>(&'a self, key: &'a Key, now: Time) -> Part<'a> {
        let value = self.value.as_deref();
        let has_ttl = value.is_some() && self.expires_at < Time::MAX;
        let life = has_ttl.then(|| ttl_millis(self.expires_at.since(now)));
        Part { version: self.version, stamp: self.stamp, key: key.as_str(), value, life }
    }

    pub(super) fn bytes(&self, key: &[u8]) -> usize {
        ENTRY_BYTES + key.len() + self.value.as_ref().map_or(0, |value| value.len())
    }

    /// Returns the entry's share of the map's checksum. Only some replicas have a withheld entry, so it has
    /// none.
    pub(super) fn fingerprint(&self, key: &Key) -> u64 {
        if self.version == WITHHELD {
            return 0;
        }

        let value = self.value.as_deref().map_or(0, hash64);
        let words = [self.version, self.stamp, hash64(key.as_bytes()), value, self.value.is_some().into()];
        let mut bytes = [0; 40];
        for (chunk, word) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(words) {
            *chunk = word.to_le_bytes();
        }
        hash64(&bytes)
    }
}

/// A hash table of entries.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Entries(Lookup<Slot, ()>);

/// An entry with its key. Together they fill one cache line, so that a lookup has a single cache miss.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
#[repr(align(64))]
struct Slot {
    key: Key,
    entry: Entry,
}

const _: () = assert!(size_of::<Slot>() == 64, "an entry is one cache line");

impl Entries {
    /// Creates an empty table whose hash function is keyed with `secret`.
    pub(super) fn new(secret: u64) -> Self {
        Self(Lookup::new(secret))
    }

    pub(super) fn secret(&self) -> u64 {
        self.0.secret()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn get(&self, key: &Key) -> Option<&Entry> {
        self.0.find(key).map(|(slot, ())| &slot.entry)
    }

    /// Returns the stored key and its entry.
    pub(super) fn find(&self, key: &str) -> Option<(&Key, &Entry)> {
        self.0.find(&KeyRef::from(key)).map(|(slot, ())| (&slot.key, &slot.entry))
    }

    /// Replaces the entry of a key, and returns the previous entry.
    pub(super) fn insert(&mut self, key: Key, entry: Entry) -> Option<Entry> {
        let before = self.remove(&key);
        self.0.insert(Slot { key, entry }, ());
        before
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<Entry> {
        self.0.take(key).map(|(slot, ())| slot.entry)
    }
}

impl Borrow<Key> for Slot {
    fn borrow(&self) -> &Key {
        &self.key
    }
}

impl Equivalent<Slot> for KeyRef<'_> {
    fn equivalent(&self, slot: &Slot) -> bool {
        self.equivalent(&slot.key)
    }
}

impl Hash for Slot {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key.hash(state);
    }
}

impl PartialEq for Slot {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for Slot {}

impl PartialOrd for Slot {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Slot {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key.cmp(&other.key)
    }
}
