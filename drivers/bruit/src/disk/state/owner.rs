//! Tracks which member and cluster a state directory belongs to.
//!
//! `life.slot` records both. The roster, the member map, the KV store and the registers belong to one
//! cluster, and all other slots are valid in any cluster. Another cluster name is most likely a mistake, so a
//! member refuses a directory that has such state.
//!
//! Releases before 0.2 archived that state under their cluster's tag instead. A start under the name of such
//! an archive restores it, and archives the present state in turn:
//!
//! ```text
//! roster.slot ─► roster.of-TAG.slot      life.slot names      roster.of-TAG2.slot ─► roster.slot
//! map.slot    ─► map.of-TAG.slot         the other cluster    map.of-TAG2.slot    ─► map.slot
//! kv.slot     ─► kv.of-TAG.slot                               kv.of-TAG2.slot     ─► kv.slot
//! ```
//!
//! Each step is derived from the files that exist, so a start can resume an interrupted one.

use std::path::{Path, PathBuf};

use bruit_core::{ArchiveTag, Generations, Slot};

use super::archive::Archive;
use super::archive_names::{
    CLUSTER_SLOTS, REGISTER_SLOTS, archive_path, cluster_archive_tag, read_generations,
};
use super::file_system::Os;
use super::register_repair::Repair;
use super::{SpaceBudget, StateDir, StateError, file, io_error};
use crate::base::trouble::Trouble;

/// The result of reading a state directory at startup.
#[derive(Debug, Default)]
pub(crate) struct Restored {
    /// The content of each stored slot.
    pub(crate) slots: Vec<(Slot, Vec<u8>)>,
    /// The report for the application, if another cluster's state was archived during this start.
    pub(crate) archive_report: Option<Trouble>,
    /// The files that are damaged or were copied. The member starts without trusting them.
    pub(crate) damaged: Vec<Trouble>,
    /// The error, if the directory's owner (its cluster and member) could not be recorded, or the register
    /// files could not be repaired. The write is retried later.
    pub(crate) write_error: Option<StateError>,
}

/// One file operation in the migration of a directory to another cluster or member.
#[derive(Debug, PartialEq, Eq)]
enum MigrationStep {
    Rename {
        from: PathBuf,
        to: PathBuf,
    },
    /// Records in the file `path` which generations the archived state belongs to.
    ArchiveGenerations {
        path: PathBuf,
        generations: Generations,
    },
    /// Records in `life.slot` which cluster and member own the directory.
    RecordOwner(Generations),
    Remove(PathBuf),
}

impl StateDir {
    /// Returns the name of the member that owns a state directory, or `None` if the directory does not exist
    /// or records no name.
    #[must_use]
    pub fn owner_name(path: impl AsRef<Path>) -> Option<String> {
        let (_, generations) =
            read_generations(&Os, &path.as_ref().join(Slot::Generations.file_name())).ok()??;
        Some(generations.name).filter(|name| !name.is_empty())
    }

    /// Assigns the directory to this cluster and member, and reads their stored slots.
    pub(crate) fn take_over(&mut self, cluster: &str, name: &str) -> Result<Restored, StateError> {
        self.check_cluster(cluster)?;
        let mut damaged = self.move_damaged().map_err(|error| self.with_owner_name(error, name))?;
        let is_copy = self.is_copy()?;
        self.register_repair = Repair::plan(self)?;
        let mut restored = self.migrate(cluster, name)?;

        // Only now does a missing file mean a loss, because a migration moves the files one by one.
        self.register_repair.check_pair(&restored.slots);
        if is_copy {
            self.distrust(&mut restored.slots);
            damaged.push(Trouble::Copied { dir: self.path.clone() });
        }

        if let Err(error) = self.repair_registers() {
            // Each write of a register slot first retries the repair.
            if let Some((slot, content)) =
                restored.slots.iter().rfind(|(slot, _)| REGISTER_SLOTS.contains(slot))
            {
                self.write_later(*slot, content);
                restored.write_error.get_or_insert(error);
            }
        } else if !is_copy || self.store_distrust(&restored.slots).is_ok() {
            // The former file keeps its meaning, and the write of the epoch reports a failing disk.
            let _ = self.renew_identity();
        }

        damaged.extend(self.register_repair.reports(self));
        Ok(Restored { damaged, ..restored })
    }

