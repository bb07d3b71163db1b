//! Persistence of the local map (rule D7).

use core::time::Duration;

use serde::Serialize;

use super::entries::Entry;
use super::map::Map;
use super::replica::Replica;
use super::{Store, TIMESTAMP_END};
use crate::api::boot::Boot;
use crate::api::error::ConfigError;
use crate::base::id::Slot;
use crate::base::time::Time;
use crate::data::change_log::ChangeLog;
use crate::transport::context::Ctx;
use crate::wire::{MapFiles, Part};

/// The persistence state of the local map.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Disk {
    /// The version that was last written.
    pub(super) written: u64,
    /// It counts only the changes of values without a TTL. A restart restores no others (rule D5).
    pub(super) log: ChangeLog,
}

impl Store {
    /// Makes simulations with few keys write further snapshots.
    pub(crate) const fn shrink_limits(&mut self) {
        self.local.disk.log.shrink_limits();
    }

    /// Persists the changes, unless a flush waits for a slow disk.
    pub(super) fn on_persist_due(&mut self, cx: &mut Ctx<'_>) {
        if self.local.disk.log.is_flushing() {
            self.arm_local_timers(cx);
        } else {
            self.persist(cx);
        }
    }

    /// Starts to store all changes, and returns their number. That is zero if the map is not persisted.
    pub(crate) fn start_flush(&mut self, cx: &mut Ctx<'_>) -> u64 {
        if !self.local.disk.log.has_disk || cx.config.store.persist_after == Duration::ZERO {
            return 0;
        }

        let flush = self.local.disk.log.request_flush();
        self.continue_flush(cx);
        flush
    }

    /// Writes the changes for which a flush waits, once the disk is free.
    pub(crate) fn continue_flush(&mut self, cx: &mut Ctx<'_>) {
        self.local.disk.log.empty_retired_slots(cx);
        if self.local.disk.log.is_write_due() {
            self.persist(cx);
        }
    }

    /// Writes the local map to disk, if it has changed.
    pub(crate) fn persist(&mut self, cx: &mut Ctx<'_>) {
        let Some(Replica { map, .. }) = self.maps.get(&self.me) else { return };
        let Disk { written, log } = &mut self.local.disk;
        if cx.config.store.persist_after == Duration::ZERO || *written == map.version {
            return;
        }

        // Without a purged tombstone, the deleted value on the disk would return.
        let has_all_changes = log.can_append() && map.floor <= *written;
        let changes = has_all_changes.then(|| map.encode_segment(*written, usize::MAX, cx.now));
        if changes.is_some_and(|changes| log.try_append(Slot::Map, &changes, map.bytes(), cx)) {
            *written = map.version;
        } else {
            self.write_snapshot(cx);
        }
    }

    /// Writes the whole local map, and returns the serial number of the write.
    pub(super) fn write_snapshot(&mut self, cx: &mut Ctx<'_>) -> Option<u64> {
        let map = &self.maps.get(&self.me)?.map;
        self.local.disk.written = map.version;
        Some(self.local.disk.log.write_snapshot(Slot::Map, &map.encode_all(cx.now), cx))
    }

    /// Handles the confirmation of a write.
    pub(crate) fn on_stored(&mut self, serial: u64) {
        self.local.disk.log.on_stored(serial);
    }

    /// Restores the map that an earlier process has persisted.
    pub(super) fn restore(&mut self, boot: &Boot) -> Result<(), ConfigError> {
        self.local.disk.log = ChangeLog::new(boot, &[Slot::MapRecent]);
        let Some(content) = boot.slot(Slot::Map) else { return Ok(()) };

        let invalid = |slot| ConfigError::Restored { slot };
        let mut files = MapFiles::read(content).map_err(|_| invalid(Slot::Map))?;
        if let Some(changes) = boot.slot(Slot::MapRecent).filter(|changes| !changes.is_empty()) {
            files.add_changes(changes).map_err(|_| invalid(Slot::MapRecent))?;
        }
        self.restore_entries(files.parts()).ok_or(invalid(Slot::Map))
    }

    /// Issues stored entries as the first writes of this process. Returns `None` if one is invalid.
    fn restore_entries<'a>(&mut self, parts: impl Iterator<Item = Part<'a>>) -> Option<()> {
        let mut map = Map::new(self.local.epoch, self.secret);
        for part in parts {
            if part.stamp >= TIMESTAMP_END {
                return None;
            }
            self.stamp = self.stamp.max(part.stamp);

            // The downtime is unknown, so values with a TTL are dropped (rule D5).
            let Some(value) = part.value.filter(|_| part.life.is_none()) else { continue };
            map.version += 1;
            let entry = Entry {
                version: map.version,
                stamp: part.stamp,
                value: Some(value.into()),
                expires_at: Time::MAX,
            };
            map.set(part.key.into(), entry);
        }

        self.local.disk.written = map.version;
        self.local.unsent = map.version > 0;
        self.local.restored_stamp = self.stamp;
        self.maps.insert(self.me, Replica::new(map));
        Some(())
    }
}

#[cfg(test)]
mod tests;
