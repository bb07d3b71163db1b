//! Restored values with a TTL, which return with the rest of it after a restart of all members (rule D11).
//!
//! Only the wall clock knows the downtime, and it may be wrong. So the table has such a value as unconfirmed during
//! the initial sync, and a running member's copy replaces it. The clock decides only about the values that remain.

use alloc::boxed::Box;
use core::time::Duration;

use serde::Serialize;

use super::Kv;
use super::entry::{EXPIRY_MAX, Entry};
use crate::base::key::Key;
use crate::base::sorted::SortedMap;
use crate::transport::context::Ctx;
use crate::wire::{KvItem, KvPurpose, KvState, ttl_millis};

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct SavedValue {
    stamp: u64,
    value: Box<[u8]>,
    /// The TTL that remained at the wall-clock time `written_at`.
    life: Duration,
    written_at: u64,
}

impl SavedValue {
    fn life_at(&self, wall_clock: u64) -> Duration {
        self.life.saturating_sub(Duration::from_nanos(wall_clock.saturating_sub(self.written_at)))
    }

    fn item<'a>(&'a self, key: &'a Key, wall_clock: u64) -> KvItem<'a> {
        let state = KvState::Mortal { value: &self.value, life: ttl_millis(self.life_at(wall_clock)) };
        KvItem { stamp: self.stamp, key: key.as_str(), state }
    }
}

/// The values that no member has confirmed or replaced yet. They are written to the disk again meanwhile.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct SavedValues(SortedMap<Key, SavedValue>);

impl SavedValues {
    /// Keeps the item if it is a value with a TTL.
    pub(super) fn insert(&mut self, item: &KvItem<'_>, written_at: u64) {
        if let KvState::Mortal { value, life } = item.state {
            let life = Duration::from_millis(life);
            self.0.insert(
                item.key.into(),
                SavedValue { stamp: item.stamp, value: value.into(), life, written_at },
            );
        }
    }

    pub(super) fn remove(&mut self, key: &Key) {
        self.0.remove(key);
    }

    pub(super) fn items(&self, wall_clock: u64) -> impl Iterator<Item = KvItem<'_>> {
        self.0.iter().map(move |(key, saved)| saved.item(key, wall_clock))
    }

    pub(super) fn contains(&self, key: &Key) -> bool {
        self.0.contains_key(key)
    }
}

impl Kv {
    /// Shows the saved values whose TTL has not passed, at the end of the initial sync.
    pub(super) fn revive_saved_values(&mut self, cx: &mut Ctx<'_>) {
        let wall_clock = self.timestamps.clock(cx.now);

        for (key, saved) in core::mem::take(&mut self.disk.saved.0) {
            let life = saved.life_at(wall_clock);
            let entry = Entry::put(saved.stamp, &saved.value, EXPIRY_MAX.min(cx.now + life));
            if !life.is_zero() && !self.evicted.supersedes(&key, &entry) {
                self.merge(
                    &key,
                    Entry { is_restored: true, ..entry },
                    KvPurpose::Repair { has_more: false },
                    cx,
                );
            }
        }
    }
}
