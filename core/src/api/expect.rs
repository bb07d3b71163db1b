//! The precondition of a write. Plain data.

use serde::{Deserialize, Serialize};

use crate::base::id::Version;

/// The precondition of a [`Write`](crate::Write), or of a write to a [register](crate::registers).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expect {
    /// The write is unconditional.
    #[default]
    Anything,
    /// The key must have no value.
    Nothing,
    /// The key's value must have this version. All versions in a member map change after a restart, and after
    /// a join that moves the node to a new [epoch](crate::Incarnation).
    Version(Version),
}

impl Expect {
    /// Returns whether the precondition holds for a key with this version.
    pub(crate) fn holds(self, version: Option<Version>) -> bool {
        match self {
            Self::Anything => true,
            Self::Nothing => version.is_none(),
            Self::Version(expected) => version == Some(expected),
        }
    }
}
