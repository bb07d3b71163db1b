//! The table of all keys: the last write of each, the times at which something ends, and what is remembered (rules D9 to D11).

use alloc::collections::{BTreeMap, BTreeSet};
use core::ops::Bound;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::entry::{Entry, State};
use super::tombstones::{Balance, Tombstones};
use crate::base::id::{NodeId, hash64};
use crate::base::key::Key;
use crate::base::time::Time;
use crate::reconcile::position;

/// The multiple of the quota that a member accepts from peers. The two sides of a partition can exceed the
/// quota together.
const QUOTAS: usize = 4;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Table {
    entries: BTreeMap<Key, Entry>,
    /// The keys by their positions in the comparison, which is the order in which a joiner is served.
    /// Two keys with one hash are one item there.
    ids: BTreeSet<(u64, Key)>,
    /// The keys whose value ends, or that are forgotten, by the time at which that happens.
    times: BTreeSet<(Time, Key)>,
    /// The keys without a value.
    pub(super) remembered: Tombstones,
    /// The bytes of all values, as they count against the quota.
    bytes: usize,
}

/// The result of merging another member's entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MergeResult {
    /// The local entry is newer.
    Older,
    /// Both are of one write, and have the earlier end now.
    Same,
    /// The entry replaced the local one.
    Newer,
}

/// What has become of an entry whose time has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Due {
    /// Its value has ended, and is remembered from now on.
    Ended,
    /// It had no value, and is forgotten.
    Forgotten(Entry),
}

/// The id of a key in the comparison.
pub(super) fn id_of(key: &Key) -> NodeId {
    NodeId(hash64(key.as_bytes()))
}

