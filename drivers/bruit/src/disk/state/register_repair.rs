//! Decides at startup what the register files contain after a crash or damage, and repairs them.
//!
//! The decision needs no write, so a member also starts on a full or read-only disk. If anything is damaged,
//! the repair first keeps all register files, because any of them may have the only record of a write.

use bruit_core::Slot;
use bruit_core::registers::{LogLoss, Salvage};
use bruit_core::state_file::{self, Contents};

use super::archive_names::{REGISTER_SLOTS, WAL_FILE, damaged_tag, tagged_path};
use super::old_wal::{Condition, Replay};
use super::{BROKEN, StateDir, StateError, TORN};
use crate::base::trouble::Trouble;

const SNAPSHOT_FILE: &str = Slot::Registers.file_name();
const LOG_FILE: &str = Slot::RegistersLog.file_name();

/// What the file of a register slot contains.
enum SlotFile {
    Missing,
    Damaged(&'static str),
    /// The WAL has the content.
    Marker,
    Content(Vec<u8>),
    /// The readable part of the content, and what is known about the rest.
    Incomplete(Vec<u8>, Fault),
}

/// A fault in one register file.
#[derive(Clone, Copy, Debug)]
struct Fault {
    file: &'static str,
    reason: &'static str,
    loss: LogLoss,
}

impl Fault {
    const fn certain(file: &'static str, reason: &'static str) -> Self {
        Self { file, reason, loss: LogLoss::Certain }
    }

    const fn possible(file: &'static str, reason: &'static str) -> Self {
        Self { file, reason, loss: LogLoss::Possible }
    }
}

/// The changes that must be on disk before the node writes a register slot.
#[derive(Debug, Default)]
pub(super) struct Repair {
    faults: Vec<Fault>,
    /// The tag under which the faulty files have been kept.
    kept_as: Option<String>,
    /// The log that replaces the slot's file and the WAL. It records any loss, which thus survives restarts.
    pub(super) log: Option<Vec<u8>>,
    pub(super) removes_snapshot: bool,
}

impl Repair {
    /// Reads the register files, and changes nothing.
    pub(super) fn plan(dir: &StateDir) -> Result<Self, StateError> {
        let mut repair = Self::plan_for_log(dir)?;

        if let SlotFile::Damaged(reason) | SlotFile::Incomplete(_, Fault { reason, .. }) =
            read_slot(dir, Slot::Registers)?
        {
            repair.faults.push(Fault::certain(SNAPSHOT_FILE, reason));
            repair.removes_snapshot = true;
        }
        Ok(repair)
    }

    fn plan_for_log(dir: &StateDir) -> Result<Self, StateError> {
        let (log, fault) = match (read_slot(dir, Slot::RegistersLog)?, dir.read(&dir.path.join(WAL_FILE))?) {
            (SlotFile::Missing | SlotFile::Content(_), None) => return Ok(Self::default()),
            (SlotFile::Damaged(reason), None) => (Vec::new(), Some(Fault::certain(LOG_FILE, reason))),
            (SlotFile::Incomplete(log, fault), _) => (log, Some(fault)),
            (SlotFile::Marker, None) => {
                (Vec::new(), Some(Fault::certain(LOG_FILE, "its write-ahead log is missing")))
            }
            (slot, Some(wal)) => {
                let replay = Some(Replay::read(&wal)).filter(|replay| replay.owner == Some(dir.owner));
                choose_log(slot, replay.unwrap_or_default())
            }
        };

        let log = fault.map(|fault| fault.loss.mark(&log)).unwrap_or(log);
        Ok(Self { faults: Vec::from_iter(fault), log: Some(log), ..Self::default() })
    }

    /// Returns the log that a crash has left in the WAL, if there is one. Fails if writes are certainly lost.
    pub(super) fn replayed_log(dir: &StateDir) -> Result<Option<Vec<u8>>, StateError> {
        if !dir.fs.exists(&dir.path.join(WAL_FILE)) {
            return Ok(None);
        }

        let repair = Self::plan_for_log(dir)?;
        match repair.faults.iter().find(|fault| fault.loss == LogLoss::Certain) {
            Some(fault) => Err(StateError::Corrupt { path: dir.path.join(fault.file), reason: fault.reason }),
            None => Ok(repair.log),
        }
    }

