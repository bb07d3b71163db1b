//! Whether a cluster has had registers. Members store and gossip this fact, so that lost copies never look
//! like a new cluster (rule I7).

use serde::Serialize;

use crate::api::generation::Generation;

/// What is known about earlier registers. Knowledge only grows, so the greater value wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) enum RegisterUse {
    /// No registers are known, so the first request creates them.
    #[default]
    None,
    /// A forced roster has dropped the voters that would know. Only a recovery creates the registers, but a
    /// cluster that does not use them stays ready.
    Possible,
    /// The registers have been on a disk. Only a recovery creates them again.
    Certain,
}

impl RegisterUse {
    /// Returns what a generation shows on a disk that does not store this fact.
    ///
    /// A disk of 0.1.4 records dropped voters in the generation instead.
    pub(crate) const fn implied_by(generation: Generation) -> Self {
        if generation.has_forced_bit() { Self::Possible } else { Self::None }
    }
}

/// A [`RegisterUse`], with the generation in which it was last confirmed. It holds for that whole origin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct UseOfOrigin {
    pub(crate) generation: Generation,
    pub(crate) level: RegisterUse,
}

impl UseOfOrigin {
    /// Returns what this fact says about a generation.
    pub(crate) const fn level_in(self, generation: Generation) -> RegisterUse {
        if self.generation.origin() == generation.origin() { self.level } else { RegisterUse::None }
    }
}
