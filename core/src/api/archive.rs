//! The archives that a node requests before it overwrites what may be the only copy of some data.

use core::fmt;

use crate::api::generation::Generation;
use crate::base::id::Slot;

/// The reason for an [`Action::Archive`](crate::Action::Archive). Its `Display` text suits a file name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ArchiveTag {
    /// The member has joined a different cluster of the same name. The slots belong to this generation.
    Generation(Generation),
    /// A recovery or another history replaces the member's copy of the registers.
    ReplacedRegisters,
}

impl ArchiveTag {
    /// Returns the slots that make up such an archive.
    #[must_use]
    pub const fn slots(self) -> &'static [Slot] {
        match self {
            // The registers survive a change of the generation, because they may be the only copy.
            Self::Generation(_) => &[
                Slot::Roster,
                Slot::Map,
                Slot::MapRecent,
                Slot::Kv,
                Slot::KvRecent,
                Slot::KvLatest,
                Slot::RegisterUse,
            ],
            Self::ReplacedRegisters => &[Slot::Registers, Slot::RegistersLog],
        }
    }
}

impl fmt::Display for ArchiveTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Generation(generation) => write!(f, "life-{:016x}", generation.0),
            Self::ReplacedRegisters => f.write_str("replaced"),
        }
    }
}