    /// Records a fault if one of the restored register slots is missing the other, or does not continue it. The
    /// node detects that loss too, but overwrites the remaining data.
    pub(super) fn check_pair(&mut self, slots: &[(Slot, Vec<u8>)]) {
        let fault = match REGISTER_SLOTS.map(|wanted| slots.iter().find(|(slot, _)| *slot == wanted)) {
            [Some(_), None] => Fault::certain(SNAPSHOT_FILE, "registers-log.slot is missing"),
            [None, Some((_, log))] if Salvage::finds_gaps(&[], log) => {
                Fault::certain(LOG_FILE, "registers.slot is missing")
            }
            [Some((_, snapshot)), Some((_, log))] if Salvage::finds_gaps(snapshot, log) => {
                Fault::possible(SNAPSHOT_FILE, "it is older than registers-log.slot")
            }
            _ => return,
        };

        if self.faults.is_empty() {
            self.faults.push(fault);
        }
    }

    /// Performs the remaining steps. If a crash interrupts them, the next start finds the fault or its mark.
    pub(super) fn apply(&mut self, dir: &StateDir) -> Result<(), StateError> {
        if !self.faults.is_empty() && self.kept_as.is_none() {
            let number = dir.keep_registers(damaged_tag, dir.last_register_copy(damaged_tag))?;
            self.kept_as = Some(damaged_tag(number));
        }
        if let Some(log) = &self.log {
            dir.write_log_without_wal(log)?;
            self.log = None;
        }
        if self.removes_snapshot {
            dir.remove(&dir.file(Slot::Registers))?;
            self.removes_snapshot = false;
        }
        Ok(())
    }

    /// Returns whether a remaining step replaces or removes the file of a slot.
    pub(super) fn changes(&self, slot: Slot) -> bool {
        slot == Slot::Registers && self.removes_snapshot || slot == Slot::RegistersLog && self.log.is_some()
    }

    pub(super) fn has_certain_loss(&self) -> bool {
        self.faults.iter().any(|fault| fault.loss == LogLoss::Certain)
    }

    pub(super) fn reports(&self, dir: &StateDir) -> Vec<Trouble> {
        let report = |&Fault { file, reason, loss }| {
            let path = dir.path.join(file);
            let kept = self.kept_as.as_ref().map_or(path.clone(), |tag| tagged_path(&dir.path, file, tag));
            if loss == LogLoss::Possible {
                Trouble::RegistersMayBeStale { path, kept, reason }
            } else {
                Trouble::Damaged { path, kept, reason }
            }
        };
        self.faults.iter().map(report).collect()
    }
}

fn read_slot(dir: &StateDir, slot: Slot) -> Result<SlotFile, StateError> {
    let path = dir.file(slot);
    let Some(bytes) = dir.read(&path)? else { return Ok(SlotFile::Missing) };

    if state_file::wal_marker_owner(&bytes).is_some() {
        return Ok(SlotFile::Marker);
    }

    Ok(match dir.decode(&path, slot, bytes) {
        Ok(Contents { content, condition, .. }) => match condition {
            state_file::Condition::Intact => SlotFile::Content(content),
            state_file::Condition::Torn => {
                SlotFile::Incomplete(content, Fault::possible(slot.file_name(), TORN))
            }
            state_file::Condition::Broken => {
                SlotFile::Incomplete(content, Fault::certain(slot.file_name(), BROKEN))
            }
        },
        Err(StateError::Corrupt { reason, .. }) => SlotFile::Damaged(reason),
        Err(_) => SlotFile::Damaged("written by another member"),
    })
}

/// Chooses between the log slot's file and the WAL.
fn choose_log(slot: SlotFile, wal: Replay<'_>) -> (Vec<u8>, Option<Fault>) {
    let fault = match (slot, wal.condition) {
        // The removal of the WAL was interrupted, or an operator has replaced one of the files.
        (SlotFile::Content(log), _) if log != wal.content && !wal.versions.contains(&log.as_slice()) => {
            return (log, Some(Fault::possible(WAL_FILE, "it does not match registers-log.slot")));
        }
        // No crash removes the slot's file, so the WAL may be a remnant of an old backup.
        (SlotFile::Missing, _) => Some(Fault::certain(WAL_FILE, "registers-log.slot is missing")),
        (_, Condition::Broken) => Some(Fault::certain(WAL_FILE, BROKEN)),
        (_, Condition::Doubtful) => Some(Fault::possible(WAL_FILE, TORN)),
        // Only release 0.1.3 overwrites the slot's file in place, so that a crash can tear it.
        (SlotFile::Damaged(reason), _) if !wal.is_legacy => Some(Fault::possible(LOG_FILE, reason)),
        (_, Condition::Intact) => None,
    };
    (wal.content, fault)
}
