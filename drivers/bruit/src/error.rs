//! The error types of the drivers' public API.

pub(crate) mod json;
pub(crate) mod lock_wait;
pub(crate) mod register;

use std::error::Error;
use std::fmt;
use std::io;
use std::net::SocketAddr;

use bruit_core::{ConfigError, KeyringError, Rejected};

use crate::base::seed::BadSeed;
use crate::base::text::harmless;
use crate::disk::journal::JournalError;
use crate::disk::keyring::KeyFileError;
use crate::disk::state::StateError;
use crate::error::lock_wait::LockWait;
use crate::error::register::RegisterError;

/// Formats an error with all its sources.
pub(crate) fn with_sources(error: &dyn Error) -> String {
    let sources = std::iter::successors(error.source(), |error| (*error).source());
    sources.fold(error.to_string(), |text, source| format!("{text}: {source}"))
}

/// Implements `Debug` for an error enum as the variant name, the `Display` text and the chain of sources. An
/// application prints this form when its `main` returns the error.
macro_rules! debug_with_text {
    ($error:ident: $($variant:ident)*) => {
        impl fmt::Debug for $error {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let variant = match self {
                    $(Self::$variant { .. } => stringify!($variant),)*
                };
                write!(f, "{variant}: {self}")?;
                std::iter::successors(self.source(), |&error| error.source())
                    .try_for_each(|source| write!(f, ": {source}"))
            }
        }
    };
}

/// An error while writing or reading a JSON value.
#[non_exhaustive]
pub enum ValueError {
    /// The value cannot be serialised, or the stored bytes are not valid JSON for this type.
    Json(serde_json::Error),
    /// The node rejected the write.
    Rejected(Rejected),
    /// The request to the registers failed.
    Register(RegisterError),
}

impl fmt::Display for ValueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The error quotes the value, which can come from another member.
            Self::Json(error) => {
                write!(f, "cannot convert the value to or from JSON: {}", harmless(&error.to_string()))
            }
            Self::Register(error) => write!(f, "{error}"),
            Self::Rejected(rejected) => write!(f, "{rejected}"),
        }
    }
}

debug_with_text!(ValueError: Json Rejected Register);

impl Error for ValueError {}

impl From<serde_json::Error> for ValueError {
    fn from(error: serde_json::Error) -> Self {
        Self::Json(error)
    }
}

impl From<Rejected> for ValueError {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(rejected)
    }
}

impl From<RegisterError> for ValueError {
    fn from(error: RegisterError) -> Self {
        Self::Register(error)
    }
}

/// The reason why a request to the owner of a shard has no response.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RequestError {
    /// No owner took the request in time. It was not handled, and never will be.
    Unavailable,
    /// The queue of the shard, or the path to its owner, is full. The request was not handled, and never will be.
    Overloaded,
    /// The request is too long, the set is closed, or the node has stopped. The request was not handled.
    Rejected(Rejected),
    /// The owner's task has responded with this failure.
    Failed(String),
    /// **The request may have been handled, or may still be.** The owner has failed, was too slow, or dropped the
    /// request, or this member has left.
    Unknown,
    /// The request or the response is not valid JSON for its type. In the second case, the request was handled.
    Json(String),
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unavailable => {
                f.write_str("request not handled: its shard has no owner, or its task did not take it in time")
            }
            Self::Overloaded => {
                f.write_str("request not handled: the queue of its shard or the path to its owner is full; retry later")
            }
            Self::Rejected(rejected) => write!(f, "{rejected}"),
            Self::Failed(reason) => write!(f, "request failed at the owner: {}", harmless(reason)),
            Self::Unknown => f.write_str(
                "outcome unknown: the owner may have handled the request, but did not respond; it has failed, its \
                 task is too slow or has dropped the request, or this member has left",
            ),
            Self::Json(error) => f.write_str(error),
        }
    }
}

debug_with_text!(RequestError: Unavailable Overloaded Rejected Failed Unknown Json);

impl Error for RequestError {}

/// An error while rotating encryption keys.
#[non_exhaustive]
pub enum RotateError {
    /// The node has no key file, because it does not use encryption or the application supplied the keys
    /// directly.
    NoKeyFile,
    /// The key file cannot be read or written, or is full (four entries).
    File(KeyFileError),
    /// A new key could not be generated.
    Key(StartError),
}

