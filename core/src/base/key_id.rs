//! Key ids, which identify encryption keys on the wire.

use core::fmt;

use serde::{Deserialize, Serialize};

/// The id of an encryption key. It is derived from the key and reveals nothing about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyId(pub u32);

impl KeyId {
    /// The reserved id that represents unencrypted datagrams.
    pub const UNSEALED: Self = Self(0);
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::UNSEALED { f.write_str("unsealed") } else { write!(f, "{:08x}", self.0) }
    }
}
