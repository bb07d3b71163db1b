//! Persistence of the local map (rule D7).
//!
//! A small map is always written whole. A large one has a snapshot in [`Slot::Map`], and all changes since then in
//! [`Slot::MapRecent`]. The changes name their snapshot by its hash, and are written only once that snapshot is
//! durable. Every write is therefore complete in itself, and a crash between two of them loses nothing.

use alloc::vec::Vec;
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
use crate::data::durability::Durability;
use crate::transport::context::Ctx;
use crate::wire::{MapFiles, Part};

/// A map up to this size is always written whole.
const WHOLE_MAP_BYTES_MAX: usize = 16 * 1_024;

/// The persistence state of the local map.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Disk {
    /// Whether the node has a disk. Otherwise no write is ever confirmed.
    exists: bool,
    /// Replaces [`WHOLE_MAP_BYTES_MAX`] in simulations.
    whole_bytes_max: Option<usize>,
    /// The serial of the latest write of either slot.
    serial: u64,
    /// The version that was last written.
    pub(super) written: u64,
    /// Counts only the changes of values without a TTL. A restart restores no others (rule D5).
    pub(super) durability: Durability,
    /// The latest snapshot that this process has written, if it is large.
    snapshot: Option<Snapshot>,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Snapshot {
    hash: u64,
    version: u64,
    /// The serial of its write, until that is confirmed.
    awaited_serial: Option<u64>,
    written_at: Time,
    /// Its size, less all writes of changes since. A new snapshot is cheaper once that is used up.
    bytes_left: usize,
}

impl Snapshot {
    /// Encodes the changes since this snapshot, unless a new snapshot is needed.
    fn encode_changes(&mut self, map: &Map, now: Time) -> Option<Vec<u8>> {
        // Without a purged tombstone, the deleted value in the snapshot would return.
        if self.awaited_serial.is_some() || map.floor > self.version {
            return None;
        }

        let segment = map.encode_segment(self.version, usize::MAX, now);
        self.bytes_left = self.bytes_left.checked_sub(segment.len())?;
        Some(MapFiles::encode_changes(self.hash, &segment))
    }
}

impl Store {
    /// Makes simulations with few keys use both slots.
    pub(crate) const fn shrink_limits(&mut self) {
        self.local.disk.whole_bytes_max = Some(100);
    }

    /// Persists the changes, unless a slow disk still writes a snapshot, which they would have to repeat, or a flush
    /// waits for that disk.
    pub(super) fn on_persist_due(&mut self, cx: &mut Ctx<'_>) {
        let is_awaited = |snapshot: &Snapshot| {
            snapshot.awaited_serial.is_some()
                && cx.now.since(snapshot.written_at) < cx.config.store.snapshot_patience()
        };
        let disk = &self.local.disk;
        if disk.snapshot.as_ref().is_some_and(is_awaited) || disk.durability.is_flushing() {
            self.arm_local_timers(cx);
        } else {
            self.persist(cx);
        }
    }

    /// Starts to store all changes, and returns their number. That is zero if the map is not persisted.
    pub(crate) fn start_flush(&mut self, cx: &mut Ctx<'_>) -> u64 {
        if !self.local.disk.exists || cx.config.store.persist_after == Duration::ZERO {
            return 0;
        }

        let flush = self.local.disk.durability.request_flush();
        self.continue_flush(cx);
        flush
    }

    /// Writes the changes for which a flush waits, once the disk is free.
    pub(crate) fn continue_flush(&mut self, cx: &mut Ctx<'_>) {
        if self.local.disk.durability.is_write_due() {
            self.persist(cx);
        }
    }

    /// Writes the local map to disk, if it has changed.
    pub(crate) fn persist(&mut self, cx: &mut Ctx<'_>) {
        let Some(Replica { map, .. }) = self.maps.get(&self.me) else { return };
        let disk = &mut self.local.disk;
        if cx.config.store.persist_after == Duration::ZERO || disk.written == map.version {
            return;
        }

        if let Some(bytes) = disk.snapshot.as_mut().and_then(|snapshot| snapshot.encode_changes(map, cx.now))
        {
            cx.out.store(Slot::MapRecent, disk.begin_write(Slot::MapRecent, map), bytes);
        } else {
            self.write_snapshot(cx);
        }
    }

    /// Writes the whole local map, and returns the serial number of the write.
    pub(super) fn write_snapshot(&mut self, cx: &mut Ctx<'_>) -> Option<u64> {
        let map = &self.maps.get(&self.me)?.map;
        let disk = &mut self.local.disk;
        let serial = disk.begin_write(Slot::Map, map);

        // Outdated changes stay on the disk. With the epoch, no later snapshot has the bytes of theirs.
        let bytes = map.encode_all(self.local.epoch, cx.now);
        disk.snapshot =
            (bytes.len() > disk.whole_bytes_max.unwrap_or(WHOLE_MAP_BYTES_MAX)).then(|| Snapshot {
                hash: MapFiles::hash_of(&bytes),
                version: map.version,
                awaited_serial: disk.exists.then_some(serial),
                written_at: cx.now,
                bytes_left: bytes.len(),
            });

        cx.out.store(Slot::Map, serial, bytes);
        Some(serial)
    }

    /// Handles the confirmation of a write of either slot.
    pub(crate) fn on_stored(&mut self, slot: Slot, serial: u64) {
        let disk = &mut self.local.disk;
        disk.durability.on_stored(slot, serial);
        if let Some(snapshot) = disk.snapshot.as_mut().filter(|_| slot == Slot::Map) {
            snapshot.awaited_serial.take_if(|awaited| *awaited <= serial);
        }
    }

    /// Restores the map that an earlier process has persisted.
    pub(super) fn restore(&mut self, boot: &Boot) -> Result<(), ConfigError> {
        self.local.disk.exists = boot.has_disk();
        let Some(snapshot) = boot.slot(Slot::Map) else { return Ok(()) };

        let invalid = |slot| ConfigError::Restored { slot };
        let mut files = MapFiles::read(snapshot).map_err(|_| invalid(Slot::Map))?;
        if let Some(changes) = boot.slot(Slot::MapRecent) {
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

impl Disk {
    /// Forgets the snapshot, because a process that was resumed from memory may have found a later one on its disk.
    pub(super) const fn on_new_epoch(&mut self) {
        self.snapshot = None;
    }

    /// Counts `map` as written, and returns the serial of its write.
    fn begin_write(&mut self, slot: Slot, map: &Map) -> u64 {
        self.written = map.version;
        self.serial += 1;
        self.durability.on_submitted(slot, self.serial);
        self.serial
    }
}

#[cfg(test)]
mod tests;
