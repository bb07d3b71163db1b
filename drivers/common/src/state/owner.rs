//! Tracks which member and cluster a state directory belongs to.
//!
//! `life.slot` records both. The roster, the member map and the KV store belong to one cluster. If the member
//! starts in a different cluster, they are archived under their cluster's tag, and restored when it starts in
//! that cluster again. All other slots are valid in any cluster.
//!
//! ```text
//! roster.slot ─► roster.of-TAG.slot      life.slot names      roster.of-TAG2.slot ─► roster.slot
//! map.slot    ─► map.of-TAG.slot         the other cluster    map.of-TAG2.slot    ─► map.slot
//! kv.slot     ─► kv.of-TAG.slot                               kv.of-TAG2.slot     ─► kv.slot
//! ```
//!
//! Each step is derived from the files that exist, so a start can resume an interrupted one.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bruit_core::{Life, Lives, Slot};

use super::archive_names::{OF_ONE_CLUSTER, aside_file, mark_of_cluster, read_lives};
use super::aside::Aside;
use super::{StateDir, StateError, failed, file};
use crate::trouble::Trouble;

/// What a directory has for a member that starts.
#[derive(Debug, Default)]
pub(crate) struct Restored {
    /// The slots.
    pub(crate) slots: Vec<(Slot, Vec<u8>)>,
    /// What is of another cluster, if this start has left it aside.
    pub(crate) left: Option<Trouble>,
    /// The files that are damaged. The member starts without them.
    pub(crate) damaged: Vec<Trouble>,
    /// The reason why the disk has refused to note the owner. That is written later.
    pub(crate) refused: Option<StateError>,
}

/// One change of a directory that comes to another cluster or member.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Rename {
        from: PathBuf,
        to: PathBuf,
    },
    /// Holds the generations of the archived state.
    Keep {
        path: PathBuf,
        lives: Lives,
    },
    /// Notes the owner.
    Note(Lives),
    Remove(PathBuf),
}

impl StateDir {
    /// Returns the name of the member that owns a state directory, or `None` if the directory does not exist
    /// or records no name.
    #[must_use]
    pub fn owner_name(path: impl AsRef<Path>) -> Option<String> {
        let (_, lives) = read_lives(&path.as_ref().join(Slot::Life.file_name())).ok()??;
        Some(lives.name).filter(|name| !name.is_empty())
    }

    /// Makes the directory that of this cluster and member, and reads every slot that they have written.
    pub(crate) fn take_over(&mut self, cluster: &str, name: &str) -> Result<Restored, StateError> {
        let damaged = self.move_damaged().map_err(|error| self.name_owner(error, name))?;
        let mut slots = self.restore()?;
        let former = self.lives()?.map(|lives| lives.cluster).filter(|former| is_another(former, cluster));
        let (mut changed, mut refused, mut unnoted) = (false, None, None);
        while let Some(step) = self.next_step(cluster, name)? {
            let done = self.carry_out(&step).map_err(|error| match &former {
                Some(former) => StateError::NotLeftAside { former: former.clone(), source: Box::new(error) },
                None => error,
            });
            match (done, step) {
                (Ok(()), step) => {
                    if matches!(step, Step::Note(_)) {
                        self.ignored.retain(|slot| *slot != Slot::Life);
                    }
                    changed = true;
                }
                // A roster or a map that is written then would be taken for that of the former cluster.
                (Err(error), _) if former.is_some() => return Err(error),
                (Err(error), Step::Note(lives)) => {
                    self.write_later(Slot::Life, &lives.bytes());
                    (refused, unnoted) = (Some(error), Some(lives));
                    break;
                }
                (Err(error), _) => return Err(error),
            }
        }
        if changed {
            slots = self.restore()?;
        }
        if let Some(lives) = unnoted {
            // The driver repeats this write, so the node must not wait for one of its own.
            slots.retain(|(slot, _)| *slot != Slot::Life);
            slots.push((Slot::Life, lives.bytes()));
        }
        let left = former.and_then(|former| {
            let aside = Aside::read(&self.path, &mark_of_cluster(&former));
            let (roster, keys) = (aside.roster.is_some(), aside.keys.len() + aside.kv.len());
            let cluster = cluster.to_owned();
            (roster || keys > 0).then_some(Trouble::LeftAside { former, cluster, roster, keys })
        });
        Ok(Restored { slots, left, damaged, refused })
    }

    /// Keeps copies of the roster and the map under the mark of the life to which they belong.
    pub(crate) fn leave_aside(&self, life: Life) -> Result<(), StateError> {
        for slot in OF_ONE_CLUSTER {
            let (from, to) =
                (self.file(slot), aside_file(&self.path, slot, &format!("life-{:016x}", life.0)));
            if to.exists() {
                continue;
            }
            // A slot is replaced by another file, so a second name keeps the present one. Some file systems have no such names.
            let kept = fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop));
            match kept {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(failed("write", &to, error));
                }
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// Carries out the next change, if there is one.
    #[cfg(test)]
    pub(super) fn step(&self, cluster: &str, name: &str) -> Result<bool, StateError> {
        let step = self.next_step(cluster, name)?;
        step.as_ref().map_or(Ok(()), |step| self.carry_out(step))?;
        Ok(step.is_some())
    }

