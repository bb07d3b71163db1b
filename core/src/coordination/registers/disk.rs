//! A replica's two slots, and the responses that wait for them (rule I4).
//!
//! A commit appends its entries to the log. Once the log has the size of the table, both slots are rewritten: first a
//! frozen snapshot, and then the entries since. Each is drafted in parts, between which commits continue in the old
//! log. That log contains the snapshot's stamp, so it continues either snapshot.
//!
//! Only one write is in flight, so later commits share the next write.

use alloc::vec::Vec;

use serde::Serialize;

use super::codec::Codec;
use super::env::{Env, Limits};
use super::list::FrozenList;
use super::log::LogHeader;
use super::message::{Ack, Message};
use super::table::Table;
use crate::api::action::Destination;
use crate::api::slot_write::SlotWrite;
use crate::base::id::{NodeId, Slot};

/// The number of leaders whose responses may wait for one write.
const WAITING_ACKS_MAX: usize = 4;
/// A snapshot takes several flushes, so the log of a small table may have this many times its size.
const SMALL_TABLE_FACTOR: usize = 16;

/// The log that this process has written.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct OpenLog {
    len: usize,
    header: LogHeader,
    /// The encoded entries that no write contains yet.
    unwritten: Vec<u8>,
}

impl OpenLog {
    /// Returns the offset and the bytes that make the log current.
    fn take_commit(&mut self, header: LogHeader) -> (usize, Vec<u8>) {
        let mut bytes = core::mem::take(&mut self.unwritten);
        let implied = LogHeader {
            stamp: if bytes.is_empty() { self.header.stamp } else { header.stamp },
            ..self.header
        };
        if header != implied || bytes.is_empty() {
            header.append_to(&mut bytes);
        }

        self.header = header;
        self.len += bytes.len();
        (self.len - bytes.len(), bytes)
    }
}

/// The replacement of the slots. Without a snapshot, the one on the disk stays.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Rewrite {
    /// The snapshot, until its last part is being written.
    snapshot: Option<FrozenList>,
    /// The header that matches the snapshot, if this rewrite has one.
    header: Option<LogHeader>,
    /// The encoded entries since the snapshot.
    entries: Vec<u8>,
    /// How much of the snapshot, or then of the entries, is written.
    written: usize,
    /// The size of the entries when the latest part was written.
    entries_at_part: usize,
    /// The length of the log's draft.
    draft_len: usize,
}

impl Rewrite {
    fn of(table: &Table, header: LogHeader) -> Self {
        Self { snapshot: Some(table.freeze()), header: Some(header), ..Self::default() }
    }

    /// A part has at least twice the entries that have arrived since the last one, so that the rewrite overtakes them.
    fn next_part_bytes(&mut self, total: usize, limits: &Limits) -> usize {
        let added = self.entries.len() - core::mem::replace(&mut self.entries_at_part, self.entries.len());
        let pace = if self.written == 0 { 0 } else { added * 2 };
        limits.part_bytes.max(total.div_ceil(limits.parts_max)).max(pace)
    }

    /// Returns the next part of the snapshot, with its offset and whether it is the last one.
    fn take_snapshot_part(&mut self, limits: &Limits) -> Option<Part> {
        let snapshot = self.snapshot.take()?;
        let offset = self.written;
        let bytes = snapshot.encode_part(offset, self.next_part_bytes(snapshot.len(), limits));

        let is_last = offset + bytes.len() == snapshot.len();
        self.written = if is_last { 0 } else { offset + bytes.len() };
        self.snapshot = (!is_last).then_some(snapshot);
        Some(Part { slot: Slot::Registers, offset, bytes, is_last })
    }

    /// Returns the next part of the log. The last one makes it current with `header`.
    fn take_log_part(&mut self, header: LogHeader, limits: &Limits) -> Part {
        let offset = self.draft_len;
        let end = self.entries.len().min(self.written + self.next_part_bytes(self.entries.len(), limits));
        let is_last = end == self.entries.len();

        let mut bytes = if offset == 0 { header.encode() } else { Vec::new() };
        bytes.extend_from_slice(&self.entries[self.written..end]);
        if is_last && offset > 0 {
            header.append_to(&mut bytes);
        }

        self.written = end;
        self.draft_len += bytes.len();
        Part { slot: Slot::RegistersLog, offset, bytes, is_last }
    }
}

/// A part of a slot's next content.
struct Part {
    slot: Slot,
    offset: usize,
    bytes: Vec<u8>,
    is_last: bool,
}