    /// Fails if a start in `cluster` would take another cluster's state out of service, and restore nothing.
    fn check_cluster(&self, cluster: &str) -> Result<(), StateError> {
        // An unreadable record names no cluster. The following steps report it.
        let recorded = self.generations().ok().flatten().map(|generations| generations.cluster);
        let Some(former) = recorded.filter(|former| is_other_cluster(former, cluster)) else { return Ok(()) };

        let mut archived = CLUSTER_SLOTS.into_iter().chain([Slot::Generations]);
        let has_archive = archived.any(|slot| self.fs.exists(&self.archive(slot, cluster)));
        if has_archive || !self.has_cluster_state() {
            return Ok(());
        }
        Err(StateError::OtherCluster { dir: self.path.clone(), former, cluster: cluster.to_owned() })
    }

    /// Returns whether the directory has a roster, keys or registers. A file that cannot be read may have them.
    fn has_cluster_state(&self) -> bool {
        let mut state = Archive::default();
        state.add_roster_and_keys(&*self.fs, |slot| self.file(slot));
        state != Archive::default() || self.fs.exists(&self.file(Slot::Registers))
    }

    fn repair_registers(&mut self) -> Result<(), StateError> {
        let mut repair = std::mem::take(&mut self.register_repair);
        let result = repair.apply(self);
        self.register_repair = repair;
        result
    }

    /// Performs all migration steps, and reads the resulting slots.
    fn migrate(&mut self, cluster: &str, name: &str) -> Result<Restored, StateError> {
        let former = self
            .generations()?
            .map(|generations| generations.cluster)
            .filter(|former| is_other_cluster(former, cluster));

        let not_archived = |error| match &former {
            Some(former) => StateError::NotArchived { former: former.clone(), source: Box::new(error) },
            None => error,
        };

        // An archive of a cluster has only self-contained files.
        if former.is_some() {
            self.repair_registers().map_err(not_archived)?;
        }

        let mut write_error = None;
        let mut unrecorded = None;
        while let Some(step) = self.next_step(cluster, name)? {
            match (self.apply_step(&step).map_err(not_archived), step) {
                (Ok(()), MigrationStep::RecordOwner(_)) => {
                    self.ignored.retain(|slot| *slot != Slot::Generations)
                }
                (Ok(()), _) => {}
                // The directory still names the former cluster, so the member must not start. Any roster or
                // member map that it wrote would later be attributed to that cluster.
                (Err(error), _) if former.is_some() => return Err(error),
                (Err(error), MigrationStep::RecordOwner(generations)) => {
                    self.write_later(Slot::Generations, &generations.bytes());
                    write_error = Some(error);
                    unrecorded = Some(generations);
                    break;
                }
                (Err(error), _) => return Err(error),
            }
        }

        let mut slots = self.restore()?;
        if let Some(generations) = unrecorded {
            // The directory's owner could not be recorded, and the driver will retry that write. Tell the
            // node that the record is stored, so that the node neither requests the write nor waits for it.
            slots.retain(|(slot, _)| *slot != Slot::Generations);
            slots.push((Slot::Generations, generations.bytes()));
        }

        let archive_report = former.and_then(|former| {
            let archive = Archive::read(&*self.fs, &self.path, &cluster_archive_tag(&former));
            let roster = archive.roster.is_some();
            let keys = archive.keys.len() + archive.kv.len();
            let cluster = cluster.to_owned();
            (roster || keys > 0).then_some(Trouble::Archived { former, cluster, roster, keys })
        });
        Ok(Restored { slots, archive_report, damaged: Vec::new(), write_error })
    }

    /// Copies the slots of an archive, unless an earlier attempt has done so.
    pub(crate) fn archive_slots(&self, tag: ArchiveTag) -> Result<(), StateError> {
        for &slot in tag.slots() {
            let from = self.file(slot);
            let to = archive_path(&self.path, slot, &tag.to_string());
            file::link_or_copy(&*self.fs, &from, &to).map_err(|source| io_error("write", &to, source))?;
        }
        self.flush()
    }

    /// Applies the next migration step. Returns whether there was one.
    #[cfg(test)]
    pub(super) fn step(&self, cluster: &str, name: &str) -> Result<bool, StateError> {
        let step = self.next_step(cluster, name)?;
        step.as_ref().map_or(Ok(()), |step| self.apply_step(step))?;
        Ok(step.is_some())
    }

    /// Adds the member names to an error about a directory that belongs to another member.
    fn with_owner_name(&self, error: StateError, name: &str) -> StateError {
        let StateError::ForeignOwner { .. } = error else { return error };
        match Self::owner_name(&self.path) {
            // The names are equal, so keep the original error, which shows the differing ids.
            Some(owner) if owner == name => error,
            owner => StateError::OtherMember { dir: self.path.clone(), owner, name: name.to_owned() },
        }
    }

