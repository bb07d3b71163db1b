//! Prepares the register files for a write: completes their repair, and backs them up.

use bruit_core::{Slot, SlotWrite};

use super::archive_names::{REGISTER_SLOTS, replaced_tag};
use super::register_repair::Repair;
use super::{StateDir, StateError, WrittenFiles};

/// The writer of both register slots.
#[derive(Debug)]
pub(crate) struct RegisterWriter {
    /// The rest of the repair that began at startup.
    repair: Repair,
    needs_backup: bool,
    /// The first number to try for a backup. Commits wait for a backup, so it must skip the earlier ones.
    backup_number: u32,
}

impl RegisterWriter {
    pub(crate) fn new(dir: &mut StateDir) -> Self {
        dir.find_register_archive();
        Self {
            repair: std::mem::take(&mut dir.register_repair),
            needs_backup: false,
            backup_number: dir.last_register_copy(replaced_tag),
        }
    }

    /// Keeps the current files as `registers[-log].replaced-N.slot`. Writes fail until that has succeeded.
    pub(crate) const fn back_up_before_next_write(&mut self) {
        self.needs_backup = true;
    }

    /// Writes one of the register slots durably.
    pub(crate) fn write(
        &mut self,
        dir: &StateDir,
        files: &mut WrittenFiles,
        write: &SlotWrite,
    ) -> Result<(), StateError> {
        self.repair.apply(dir)?;
        if self.needs_backup {
            files.stop_appending(&REGISTER_SLOTS);
            self.backup_number = dir.keep_registers(replaced_tag, self.backup_number)? + 1;
            self.needs_backup = false;
            dir.find_register_archive();
        }

        // A voter that is added during a term writes a snapshot first. An empty log precedes it, so that a
        // snapshot without a log always shows a loss. The node treats an empty log like a missing one.
        if write.slot == Slot::Registers && dir.has_no_register_file() {
            dir.write_log_without_wal(&[])?;
        }
        files.write(dir, write)
    }
}
