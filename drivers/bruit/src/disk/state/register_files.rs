//! Operations on the register files as a group.

use std::path::PathBuf;

use bruit_core::{Slot, state_file};

use super::archive_names::{REGISTER_FILES, WAL_FILE, tagged_path};
use super::file::{self, SpaceBudget};
use super::{StateDir, StateError, io_error};

impl StateDir {
    /// Returns the number at which the search for a free tag starts. Reads no file.
    ///
    /// That is the last of the consecutive tags in use, because a crash may have left its copy incomplete.
    pub(super) fn last_register_copy(&self, tag_of: fn(u32) -> String) -> u32 {
        let is_used =
            |number: &u32| self.register_paths(&tag_of(*number)).iter().any(|(_, kept)| self.fs.exists(kept));
        (1..).take_while(is_used).last().unwrap_or(1)
    }

    /// Durably keeps all register files under the first free tag from `number` on, and returns its number.
    /// The files must not be modified in place afterwards, because the copies may be hard links.
    pub(super) fn keep_registers(
        &self,
        tag_of: fn(u32) -> String,
        mut number: u32,
    ) -> Result<u32, StateError> {
        while !self.can_keep_registers_as(&tag_of(number))? {
            number += 1;
        }

        for (from, to) in self.register_paths(&tag_of(number)) {
            file::link_or_copy(&*self.fs, &from, &to).map_err(|source| io_error("write", &to, source))?;
        }
        self.flush()?;
        Ok(number)
    }

    /// Returns whether a tag is unused, or has only the current files. A retry thus adds no further copy.
    fn can_keep_registers_as(&self, tag: &str) -> Result<bool, StateError> {
        for (from, to) in self.register_paths(tag) {
            if let Some(kept) = self.read(&to)?
                && Some(kept) != self.read(&from)?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn register_paths(&self, tag: &str) -> [(PathBuf, PathBuf); 3] {
        REGISTER_FILES.map(|name| (self.path.join(name), tagged_path(&self.path, name, tag)))
    }

    /// Returns whether none of the register files exists.
    pub(super) fn has_no_register_file(&self) -> bool {
        !REGISTER_FILES.iter().any(|name| self.fs.exists(&self.path.join(name)))
    }

    /// Writes the log to its slot's file, and then removes the WAL of an earlier release.
    pub(super) fn write_log_without_wal(&self, log: &[u8]) -> Result<(), StateError> {
        let wal = self.path.join(WAL_FILE);
        // Removing the WAL frees more space than this write takes.
        let budget = if self.fs.exists(&wal) { SpaceBudget::All } else { SpaceBudget::KeepReserve };

        let bytes = state_file::encode(self.owner, Slot::RegistersLog, log);
        self.replace(&self.file(Slot::RegistersLog), &bytes, budget)?;
        self.remove(&wal)
    }
}
