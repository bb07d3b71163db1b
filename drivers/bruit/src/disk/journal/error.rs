//! The errors of writing and of replaying a journal.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use bruit_core::KeyId;

use super::release;

/// An error while writing or replaying a journal.
#[derive(Debug)]
#[non_exhaustive]
pub enum JournalError {
    /// Another process is writing to the directory.
    Locked(PathBuf),
    /// There is no segment in the directory.
    Empty(PathBuf),
    /// The file is damaged, or is not a segment.
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte offset of the damage.
        at: usize,
        /// A description of the damage.
        reason: &'static str,
    },
    /// A different version of this crate wrote the segment, so a replay might diverge.
    Version {
        /// The file.
        path: PathBuf,
        /// The version that wrote it.
        found: String,
        /// The version that reads it.
        ours: &'static str,
    },
    /// The replayed node's actions differ from the recorded ones.
    Diverged {
        /// The file.
        path: PathBuf,
        /// The event's number in the segment, starting at 1. Zero means the start of the segment.
        event: u64,
        /// The recorded hash.
        written: u64,
        /// The hash of the replay.
        replayed: u64,
    },
    /// A journal setting is below its minimum.
    Setting {
        /// The setting.
        field: &'static str,
        /// The configured value.
        value: u64,
        /// The minimum value.
        min: u64,
    },
    /// The node or an event could not be serialised.
    Encode(PathBuf),
    /// An I/O operation failed.
    Io {
        /// The failed operation, as a phrase that follows "cannot".
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The directory is a member's state directory.
    StateDir(PathBuf),
    /// The file ends in the middle of a record. Later events are missing.
    Torn(PathBuf),
    /// The first segment of this run of the member is missing. Only that segment records the interfaces of
    /// the member's link-local IPv6 addresses.
    Scopes(PathBuf),
    /// The member used an encryption key that was not supplied. A journal records only key ids.
    Key {
        /// The file.
        path: PathBuf,
        /// The id of the key.
        key: KeyId,
    },
    /// Events are missing before this file, because the journal could not be written, or a file was removed.
    Gap(PathBuf),
}

impl JournalError {
    /// Returns whether this is an I/O error, in which case a retry may succeed.
    pub(crate) const fn is_transient(&self) -> bool {
        matches!(self, Self::Io { .. })
    }

    /// Returns whether the disk currently accepts no data: it is full or read-only, or a size limit is
    /// reached.
    pub(crate) fn is_full_disk(&self) -> bool {
        use io::ErrorKind::{FileTooLarge, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
        let Self::Io { source, .. } = self else { return false };
        matches!(source.kind(), StorageFull | QuotaExceeded | ReadOnlyFilesystem | FileTooLarge)
    }

    pub(super) fn io(what: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { what, path: path.to_owned(), source }
    }
}

impl fmt::Display for JournalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Locked(path) => {
                write!(
                    f,
                    "the journal {} is being written by another process; each member needs a separate \
                     directory",
                    path.display()
                )
            }
            Self::Empty(path) => write!(f, "{} contains no journal segment", path.display()),
            Self::Damaged { path, at, reason } => {
                write!(f, "the journal segment {} is damaged at byte {at}: {reason}", path.display())
            }
            Self::Version { path, found, ours } if found == ours => {
                write!(
                    f,
                    "{} was written by another build of bruit {ours}: replay it with that build",
                    path.display()
                )
            }
            Self::Version { path, found, ours } => {
                write!(f, "{} was written by bruit {found}: replay it with ", path.display())?;
                match release::commit(found) {
                    Some(commit) => write!(f, "commit {commit}"),
                    None => write!(f, "that release, as this is bruit {ours}"),
                }
            }
            Self::Diverged { path, event, written, replayed } => {
                write!(
                    f,
                    "{} diverges at event {event}: the recorded hash is {written:016x}, the replay has \
                     {replayed:016x}",
                    path.display()
                )
            }
            Self::Setting { field, value, min } => {
                write!(f, "{field} is {value}, but must be at least {min}")
            }
            Self::Encode(path) => write!(f, "cannot serialise the node for {}", path.display()),
            Self::Io { what, path, source } => write!(f, "cannot {what} {}: {source}", path.display()),
            Self::StateDir(path) => {
                write!(f, "{} is a state directory: use a separate directory for the journal", path.display())
            }
            Self::Torn(path) => {
                write!(f, "{} ends in the middle of a record; later events are missing", path.display())
            }
            Self::Scopes(path) => write!(
                f,
                "{} needs the first segment of its boot, which is missing: only that segment records the \
                 interfaces of link-local addresses",
                path.display()
            ),
            Self::Key { path, key } => write!(
                f,
                "{} was written with the key {key}, which a journal does not contain: pass the key file \
                 that was in use then",
                path.display()
            ),
            Self::Gap(path) => write!(
                f,
                "events are missing before {}: the journal could not be written then, or a file was removed",
                path.display()
            ),
        }
    }
}

impl std::error::Error for JournalError {}
