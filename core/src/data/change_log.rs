//! The slot of the KV store or of the local map: a snapshot, to which changes are appended (rules D7 and D14).
//!
//! A new snapshot replaces the whole slot, so a crash between two writes loses nothing. It follows only once the
//! changes have its size, which keeps the bytes written proportional to the bytes changed.

use alloc::vec::Vec;

use serde::Serialize;

use crate::api::action::Destination;
use crate::api::boot::Boot;
use crate::api::slot_write::SlotWrite;
use crate::base::id::Slot;
use crate::base::time::Time;
use crate::transport::context::Ctx;
use crate::wire::frame_slot_record;

/// A snapshot takes two flushes and a new file, so even a small table gets this many bytes of changes.
const CHANGE_BYTES_MIN: usize = 64 << 10;
/// The same in simulations, whose tables are small.
const TINY_CHANGE_BYTES_MIN: usize = 300;

/// The lengths of what this process has written to the slot.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Written {
    snapshot: usize,
    changes: usize,
}

/// The writes of one slot. Changes are counted, and `stored <= submitted <= changed`.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct ChangeLog {
    changed: u64,
    submitted: u64,
    stored: u64,
    /// The changes for which a flush waits.
    requested: u64,
    /// The serials of the latest write, of the latest snapshot, and of the latest confirmation.
    serial: u64,
    snapshot_serial: u64,
    confirmed_serial: u64,
    pub(super) snapshot_at: Time,
    /// `None` if the next write must be a snapshot.
    written: Option<Written>,
    /// Whether the node has a disk. Otherwise no write is ever confirmed.
    pub(super) has_disk: bool,
    has_tiny_limits: bool,
    /// The slots of earlier releases that still have changes. The first snapshot contains those.
    retired: Vec<Slot>,
}

impl ChangeLog {
    pub(super) fn new(boot: &Boot, retired: &[Slot]) -> Self {
        let has_content = |slot: &Slot| boot.slot(*slot).is_some_and(|content| !content.is_empty());
        let retired = retired.iter().copied().filter(has_content).collect();
        Self { has_disk: boot.has_disk(), retired, ..Self::default() }
    }

    pub(super) const fn shrink_limits(&mut self) {
        self.has_tiny_limits = true;
    }

    pub(super) const fn on_changed(&mut self) {
        self.changed += 1;
    }

    pub(super) const fn has_written(&self) -> bool {
        self.serial > 0
    }

    /// Makes the next write a snapshot, because the changes since the last write are unknown.
    pub(super) const fn require_snapshot(&mut self) {
        self.written = None;
    }

    pub(super) const fn can_append(&self) -> bool {
        self.written.is_some()
    }

    /// Whether a slow disk still writes a snapshot, which another one would only repeat.
    pub(super) fn awaits_snapshot(&self, cx: &Ctx<'_>) -> bool {
        self.has_disk
            && self.confirmed_serial < self.snapshot_serial
            && cx.now.since(self.snapshot_at) < cx.config.store.snapshot_patience()
    }

    /// Appends all changes since the last write. Returns false if the caller must write a snapshot instead.
    pub(super) fn try_append(
        &mut self,
        slot: Slot,
        record: &[u8],
        table_bytes: usize,
        cx: &mut Ctx<'_>,
    ) -> bool {
        let bytes_min = if self.has_tiny_limits { TINY_CHANGE_BYTES_MIN } else { CHANGE_BYTES_MIN };
        let bytes_max = if self.awaits_snapshot(cx) { usize::MAX } else { table_bytes.max(bytes_min) };
        let fits = |written: &&mut Written| written.changes + record.len() <= bytes_max;
        let Some(written) = self.written.as_mut().filter(fits) else { return false };

        let offset = written.snapshot + written.changes;
        let bytes = frame_slot_record(offset, record);
        written.changes += bytes.len();
        cx.out.write(SlotWrite::appending(slot, self.submit(), Destination::Slot, offset, bytes));
        true
    }

    /// Replaces the slot, and returns the serial of that write.
    pub(super) fn write_snapshot(&mut self, slot: Slot, snapshot: &[u8], cx: &mut Ctx<'_>) -> u64 {
        let bytes = frame_slot_record(0, snapshot);
        self.written = Some(Written { snapshot: bytes.len(), changes: 0 });
        self.snapshot_at = cx.now;
        self.snapshot_serial = self.submit();

        cx.out.store(slot, self.serial, bytes);
        self.serial
    }

    const fn submit(&mut self) -> u64 {
        self.submitted = self.changed;
        self.serial += 1;
        self.serial
    }

    pub(super) fn on_stored(&mut self, serial: u64) {
        self.confirmed_serial = self.confirmed_serial.max(serial.min(self.serial));
        if !self.is_writing() {
            self.stored = self.submitted;
        }
    }

    /// Empties the slots of earlier releases, once a snapshot has their changes.
    pub(super) fn empty_retired_slots(&mut self, cx: &mut Ctx<'_>) {
        if self.confirmed_serial > 0 {
            for slot in self.retired.drain(..) {
                cx.out.store(slot, 1, []);
            }
        }
    }

    const fn is_writing(&self) -> bool {
        self.confirmed_serial < self.serial
    }

    /// Starts a flush of all changes, and returns their number.
    pub(super) const fn request_flush(&mut self) -> u64 {
        self.requested = self.changed;
        self.requested
    }

    /// Whether a change is in no write yet.
    pub(super) const fn has_unsubmitted(&self) -> bool {
        self.changed > self.submitted
    }

    /// Whether a flush needs another write, and the disk is free.
    pub(super) const fn is_write_due(&self) -> bool {
        self.requested > self.submitted && !self.is_writing()
    }

    /// Whether a flush waits for a write in flight. On a slow disk, overlapping writes would keep it from ever
    /// seeing all of them confirmed.
    pub(super) const fn is_flushing(&self) -> bool {
        self.requested > self.stored && self.is_writing()
    }

    pub(super) const fn is_stored(&self, changes: u64) -> bool {
        self.stored >= changes
    }
}
