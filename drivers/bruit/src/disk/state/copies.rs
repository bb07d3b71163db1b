//! Recognises a state directory that was copied, or restored from a backup.
//!
//! The file `identity` contains its own inode number and birth time. No copy of the file has both. A member replaces
//! the file at each start, and after it has written other files: once a minute, and at its stop. An earlier backup is
//! therefore also recognised if it overwrites the files in place.
//!
//! A tool that restores only the changed files may leave `identity` alone. It creates new files and gives them their
//! former modification times, so a file that was born after its last modification reveals a copy too.
//!
//! A volume snapshot preserves all of this. A directory without `identity` is trusted, because releases before 0.2,
//! the musl builds of 0.2 and file systems without birth times have none.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bruit_core::{Slot, distrust_copy};

use super::archive_names::REGISTER_FILES;
use super::file_system::{FileStatus, FileSystem};
use super::{StateDir, StateError, file, io_error};

const IDENTITY_FILE: &str = "identity";

/// How often a running member checks whether `identity` is due for a replacement.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(60);

/// The slots on which exclusion relies. With the register files, they are those whose rollback must be recognised.
const VOTER_SLOTS: [Slot; 4] = [Slot::Roster, Slot::Ballot, Slot::Lease, Slot::Locks];

/// The small slots that [`distrust_copy`] changes. The repair of the registers stores their marked log.
/// The last two can be the only evidence of the copy, so they follow the others.
const DISTRUSTED_SLOTS: [Slot; 4] = [Slot::Founders, Slot::Members, Slot::Roster, Slot::Locks];

/// What this process knows about the file `identity`.
#[derive(Clone, Copy, Debug, Default)]
enum Identity {
    /// The file is that of an earlier process. It may be the only evidence of a copy, so it must stay.
    #[default]
    Inherited,
    /// This process has written the file, and has last considered its replacement at this time.
    Own(Instant),
    /// The file system has no birth times.
    Unavailable,
}

/// The state of the file `identity`. Its mutex is never held during I/O, because the node reads it.
#[derive(Debug, Default)]
pub(super) struct IdentityState(Mutex<Identity>);

impl IdentityState {
    fn lock(&self) -> MutexGuard<'_, Identity> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StateDir {
    /// Returns whether the files are not the ones that the previous process has left.
    pub(super) fn is_copy(&self) -> Result<bool, StateError> {
        let path = self.path.join(IDENTITY_FILE);
        let Some(recorded) = self.read(&path)? else { return Ok(false) };
        let Some(identity) = self.fs.status(&path).filter(|status| encode(*status) == recorded) else {
            return Ok(true);
        };

        // A restored file stays older than its birth until it is rewritten, so it counts only against an earlier
        // identity. A clock that is set back has a similar effect, but also on the time of the last change.
        let is_restored = |file: FileStatus| {
            file.modified < file.born && file.born <= file.changed && identity.born < file.born
        };
        Ok(self.guarded_files().any(is_restored))
    }

    fn guarded_files(&self) -> impl Iterator<Item = FileStatus> {
        let names = VOTER_SLOTS.into_iter().map(Slot::file_name).chain(REGISTER_FILES);
        names.filter_map(|name| self.fs.status(&self.path.join(name)))
    }

    /// Returns whether the file system hides the difference between this directory and its copies.
    pub(crate) fn cannot_recognise_copies(&self) -> bool {
        matches!(*self.identity.lock(), Identity::Unavailable)
    }

    /// Changes the restored slots of a copy, so that the node relies on nothing that may be outdated.
    pub(super) fn distrust(&mut self, slots: &mut Vec<(Slot, Vec<u8>)>) {
        let distrust = |(slot, content)| Some((slot, distrust_copy(slot, content)?));
        *slots = std::mem::take(slots).into_iter().filter_map(distrust).collect();

        if let Some((_, log)) = slots.iter().find(|(slot, _)| *slot == Slot::RegistersLog) {
            self.register_repair.log = Some(log.clone());
        }
    }

    /// Stores the slots that [`distrust`](Self::distrust) has changed, except for the registers.
    pub(super) fn store_distrust(&self, slots: &[(Slot, Vec<u8>)]) -> Result<(), StateError> {
        for wanted in DISTRUSTED_SLOTS {
            match slots.iter().find(|(slot, _)| *slot == wanted) {
                Some((_, content)) => self.write(wanted, content)?,
                None => self.remove(&self.file(wanted))?,
            }
        }
        Ok(())
    }

    /// Keeps the identity of a running member current. Writes it if it was deleted, or could not be written at the
    /// start, because a backup without it would be trusted.
    pub(crate) fn ensure_identity(&self) -> Result<(), StateError> {
        let identity = *self.identity.lock();
        match identity {
            Identity::Unavailable => Ok(()),
            _ if !self.fs.exists(&self.identity_path()) && self.fs.status(&self.path).is_some() => {
                self.renew_identity()
            }
            Identity::Own(since) if since.elapsed() >= RENEWAL_INTERVAL => self.renew_outdated_identity(),
            Identity::Own(_) | Identity::Inherited => Ok(()),
        }
    }

    /// Replaces this process's identity if a backup with the same identity could lack later writes.
    pub(super) fn renew_outdated_identity(&self) -> Result<(), StateError> {
        match &mut *self.identity.lock() {
            Identity::Own(since) => *since = Instant::now(),
            Identity::Inherited | Identity::Unavailable => return Ok(()),
        }

        let Some(identity) = self.fs.status(&self.identity_path()) else { return Ok(()) };
        let is_outdated = self.guarded_files().any(|file| file.modified >= identity.born);

        // A backup that was restored over the running member must stay recognisable.
        if is_outdated && !self.is_copy()? { self.renew_identity() } else { Ok(()) }
    }

    /// Makes this directory the original. Call it only once the distrust of a copy is on disk. After a failure or a
    /// crash, the next start reaches the same verdict as this one.
    pub(super) fn renew_identity(&self) -> Result<(), StateError> {
        let path = self.identity_path();
        let written = replace_identity(&*self.fs, &path);
        file::remove_temp_file(&*self.fs, &path);

        if written.map_err(|source| io_error("write", &path, source))? {
            *self.identity.lock() = Identity::Own(Instant::now());
            self.flush()
        } else {
            *self.identity.lock() = Identity::Unavailable;
            self.remove(&path)
        }
    }

    fn identity_path(&self) -> PathBuf {
        self.path.join(IDENTITY_FILE)
    }
}

/// Returns the content of `identity`. Inode numbers are reused, so the birth time is needed too. The device number can
/// change at a reboot.
fn encode(status: FileStatus) -> Vec<u8> {
    format!("{} {}\n", status.inode, status.born.as_nanos()).into_bytes()
}

/// Replaces the file with one that describes itself. Returns false if the file system cannot identify files.
fn replace_identity(fs: &dyn FileSystem, path: &Path) -> io::Result<bool> {
    // A temporary file that a backup contains could share its inode with that backup.
    file::remove_temp_file(fs, path);
    let temp = path.with_extension("new");
    let mut file = fs.create(&temp)?;
    let Some(status) = fs.status(&temp) else { return Ok(false) };

    file.write_at(0, &encode(status))?;
    file.sync()?;
    fs.rename(&temp, path).map(|()| true)
}
