//! The non-fatal errors that a driver reports while its node runs.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bruit_core::{KeyId, Rejected};

use crate::base::seed::BadSeed;

/// A non-fatal driver error, such as a failed DNS lookup or disk write. The node keeps running.
#[doc(alias = "DriverError", alias = "non-fatal error")]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trouble {
    /// A DNS name could not be resolved. The driver retries within a minute.
    #[doc(alias = "DNS")]
    Unresolved {
        /// The name, with its port.
        name: String,
        /// The resolver's error.
        error: String,
    },
    /// A peer is unreachable because it has no address in the family (IPv4 or IPv6) that this node is bound
    /// to. Reported once.
    OtherFamily {
        /// The peer, as it was given.
        peer: String,
        /// The address that this node is bound to.
        bound: SocketAddr,
    },
    /// The host no longer has the address that this node is bound to, so the node cannot send. Reported once.
    AddressGone {
        /// The address.
        bound: SocketAddr,
    },
    /// Another process was started with this node's id. The other process waits for the id to become free,
    /// and stops if this node keeps running. Reported once per address.
    IdWanted {
        /// The address of that process.
        by: SocketAddr,
    },
    /// A line of the peers file is not `host:port`; it is skipped.
    PeersLine(BadLine),
    /// The peers file cannot be read. The previous peers stay in use.
    PeersFile {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        error: String,
    },
    /// More peers were found than the node can try at a time. The driver rotates through them every few
    /// seconds until one responds.
    PeersLeftOut {
        /// The number of peers found.
        found: usize,
        /// The number of peers in use.
        kept: usize,
    },
    /// The node rejected the peer addresses from DNS or the peers file.
    PeersRefused(Rejected),
    /// The key file changed and is now unusable. The previous keys stay in use.
    KeyFile {
        /// The reason, with the path of the file.
        error: String,
    },
    /// The key file could not be updated during a key rotation. The driver retries, and reports this once per
    /// key.
    KeyKept {
        /// The reason, with the path of the file.
        error: String,
        /// The key.
        key: KeyId,
        /// `true` if a new key could not be added; `false` if an expired key could not be removed.
        is_new: bool,
    },
    /// A file in the state directory could not be written.
    ///
    /// The driver retries the write. For the member map, retries use a backoff of up to a minute. Broadcast
    /// deliveries that depend on the write are delayed.
    Store {
        /// The error, with the path of the file.
        error: String,
    },
    /// A state file is damaged. The member renamed the file and started without it.
    Damaged {
        /// The file.
        path: PathBuf,
        /// The file's new path, or its original path if it could not be renamed.
        kept: PathBuf,
        /// A description of the damage.
        reason: &'static str,
    },
    /// The node needs a new random seed because it detected a running copy of itself, but the operating
    /// system supplied no random bytes. The node has stopped sending and must be restarted.
    Seed {
        /// The operating system's error.
        error: String,
    },
    /// The journal could not be written. No further event is recorded until
    /// [`JournalAgain`](Self::JournalAgain).
    Journal {
        /// The error, with the path of the file.
        error: String,
    },
    /// The journal is being written again. The events that occurred during the interruption are missing.
    JournalAgain {
        /// The new segment file.
        path: PathBuf,
    },
    /// The member has returned to a cluster whose state was archived, so the directory's other state was archived.
    ///
    /// The archived state is restored when the member starts in the other cluster again. See
    /// [`Archive`](crate::disk::state::Archive).
    #[doc(alias = "archived")]
    Archived {
        /// The cluster that the archived state belongs to.
        former: String,
        /// This member's cluster.
        cluster: String,
        /// Whether a roster was archived.
        roster: bool,
        /// The number of archived keys.
        keys: usize,
    },
    /// The state directory is a copy, such as a restored backup. Its roster and its registers count only once
    /// the other voters have checked them, and its saved votes and remembered members were discarded.
    Copied {
        /// The directory.
        dir: PathBuf,
    },
    /// The node rejected the list of voters, for example because a name is too long. It runs without the
    /// list.
    VotersRefused(Rejected),
    /// A custom socket has failed, and the node has stopped.
    Socket {
        /// The socket's error.
        error: String,
    },
    /// The node has stopped without its last writes, because the disk does not respond. The state directory
    /// stays locked until the write returns.
    DiskHung {
        /// How long the driver has waited for one write.
        waited: Duration,
    },
    /// The host's wall clock has jumped by at least ten seconds. Later KV writes use the new time, as far as
    /// increasing timestamps allow. Leases and TTLs are not affected.
    WallClockStep {
        /// The size of the step.
        by: Duration,
        /// Whether the clock was set to a later time.
        is_forward: bool,
    },
    /// A register file shows either an interrupted write or damage, so acknowledged writes may be missing.
    ///
    /// This voter counts once it is admitted again, or once all replicas have responded. A sole voter serves.
    RegistersMayBeStale {
        /// The file.
        path: PathBuf,
        /// The path of the file's copy, or its original path if it could not be copied yet.
        kept: PathBuf,
        /// A description of the fault.
        reason: &'static str,
    },
    /// The end of the KV store's or the member map's file is unreadable. The member runs with the changes before it.
    ChangesMayBeLost {
        /// The file.
        path: PathBuf,
        /// The path of the file's copy, or its original path if it could not be copied.
        kept: PathBuf,
        /// A description of the fault.
        reason: &'static str,
    },
    /// A [health warning](crate::diagnostics::HealthWarning) has started, and has lasted for two seconds.
    Warning {
        /// The category of the warning, or `readiness` for a lasting reason why the member is not ready.
        kind: String,
        /// The description and the remedy.
        text: String,
    },
    /// A health warning has ended.
    WarningEnded {
        /// The category of the warning.
        kind: String,
        /// The first words of its description.
        condition: String,
    },
}

