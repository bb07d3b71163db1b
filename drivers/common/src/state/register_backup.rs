//! Keeps the files of a copy of the registers that the node is about to replace.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::archive_names::{REGISTER_SLOTS, archive_path};
use super::{StateDir, StateError, file, io_error};

impl StateDir {
    /// Durably saves the register files as `registers.replaced-N.slot` and `registers-log.replaced-N.slot`.
    /// The files must not be modified in place afterwards, because the backups may be hard links.
    pub(crate) fn back_up_registers(&self) -> Result<(), StateError> {
        let backups = self.unused_backup_paths();
        let mut pairs = REGISTER_SLOTS.iter().zip(&backups);
        let saved =
            pairs.try_for_each(|(slot, backup)| link_or_copy(&self.path.join(slot.file_name()), backup));

        saved.and_then(|()| file::flush_dir(&self.path)).map_err(|source| {
            // Each retry would otherwise leave another partial backup.
            for backup in &backups {
                let _ = fs::remove_file(backup);
            }
            io_error("back up the registers in", &self.path, source)
        })
    }

    fn unused_backup_paths(&self) -> [PathBuf; 2] {
        let numbered = |number: u32| {
            REGISTER_SLOTS.map(|slot| archive_path(&self.path, slot, &format!("replaced-{number}")))
        };
        let unused = (1..).map(numbered).find(|paths| paths.iter().all(|path| !path.exists()));
        unused.expect("a directory cannot contain all numbered names")
    }
}

/// Prefers a hard link, which needs no disk space. A missing source is skipped.
fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    match fs::hard_link(from, to).or_else(|_| file::write_flushed(to, &fs::read(from)?)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
