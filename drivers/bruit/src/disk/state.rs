//! The state directory persists a member's state across restarts, in one file per [`Slot`]. A slot is one
//! unit of persistent state, such as the roster or the member map.
//!
//! A slot is replaced atomically: the content is written to a temporary file, fsynced and renamed, and then
//! the directory is fsynced. A crash therefore leaves either the old or the new content. Each file records
//! its owner and a checksum. A damaged file is never overwritten. [`StateDir::restore`] returns an error for
//! it, and a member that finds it at startup renames it.
//!
//! The changes of the KV store, the member map and the registers are appended to their files, which needs only one
//! fsync.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use bruit_core::registers::LogLoss;
use bruit_core::state_file::{self, Condition, Contents, Damage};
use bruit_core::{NodeId, Slot};
use crc::{CRC_32_ISCSI, Crc};

use crate::base::path::anchored;
use crate::disk::directory::{create_private_dir, try_lock};
use copies::IdentityState;
use file_system::{FileSystem, Os};
use kv_archives::KvArchives;
use locks::{HeldLocks, NoteStatus};
use register_repair::Repair;

mod app_files;
mod archive;
mod archive_names;
mod copies;
mod damaged;
mod file;
mod file_system;
mod kv_archives;
mod locks;
mod old_wal;
mod owner;
mod predecessor;
mod register_files;
mod register_repair;
mod register_writer;
mod used_votes;
mod written_files;

pub use archive::Archive;
pub(crate) use archive_names::REGISTER_SLOTS;
pub(crate) use file::{SpaceBudget, check_space};
pub(crate) use owner::Restored;
pub(crate) use predecessor::Predecessor;
pub(crate) use register_writer::RegisterWriter;
pub(crate) use written_files::WrittenFiles;

/// The maximum size of a slot in bytes. It does not apply to the member map, the KV store and the
/// registers, which have their own quotas.
pub const SLOT_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A member that cannot write its new epoch may start only if the wall clock is this far past the stored
/// epoch. The margin is needed because an epoch can be up to a millisecond ahead of the wall clock.
const EPOCH_MARGIN_NANOS: u64 = 10_000_000;

/// The reasons why the end of a file is missing.
const BROKEN: &str = "a confirmed record is unreadable";
const TORN: &str = "a record is torn or damaged";

pub(crate) const CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISCSI);

