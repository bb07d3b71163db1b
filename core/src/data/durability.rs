//! Tells when changes are on the disk, for the flushes of the KV store and the local map (rules D7 and D14).

use serde::Serialize;

use crate::base::id::Slot;
use crate::base::sorted::SortedMap;

/// The progress of the disk, in numbers of changes. `stored <= submitted <= changed`.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Durability {
    changed: u64,
    submitted: u64,
    stored: u64,
    /// The changes for which a flush waits.
    requested: u64,
    /// The serial of the latest write of each slot, until it is confirmed.
    unconfirmed: SortedMap<Slot, u64>,
}

impl Durability {
    pub(super) const fn on_changed(&mut self) {
        self.changed += 1;
    }

    /// Records a write that, together with the earlier ones, contains all changes.
    pub(super) fn on_submitted(&mut self, slot: Slot, serial: u64) {
        self.submitted = self.changed;
        self.unconfirmed.insert(slot, serial);
    }

    pub(super) fn on_stored(&mut self, slot: Slot, serial: u64) {
        self.unconfirmed.retain(|other, latest| *other != slot || *latest > serial);

        // A small slot is useless until the large one that it extends is stored too.
        if self.unconfirmed.is_empty() {
            self.stored = self.submitted;
        }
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
    pub(super) fn is_write_due(&self) -> bool {
        self.requested > self.submitted && self.unconfirmed.is_empty()
    }

    /// Whether a flush waits for a write in flight. On a slow disk, overlapping writes would keep it from ever
    /// seeing all of them confirmed.
    pub(super) fn is_flushing(&self) -> bool {
        self.requested > self.stored && !self.unconfirmed.is_empty()
    }

    pub(super) const fn is_stored(&self, changes: u64) -> bool {
        self.stored >= changes
    }
}