impl Part {
    fn into_write(self, serial: u64) -> SlotWrite {
        let Self { slot, offset, bytes, is_last } = self;
        match (offset, is_last) {
            (0, true) => SlotWrite::replacing(slot, serial, bytes),
            (_, true) => SlotWrite::appending(slot, serial, Destination::CompleteDraft, offset, bytes),
            (_, false) => SlotWrite::appending(slot, serial, Destination::Draft, offset, bytes),
        }
    }
}

/// How the slots come to contain the replica's state.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Stage {
    /// Commits are appended.
    Appending { log: OpenLog, compaction: Option<Rewrite> },
    /// The log on the disk cannot be continued, so commits wait for this rewrite.
    Replacing(Rewrite),
    /// Entries were dropped, so commits wait for a new snapshot. An outdated one is completed first, or a slow disk
    /// would never release a response.
    NeedsSnapshot { outdated: Option<Rewrite> },
}

/// The write in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Writing {
    slot: Slot,
    /// Whether the write releases responses. Only the log contains the promise and the disk id.
    is_commit: bool,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Disk {
    stage: Stage,
    /// Whether the latest commit contains the replica's current state.
    is_current: bool,
    /// Whether to write although no response waits.
    is_write_forced: bool,
    serial: u64,
    writing: Option<Writing>,
    /// Commits and the parts of a compaction take turns.
    was_commit: bool,
    /// The responses that wait for the commit in flight, or for the end of a started rewrite.
    acks_after_this_commit: Vec<(NodeId, Ack)>,
    acks_after_next_commit: Vec<(NodeId, Ack)>,
}

/// A process appends only to a log that it has written itself, because the last flush of an earlier one may have
/// failed.
impl Default for Disk {
    fn default() -> Self {
        Self {
            stage: Stage::Replacing(Rewrite::default()),
            is_current: false,
            is_write_forced: false,
            serial: 0,
            writing: None,
            was_commit: false,
            acks_after_this_commit: Vec::new(),
            acks_after_next_commit: Vec::new(),
        }
    }
}

impl Disk {
    pub(super) const fn on_header_changed(&mut self) {
        self.is_current = false;
    }

    /// Adds an encoded entry. If the disk stalls, the entries are dropped in favour of a snapshot.
    pub(super) fn append(&mut self, entry: &[u8], table: &Table, limits: &Limits) {
        self.is_current = false;

        // A rewrite under way lasts as long as its snapshot. With a lower limit, a slow disk would never finish one.
        let is_replacing = matches!(self.stage, Stage::Replacing(Rewrite { header: Some(_), .. }));
        let bytes_max = if is_replacing { usize::MAX } else { limits.tail_bytes_max };
        let backlog = match &mut self.stage {
            Stage::Appending { log, compaction } => {
                if let Some(rewrite) = compaction {
                    rewrite.entries.extend_from_slice(entry);
                }
                &mut log.unwritten
            }
            Stage::Replacing(rewrite) => &mut rewrite.entries,
            Stage::NeedsSnapshot { .. } => return,
        };

        backlog.extend_from_slice(entry);
        if backlog.len() > table.snapshot_bytes().clamp(limits.tail_bytes, bytes_max) {
            self.require_snapshot();
        }
    }

    pub(super) fn require_snapshot(&mut self) {
        self.is_current = false;

        // After a compaction's snapshot, the old log has further commits, which an empty log would lose.
        let outdated = match core::mem::replace(&mut self.stage, Stage::NeedsSnapshot { outdated: None }) {
            Stage::Replacing(Rewrite { snapshot, header: Some(header), written, .. }) => {
                let written = if snapshot.is_some() { written } else { 0 };
                Some(Rewrite { snapshot, header: Some(header), written, ..Rewrite::default() })
            }
            Stage::NeedsSnapshot { outdated } => outdated,
            Stage::Appending { .. } | Stage::Replacing(_) => None,
        };
        self.stage = Stage::NeedsSnapshot { outdated };
    }

    /// Like [`require_snapshot`](Self::require_snapshot), after an archive of the slots. A table that is not on the
    /// disk yet must not get there now, because the next snapshot would replace it without an archive.
    pub(super) fn abandon_table(&mut self) {
        self.is_current = false;
        self.stage = Stage::NeedsSnapshot { outdated: None };
    }

    /// Writes both slots again, because a clone of this process may have changed them.
    pub(super) fn rewrite(&mut self) {
        let stage = Stage::NeedsSnapshot { outdated: None };
        *self = Self { stage, serial: self.serial, is_write_forced: true, ..Self::default() };
    }

    /// Sends a response as soon as the replica's current state is durable.
    pub(super) fn send_when_durable(&mut self, to: NodeId, ack: Ack, env: &mut Env<'_>) {
        let waiting = match self.writing {
            _ if !self.is_current => &mut self.acks_after_next_commit,
            Some(Writing { is_commit: true, .. }) => &mut self.acks_after_this_commit,
            Some(_) | None => return env.send(to, Message::Ack(ack)),
        };
        add_ack(waiting, to, ack);
    }

