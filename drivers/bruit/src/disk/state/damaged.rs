//! Quarantines state files that are damaged or were copied from another member. They are renamed, and the
//! member starts without them.

use std::path::PathBuf;

use bruit_core::Slot;
use bruit_core::state_file::{self, Condition, Contents, Damage};

use super::archive_names::{REGISTER_SLOTS, archive_path, damaged_tag, read_generations};
use super::{BROKEN, StateDir, StateError, TORN, file};
use crate::base::trouble::Trouble;

impl StateDir {
    /// Returns whether this start has found a damaged register file. The node records that in its slots.
    pub(crate) fn has_damaged_registers(&self) -> bool {
        self.register_repair.has_certain_loss()
    }

    /// Renames the damaged files, and returns a report for each. A file that cannot be renamed is ignored.
    /// The register files are only checked, because they are repaired as a group.
    ///
    /// # Errors
    /// The directory belongs to another member, or a later version wrote a file. No file is renamed.
    pub(super) fn move_damaged(&mut self) -> Result<Vec<Trouble>, StateError> {
        let mut damaged = Vec::new();
        let mut incomplete = Vec::new();
        let recorded = read_generations(&*self.fs, &self.file(Slot::Generations)).ok().flatten();
        let owns_directory = recorded.is_some_and(|(owner, _)| owner == self.owner);

        for slot in Slot::ALL.iter().copied() {
            let path = self.path.join(slot.file_name());
            let Some(bytes) = self.read(&path)? else { continue };
            if slot == Slot::RegistersLog && state_file::wal_marker_owner(&bytes).is_some() {
                continue;
            }

            match self.decode(&path, slot, bytes) {
                Ok(file) if file.condition != Condition::Intact && !REGISTER_SLOTS.contains(&slot) => {
                    incomplete.push((slot, file));
                }
                Err(StateError::Corrupt { path, reason }) if reason != Damage::OtherFormat.reason() => {
                    damaged.push((slot, path, reason));
                }
                Err(StateError::ForeignOwner { path, .. }) if owns_directory => {
                    damaged.push((slot, path, "written by another member"));
                }
                decoded => drop(decoded?),
            }
        }

        damaged.retain(|(slot, ..)| !REGISTER_SLOTS.contains(slot));
        let reports = damaged.into_iter().map(|(slot, path, reason)| {
            let mut kept = self.quarantine_path(slot);
            if self.fs.rename(&path, &kept).is_err() {
                self.ignored.push(slot);
                kept.clone_from(&path);
            }
            Trouble::Damaged { path, kept, reason }
        });
        let mut reports: Vec<_> = reports.collect();
        if !reports.is_empty() {
            // Otherwise a power loss could keep only the replacement. A later write reports a failing disk.
            let _ = self.flush();
        }
        reports.extend(incomplete.into_iter().map(|(slot, file)| self.shorten(slot, file)));
        Ok(reports)
    }

    /// Keeps a copy of a file whose last appends are unreadable, and replaces the file with the earlier ones.
    fn shorten(&mut self, slot: Slot, Contents { content, condition, .. }: Contents) -> Trouble {
        let path = self.file(slot);
        let mut kept = self.quarantine_path(slot);
        if file::link_or_copy(&*self.fs, &path, &kept).is_err() || self.flush().is_err() {
            kept.clone_from(&path);
        }
        if kept == path || self.write(slot, &content).is_err() {
            self.shortened.push((slot, content));
        }

        let reason = if condition == Condition::Torn { TORN } else { BROKEN };
        Trouble::ChangesMayBeLost { path, kept, reason }
    }

    /// Returns an unused name for a damaged file.
    fn quarantine_path(&self, slot: Slot) -> PathBuf {
        let mut names = (1..).map(|number| archive_path(&self.path, slot, &damaged_tag(number)));
        names.find(|name| !self.fs.exists(name)).expect("a directory cannot contain all numbered names")
    }
}
