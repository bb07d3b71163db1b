//! The table on disk, so that a cluster that was stopped has its keys and its deletes again
//! (rules D10 and D14).

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::dirty::{DirtyKeys, Since};
use super::entry::{Entry, STAMP_END, State};
use super::table::id_of;
use super::{Kv, Timer};
use crate::api::boot::Boot;
use crate::base::id::{NodeId, Slot};
use crate::base::key::Key;
use crate::base::time::Time;
use crate::config::Config;
use crate::context::Ctx;
use crate::error::ConfigError;
use crate::wire::{KvChanges, KvEntries, KvItem, KvPurpose, KvWriter};

/// The most bytes of [`Slot::KvLatest`]. A table that is not longer is always written whole.
const LATEST_BYTES: usize = 64 * 1_024;
/// [`Slot::KvRecent`] is compacted into the table once nothing has changed for this long.
const QUIET: Duration = Duration::from_secs(5);
/// The most bytes of a deleted key, with some numbers.
const DELETED_BYTES: usize = 300;

/// What this node has on its disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Disk {
    /// The number of the latest write of the whole table, and its time.
    serial: u64,
    written: Time,
    /// The bytes written to [`Slot::KvRecent`] since then.
    recent_bytes: usize,
    /// Replaces [`LATEST_BYTES`] in simulations.
    latest_bytes: Option<usize>,
    /// Whether the table has changed since the last write of any slot.
    has_changed: bool,
    /// Whether the entries of the disk wait until it is known to which life this member belongs: they may be of another cluster (rule
    /// E17).
    pub(super) waits: bool,
    /// What the whole table on the disk lacks. There is none if the driver may not know the small slots, and then the whole table is
    /// written after each change (rule D14).
    unsaved: Option<DirtyKeys>,
}

impl Disk {
    fn latest_bytes(&self) -> usize {
        self.latest_bytes.unwrap_or(LATEST_BYTES)
    }

    /// Notes a change of a key.
    pub(super) fn on_changed(&mut self, key: &Key) {
        self.has_changed = true;
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.note(key);
        }
    }

    /// Notes that the table has forgotten a key.
    pub(super) fn on_forgotten(&mut self, key: &Key, entry: Entry) {
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.forget(key, entry);
        }
    }

    pub(super) fn check(&self) {
        self.unsaved.iter().for_each(DirtyKeys::check);
    }
}

/// Refuses a slot with a stamp that no write can exceed and that peers would reject (rule A3).
fn check_stamps(slot: Slot, entries: KvEntries<'_>) -> Result<(), ConfigError> {
    if entries.iter().all(|item| item.stamp < STAMP_END) {
        Ok(())
    } else {
        Err(ConfigError::Restored { slot })
    }
}

impl Kv {
    /// Makes the smallest slot tiny, so that simulations with few keys use all three slots.
    pub(crate) const fn shrink_limits(&mut self) {
        self.disk.latest_bytes = Some(600);
    }

    /// Reads what an earlier process has written (rule D11).
    pub(super) fn restore(&mut self, boot: &Boot, config: &Config, now: Time) -> Result<(), ConfigError> {
        let content =
            |wanted| boot.restored.iter().find(|(slot, _)| *slot == wanted).map(|(_, bytes)| &**bytes);
        let small = [Slot::KvRecent, Slot::KvLatest].map(|slot| (slot, content(slot)));
        let keeps_all = small.iter().all(|(_, content)| content.is_some());
        self.disk.written = now;
        self.disk.unsaved =
            (keeps_all && config.store.persist_after > Duration::ZERO).then(DirtyKeys::default);
        let Some(table) = content(Slot::Kv) else { return Ok(()) };
        self.disk.waits = content(Slot::Roster).is_some();
        let entries = KvEntries::read(table).map_err(|_| ConfigError::Restored { slot: Slot::Kv })?;
        check_stamps(Slot::Kv, entries)?;
        entries.iter().for_each(|item| self.restore_entry(&item, config, now));
        let hash = KvChanges::hash_of(table);
        self.disk.unsaved = self.disk.unsaved.take().map(|_| DirtyKeys::restored(hash));
        for (slot, bytes) in small {
            // An empty one was never written.
            let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else { continue };
            let changes = KvChanges::read(bytes).map_err(|_| ConfigError::Restored { slot })?;
            if changes.belong_to(hash) {
                check_stamps(slot, changes.entries)?;
                for item in changes.entries.iter() {
                    self.restore_entry(&item, config, now);
                    self.disk.unsaved.iter_mut().for_each(|unsaved| unsaved.note(&item.key.into()));
                }
            }
            if slot == Slot::KvRecent {
                self.disk.recent_bytes = if changes.belong_to(hash) { bytes.len() } else { 0 };
                self.disk.unsaved.iter_mut().for_each(DirtyKeys::restored_recent);
            }
        }
        self.forget_excess(now);
        // Nothing is due before the start.
        self.deadlines.clear();
        Ok(())
    }