/// An error while opening, reading or writing a state directory.
#[derive(Debug)]
#[non_exhaustive]
pub enum StateError {
    /// Another process is using the directory.
    Locked(PathBuf),
    /// A file is damaged. It was not modified. To start without the file, move it out of the directory.
    Corrupt {
        /// The file.
        path: PathBuf,
        /// A description of the damage.
        reason: &'static str,
    },
    /// The file belongs to another member.
    ForeignOwner {
        /// The file.
        path: PathBuf,
        /// The member that it belongs to.
        owner: NodeId,
        /// The member that tried to use it.
        asked: NodeId,
    },
    /// This version of bruit does not define a file for the slot.
    UnknownSlot(Slot),
    /// The content is longer than [`SLOT_BYTES_MAX`].
    Oversized {
        /// The slot.
        slot: Slot,
        /// The length of the content in bytes.
        len: usize,
    },
    /// An I/O operation failed.
    Io {
        /// The failed operation, as a phrase that follows "cannot".
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The directory belongs to a member with a different name.
    OtherMember {
        /// The directory.
        dir: PathBuf,
        /// The owner's name, if the directory records it.
        owner: Option<String>,
        /// The name of the starting member.
        name: String,
    },
    /// The directory has the roster, keys or registers of a cluster with a different name.
    OtherCluster {
        /// The directory.
        dir: PathBuf,
        /// The cluster that the directory belongs to.
        former: String,
        /// The cluster of the starting member.
        cluster: String,
    },
    /// Files were deleted from the directory while the member was running. They have been rewritten.
    Removed {
        /// The directory.
        dir: PathBuf,
        /// The names of the files.
        files: Vec<&'static str>,
    },
    /// The directory contains a journal.
    HoldsJournal(PathBuf),
    /// The directory belongs to another cluster, and that cluster's state could not be archived.
    NotArchived {
        /// The cluster that the directory belongs to.
        former: String,
        /// The failed operation.
        source: Box<Self>,
    },
}

impl fmt::Display for StateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Locked(path) => {
                write!(
                    f,
                    "the state directory {} is in use by another process; each member needs a separate one",
                    path.display()
                )
            }
            Self::Corrupt { path, reason } => {
                write!(
                    f,
                    "the state file {} is damaged ({reason}); move it away to start without it",
                    path.display()
                )
            }
            Self::ForeignOwner { path, .. } => write!(
                f,
                "the state file {} was written with a different id. Start with the previous --id, or \
                 without --id if none was given",
                path.display()
            ),
            Self::UnknownSlot(slot) => write!(f, "slot {slot:?} has no file in this version"),
            Self::Oversized { slot, len } => {
                write!(f, "slot {slot:?} has {len} bytes, but at most {SLOT_BYTES_MAX} are kept")
            }
            Self::Io { what, path, source } => write!(f, "cannot {what} {}: {source}", path.display()),
            Self::OtherMember { dir, owner: Some(owner), name } => write!(
                f,
                "the directory {} belongs to the member {owner}, not to {name}. Start with --name {owner}, \
                 or use a separate directory for {name}",
                dir.display()
            ),
            Self::OtherMember { dir, owner: None, name } => write!(
                f,
                "the directory {} belongs to a member other than {name}. If the host name has changed, \
                 start once with --name and the previous name",
                dir.display()
            ),
            Self::OtherCluster { dir, former, cluster } => write!(
                f,
                "the directory {} has the state of the cluster {former}, not of {cluster}. Start with --cluster \
                 {former}, or give this member an empty directory to move it to {cluster}",
                dir.display()
            ),
            Self::Removed { dir, files } => write!(
                f,
                "{} lost {} while this member was running, so they were rewritten; stop the member before \
                 you delete state files",
                dir.display(),
                files.join(", ")
            ),
            Self::HoldsJournal(dir) => write!(
                f,
                "{} contains a journal: use a separate state directory, or move the journal-*.bruit files \
                 away",
                dir.display()
            ),
            Self::NotArchived { former, source } => {
                let advice = if source.is_full_disk() { "free some disk space" } else { "make it writable" };
                write!(
                    f,
                    "{source}. The directory comes from cluster {former}: {advice}, or start with --cluster \
                     {former}"
                )
            }
        }
    }
}

impl std::error::Error for StateError {}

impl StateError {
    fn is_full_disk(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Io { source, .. } if matches!(source.kind(), StorageFull | QuotaExceeded))
    }
}

/// An open state directory of one member. It is locked until this value is dropped.
///
/// Besides one file per slot, the directory has the file `lock`, which names the process that used it last.
/// Without that file, the locks and shards of a crashed process move only when they have expired. `life.slot`
/// names the cluster and the member, `identity` reveals a copy of the directory, and the agent keeps changed
/// tags in `tags.json`. A running member recreates deleted files within seconds. A file in a newer format is rejected.
///
/// A member starts on a full or read-only disk if it has used the directory in this cluster before. It fails
/// if the wall clock is then earlier than the previous start, because an epoch could be reused.
///
/// A voter needs room for three times its registers, and for at least 4 MiB of their log. Writes of maps, KV keys and
/// registers never use the last MiB of the disk, or the last eighth of a disk below 8 MiB.
#[derive(Debug)]
pub struct StateDir {
    path: PathBuf,
    owner: NodeId,
    /// The writes that failed at startup, to be retried.
    unwritten: Vec<(Slot, Vec<u8>)>,
    /// The readable part of each slot whose file could not be repaired at startup.
    shortened: Vec<(Slot, Vec<u8>)>,
    /// The slots whose damaged files could not be renamed. They are treated as missing.
    ignored: Vec<Slot>,
    register_repair: Repair,
    /// Whether the directory had a replaced copy of the registers when it was last listed.
    has_register_archive: AtomicBool,
    kv_archives: KvArchives,
    fs: Arc<dyn FileSystem>,
    locks: Mutex<HeldLocks>,
    note: NoteStatus,
    identity: IdentityState,
}

