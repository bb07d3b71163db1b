//! Detects a disk that does not confirm writes, if a setting makes the node wait for confirmations.

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use crate::api::config::{Config, PersistSeen};
use crate::base::id::Slot;
use crate::base::time::Time;

/// A write is overdue if its slot has had no confirmation for this long.
const OVERDUE_AFTER: Duration = Duration::from_secs(10);
const REPORT_EVERY: Duration = Duration::from_secs(60);

/// The slots whose latest write is not confirmed.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct UnconfirmedWrites(Vec<PendingWrite>);

#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct PendingWrite {
    slot: Slot,
    /// The serial number of the latest write.
    serial: u64,
    overdue_at: Time,
    report_at: Time,
}

impl PendingWrite {
    fn new(slot: Slot, serial: u64, now: Time) -> Self {
        Self { slot, serial, overdue_at: now + OVERDUE_AFTER, report_at: now + OVERDUE_AFTER }
    }
}

impl UnconfirmedWrites {
    /// Whether these settings need a disk. Otherwise a driver may ignore all writes.
    pub(super) fn is_needed(config: &Config) -> bool {
        config.election.durable || config.broadcast.persist_seen == PersistSeen::BeforeDelivery
    }

    pub(super) fn on_write(&mut self, slot: Slot, serial: u64, now: Time) {
        match self.0.iter_mut().find(|write| write.slot == slot) {
            Some(write) => write.serial = serial,
            None => self.0.push(PendingWrite::new(slot, serial, now)),
        }
    }

    /// Handles a confirmation. Confirming an earlier write shows that the disk works, so it restarts the
    /// timeout.
    pub(super) fn on_stored(&mut self, slot: Slot, serial: u64, now: Time) {
        self.0.retain(|write| write.slot != slot || serial < write.serial);
        if let Some(write) = self.0.iter_mut().find(|write| write.slot == slot) {
            *write = PendingWrite::new(slot, write.serial, now);
        }
    }

    pub(super) fn next_wake(&self) -> Option<Time> {
        self.0.iter().map(|write| write.report_at).min()
    }

    /// Returns the next slot that must be reported to the application.
    pub(super) fn pop_due(&mut self, now: Time) -> Option<Slot> {
        // At `Time::MAX`, the next report would be due immediately, and the caller would loop forever.
        if now == Time::MAX {
            self.0.clear();
        }

        let write = self.0.iter_mut().find(|write| write.report_at <= now)?;
        write.report_at = now + REPORT_EVERY;
        Some(write.slot)
    }

    /// Returns the slot of the oldest write that is overdue.
    pub(crate) fn overdue(&self, now: Time) -> Option<Slot> {
        self.0.iter().find(|write| write.overdue_at <= now).map(|write| write.slot)
    }

    /// Whether a write of the registers has had no confirmation for `limit`.
    pub(super) fn has_stalled_registers(&self, limit: Duration, now: Time) -> bool {
        let mut writes = self
            .0
            .iter()
            .filter(|write| matches!(write.slot, Slot::Registers | Slot::RegistersLog | Slot::RegisterUse));
        writes.any(|write| write.overdue_at + limit <= now + OVERDUE_AFTER)
    }

    /// Whether the latest write to this slot is unconfirmed.
    pub(crate) fn contains(&self, slot: Slot) -> bool {
        self.0.iter().any(|write| write.slot == slot)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
