//! Recognises a state directory that was copied, or restored from a backup.
//!
//! The file `identity` contains its own inode number and birth time. No copy of the file has both. Each start
//! replaces the file, so an earlier backup is also recognised if it overwrites the files in place.
//!
//! A volume snapshot preserves the identity, and so does a tool that leaves this file alone. A directory without
//! the file is trusted, because releases before 0.2 and file systems without birth times have none.

use std::io;
use std::path::Path;

use bruit_core::Slot;
use bruit_core::registers::LogLoss;

use super::file_system::FileSystem;
use super::{StateDir, StateError, file, io_error};

const IDENTITY_FILE: &str = "identity";

/// The slots that a copy must not use. Saved votes omit the locks that were granted after the backup, and remembered
/// members would connect the test of a backup to the original cluster.
const DISCARDED_SLOTS: [Slot; 2] = [Slot::Locks, Slot::Members];

impl StateDir {
    /// Returns whether the files are not the ones that the previous start has used.
    pub(super) fn is_copy(&self) -> Result<bool, StateError> {
        let path = self.path.join(IDENTITY_FILE);
        let Some(recorded) = self.read(&path)? else { return Ok(false) };
        Ok(self.fs.identity(&path).is_none_or(|identity| identity.as_bytes() != recorded))
    }

    /// Changes the restored slots of a copy, so that the node relies on nothing that may be outdated. The repair of
    /// the registers then stores the marked log.
    pub(super) fn distrust(&mut self, slots: &mut Vec<(Slot, Vec<u8>)>) {
        slots.retain(|(slot, _)| !DISCARDED_SLOTS.contains(slot));

        if let Some((_, log)) = slots.iter_mut().find(|(slot, _)| *slot == Slot::RegistersLog) {
            *log = LogLoss::Possible.mark(log);
            self.register_repair.log = Some(log.clone());
        }
    }

    /// Writes the identity if it was deleted, or could not be written at the start. A backup without it would be trusted.
    pub(crate) fn ensure_identity(&self) -> Result<(), StateError> {
        let is_missing =
            self.fs.identity(&self.path).is_some() && !self.fs.exists(&self.path.join(IDENTITY_FILE));
        if is_missing { self.renew_identity(false) } else { Ok(()) }
    }

    /// Makes this directory the original. Call it only once the marked log of a copy is on disk. After a failure or a
    /// crash, the next start reaches the same verdict as this one.
    pub(super) fn renew_identity(&self, is_copy: bool) -> Result<(), StateError> {
        if is_copy {
            DISCARDED_SLOTS.into_iter().try_for_each(|slot| self.remove(&self.file(slot)))?;
        }

        let path = self.path.join(IDENTITY_FILE);
        let written = replace_identity(&*self.fs, &path);
        file::remove_temp_file(&*self.fs, &path);
        if written.map_err(|source| io_error("write", &path, source))? {
            self.flush()
        } else {
            self.remove(&path)
        }
    }
}

/// Replaces the file with one that describes itself. Returns false if the file system cannot identify files.
fn replace_identity(fs: &dyn FileSystem, path: &Path) -> io::Result<bool> {
    // A temporary file that a backup contains could share its inode with that backup.
    file::remove_temp_file(fs, path);
    let temp = path.with_extension("new");
    let mut file = fs.create(&temp)?;
    let Some(identity) = fs.identity(&temp) else { return Ok(false) };

    file.write_at(0, identity.as_bytes())?;
    file.sync()?;
    fs.rename(&temp, path).map(|()| true)
}