impl StateDir {
    /// Opens and locks the directory, and creates it if it is missing. Removes temporary files from
    /// interrupted writes. A relative path is resolved once, against the current working directory.
    ///
    /// # Errors
    ///
    /// Returns [`StateError::Locked`] if another process is using the directory, and [`StateError::Io`] if
    /// I/O fails.
    pub fn open(path: impl Into<PathBuf>, owner: NodeId) -> Result<Self, StateError> {
        Self::open_on(Arc::new(Os), anchored(&path.into()), owner)
    }

    fn open_on(fs: Arc<dyn FileSystem>, path: PathBuf, owner: NodeId) -> Result<Self, StateError> {
        create_private_dir(&path).map_err(|source| io_error("create the state directory", &path, source))?;
        let locked = try_lock(&path).map_err(|source| io_error("lock the state directory", &path, source))?;
        let Some(lock) = locked else { return Err(StateError::Locked(path)) };

        for slot in Slot::ALL {
            file::remove_temp_file(&*fs, &path.join(slot.file_name()));
        }
        let dir = Self {
            path,
            owner,
            unwritten: Vec::new(),
            shortened: Vec::new(),
            ignored: Vec::new(),
            register_repair: Repair::default(),
            has_register_archive: AtomicBool::new(false),
            kv_archives: KvArchives::default(),
            fs,
            locks: Mutex::new(HeldLocks::new(lock)),
            note: NoteStatus::default(),
            identity: IdentityState::default(),
        };

        // A draft that stays only wastes space.
        for draft in REGISTER_SLOTS.map(|slot| dir.draft(slot)) {
            file::remove_temp_file(&*dir.fs, &draft);
            if dir.fs.exists(&draft) {
                let _ = dir.fs.remove(&draft);
            }
        }
        Ok(dir)
    }

    /// Reads all stored slots.
    ///
    /// # Errors
    ///
    /// Fails if a file is damaged, belongs to another member, or cannot be read.
    pub fn restore(&self) -> Result<Vec<(Slot, Vec<u8>)>, StateError> {
        let mut restored = Vec::new();
        for slot in Slot::ALL.iter().copied().filter(|slot| !self.ignored.contains(slot)) {
            restored.extend(self.restore_slot(slot)?.map(|content| (slot, content)));
        }
        Ok(restored)
    }

    fn restore_slot(&self, slot: Slot) -> Result<Option<Vec<u8>>, StateError> {
        // Return what the register files will contain once they are repaired.
        if slot == Slot::Registers && self.register_repair.removes_snapshot {
            return Ok(None);
        }
        if slot == Slot::RegistersLog {
            if let Some(log) = &self.register_repair.log {
                return Ok(Some(log.clone()));
            }
            if let Some(log) = Repair::replayed_log(self)? {
                return Ok(Some(log));
            }
        }

        if let Some((_, content)) = self.shortened.iter().find(|(shortened, _)| *shortened == slot) {
            return Ok(Some(content.clone()));
        }

        let path = self.file(slot);
        let Some(bytes) = self.read(&path)? else { return Ok(None) };
        match self.decode(&path, slot, bytes)? {
            Contents { condition: Condition::Broken, .. } => {
                Err(StateError::Corrupt { path, reason: BROKEN })
            }
            Contents { condition: Condition::Torn, content, .. } if slot == Slot::RegistersLog => {
                Ok(Some(LogLoss::Possible.mark(&content)))
            }
            Contents { content, .. } => Ok(Some(content)),
        }
    }

    /// Writes `content` to `slot` durably: after this returns, the content survives a crash.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error. The old content is preserved.
    pub fn write(&self, slot: Slot, content: &[u8]) -> Result<(), StateError> {
        let budget = SpaceBudget::of(slot);
        if budget == SpaceBudget::All && content.len() > SLOT_BYTES_MAX {
            return Err(StateError::Oversized { slot, len: content.len() });
        }
        self.replace(&self.file(slot), &state_file::encode(self.owner, slot, content), budget)
    }

    fn file(&self, slot: Slot) -> PathBuf {
        self.path.join(slot.file_name())
    }

    fn read(&self, path: &Path) -> Result<Option<Vec<u8>>, StateError> {
        self.fs.read(path).map_err(|source| io_error("read", path, source))
    }

    /// Replaces a file atomically and durably.
    fn replace(&self, path: &Path, bytes: &[u8], budget: SpaceBudget) -> Result<(), StateError> {
        self.replace_with_parts(path, &[bytes], budget)
    }

