//! Decoding errors.

use core::fmt;

use crate::base::key_id::KeyId;

/// The reason why a datagram or message could not be decoded. A node counts the error and continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecodeError {
    /// The datagram or message is shorter than its fixed part, or contains a length that points past its end.
    Truncated,
    /// The first byte specifies an unsupported format version.
    Version(u8),
    /// The datagram belongs to a different cluster.
    OtherCluster,
    /// The checksum does not match, so the datagram was corrupted in transit.
    Checksum,
    /// The datagram is encrypted, and this node has no keys or does not support the cipher.
    Sealed,
    /// The datagram is encrypted with a key that this node does not have.
    UnknownKey(KeyId),
    /// Authentication failed, so the datagram was forged or corrupted in transit.
    Forged,
    /// The encrypted datagram is a replay: it responds to a request that was already answered, or that an
    /// earlier process sent.
    Repeated,
    /// The datagram is unencrypted, and this node requires encryption.
    Unsealed,
    /// A field holds a value that the format does not allow.
    Invalid(&'static str),
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Truncated => write!(f, "truncated"),
            Self::Version(version) => write!(f, "format version {version}"),
            Self::OtherCluster => write!(f, "another cluster"),
            Self::Checksum => write!(f, "bad checksum"),
            Self::Sealed => write!(f, "encrypted with an unknown cipher or key"),
            Self::UnknownKey(key) => write!(f, "encrypted with unknown key {key}"),
            Self::Forged => write!(f, "forged or damaged"),
            Self::Repeated => write!(f, "replayed"),
            Self::Unsealed => write!(f, "not encrypted"),
            Self::Invalid(what) => write!(f, "invalid {what}"),
        }
    }
}
