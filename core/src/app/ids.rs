//! The numbers of ports and of simulated processes.

use alloc::format;
use alloc::string::String;
use core::fmt;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A port of a process. Like a UDP port, it separates kinds of datagrams.
///
/// In production, the event loop maps each port to a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Port(pub u16);

/// The port of the node. An application may use any other port for its own datagrams.
pub const BRUIT_PORT: Port = Port(0);

/// Identifies a process in a simulated run.
///
/// Processes are numbered from 0 in spawn order, and keep their index when they restart. An index is
/// displayed as the default `NodeId` of its process, so index 0 is `n1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Index(pub u32);

impl Index {
    /// Parses a process name such as `n5`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let number: u32 = text.trim().strip_prefix('n')?.parse().ok()?;
        number.checked_sub(1).map(Self)
    }

    /// Returns the index as a slice position.
    #[must_use]
    pub const fn get(self) -> usize {
        self.0 as usize
    }

    /// Creates an index from a slice position.
    ///
    /// # Panics
    /// Panics if the position is 2³² or more.
    #[must_use]
    pub fn new(position: usize) -> Self {
        Self(u32::try_from(position).expect("fewer than 2^32 processes"))
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", u64::from(self.0) + 1)
    }
}

impl Serialize for Index {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Index {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).ok_or_else(|| {
            D::Error::custom(format!("`{text}` is not a process; use a name such as `n1` or `n2`"))
        })
    }
}