impl fmt::Display for RotateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoKeyFile => {
                write!(f, "cannot rotate keys: this member has no key file")
            }
            Self::File(error) => write!(f, "{error}"),
            Self::Key(error) => write!(f, "{error}"),
        }
    }
}

debug_with_text!(RotateError: NoKeyFile File Key);

impl Error for RotateError {}

/// An error that prevented a node from starting. Nothing is left running.
#[non_exhaustive]
pub enum StartError {
    /// The address could not be bound: it is in use, not local, or not permitted.
    Bind {
        /// The address.
        addr: SocketAddr,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The multicast group is unusable: the interface does not exist, the group's address family differs from
    /// the node's, or the operating system returned an error.
    Multicast {
        /// The group.
        group: SocketAddr,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The bind address is neither a socket address nor a resolvable name.
    Address {
        /// The address as it was given.
        addr: String,
        /// The resolver's error.
        source: io::Error,
    },
    /// The settings are contradictory or out of range.
    Config(ConfigError),
    /// The key file is unusable. A member never falls back to unencrypted traffic.
    KeyFile(KeyFileError),
    /// An encryption key is unusable.
    Key(KeyringError),
    /// The state directory cannot be used.
    State(StateError),
    /// `broadcast.persist_seen` or `election.durable` is set, but there is no state directory.
    NoStateDir,
    /// The journal cannot be written.
    Journal(JournalError),
    /// The operating system could not supply random bytes.
    Randomness(String),
    /// The operating system refused another resource, such as a thread or a poller.
    System {
        /// The failed operation, as a phrase that follows "cannot".
        what: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The epoch, a number that must increase with each restart, cannot increase because the wall clock or
    /// the stored epoch is at its maximum. Contains the wall-clock time in nanoseconds since 1970.
    EpochEnd(u64),
    /// `Builder::new_cluster` was called, but the state directory contains a roster or a ballot.
    NotNew,
    /// `Builder::from_env` cannot honour a variable. The message names it.
    Variable(String),
    /// `Builder::connect` could not join.
    Join(JoinError),
    /// The node stopped during `Builder::connect`, usually because another process uses its name.
    Stopped {
        /// The member's name.
        name: String,
    },
    /// This member is one of the named voters, but it has no state directory.
    DisklessVoter,
    /// Other hosts could reach the member at this address, but it has neither an encryption key nor TLS.
    Unprotected {
        /// The bound or advertised address, or the multicast group.
        addr: SocketAddr,
    },
}

impl StartError {
    /// Creates [`StartError::System`].
    #[must_use]
    pub const fn system(what: &'static str, source: io::Error) -> Self {
        Self::System { what, source }
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bind { addr, source } if source.kind() == io::ErrorKind::AddrInUse => {
                write!(f, "cannot bind {addr}: the address is in use by another process")
            }
            Self::Bind { addr, .. } => write!(f, "cannot bind {addr}"),
            Self::Multicast { group, .. } => {
                write!(f, "cannot use the multicast group {group}")
            }
            Self::Address { addr, .. } => {
                write!(f, "cannot resolve the bind address {addr}")
            }
            Self::Config(error) => write!(f, "{error}"),
            Self::KeyFile(error) => write!(f, "{error}"),
            Self::Key(error) => write!(f, "{error}"),
            Self::State(error) => write!(f, "{error}"),
            Self::NoStateDir => {
                write!(f, "broadcast.persist_seen and election.durable need a state directory")
            }
            Self::DisklessVoter => write!(
                f,
                "a voter needs a state directory: set BRUIT_STATE or call Builder::state_dir; for a trial, set BRUIT_DEV=1"
            ),
            Self::Unprotected { addr } => write!(
                f,
                "no encryption key: anyone who reaches {addr} could read and change the cluster's data. Set \
                 BRUIT_KEYRING_TEXT to the output of `bruit keygen` on every member, or use a key file (BRUIT_KEYRING) or TLS. For a \
                 trial, bind 127.0.0.1 or set BRUIT_DEV=1. On a trusted network, set BRUIT_KEYRING_TEXT=unsealed"
            ),
            Self::Journal(error) => write!(f, "{error}"),
            Self::Randomness(error) => {
                write!(f, "cannot get random bytes from the operating system: {error}")
            }
            Self::System { what, .. } => write!(f, "cannot {what}"),
            Self::EpochEnd(epoch) => {
                write!(f, "no epoch is left after {epoch}; check this host's wall clock")
            }
            Self::Variable(message) => f.write_str(message),
            Self::Join(error) => write!(f, "{error}"),
            Self::Stopped { name } => write!(
                f,
                "the member stopped during its start: another process probably uses the name {}; see the log, \
                 and set a unique BRUIT_NAME",
                harmless(name)
            ),
            Self::NotNew => write!(
                f,
                "the cluster is not new: the state directory contains a roster or a ballot; call \
                 `new_cluster` only at a member's first start"
            ),
        }
    }
}

debug_with_text! {
    StartError:
    Bind Multicast Address Config KeyFile Key State NoStateDir Journal Randomness System EpochEnd NotNew
    Variable Join Stopped DisklessVoter Unprotected
}

impl Error for StartError {
    /// Returns the underlying I/O error, if any. The `Display` text does not repeat it.
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Bind { source, .. } if source.kind() == io::ErrorKind::AddrInUse => None,
            Self::Bind { source, .. }
            | Self::Multicast { source, .. }
            | Self::Address { source, .. }
            | Self::System { source, .. } => Some(source),
            Self::Config(error) => error.source(),
            Self::KeyFile(error) => error.source(),
            Self::Key(error) => error.source(),
            Self::State(error) => error.source(),
            Self::Journal(error) => error.source(),
            Self::Join(error) => error.source(),
            Self::NoStateDir
            | Self::DisklessVoter
            | Self::Unprotected { .. }
            | Self::Randomness(_)
            | Self::EpochEnd(_)
            | Self::NotNew
            | Self::Variable(_)
            | Self::Stopped { .. } => None,
        }
    }
}

