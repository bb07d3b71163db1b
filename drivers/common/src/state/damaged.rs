//! Damaged files of a state directory, and single ones that were copied there from another member. A member starts
//! without them, as if they were missing, and they are kept under another name.

use std::fs;
use std::path::{Path, PathBuf};

use bruit_core::Slot;
use bruit_core::state_file::Damage;

use super::archive_names::read_lives;
use super::{StateDir, StateError};
use crate::trouble::Trouble;

impl StateDir {
    /// Renames the damaged files, and returns what to tell of them. One that the disk does not let go is ignored.
    ///
    /// # Errors
    /// The directory belongs to another member, or a later version has written a file. Nothing is touched then.
    pub(super) fn move_damaged(&mut self) -> Result<Vec<Trouble>, StateError> {
        let mut damaged = Vec::new();
        let noted = read_lives(&self.path.join(Slot::Life.file_name())).ok().flatten();
        let is_own = noted.is_some_and(|(owner, _)| owner == self.owner);
        for slot in Slot::ALL.iter().copied() {
            let path = self.path.join(slot.file_name());
            // A file that is missing or cannot be opened is the matter of `restore`.
            let Ok(bytes) = fs::read(&path) else { continue };
            match self.decode(&path, slot, &bytes) {
                Err(StateError::Corrupt { path, reason }) if reason != Damage::OtherFormat.reason() => {
                    damaged.push((slot, path, reason));
                }
                Err(StateError::ForeignOwner { path, .. }) if is_own => {
                    damaged.push((slot, path, "written by another member"));
                }
                decoded => drop(decoded?),
            }
        }
        let told = damaged.into_iter().map(|(slot, path, reason)| {
            let mut kept = free_name(&path);
            if fs::rename(&path, &kept).is_err() {
                self.ignored.push(slot);
                kept.clone_from(&path);
            }
            Trouble::Damaged { path, kept, reason }
        });
        Ok(told.collect())
    }
}

/// The name under which a damaged file is kept: `map.damaged.slot`, and later ones with a number.
fn free_name(path: &Path) -> PathBuf {
    let numbered = (2..).map(|number: u32| path.with_extension(format!("damaged.{number}.slot")));
    let mut names = std::iter::once(path.with_extension("damaged.slot")).chain(numbered);
    names.find(|name| !name.exists()).expect("a directory has fewer files")
}
