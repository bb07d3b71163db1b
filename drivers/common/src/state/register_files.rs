//! Operations on the three register files as a group.

use std::path::PathBuf;

use bruit_core::{Slot, state_file};

use super::archive_names::{REGISTER_FILES, WAL_FILE, tagged_path};
use super::file::{self, SpaceBudget};
use super::{StateDir, StateError, io_error};

impl StateDir {
    /// Durably keeps all register files under the first free tag, and returns that tag. The files must not be
    /// modified in place afterwards, because the copies may be hard links.
    pub(super) fn keep_registers(&self, tag_of: fn(u32) -> String) -> Result<String, StateError> {
        let mut number = 1;
        while !self.can_keep_registers_as(&tag_of(number))? {
            number += 1;
        }

        let tag = tag_of(number);
        for (from, to) in self.register_paths(&tag) {
            file::link_or_copy(&*self.fs, &from, &to).map_err(|source| io_error("write", &to, source))?;
        }
        self.flush()?;
        Ok(tag)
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

    /// Writes the log to its slot's file, and then removes the WAL. It always writes a new file, because an
    /// earlier fsync of the existing file may have failed.
    pub(super) fn write_log_without_wal(&self, log: &[u8]) -> Result<(), StateError> {
        let wal = self.path.join(WAL_FILE);
        // Removing the WAL frees more space than this write takes.
        let budget = if self.fs.exists(&wal) { SpaceBudget::All } else { SpaceBudget::KeepReserve };

        let bytes = state_file::encode(self.owner, Slot::RegistersLog, log);
        self.replace(&self.file(Slot::RegistersLog), &bytes, budget)?;
        self.remove(&wal)
    }
}