    /// Names the members if the directory belongs to another one.
    fn name_owner(&self, error: StateError, name: &str) -> StateError {
        let StateError::ForeignOwner { .. } = error else { return error };
        match Self::owner_name(&self.path) {
            // Only the ids differ.
            Some(owner) if owner == name => error,
            owner => StateError::OtherMember { dir: self.path.clone(), owner, name: name.to_owned() },
        }
    }

    /// The owner as it is noted, if it is.
    fn lives(&self) -> Result<Option<Lives>, StateError> {
        if self.ignored.contains(&Slot::Life) {
            return Ok(None);
        }
        Ok(read_lives(&self.file(Slot::Life))?.map(|(_, lives)| lives))
    }

    fn file(&self, slot: Slot) -> PathBuf {
        self.path.join(slot.file_name())
    }

    /// The next change that makes the directory that of this cluster and member; `None` if it is.
    fn next_step(&self, cluster: &str, name: &str) -> Result<Option<Step>, StateError> {
        let noted = self.lives()?;
        let owned_by = |lives| Lives { cluster: cluster.to_owned(), name: name.to_owned(), ..lives };
        if let Some(lives) = noted.as_ref().filter(|lives| is_another(&lives.cluster, cluster)) {
            if let Some(step) = self.next_to_leave(lives) {
                return Ok(Some(step));
            }
            return Ok(Some(Step::Note(owned_by(self.kept_lives(cluster).unwrap_or_default()))));
        }
        let wanted = owned_by(noted.clone().unwrap_or_default());
        if noted.as_ref() != Some(&wanted) {
            return Ok(Some(Step::Note(wanted)));
        }
        let back = OF_ONE_CLUSTER.into_iter().map(|slot| (self.aside(slot, cluster), self.file(slot)));
        let mut left = back.filter(|(from, _)| from.exists()).peekable();
        let is_left = left.peek().is_some();
        if let Some((from, to)) = left.find(|(_, to)| !to.exists()) {
            return Ok(Some(Step::Rename { from, to }));
        }
        let lives = self.aside(Slot::Life, cluster);
        Ok((!is_left && lives.exists()).then_some(Step::Remove(lives)))
    }

    /// The next change that leaves aside what is of the cluster of these lives.
    fn next_to_leave(&self, lives: &Lives) -> Option<Step> {
        let mut here = OF_ONE_CLUSTER.into_iter().filter(|slot| self.file(*slot).exists());
        let slot = here.next()?;
        if self.kept_lives(&lives.cluster).as_ref() != Some(lives) {
            let path = self.aside(Slot::Life, &lives.cluster);
            return Some(Step::Keep { path, lives: lives.clone() });
        }
        let to = self.aside(slot, &lives.cluster);
        if to.exists() {
            // An earlier one is kept under a number.
            let numbered = |number: u32| to.with_extension(format!("{number}.slot"));
            let free = (2..).map(numbered).find(|path| !path.exists()).expect("a directory has fewer files");
            return Some(Step::Rename { from: to, to: free });
        }
        Some(Step::Rename { from: self.file(slot), to })
    }

    /// Reads the generations of a cluster's archived state. They are unknown if the file is missing or
    /// damaged.
    fn kept_lives(&self, cluster: &str) -> Option<Lives> {
        read_lives(&self.aside(Slot::Life, cluster)).ok().flatten().map(|(_, lives)| lives)
    }

    /// The file in which this slot of a cluster is archived.
    fn aside(&self, slot: Slot, cluster: &str) -> PathBuf {
        aside_file(&self.path, slot, &mark_of_cluster(cluster))
    }

    fn carry_out(&self, step: &Step) -> Result<(), StateError> {
        let (what, path, done) = match step {
            Step::Note(lives) => return self.write(Slot::Life, &lives.bytes()),
            Step::Keep { path, lives } => {
                let bytes = bruit_core::state_file::encode(self.owner, Slot::Life, &lives.bytes());
                ("write", path, file::replace(path, |beside| file::write_flushed(beside, &bytes)))
            }
            Step::Rename { from, to } => ("rename", from, fs::rename(from, to)),
            Step::Remove(path) => ("remove", path, fs::remove_file(path)),
        };
        done.and_then(|()| file::flush_dir(&self.path)).map_err(|source| failed(what, path, source))
    }
}

/// Whether a directory with a noted cluster comes to another one.
fn is_another(noted: &str, cluster: &str) -> bool {
    !noted.is_empty() && noted != cluster
}
