//! Rewrites state files that are deleted while the member is running.
//!
//! Without its files, a restarted member would forget its promises as a voter and would accept the next
//! roster and map from any cluster. An unlinked file keeps its contents while it is open, so the file of each
//! slot stays open. This needs no copy in memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Seek};

use bruit_core::Slot;

use super::archive_names::read_lives;
use super::{StateDir, StateError, failed};
use crate::lock::{create_private_dir, is_locked_by, try_lock, unlock};

/// Open handles to the most recently written files of a state directory.
#[derive(Debug, Default)]
pub(crate) struct WrittenFiles(BTreeMap<Slot, File>);

impl WrittenFiles {
    /// Keeps the files that are in the directory.
    pub(crate) fn all(dir: &StateDir) -> Self {
        let mut kept = Self::default();
        Slot::ALL.iter().for_each(|slot| kept.renew(dir, *slot));
        kept
    }

    /// Keeps the present file of a slot, which has been written.
    pub(crate) fn renew(&mut self, dir: &StateDir, slot: Slot) {
        // Other systems replace no file that is open.
        if cfg!(unix)
            && let Ok(file) = File::open(dir.path.join(slot.file_name()))
        {
            self.0.insert(slot, file);
        }
    }
}

impl StateDir {
    /// Makes sure that the directory is there and locked, also if somebody has removed or replaced it.
    ///
    /// # Errors
    /// Another process has taken the directory since, or the operating system refuses.
    pub(crate) fn hold(&mut self) -> Result<(), StateError> {
        if is_locked_by(&self.path, &self.lock) {
            return Ok(());
        }
        unlock(&self.lock);
        create_private_dir(&self.path)
            .map_err(|source| failed("create the state directory", &self.path, source))?;
        let locked =
            try_lock(&self.path).map_err(|source| failed("lock the state directory", &self.path, source))?;
        // Another member may have run here meanwhile, and ended.
        let owner = read_lives(&self.path.join(Slot::Life.file_name()))?.map(|(owner, _)| owner);
        let locked = locked.filter(|_| owner.is_none_or(|owner| owner == self.owner));
        self.lock = locked.ok_or_else(|| StateError::Locked(self.path.clone()))?;
        Ok(())
    }

    /// Writes the kept files again that are missing. Returns [`StateError::Removed`] if there were some, or why
    /// one of them cannot be written.
    pub(crate) fn mend(&self, kept: &mut WrittenFiles) -> Result<(), StateError> {
        let is_missing =
            |slot: &Slot| kept.0.contains_key(slot) && !self.path.join(slot.file_name()).exists();
        // The owner first: it says to which cluster the roster and the map belong.
        let others = Slot::ALL.iter().copied().filter(|slot| *slot != Slot::Life);
        let missing: Vec<Slot> = std::iter::once(Slot::Life).chain(others).filter(is_missing).collect();
        // One that does not fit keeps no other one away.
        let written: Vec<_> = missing.iter().map(|slot| self.write_again(*slot, kept)).collect();
        written.into_iter().collect::<Result<(), _>>()?;
        if missing.is_empty() {
            return Ok(());
        }
        Err(StateError::Removed {
            dir: self.path.clone(),
            files: missing.into_iter().map(Slot::file_name).collect(),
        })
    }

    fn write_again(&self, slot: Slot, kept: &mut WrittenFiles) -> Result<(), StateError> {
        let (path, mut bytes) = (self.path.join(slot.file_name()), Vec::new());
        if let Some(file) = kept.0.get_mut(&slot) {
            let read = file.rewind().and_then(|()| file.read_to_end(&mut bytes));
            read.map_err(|source| failed("read the removed file", &path, source))?;
        }
        self.write(slot, &self.decode(&path, slot, &bytes)?)?;
        kept.renew(self, slot);
        Ok(())
    }
}
