//! The troubles around a running node.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use bruit_core::{KeyId, Rejected};

use crate::names::BadSeed;

/// A failure around the node that may pass. The node itself goes on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trouble {
    /// The look-up of a host name failed. It is tried again, at the latest after a minute.
    Unresolved {
        /// The name, with its port.
        name: String,
        /// The error of the look-up.
        error: String,
    },
    /// All addresses of a peer are of the other address family than the one that this node is bound to, so that nothing
    /// can be sent there. It is told once.
    OtherFamily {
        /// The peer, as it was given.
        peer: String,
        /// The address that this node is bound to.
        bound: SocketAddr,
    },
    /// This machine does not have the address any more that this node is bound to, so that nothing can be sent. It is
    /// told once.
    AddressGone {
        /// The address.
        bound: SocketAddr,
    },
    /// Another process was started with the id of this node, and asks for it. It waits, and ends if this node goes on. It
    /// is told once for each address.
    IdWanted {
        /// The address of that process.
        by: SocketAddr,
    },
    /// A line of the peers file is not `host:port`; it is skipped.
    PeersLine(BadLine),
    /// The peers file cannot be read. The peers that were read before stay in use.
    PeersFile {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        error: String,
    },
    /// More peers were found than a node takes at a time. While nobody answers, it is given others every few seconds.
    PeersLeftOut {
        /// The number of peers found.
        found: usize,
        /// The number of peers in use.
        kept: usize,
    },
    /// The node refused the peers.
    PeersRefused(Rejected),
    /// The key file has changed and cannot be used. The former keys stay in use.
    KeyFile {
        /// The reason, with the path of the file.
        error: String,
    },
    /// The key file cannot be changed as the group needs it. It is tried again, and told once for each key.
    KeyKept {
        /// The reason, with the path of the file.
        error: String,
        /// The key.
        key: KeyId,
        /// Whether it is a new key of the group that is not taken, or one that has ended and stays.
        is_new: bool,
    },
    /// A durable slot could not be written. The write is tried again, that of the map after a pause that
    /// grows to a minute; deliveries that depend on it wait.
    Store {
        /// The error, with the path of the file.
        error: String,
    },
    /// A file of the state directory is damaged. The member has started without it, and keeps it under another name.
    Damaged {
        /// The file.
        path: PathBuf,
        /// Its name from now on; the same one if the disk does not let it be renamed.
        kept: PathBuf,
        /// The part that does not fit.
        reason: &'static str,
    },
    /// The node needs new randomness, because a copy of it runs, and the operating system gave none. The node
    /// sends nothing any more; restart it.
    Seed {
        /// The error of the operating system.
        error: String,
    },
    /// The journal could not be written. No further event is recorded until [`JournalAgain`](Self::JournalAgain).
    Journal {
        /// The error, with the path of the file.
        error: String,
    },
    /// The journal can be written again, and goes on. The events since it stopped are missing.
    JournalAgain {
        /// The file that begins.
        path: PathBuf,
    },
    /// The state directory comes from another cluster. Its roster and its map are left aside there, and come
    /// back when that cluster is named again; see [`Aside`](crate::state::Aside).
    LeftAside {
        /// The cluster that they belong to.
        former: String,
        /// The cluster of this member.
        cluster: String,
        /// Whether there is a roster.
        roster: bool,
        /// The number of keys in the map.
        keys: usize,
    },
}

/// The end of the message for a failed write.
const RETRIED: &str = "; it is tried again";

impl Trouble {
    pub(crate) fn write_failure(error: &impl fmt::Display) -> Self {
        Self::Store { error: format!("{error}{RETRIED}") }
    }