    fn replace_with_parts(
        &self,
        path: &Path,
        parts: &[&[u8]],
        budget: SpaceBudget,
    ) -> Result<(), StateError> {
        file::replace(&*self.fs, path, parts, budget).map_err(|source| io_error("write", path, source))?;
        self.flush()
    }

    /// Removes a file durably, if it exists.
    fn remove(&self, path: &Path) -> Result<(), StateError> {
        match self.fs.remove(path) {
            Ok(()) => self.flush(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(source) => Err(io_error("remove", path, source)),
        }
    }

    fn flush(&self) -> Result<(), StateError> {
        self.fs.flush_dir(&self.path).map_err(|source| io_error("flush the directory", &self.path, source))
    }

    /// Queues a write that has failed at startup, to be retried.
    pub(crate) fn write_later(&mut self, slot: Slot, content: &[u8]) {
        self.unwritten.push((slot, content.to_vec()));
    }

    /// Takes the writes that [`write_later`](Self::write_later) has queued.
    pub(crate) fn take_unwritten(&mut self) -> Vec<(Slot, Vec<u8>)> {
        std::mem::take(&mut self.unwritten)
    }

    /// Returns whether `path` refers to this directory, after resolving symbolic links.
    pub(crate) fn is_at(&self, path: &Path) -> bool {
        let is_same = |canonical: PathBuf| path.canonicalize().is_ok_and(|path| path == canonical);
        self.path.canonicalize().is_ok_and(is_same)
    }

    fn decode(&self, path: &Path, slot: Slot, bytes: Vec<u8>) -> Result<Contents, StateError> {
        let corrupt = |damage: Damage| StateError::Corrupt { path: path.to_owned(), reason: damage.reason() };
        let file = state_file::read(slot, bytes).map_err(corrupt)?;
        if file.owner != self.owner {
            return Err(StateError::ForeignOwner {
                path: path.to_owned(),
                owner: file.owner,
                asked: self.owner,
            });
        }
        Ok(file)
    }
}

/// Chooses the epoch for a new run of the member. The epoch is greater than the stored epoch, and at least
/// the wall-clock time.
///
/// The time is in nanoseconds, because a member can start twice within a second. Returns `None` if no greater
/// epoch exists.
#[must_use]
pub fn next_epoch(restored: &[(Slot, Vec<u8>)], wall_clock: u64) -> Option<u64> {
    let epoch = wall_clock.max(stored_epoch(restored).map_or(0, |stored| stored.saturating_add(1)));
    (epoch < bruit_core::Incarnation::EPOCH_END).then_some(epoch)
}

fn stored_epoch(restored: &[(Slot, Vec<u8>)]) -> Option<u64> {
    let (_, bytes) = restored.iter().find(|(slot, _)| *slot == Slot::Epoch)?;
    Some(u64::from_le_bytes(bytes.as_slice().try_into().ok()?))
}

/// Returns whether a member may start although it cannot write its new epoch.
///
/// Epochs come from the wall clock. Once the clock is past the stored epoch, no epoch is reused even if the
/// write is skipped. If no epoch is stored, the directory has never worked, so the member must not start.
pub(crate) fn may_skip_epoch_write(restored: &[(Slot, Vec<u8>)], wall_clock: u64) -> bool {
    stored_epoch(restored).is_some_and(|stored| stored.saturating_add(EPOCH_MARGIN_NANOS) < wall_clock)
}

/// Returns whether a directory contains a member's state.
pub(crate) fn exists_in(dir: &Path) -> bool {
    Slot::ALL.iter().any(|slot| dir.join(slot.file_name()).exists())
}

/// Returns whether a directory contains a roster, or an archived one that a start in `cluster` restores.
pub(crate) fn has_roster_in(dir: &Path, cluster: &str) -> bool {
    let archived =
        archive_names::archive_path(dir, Slot::Roster, &archive_names::cluster_archive_tag(cluster));
    dir.join(Slot::Roster.file_name()).exists() || archived.exists()
}

fn io_error(what: &'static str, path: &Path, source: io::Error) -> StateError {
    StateError::Io { what, path: path.to_owned(), source }
}

#[cfg(test)]
mod tests;