    /// Reads the recorded owner and generations, if any.
    fn generations(&self) -> Result<Option<Generations>, StateError> {
        if self.ignored.contains(&Slot::Generations) {
            return Ok(None);
        }
        Ok(read_generations(&*self.fs, &self.file(Slot::Generations))?.map(|(_, generations)| generations))
    }

    /// Returns the next step that migrates the directory to this cluster and member, or `None` when done.
    fn next_step(&self, cluster: &str, name: &str) -> Result<Option<MigrationStep>, StateError> {
        let recorded = self.generations()?;
        let owned_by =
            |generations| Generations { cluster: cluster.to_owned(), name: name.to_owned(), ..generations };

        // Archive the former cluster's files before the owner changes.
        if let Some(generations) =
            recorded.as_ref().filter(|generations| is_other_cluster(&generations.cluster, cluster))
        {
            if let Some(step) = self.next_archive_step(generations)? {
                return Ok(Some(step));
            }
            return Ok(Some(MigrationStep::RecordOwner(owned_by(
                self.archived_generations(cluster)?.unwrap_or_default(),
            ))));
        }

        let wanted = owned_by(recorded.clone().unwrap_or_default());
        if recorded.as_ref() != Some(&wanted) {
            return Ok(Some(MigrationStep::RecordOwner(wanted)));
        }

        // Restore this cluster's archived files. The file that records their generations is removed last.
        let renames = CLUSTER_SLOTS.into_iter().map(|slot| (self.archive(slot, cluster), self.file(slot)));
        let mut archived = renames.filter(|(from, _)| self.fs.exists(from)).peekable();
        let has_archive = archived.peek().is_some();
        if let Some((from, to)) = archived.find(|(_, to)| !self.fs.exists(to)) {
            return Ok(Some(MigrationStep::Rename { from, to }));
        }
        let generations = self.archive(Slot::Generations, cluster);
        Ok((!has_archive && self.fs.exists(&generations)).then_some(MigrationStep::Remove(generations)))
    }

    /// Returns the next step that archives the state of the cluster named in `generations`.
    fn next_archive_step(&self, generations: &Generations) -> Result<Option<MigrationStep>, StateError> {
        let mut present = CLUSTER_SLOTS.into_iter().filter(|slot| self.fs.exists(&self.file(*slot)));
        let Some(slot) = present.next() else { return Ok(None) };
        if self.archived_generations(&generations.cluster)?.as_ref() != Some(generations) {
            let path = self.archive(Slot::Generations, &generations.cluster);
            return Ok(Some(MigrationStep::ArchiveGenerations { path, generations: generations.clone() }));
        }

        let to = self.archive(slot, &generations.cluster);
        if self.fs.exists(&to) {
            // Move the earlier archive to a numbered name first.
            let numbered = |number: u32| to.with_extension(format!("{number}.slot"));
            let free = (2..)
                .map(numbered)
                .find(|path| !self.fs.exists(path))
                .expect("a directory cannot contain all numbered names");
            return Ok(Some(MigrationStep::Rename { from: to, to: free }));
        }
        Ok(Some(MigrationStep::Rename { from: self.file(slot), to }))
    }

    /// Reads which generations a cluster's archived state belongs to. Returns `None` if the file that records
    /// them is missing or damaged.
    fn archived_generations(&self, cluster: &str) -> Result<Option<Generations>, StateError> {
        match read_generations(&*self.fs, &self.archive(Slot::Generations, cluster)) {
            Err(StateError::Corrupt { .. }) => Ok(None),
            result => Ok(result?.map(|(_, generations)| generations)),
        }
    }

    /// Returns the path at which the file of `slot` is archived for `cluster`.
    fn archive(&self, slot: Slot, cluster: &str) -> PathBuf {
        archive_path(&self.path, slot, &cluster_archive_tag(cluster))
    }

    fn apply_step(&self, step: &MigrationStep) -> Result<(), StateError> {
        match step {
            MigrationStep::RecordOwner(generations) => self.write(Slot::Generations, &generations.bytes()),
            MigrationStep::ArchiveGenerations { path, generations } => {
                let bytes =
                    bruit_core::state_file::encode(self.owner, Slot::Generations, &generations.bytes());
                self.replace(path, &bytes, SpaceBudget::All)
            }
            MigrationStep::Rename { from, to } => {
                self.fs.rename(from, to).map_err(|source| io_error("rename", from, source))?;
                self.flush()
            }
            MigrationStep::Remove(path) => self.remove(path),
        }
    }
}

/// Returns whether the directory records a cluster other than `cluster`.
fn is_other_cluster(recorded: &str, cluster: &str) -> bool {
    !recorded.is_empty() && recorded != cluster
}
