//! Why a member has stopped.

use std::error::Error;
use std::fmt;

use bruit_core::Notice;

use crate::base::trouble::Trouble;
use crate::subscriptions::notices::DriverNotice;

/// The reason why a member has stopped. A service should exit with it, so that its supervisor starts it again.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum StopReason {
    /// The application has left the cluster, stopped the node, or shut its runtime down.
    Requested,
    /// An operator has removed this member from the cluster.
    Removed,
    /// Another process uses this member's name.
    NameInUse,
    /// The socket has failed with this error.
    SocketFailed(String),
    /// The node has panicked, which is a bug in bruit.
    Panicked,
    /// The application of a host has written this file, but the member has no state directory.
    NoStateDir(String),
    /// The application of a host has panicked.
    AppPanicked,
}

impl StopReason {
    /// Returns the reason if a notice announces a stop.
    pub(crate) fn of(notice: &DriverNotice) -> Option<Self> {
        match notice {
            DriverNotice::Node(Notice::Removed) => Some(Self::Removed),
            DriverNotice::Node(Notice::IdentityConflict { stopped: true, .. } | Notice::NameTaken { .. }) => {
                Some(Self::NameInUse)
            }
            DriverNotice::Trouble(Trouble::Socket { error }) => Some(Self::SocketFailed(error.clone())),
            DriverNotice::Node(_) | DriverNotice::Trouble(_) | DriverNotice::Lagged { .. } => None,
        }
    }
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("member stopped: ")?;
        match self {
            Self::Requested => f.write_str("the application has left the cluster or stopped the node"),
            Self::Removed => f.write_str("an operator has removed it (force-leave); it can be started again"),
            Self::NameInUse => {
                f.write_str("another process uses its name; give each member a different name")
            }
            Self::NoStateDir(file) => write!(
                f,
                "its application writes the file {file:?}, but it has no state directory; set BRUIT_STATE"
            ),
            Self::AppPanicked => f.write_str("its application has panicked"),
            Self::SocketFailed(error) => write!(f, "its socket has failed: {error}"),
            Self::Panicked => {
                f.write_str("it has panicked; restart it, and report the panic message as a bug")
            }
        }
    }
}

/// Shows the message, because Rust prints this form of an error that `main` returns.
impl fmt::Debug for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error for StopReason {}
