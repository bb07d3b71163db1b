//! Quarantines state files that are damaged or were copied from another member. They are renamed, and the
//! member starts without them.

use std::fs;
use std::path::{Path, PathBuf};

use bruit_core::Slot;
use bruit_core::state_file::Damage;

use super::archive_names::{REGISTER_SLOTS, read_generations};
use super::register_wal::{self, LogFreshness};
use super::{StateDir, StateError};
use crate::trouble::Trouble;

impl StateDir {
    /// Returns whether this start or an earlier one has found a damaged register file.
    pub(crate) fn has_damaged_registers(&self) -> bool {
        REGISTER_SLOTS.iter().any(|slot| {
            self.ignored.contains(slot)
                || self.path.join(slot.file_name()).with_extension("damaged.slot").exists()
        })
    }

    /// Renames the damaged files, and returns a report for each. A file that cannot be renamed is ignored.
    ///
    /// # Errors
    /// The directory belongs to another member, or a later version wrote a file. No file is renamed.
    pub(super) fn move_damaged(&mut self) -> Result<Vec<Trouble>, StateError> {
        // A write that a crash has interrupted is not damage.
        let register_log = register_wal::replay(&self.path)?;

        let mut damaged = Vec::new();
        let recorded = read_generations(&self.path.join(Slot::Life.file_name())).ok().flatten();
        let owns_directory = recorded.is_some_and(|(owner, _)| owner == self.owner);

        for slot in Slot::ALL.iter().copied() {
            let path = self.path.join(slot.file_name());
            // `restore` handles files that are missing or unreadable.
            let Ok(bytes) = fs::read(&path) else { continue };
            match self.decode(&path, slot, &bytes) {
                Err(StateError::Corrupt { path, reason }) if reason != Damage::OtherFormat.reason() => {
                    damaged.push((slot, path, reason));
                }
                Err(StateError::ForeignOwner { path, .. }) if owns_directory => {
                    damaged.push((slot, path, "written by another member"));
                }
                Ok(_) if slot == Slot::RegistersLog && register_log == LogFreshness::MayBeStale => {
                    damaged.push((slot, path, "its write-ahead log is unreadable"));
                }
                decoded => drop(decoded?),
            }
        }

        let reports = damaged.into_iter().map(|(slot, path, reason)| {
            let mut kept = quarantine_path(&path);
            if fs::rename(&path, &kept).is_err() {
                self.ignored.push(slot);
                kept.clone_from(&path);
            }
            Trouble::Damaged { path, kept, reason }
        });
        Ok(reports.collect())
    }
}

/// Returns an unused name for a damaged file: `map.damaged.slot`, then `map.damaged.2.slot`, and so on.
fn quarantine_path(path: &Path) -> PathBuf {
    let numbered = (2..).map(|number: u32| path.with_extension(format!("damaged.{number}.slot")));
    let mut names = std::iter::once(path.with_extension("damaged.slot")).chain(numbered);
    names.find(|name| !name.exists()).expect("a directory cannot contain all numbered names")
}
