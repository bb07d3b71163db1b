//! Rewrites state files that are deleted while the member is running.
//!
//! Without its files, a restarted member would forget its promises as a voter and would accept the next
//! roster and map from any cluster. An unlinked file keeps its contents while it is open, so the file of each
//! slot stays open. This needs no copy in memory.

use bruit_core::Slot;
use bruit_core::sorted::SortedMap;

use super::file_system::HeldFile;
use super::{StateDir, StateError, io_error};

/// Open handles to the most recently written files of a state directory.
#[derive(Debug, Default)]
pub(crate) struct WrittenFiles(SortedMap<Slot, Box<dyn HeldFile>>);

impl WrittenFiles {
    /// Opens the existing files of these slots.
    pub(crate) fn open(dir: &StateDir, slots: impl Iterator<Item = Slot>) -> Self {
        let mut files = Self::default();
        // A damaged snapshot that still awaits its removal must not be rewritten.
        for slot in slots.filter(|slot| *slot != Slot::Registers || !dir.register_repair.removes_snapshot) {
            files.reopen(dir, slot);
        }
        files
    }

    /// Stops watching a slot.
    pub(crate) fn close(&mut self, slot: Slot) {
        self.0.remove(&slot);
    }

    /// Reopens the file of a slot after a write has replaced it.
    pub(crate) fn reopen(&mut self, dir: &StateDir, slot: Slot) {
        // Keep the file open only on Unix, because other platforms cannot replace an open file.
        if cfg!(unix)
            && let Ok(file) = dir.fs.hold(&dir.file(slot))
        {
            self.0.insert(slot, file);
        }
    }
}

impl StateDir {
    /// Rewrites the files that were deleted. Returns [`StateError::Removed`] if there were any, or the error
    /// of a failed write.
    pub(crate) fn rewrite_missing(&self, files: &mut WrittenFiles) -> Result<(), StateError> {
        let is_missing = |slot: &Slot| files.0.contains_key(slot) && !self.fs.exists(&self.file(*slot));
        // Write the owner record first, because it identifies the cluster that the roster and the map belong
        // to.
        let others = Slot::ALL.iter().copied().filter(|slot| *slot != Slot::Generations);
        let missing: Vec<Slot> =
            std::iter::once(Slot::Generations).chain(others).filter(is_missing).collect();

        // Attempt all writes, so that a file that does not fit does not block the others.
        let written: Vec<_> = missing.iter().map(|slot| self.rewrite(*slot, files)).collect();
        written.into_iter().collect::<Result<(), _>>()?;

        if missing.is_empty() {
            return Ok(());
        }
        Err(StateError::Removed {
            dir: self.path.clone(),
            files: missing.into_iter().map(Slot::file_name).collect(),
        })
    }

    fn rewrite(&self, slot: Slot, files: &mut WrittenFiles) -> Result<(), StateError> {
        let path = self.file(slot);
        let read = files.0.get_mut(&slot).map(|file| file.read_all()).transpose();
        let bytes =
            read.map_err(|source| io_error("read the removed file", &path, source))?.unwrap_or_default();

        self.write(slot, &self.decode(&path, slot, &bytes)?)?;
        files.reopen(self, slot);
        Ok(())
    }
}