    /// Returns whether this is a failed write to the state directory, which the driver retries. The failure is
    /// over once the handle's `unwritten_slots` is empty.
    #[must_use]
    pub fn is_write_failure(&self) -> bool {
        matches!(self, Self::Store { error } if error.ends_with(RETRIED))
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unresolved { name, error } => write!(f, "cannot look up {name}: {error}"),
            Self::OtherFamily { peer, bound } => {
                let (theirs, ours) = if bound.is_ipv4() { ("IPv6", "IPv4") } else { ("IPv4", "IPv6") };
                let port = bound.port();
                write!(
                    f,
                    "{peer} has only {theirs} addresses, and this member is bound to {bound}, which reaches only {ours}; \
                     bind [::]:{port} to reach both"
                )
            }
            Self::AddressGone { bound } => {
                let ip = bound.ip();
                write!(
                    f,
                    "this machine does not have the address {ip} any more, so this member can send nothing; give the \
                     address back, or bind another one"
                )
            }
            Self::IdWanted { by } => {
                write!(
                    f,
                    "another process, at {by}, was started with the name of this member; give it another one"
                )
            }
            Self::PeersLine(line) => write!(f, "{line}"),
            Self::PeersFile { path, error } => write!(f, "the peers file {}: {error}", path.display()),
            Self::PeersLeftOut { found, kept } => {
                write!(
                    f,
                    "{found} peers were found, and {kept} of them are asked at a time; while nobody answers, the others have their turn"
                )
            }
            Self::PeersRefused(rejected) => write!(f, "the node refused the peers: {rejected}"),
            Self::Seed { error } => {
                write!(
                    f,
                    "the system gave no randomness, and this member is silent from now on; restart it: {error}"
                )
            }
            Self::KeyKept { error, key, is_new: true } => {
                write!(f, "{error}. Key {key} of the group is not taken: add it there")
            }
            Self::KeyKept { error, key, is_new: false } => {
                write!(f, "{error}. Nobody needs key {key} any more: delete its line there")
            }
            Self::KeyFile { error } => write!(f, "{error}; the former keys stay in use"),
            Self::Store { error } | Self::Journal { error } => f.write_str(error),
            Self::Damaged { path, kept, reason } => {
                write!(
                    f,
                    "the state file {} is damaged ({reason}), and this member runs without it",
                    path.display()
                )?;
                if kept == path { Ok(()) } else { write!(f, "; it is kept as {}", kept.display()) }
            }
            Self::JournalAgain { path } => {
                write!(
                    f,
                    "the journal goes on in {}; the events since it stopped are missing",
                    path.display()
                )
            }
            Self::LeftAside { former, cluster, roster, keys } => {
                let map = if *keys == 1 { "1 key".to_owned() } else { format!("{keys} keys") };
                let what = match (roster, keys) {
                    (true, 0) => "the roster".to_owned(),
                    (true, _) => format!("the roster and {map}"),
                    (false, _) => map,
                };
                let (are, them) =
                    if usize::from(*roster) + keys == 1 { ("is", "it") } else { ("are", "them") };
                write!(
                    f,
                    "left aside: {what} on this disk {are} of cluster {former}, and this is {cluster}; "
                )?;
                write!(f, "--cluster {former} brings {them} back")
            }
        }
    }
}

/// A line of a peers file that is not `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadLine {
    /// The file.
    pub path: PathBuf,
    /// The number of the line, from 1.
    pub line: usize,
    /// The error in it.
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
    fn what_is_left_aside_is_told_with_the_command_that_brings_it_back() {
        let told = |roster, keys| {
            let (former, cluster) = ("staging".to_owned(), "prod".to_owned());
            Trouble::LeftAside { former, cluster, roster, keys }.to_string()
        };
        let advice = "of cluster staging, and this is prod; --cluster staging brings";
        assert_eq!(
            told(true, 12),
            format!("left aside: the roster and 12 keys on this disk are {advice} them back")
        );
        assert_eq!(told(false, 1), format!("left aside: 1 key on this disk is {advice} it back"));
        assert_eq!(told(true, 0), format!("left aside: the roster on this disk is {advice} it back"));
    }
}