impl From<ConfigError> for StartError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

impl From<KeyFileError> for StartError {
    fn from(error: KeyFileError) -> Self {
        Self::KeyFile(error)
    }
}

impl From<KeyringError> for StartError {
    fn from(error: KeyringError) -> Self {
        Self::Key(error)
    }
}

impl From<StateError> for StartError {
    fn from(error: StateError) -> Self {
        Self::State(error)
    }
}

impl From<JournalError> for StartError {
    fn from(error: JournalError) -> Self {
        Self::Journal(error)
    }
}

/// An error that prevented a join. The join had no effect.
///
/// An unresponsive seed is not an error: the node retries seeds indefinitely.
#[non_exhaustive]
pub enum JoinError {
    /// A seed is neither an address nor `host:port`.
    BadSeed(BadSeed),
    /// The node rejected the command.
    Rejected(Rejected),
    /// The DNS resolver thread could not be started.
    Names(io::Error),
}

impl fmt::Display for JoinError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BadSeed(error) => write!(f, "{error}"),
            Self::Rejected(rejected) => write!(f, "{rejected}"),
            Self::Names(_) => write!(f, "cannot start the DNS resolver thread"),
        }
    }
}

debug_with_text!(JoinError: BadSeed Rejected Names);

impl Error for JoinError {
    /// Returns the underlying I/O error, if any. The `Display` text does not repeat it.
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match self {
            Self::Names(error) => Some(error),
            Self::BadSeed(_) | Self::Rejected(_) => None,
        }
    }
}

impl From<BadSeed> for JoinError {
    fn from(error: BadSeed) -> Self {
        Self::BadSeed(error)
    }
}

impl From<Rejected> for JoinError {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(rejected)
    }
}

impl From<BadSeed> for io::Error {
    fn from(error: BadSeed) -> Self {
        Self::new(io::ErrorKind::InvalidInput, error)
    }
}

/// The reason why `acquire` has not returned a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AcquireError {
    /// The lock was not granted in time, for this reason. The request is cancelled.
    TimedOut(LockWait),
    /// The node has rejected the request, or has stopped.
    Rejected(Rejected),
}

impl fmt::Display for AcquireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TimedOut(wait) => write!(f, "lock not acquired in time: {wait}"),
            Self::Rejected(rejected) => rejected.fmt(f),
        }
    }
}

impl Error for AcquireError {}

impl From<Rejected> for AcquireError {
    fn from(rejected: Rejected) -> Self {
        Self::Rejected(rejected)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_includes_message_and_source() {
        let refused = io::Error::other("no such device");
        let bind = StartError::Bind { addr: SocketAddr::from(([10, 0, 0, 1], 7000)), source: refused };
        assert_eq!(format!("{bind:?}"), "Bind: cannot bind 10.0.0.1:7000: no such device");

        let stopped = JoinError::from(Rejected::Stopped);
        assert_eq!(format!("{stopped:?}"), "Rejected: the node has stopped");
    }
}
