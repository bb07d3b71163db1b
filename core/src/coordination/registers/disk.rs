//! A replica's two slots, and the responses that wait for them (rule I4).
//!
//! Each commit passes the whole log slot to the driver. A snapshot is written once those writes have cost as
//! much as the snapshot does. Only one write is in flight, so later commits share the next write.

use alloc::vec::Vec;

use serde::Serialize;

use super::codec::{Codec, codec};
use super::env::Env;
use super::message::{Ack, Ballot, Message, Stamp};
use super::table::Table;
use crate::api::boot::Boot;
use crate::base::id::{NodeId, Slot};

/// The number of leaders whose responses may wait for one write.
const WAITING_ACKS_MAX: usize = 4;
/// The cost of a register's byte in a snapshot, relative to a byte of a log write. bruit's drivers write only
/// the new part of the log to disk, so the rest costs only copies in memory.
const SNAPSHOT_COST_FACTOR: usize = 16;

/// The start of the log slot. The entries since the snapshot follow it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LogHeader {
    pub(super) disk_id: u64,
    pub(super) may_be_rolled_back: bool,
    pub(super) promised: Ballot,
    /// The origin and the stamp that the table has after all entries.
    pub(super) origin: u64,
    pub(super) stamp: Stamp,
}

codec!(struct LogHeader { disk_id, may_be_rolled_back, promised, origin, stamp });

impl Boot {
    /// Declares that a file of the [registers](crate::registers) was damaged, and was restored as missing.
    /// Call this after restoring all slots.
    ///
    /// If no member has another copy, the registers then need a recovery, instead of starting empty. That does
    /// not apply if [`Slot::RegisterUse`] shows that the files had no data.
    pub fn mark_registers_damaged(&mut self) {
        let is_missing = |slot| self.slot(slot).unwrap_or_default().is_empty();

        // Either remaining file shows the loss by itself. Otherwise, supply a log that lacks its entries.
        if self.has_disk() && is_missing(Slot::Registers) && is_missing(Slot::RegistersLog) {
            let log = LogHeader { stamp: Stamp::LOST, ..LogHeader::default() }.encode();
            self.set_slot(Slot::RegistersLog, Some(log));
        }
    }
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Disk {
    /// The encoded entries since the snapshot.
    log: Vec<u8>,
    /// Whether the latest write of the log contains the replica's current state.
    is_log_current: bool,
    needs_snapshot: bool,
    /// Whether to write although no response waits.
    is_write_forced: bool,
    /// The encoded log header that matches the latest snapshot, until the log has been written after it.
    header_at_snapshot: Option<Vec<u8>>,
    bytes_written_since_snapshot: usize,
    serial: u64,
    writing: Option<Slot>,
    acks_after_this_write: Vec<(NodeId, Ack)>,
    acks_after_next_write: Vec<(NodeId, Ack)>,
}

impl Disk {
    pub(super) const fn on_header_changed(&mut self) {
        self.is_log_current = false;
    }

    /// Appends an encoded entry. If the disk stalls, the log is dropped in favour of a snapshot.
    pub(super) fn append(&mut self, entry: &[u8], log_bytes_max: usize) {
        self.is_log_current = false;
        self.log.extend_from_slice(entry);
        if self.log.len() > log_bytes_max {
            self.require_snapshot();
        }
    }

    pub(super) fn require_snapshot(&mut self) {
        self.is_log_current = false;
        self.needs_snapshot = true;
        self.log.clear();
    }

    /// Writes both slots again, because a clone of this process may have changed them.
    pub(super) fn rewrite(&mut self) {
        *self = Self { serial: self.serial, needs_snapshot: true, is_write_forced: true, ..Self::default() };
    }

    /// Sends a response as soon as the replica's current state is durable.
    pub(super) fn send_when_durable(&mut self, to: NodeId, ack: Ack, env: &mut Env<'_>) {
        let waiting = match self.writing {
            _ if !self.is_log_current => &mut self.acks_after_next_write,
            Some(_) => &mut self.acks_after_this_write,
            None => return env.send(to, Message::Ack(ack)),
        };

        // The response to a former leader stays, so that a leader that has resigned can finish its round.
        waiting.retain(|(_, other)| other.ballot != ack.ballot);
        waiting.truncate(WAITING_ACKS_MAX - 1);
        waiting.push((to, ack));
    }

    /// Returns whether the disk is idle, and something waits for another write.
    pub(super) const fn is_write_due(&self) -> bool {
        let is_awaited = !self.acks_after_next_write.is_empty() || self.header_at_snapshot.is_some();
        self.writing.is_none() && (is_awaited || self.is_write_forced)
    }

    /// Starts the write that is due.
    pub(super) fn start_write(&mut self, header: LogHeader, table: &Table, env: &mut Env<'_>) {
        let snapshot_cost = table.snapshot_bytes().max(table.bytes().saturating_mul(SNAPSHOT_COST_FACTOR));
        let snapshot_after = snapshot_cost.max(env.limits.log_bytes_per_snapshot);
        let needs_snapshot = self.needs_snapshot || self.bytes_written_since_snapshot > snapshot_after;
        let (slot, bytes) = match self.header_at_snapshot.take() {
            // The snapshot is already outdated. Complete it anyway, or a slow disk would never release a response.
            Some(header) if needs_snapshot => (Slot::RegistersLog, header),
            None if needs_snapshot => (Slot::Registers, self.start_snapshot(header, table)),
            Some(_) | None => (Slot::RegistersLog, self.start_log_write(header)),
        };

        self.serial += 1;
        self.writing = Some(slot);
        env.out.write = Some((slot, self.serial, bytes));
    }

    fn start_snapshot(&mut self, header: LogHeader, table: &Table) -> Vec<u8> {
        self.needs_snapshot = false;
        self.is_write_forced = false;
        self.bytes_written_since_snapshot = 0;
        self.log.clear();
        self.header_at_snapshot = Some(header.encode());
        self.acks_after_this_write.append(&mut self.acks_after_next_write);

        let mut bytes = Vec::with_capacity(table.snapshot_bytes());
        table.write(&mut bytes);
        bytes
    }

    fn start_log_write(&mut self, header: LogHeader) -> Vec<u8> {
        self.is_log_current = true;
        self.bytes_written_since_snapshot += self.log.len();
        self.acks_after_this_write.append(&mut self.acks_after_next_write);

        let mut bytes = header.encode();
        bytes.extend_from_slice(&self.log);
        bytes
    }

    pub(super) fn on_stored(&mut self, slot: Slot, serial: u64, env: &mut Env<'_>) {
        if (Some(slot), serial) != (self.writing, self.serial) {
            return;
        }
        self.writing = None;

        // Only the log contains the promise and the disk id, so a snapshot alone releases no response.
        if slot == Slot::RegistersLog {
            for (to, ack) in self.acks_after_this_write.drain(..) {
                env.send(to, Message::Ack(ack));
            }
        }
    }
}