    /// Takes an entry of the disk, unless another slot has a later one.
    fn restore_entry(&mut self, item: &KvItem<'_>, config: &Config, now: Time) {
        self.stamps.see(item.stamp);
        let mut entry = Entry { is_restored: true, ..Entry::read(item, now) };
        if entry.is_value() && entry.until < Time::MAX {
            // Nobody knows how long the process was away.
            (entry.state, entry.until) = (State::Unsure, now + config.store.kv_grace);
        }
        if self.table.get(item.key).is_none_or(|other| other.rank() < entry.rank()) {
            let key = Key::from(item.key);
            self.table.set(&key, entry);
            self.compare(id_of(&key));
        }
    }

    /// Sets the time of the next write. If each one has the whole table, a large one is written more rarely. What is remembered is
    /// written again now and then, because its time has gone on.
    pub(super) fn arm_persist(&mut self, cx: &Ctx<'_>) {
        let settings = &cx.config.store;
        if settings.persist_after == Duration::ZERO {
            return;
        }
        let pause = if self.disk.unsaved.is_some() { Duration::ZERO } else { self.pause() };
        let soon = settings.persist_after + pause;
        if self.disk.recent_bytes > 0 {
            // Changes postpone this timer on purpose: `write_changes` compacts a table that keeps changing.
            let due = (cx.now + QUIET).max(self.disk.written + self.pause());
            self.deadlines.arm(Timer::Compact, due, cx.now);
        }
        if self.disk.has_changed {
            self.deadlines.arm_by(Timer::Persist, cx.now + soon, cx.now);
        } else if self.table.remembered_len() > 0 {
            self.deadlines.arm_by(Timer::Persist, cx.now + soon.max(settings.kv_grace / 8), cx.now);
        }
    }

    /// The least time between two writes of the whole table: a second for each MiB, because every member writes it.
    fn pause(&self) -> Duration {
        Duration::from_secs(1) * u32::try_from(self.table.bytes() >> 20).unwrap_or(u32::MAX)
    }

    /// Writes to the disk what has changed. What is remembered is written again now and then.
    pub(super) fn persist(&mut self, cx: &mut Ctx<'_>) {
        if cx.config.store.persist_after > Duration::ZERO {
            self.write_changes(cx);
        }
        self.arm_persist(cx);
    }

    /// Writes the whole table if [`Slot::KvRecent`] has changes, which older releases cannot read.
    pub(super) fn compact(&mut self, cx: &mut Ctx<'_>) {
        let is_writing = self.disk.unsaved.as_ref().is_some_and(DirtyKeys::awaits_table);
        if self.disk.recent_bytes > 0 && !is_writing {
            self.write_table(cx);
        }
        self.arm_persist(cx);
    }

    /// Writes the whole table when the node stops, so that a member of an earlier version finds it, too.
    pub(super) fn persist_last(&mut self, cx: &mut Ctx<'_>) {
        let lacks = self.disk.unsaved.as_ref().is_some_and(DirtyKeys::has_changes);
        let is_due = self.disk.has_changed || lacks || self.table.remembered_len() > 0;
        if is_due && cx.config.store.persist_after > Duration::ZERO {
            let before = self.disk.serial;
            // It is quickly on the disk, also if the process is killed while it writes the table.
            self.write_changes(cx);
            if self.disk.serial == before {
                self.write_table(cx);
            }
        }
    }

    /// Whether the whole table is as short as the smallest slot.
    fn is_short(&self) -> bool {
        self.table.bytes() + DELETED_BYTES * self.table.remembered_len() <= self.disk.latest_bytes()
    }