/// The end of the message for a failed write.
const RETRY_SUFFIX: &str = "; retrying";

impl Trouble {
    pub(crate) fn write_failure(error: &impl fmt::Display) -> Self {
        Self::Store { error: format!("{error}{RETRY_SUFFIX}") }
    }

    /// Returns whether this is a failed write to the state directory, which the driver retries. The failure
    /// is over once the handle's `unwritten_slots` is empty.
    #[must_use]
    pub fn is_write_failure(&self) -> bool {
        matches!(self, Self::Store { error } if error.ends_with(RETRY_SUFFIX))
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unresolved { name, error } => write!(f, "cannot resolve {name}: {error}"),
            Self::OtherFamily { peer, bound } => {
                let (theirs, ours) = if bound.is_ipv4() { ("IPv6", "IPv4") } else { ("IPv4", "IPv6") };
                let port = bound.port();
                write!(
                    f,
                    "{peer} has only {theirs} addresses, and this member is bound to {bound}, which \
                     reaches only {ours}; bind [::]:{port} to reach both"
                )
            }
            Self::AddressGone { bound } => {
                let ip = bound.ip();
                write!(
                    f,
                    "this host no longer has the address {ip}, so this member cannot send; restore the \
                     address, or bind a different one"
                )
            }
            Self::IdWanted { by } => {
                write!(
                    f,
                    "another process, at {by}, was started with this member's name; give it a different name"
                )
            }
            Self::WallClockStep { by, is_forward } => {
                let direction = if *is_forward { "forward" } else { "back" };
                write!(
                    f,
                    "wall clock stepped {direction} by {}, so concurrent KV writes may be misordered; check \
                     this host's time synchronisation",
                    crate::base::text::span(*by)
                )
            }
            Self::Warning { text, .. } => f.write_str(text),
            Self::WarningEnded { condition, .. } => write!(f, "resolved: {condition}"),
            Self::PeersLine(line) => write!(f, "{line}"),
            Self::PeersFile { path, error } => write!(f, "the peers file {}: {error}", path.display()),
            Self::PeersLeftOut { found, kept } => {
                write!(f, "found {found} peers; trying {kept} at a time, in rotation, until one responds")
            }
            Self::PeersRefused(rejected) => write!(f, "the node rejected the peers: {rejected}"),
            Self::VotersRefused(rejected) => write!(f, "the list of voters is invalid: {rejected}"),
            Self::DiskHung { waited } => write!(
                f,
                "disk not responding: a write to the state directory has not completed in {waited:?}, so the \
                 last changes may be lost; check the disk"
            ),
            Self::Socket { error } => write!(f, "the socket has failed, so this member has stopped: {error}"),
            Self::Seed { error } => {
                write!(
                    f,
                    "cannot get random bytes from the operating system, so this member has stopped \
                     sending; restart it: {error}"
                )
            }
            Self::KeyKept { error, key, is_new: true } => {
                write!(f, "{error}. The new encryption key {key} was not installed: add it manually")
            }
            Self::KeyKept { error, key, is_new: false } => {
                write!(f, "{error}. Key {key} is no longer needed: delete its line manually")
            }
            Self::KeyFile { error } => write!(f, "{error}; the previous keys stay in use"),
            Self::Store { error } | Self::Journal { error } => f.write_str(error),
            Self::Damaged { path, kept, reason } => {
                write!(
                    f,
                    "the state file {} is damaged ({reason}), and this member runs without it",
                    path.display()
                )?;
                if kept == path { Ok(()) } else { write!(f, "; it is kept as {}", kept.display()) }
            }
            Self::RegistersMayBeStale { path, kept, reason }
            | Self::ChangesMayBeLost { path, kept, reason } => {
                let kind = if matches!(self, Self::RegistersMayBeStale { .. }) { "register " } else { "" };
                write!(
                    f,
                    "the latest {kind}writes may be missing from {} ({reason}). A power loss can cause \
                     this without losing data; otherwise check the disk",
                    path.display()
                )?;
                if kept == path { Ok(()) } else { write!(f, ". The file is kept as {}", kept.display()) }
            }
            Self::Copied { dir } => write!(
                f,
                "{} is a copy or a restored backup, so this member relies on its seeds, and its roster and registers \
                 count only once the other voters have checked them",
                dir.display()
            ),
            Self::JournalAgain { path } => {
                write!(
                    f,
                    "the journal resumed in {}; the events since it stopped are missing",
                    path.display()
                )
            }
            Self::Archived { former, cluster, roster, keys } => {
                let map = if *keys == 1 { "1 key".to_owned() } else { format!("{keys} keys") };
                let contents = match (roster, keys) {
                    (true, 0) => "the roster".to_owned(),
                    (true, _) => format!("the roster and {map}"),
                    (false, _) => map,
                };
                let pronoun = if usize::from(*roster) + keys == 1 { "it" } else { "them" };
                write!(
                    f,
                    "archived {contents} of cluster {former}, because this member is in cluster {cluster}; "
                )?;
                write!(f, "--cluster {former} restores {pronoun}")
            }
        }
    }
}

/// A line of a peers file that is not `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadLine {
    /// The file.
    pub path: PathBuf,
    /// The line number, starting at 1.
    pub line: usize,
    /// The parse error.
    pub error: BadSeed,
}

impl fmt::Display for BadLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path.display(), self.line, self.error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_archive_warning_explains_how_to_restore_the_state() {
        let message = |roster, keys| {
            let former = "staging".to_owned();
            let cluster = "prod".to_owned();
            Trouble::Archived { former, cluster, roster, keys }.to_string()
        };
        let advice = "of cluster staging, because this member is in cluster prod; --cluster staging restores";
        assert_eq!(message(true, 12), format!("archived the roster and 12 keys {advice} them"));
        assert_eq!(message(false, 1), format!("archived 1 key {advice} it"));
        assert_eq!(message(true, 0), format!("archived the roster {advice} it"));
    }
}
