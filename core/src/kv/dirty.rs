//! Tracks the changes that are missing from the larger disk slots, so that a small change needs only a small
//! write (rule D14).
//!
//! ```text
//! a change ─► kv-latest, 64 KiB ─► kv-recent ─► kv, the whole table
//! ```
//!
//! Each slot holds all changes since the next larger slot was written. When a slot is full, the larger one is
//! written instead. Slots are never cleared, and on loading the later write of a key wins, so a crash between
//! any two writes loses nothing. The small slots identify the tables that they extend, because another
//! program may replace or remove only the table.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::entry::Entry;
use super::table::Table;
use crate::base::id::Slot;
use crate::base::key::Key;
use crate::base::limits::KV_REMEMBERED_MAX;
use crate::base::time::Time;
use crate::wire::{KvChanges, KvPurpose, KvWriter};

/// The most tables that are written at once. There are several only if the node stops, or leaves aside what is of another cluster.
const TABLES_MAX: usize = 8;
/// The bytes of an entry beside its key and value: some numbers, and the names of the tables.
const SPARE_BYTES: usize = 128;

/// The changes that are missing from the larger slots, each with a sequence number.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct DirtyKeys {
    /// The table on the disk, if there is one, and those that are being written.
    tables: Vec<Written>,
    /// The serial of the latest table that is known to be on the disk.
    durable: u64,
    /// The keys that have changed since that table was written, with the numbers of their latest changes.
    numbers: BTreeMap<Key, u64>,
    /// The same keys by these numbers.
    keys: BTreeMap<u64, Key>,
    /// The greatest number so far. The writes of the small slots have numbers as well, which are their serials.
    last: u64,
    /// The number of the latest write of [`Slot::KvRecent`] that is known to be on the disk.
    recent: u64,
    /// The last entries of changed keys that the table has forgotten: a larger slot may have an earlier value.
    forgotten: BTreeMap<Key, Entry>,
}

/// A table that has been submitted to the disk.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Written {
    serial: u64,
    hash: u64,
    /// It has all changes up to this number.
    number: u64,
}

/// Selects the changes that a slot contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Since {
    /// Those since the table was written.
    Table,
    /// Those since [`Slot::KvRecent`] was written.
    Recent,
}

impl DirtyKeys {
    /// Begins with the table of this hash on the disk.
    pub(super) fn restored(hash: u64) -> Self {
        Self { tables: Vec::from([Written { serial: 0, hash, number: 0 }]), ..Self::default() }
    }

    /// Notes that all changes so far are in [`Slot::KvRecent`].
    pub(super) const fn restored_recent(&mut self) {
        self.recent = self.last;
    }

    /// Whether a table is on the disk, or is being written.
    pub(super) const fn has_table(&self) -> bool {
        !self.tables.is_empty()
    }

    /// Whether a table is being written.
    pub(super) fn awaits_table(&self) -> bool {
        self.tables.last().is_some_and(|table| table.serial > self.durable)
    }

    /// Whether the table on the disk lacks something.
    pub(super) fn has_changes(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Notes a change of a key.
    pub(super) fn note(&mut self, key: &Key) {
        self.remove(key);
        self.last += 1;
        self.numbers.insert(key.clone(), self.last);
        self.keys.insert(self.last, key.clone());
    }

    /// Notes that the table has forgotten a key without a value.
    pub(super) fn forget(&mut self, key: &Key, entry: Entry) {
        if self.numbers.contains_key(key) {
            self.note(key);
            if self.forgotten.len() < KV_REMEMBERED_MAX {
                self.forgotten.insert(key.clone(), Entry { until: Time::ZERO, ..entry });
            }
        }
    }

    /// Drops a key that is written to no slot any more.
    pub(super) fn remove(&mut self, key: &Key) {
        if let Some(before) = self.numbers.remove(key) {
            self.keys.remove(&before);
            self.forgotten.remove(key);
        }
    }

    /// Notes that a table with all changes so far is being written.
    pub(super) fn on_table(&mut self, serial: u64, hash: u64) {
        if self.tables.len() == TABLES_MAX {
            self.tables.remove(1);
        }
        self.tables.push(Written { serial, hash, number: self.last });
    }

    /// The serial and the content of a small slot; `None` if that is longer than `max`.
    pub(super) fn cut(
        &mut self,
        since: Since,
        table: &Table,
        max: usize,
        now: Time,
    ) -> Option<(u64, Vec<u8>)> {
        let first = if since == Since::Table { 0 } else { self.recent };
        let mut writer = KvWriter::new(KvPurpose::Fresh);
        for (_, key) in self.keys.range(first..) {
            let Some(entry) = table.get(key.as_str()).or_else(|| self.forgotten.get(key)) else { continue };
            if writer.len() + key.as_bytes().len() + entry.bytes(key) + SPARE_BYTES > max {
                return None;
            }
            writer.push(&entry.item(key, now));
        }
        self.last += 1;
        let tables = self.tables.iter().map(|table| table.hash);
        Some((self.last, KvChanges::bytes(tables, &writer.finish())))
    }

    /// Handles the confirmation of a write.
    pub(super) fn on_stored(&mut self, slot: Slot, serial: u64) {
        if slot == Slot::KvRecent {
            self.recent = self.recent.max(serial);
        }
        let place = self.tables.iter().position(|table| slot == Slot::Kv && table.serial == serial);
        let Some(place) = place.filter(|_| serial > self.durable) else { return };
        self.durable = serial;
        self.tables.drain(..place);
        let later = self.keys.split_off(&(self.tables[0].number + 1));
        for key in core::mem::replace(&mut self.keys, later).into_values() {
            self.numbers.remove(&key);
            self.forgotten.remove(&key);
        }
    }

    pub(super) fn check(&self) {
        assert_eq!(self.keys.len(), self.numbers.len(), "each changed key has one number");
        assert!(
            self.forgotten.keys().all(|key| self.numbers.contains_key(key)),
            "forgotten keys have changed"
        );
    }
}