    /// Returns whether the disk is idle, and something waits for another write.
    pub(super) const fn is_write_due(&self) -> bool {
        let has_started = match &self.stage {
            Stage::Appending { compaction: rewrite, .. } | Stage::NeedsSnapshot { outdated: rewrite } => {
                rewrite.is_some()
            }
            Stage::Replacing(rewrite) => rewrite.header.is_some() || rewrite.draft_len > 0,
        };
        self.writing.is_none() && (has_started || self.is_awaited())
    }

    const fn is_awaited(&self) -> bool {
        !self.acks_after_next_commit.is_empty()
            || !self.acks_after_this_commit.is_empty()
            || self.is_write_forced
    }

    /// Starts the write that is due.
    pub(super) fn start_write(&mut self, header: LogHeader, table: &Table, env: &mut Env<'_>) {
        if matches!(self.stage, Stage::NeedsSnapshot { outdated: None }) {
            self.stage = Stage::Replacing(Rewrite::of(table, header));
            self.cover_waiting_acks();
        }

        self.serial += 1;
        let is_commit_due = self.is_awaited() && !self.was_commit;
        let write = match &mut self.stage {
            Stage::Appending { log, compaction } if compaction.is_none() || is_commit_due => {
                let (offset, bytes) = log.take_commit(header);
                if compaction.is_none() && log.len >= log_bytes_max(table, env.limits) {
                    *compaction = Some(Rewrite::of(table, header));
                }
                self.cover_waiting_acks();
                self.is_current = true;
                SlotWrite::appending(Slot::RegistersLog, self.serial, Destination::Slot, offset, bytes)
            }
            Stage::Appending { .. } | Stage::Replacing(_) | Stage::NeedsSnapshot { .. } => {
                self.take_part(header, env.limits).into_write(self.serial)
            }
        };

        self.was_commit = write.slot == Slot::RegistersLog && write.changes_slot();
        self.writing = Some(Writing { slot: write.slot, is_commit: self.was_commit });
        env.out.write = Some(write);
    }

    fn take_part(&mut self, header: LogHeader, limits: &Limits) -> Part {
        let is_outdated = matches!(self.stage, Stage::NeedsSnapshot { .. });
        let (Stage::Appending { compaction: Some(rewrite), .. }
        | Stage::Replacing(rewrite)
        | Stage::NeedsSnapshot { outdated: Some(rewrite) }) = &mut self.stage
        else {
            unreachable!("a part is written only during a rewrite")
        };
        if let Some(part) = rewrite.take_snapshot_part(limits) {
            return part;
        }

        let part = rewrite.take_log_part(rewrite.header.filter(|_| is_outdated).unwrap_or(header), limits);
        if is_outdated {
            self.stage = Stage::NeedsSnapshot { outdated: None };
        } else if part.is_last {
            let log = OpenLog { len: rewrite.draft_len, header, unwritten: Vec::new() };
            self.stage = Stage::Appending { log, compaction: None };
            self.cover_waiting_acks();
            self.is_current = true;
        }
        part
    }

    /// Lets the waiting responses leave with the next commit, which contains the present state.
    fn cover_waiting_acks(&mut self) {
        self.is_write_forced = false;
        for (to, ack) in self.acks_after_next_commit.drain(..) {
            add_ack(&mut self.acks_after_this_commit, to, ack);
        }
    }

    pub(super) fn on_stored(&mut self, slot: Slot, serial: u64, env: &mut Env<'_>) {
        let written = self.writing.take_if(|writing| (writing.slot, self.serial) == (slot, serial));
        if written.is_some_and(|written| written.is_commit) {
            for (to, ack) in self.acks_after_this_commit.drain(..) {
                env.send(to, Message::Ack(ack));
            }
        }
    }
}

/// The response to a former leader stays, so that a leader that has resigned can finish its round.
fn add_ack(waiting: &mut Vec<(NodeId, Ack)>, to: NodeId, ack: Ack) {
    waiting.retain(|(_, other)| other.ballot != ack.ballot);
    waiting.truncate(WAITING_ACKS_MAX - 1);
    waiting.push((to, ack));
}

/// Returns the size of the log at which a compaction starts.
fn log_bytes_max(table: &Table, limits: &Limits) -> usize {
    let of_small_table = table.bytes().saturating_mul(SMALL_TABLE_FACTOR);
    of_small_table.clamp(limits.log_bytes_min, limits.small_log_bytes_max).max(table.snapshot_bytes())
}