    /// Writes the smallest slot that can hold the changes. [`Slot::KvRecent`] is rewritten until those writes
    /// would cost more than the table, and then the table is written instead (rule D14).
    fn write_changes(&mut self, cx: &mut Ctx<'_>) {
        let remembers = self.table.remembered_len() > 0;
        if !self.disk.has_changed && !remembers {
            return;
        }
        let (is_short, latest_max) = (self.is_short(), self.disk.latest_bytes());
        let age = cx.now.since(self.disk.written);
        let Some(unsaved) = &mut self.disk.unsaved else { return self.write_table(cx) };
        let is_old = remembers && age >= cx.config.store.kv_grace / 8;
        let may_write_table = !unsaved.awaits_table();
        if may_write_table && (is_short || is_old || !unsaved.has_table()) {
            return self.write_table(cx);
        }
        if !self.disk.has_changed {
            return;
        }
        let recent_max = if may_write_table {
            self.table.bytes().saturating_sub(self.disk.recent_bytes)
        } else {
            usize::MAX
        };
        let mut cut = |since, max| unsaved.cut(since, &self.table, max, cx.now);
        let (slot, (serial, bytes)) = if let Some(latest) = cut(Since::Recent, latest_max) {
            (Slot::KvLatest, latest)
        } else if let Some(recent) = cut(Since::Table, recent_max) {
            self.disk.recent_bytes += recent.1.len();
            (Slot::KvRecent, recent)
        } else {
            return self.write_table(cx);
        };
        self.disk.has_changed = false;
        cx.out.store(slot, serial, &bytes);
    }

    /// Writes all values and all tombstones.
    fn write_table(&mut self, cx: &mut Ctx<'_>) {
        let mut writer = KvWriter::new(KvPurpose::Fresh);
        let values = self.table.range("").filter(|(_, entry)| entry.is_value());
        for (key, entry) in values.chain(self.table.remembered()) {
            writer.push(&entry.item(key, cx.now));
        }
        self.disk.recent_bytes = 0;
        let bytes = writer.finish();
        (self.disk.serial, self.disk.written, self.disk.has_changed) = (self.disk.serial + 1, cx.now, false);
        if let Some(unsaved) = &mut self.disk.unsaved {
            unsaved.on_table(self.disk.serial, KvChanges::hash_of(&bytes));
        }
        cx.out.store(Slot::Kv, self.disk.serial, &bytes);
    }

    /// Handles the confirmation of a write.
    pub(crate) fn on_stored(&mut self, slot: Slot, serial: u64, cx: &Ctx<'_>) {
        let is_short = self.is_short();
        let Some(unsaved) = &mut self.disk.unsaved else { return };
        unsaved.on_stored(slot, serial);
        if is_short && slot == Slot::Kv && unsaved.has_changes() {
            // What has changed meanwhile may be in a small slot only.
            self.disk.has_changed = true;
            self.arm_persist(cx);
        }
    }

    /// Compares the entries of the disk from now on, if they have waited.
    pub(crate) fn show_restored(&mut self) {
        if !core::mem::take(&mut self.disk.waits) {
            return;
        }
        let restored = self.table.range("").filter(|(_, entry)| entry.is_restored);
        let restored: Vec<NodeId> = restored.map(|(key, _)| id_of(key)).collect();
        restored.into_iter().for_each(|id| self.compare(id));
    }

    /// The number of values that come from the disk, and that no other member has shown.
    pub(crate) fn restored(&self) -> usize {
        self.table.range("").filter(|(_, entry)| entry.is_restored && entry.is_value()).count()
    }

    /// Drops what comes from the disk, because that belongs to another life. What the others have of it comes again.
    pub(crate) fn leave_aside(&mut self, cx: &mut Ctx<'_>) {
        let restored = self.table.range("").filter(|(_, entry)| entry.is_restored);
        let restored: Vec<Key> = restored.map(|(key, _)| key.clone()).collect();
        self.disk.waits = false;
        for key in &restored {
            self.table.remove(key);
            self.disk.unsaved.iter_mut().for_each(|unsaved| unsaved.remove(key));
            self.compare(id_of(key));
            self.changes.push(key.clone());
        }
        if !restored.is_empty() && cx.config.store.persist_after > Duration::ZERO {
            self.write_table(cx);
        }
    }
}

#[cfg(test)]
mod tests;