impl Table {
    pub(super) fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.get(key.as_bytes())
    }

    /// The entry of a key, and the key as the table holds it.
    pub(super) fn find(&self, key: &str) -> Option<(&Key, &Entry)> {
        self.entries.get_key_value(key.as_bytes())
    }

    /// The entries whose keys begin with `prefix`, in the order of their keys, remembered ones included.
    pub(super) fn range(&self, prefix: &str) -> impl Iterator<Item = (&Key, &Entry)> {
        let prefix = prefix.as_bytes();
        let from = (Bound::Included(prefix), Bound::Unbounded);
        self.entries.range::<[u8], _>(from).take_while(move |(key, _)| key.as_bytes().starts_with(prefix))
    }

    /// The entries that are one item of the comparison.
    pub(super) fn of_id(&self, id: NodeId) -> impl Iterator<Item = (&Key, &Entry)> {
        let at = position(id);
        let keys = self.ids.range((at, Key::from(""))..).take_while(move |(of, _)| *of == at);
        keys.filter_map(|(_, key)| self.entries.get_key_value(key))
    }

    /// The keys that are remembered without a value, the one that was written last first.
    pub(super) fn remembered(&self) -> impl Iterator<Item = (&Key, &Entry)> {
        self.remembered.keys().filter_map(|key| self.entries.get_key_value(key))
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn remembered_len(&self) -> usize {
        self.remembered.len()
    }

    /// Replaces the entry of a key.
    pub(super) fn set(&mut self, key: &Key, entry: Entry) {
        self.remove(key);
        self.ids.insert((position(id_of(key)), key.clone()));
        self.list(key, &entry);
        self.entries.insert(key.clone(), entry);
    }

    fn list(&mut self, key: &Key, entry: &Entry) {
        self.bytes += entry.bytes(key);
        if entry.until < Time::MAX {
            self.times.insert((entry.until, key.clone()));
        }
        if !entry.is_value() {
            self.remembered.insert(key, entry);
        }
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<Entry> {
        let entry = self.entries.remove(key)?;
        self.bytes -= entry.bytes(key);
        self.times.remove(&(entry.until, key.clone()));
        self.remembered.remove(key, &entry);
        self.ids.remove(&(position(id_of(key)), key.clone()));
        Some(entry)
    }

    /// Takes the entry of another member: the later write stays, and of two copies of one write the one that ends earlier.
    pub(super) fn take(&mut self, key: &Key, entry: Entry) -> MergeResult {
        let own = self.entries.get(key);
        let order = own.map_or(core::cmp::Ordering::Greater, |own| entry.rank().cmp(&own.rank()));
        match order {
            core::cmp::Ordering::Less => MergeResult::Older,
            core::cmp::Ordering::Greater => {
                self.set(key, entry);
                MergeResult::Newer
            }
            core::cmp::Ordering::Equal => {
                if let Some(mut own) = self.remove(key) {
                    own.end_with(entry);
                    own.is_restored = false;
                    self.set(key, own);
                }
                MergeResult::Same
            }
        }
    }

    /// Returns whether there is room for another member's entry. Deletes are always accepted.
    pub(super) fn has_room(&self, key: &Key, entry: &Entry, quota: usize) -> bool {
        let before = self.entries.get(key).map_or(0, |own| own.bytes(key));
        let new = entry.bytes(key);
        new <= before || self.bytes - before + new <= quota.saturating_mul(QUOTAS)
    }

    /// The time at which the next value ends, or the next key is forgotten.
    pub(super) fn next_due(&self) -> Option<Time> {
        self.times.first().map(|(at, _)| *at)
    }

    /// Removes and returns a key of which something is due. [`end`](Self::end) must follow.
    pub(super) fn pop_due(&mut self, now: Time) -> Option<Key> {
        if self.next_due()? > now {
            return None;
        }
        self.times.pop_first().map(|(_, key)| key)
    }

    /// Ends the value of a key, which is remembered from then on, or forgets the key.
    pub(super) fn end(&mut self, key: &Key, grace: Duration) -> Option<Due> {
        let entry = self.remove(key)?;
        if !entry.is_value() {
            return Some(Due::Forgotten(entry));
        }
        self.set(key, Entry { state: State::Ended, until: entry.until + grace, ..entry });
        Some(Due::Ended)
    }

    /// Forgets what is too much of the keys without a value. Returns a key that has been forgotten, with its entry, or moved.
    pub(super) fn balance(&mut self) -> Option<(Key, Option<Entry>)> {
        Some(match self.remembered.balance()? {
            Balance::Moved(key) => (key, None),
            Balance::Excess(key) => {
                let entry = self.remove(&key);
                (key, entry)
            }
        })
    }

    /// Remembers only so many deleted keys from here on.
    pub(super) fn remember(&mut self, deleted: usize) {
        self.remembered = Tombstones::new(deleted);
        for (key, entry) in self.entries.iter().filter(|(_, entry)| !entry.is_value()) {
            self.remembered.insert(key, entry);
        }
    }

    /// Whether members of earlier versions have forgotten this key without a value.
    pub(super) fn is_earlier(&self, key: &Key, entry: &Entry) -> bool {
        !entry.is_value() && self.remembered.is_earlier(key, entry)
    }

    /// Checks the invariants between the fields.
    pub(super) fn check(&self) {
        assert_eq!(self.entries.len(), self.ids.len(), "each key has an id");
        let entries = || self.entries.iter();
        let bytes = entries().map(|(key, entry)| entry.bytes(key)).sum::<usize>();
        assert_eq!(self.bytes, bytes, "the values are counted");
        let hidden = entries().filter(|(_, entry)| !entry.is_value()).count();
        assert_eq!(self.remembered.len(), hidden, "what has no value is listed");
        self.remembered.check();
        let ends = entries().filter(|(_, entry)| entry.until < Time::MAX).count();
        assert_eq!(self.times.len(), ends, "what ends is listed");
        for (key, entry) in entries() {
            assert!(entry.is_value() || entry.until < Time::MAX, "{key} is forgotten some time");
        }
    }
}
