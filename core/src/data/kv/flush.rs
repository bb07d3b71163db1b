//! Tells when the changes of the table are on the disk, and writes them early on request (rule D14).

use alloc::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Kv;
use crate::base::id::Slot;
use crate::transport::context::Ctx;

/// The progress of the disk, in numbers of changes. `stored <= submitted <= changed`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Durability {
    changed: u64,
    submitted: u64,
    stored: u64,
    /// The changes for which a flush waits.
    requested: u64,
    /// The serial of the latest write of each slot, until it is confirmed.
    unconfirmed: BTreeMap<Slot, u64>,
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

        // A small slot is useless until the table that it extends is stored too.
        if self.unconfirmed.is_empty() {
            self.stored = self.submitted;
        }
    }

    /// Whether a flush waits for a write in flight.
    pub(super) fn is_flushing(&self) -> bool {
        self.requested > self.stored && !self.unconfirmed.is_empty()
    }

    pub(super) const fn is_stored(&self, changes: u64) -> bool {
        self.stored >= changes
    }
}

impl Kv {
    /// Starts to store all changes, and returns their number. That is zero if the table is not persisted.
    pub(crate) fn start_flush(&mut self, cx: &mut Ctx<'_>) -> u64 {
        if !self.disk.is_used() {
            return 0;
        }

        self.disk.durability.requested = self.disk.durability.changed;
        self.continue_flush(cx);
        self.disk.durability.requested
    }

    /// Writes the changes for which a flush waits, once the disk is free.
    pub(crate) fn continue_flush(&mut self, cx: &mut Ctx<'_>) {
        let Durability { requested, submitted, unconfirmed, .. } = &self.disk.durability;
        if requested > submitted && unconfirmed.is_empty() {
            self.write_changes(cx);
        }
    }
}
