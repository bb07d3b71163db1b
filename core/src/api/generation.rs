//! Cluster generations, and the slot in which a member persists them (rule E17).
//!
//! A generation ([`Generation`]) starts when a cluster's first roster is created. Persisted state records the
//! generation that wrote it, so that a stale disk cannot change a different generation.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use crate::api::error::DecodeError;
use crate::api::roster::RosterVersion;
use crate::base::id::hash64;
use crate::base::limits::{CLUSTER_BYTES_MAX, NAME_BYTES_MAX};
use crate::wire::{Put as _, Reader};

/// The number of low bits that hold the force count: how often an operator has forced a roster.
const FORCE_COUNT_BITS: u32 = 16;

/// The highest of those bits. Generations are ordered by all 16 bits, and a disk of 0.1.4 has this bit if a
/// forced roster has dropped a voter. Each forced roster therefore sets it, or such a disk would outrank the count.
const FORCED_BIT: u64 = 1 << (FORCE_COUNT_BITS - 1);

/// The bit that is set if a generation's origin is random rather than derived from a roster. The origin is
/// the part of a generation that identifies the cluster.
const RANDOM_ORIGIN_BIT: u64 = 1 << 63;

/// A cluster generation, which distinguishes current persisted state from state that is stale or belongs to
/// another cluster.
///
/// A generation has two parts. The *origin* is a random number that is chosen when the cluster's first
/// [roster](crate::quorum::Roster) is created. The *turn* increases each time an operator
/// [forces](crate::quorum::RosterChange::Force) a roster. Of two generations with the same origin, the
/// greater one is newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Generation(pub u64);

impl Generation {
    /// The value for a member that does not know its generation.
    pub const UNKNOWN: Self = Self(0);

    /// Returns the origin: the random number that all rosters of one cluster share.
    #[must_use]
    pub const fn origin(self) -> u64 {
        self.0 >> FORCE_COUNT_BITS
    }

    /// Returns how many times an operator has forced a roster.
    #[must_use]
    pub const fn turn(self) -> u64 {
        self.0 & (FORCED_BIT - 1)
    }

    /// Returns the number by which a forced generation takes precedence, even over one with another origin.
    pub(crate) const fn precedence(self) -> u64 {
        self.0 & ((1 << FORCE_COUNT_BITS) - 1)
    }

    /// Returns whether this generation has the bit of a forced roster, which a disk of 0.1.4 or earlier may lack.
    pub(crate) const fn has_forced_bit(self) -> bool {
        self.0 & FORCED_BIT != 0
    }

    /// Returns whether the generation is unknown.
    #[must_use]
    pub const fn is_unknown(self) -> bool {
        self.0 == 0
    }

    /// Creates a random generation for a cluster's first roster. The highest bit of the result is 1.
    pub(crate) const fn from_random(random: u64) -> Self {
        Self((random | RANDOM_ORIGIN_BIT) >> FORCE_COUNT_BITS << FORCE_COUNT_BITS)
    }

    /// Computes a generation from the content of a roster that has no known generation. All members with that
    /// roster get the same result, whose highest bit is 0.
    pub(crate) fn derived_from(version: RosterVersion, roster: &[u8]) -> Self {
        let hash = hash64(&[&version.bits().to_le_bytes(), roster].concat()) >> 1;
        Self((hash >> FORCE_COUNT_BITS).max(1) << FORCE_COUNT_BITS)
    }

    /// Returns whether the generation was derived from a roster or is unknown.
    pub(crate) const fn is_derived(self) -> bool {
        self.0 & RANDOM_ORIGIN_BIT == 0
    }

    /// Returns the next generation, which starts when an operator forces a new roster. Returns `None` if the
    /// counter of forced rosters would overflow.
    pub(crate) fn forced(self) -> Option<Self> {
        (self.0 | FORCED_BIT).checked_add(1).map(Self).filter(|next| next.turn() > 0)
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:012x}.{}", self.origin(), self.turn())
    }
}

/// The contents of the [`Life`](crate::Slot::Generations) slot. It records which cluster and member the other slots
/// belong to, and in which generations they were written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generations {
    /// The generation in which the member map was written.
    pub map: Generation,
    /// The generations of the previous and the next roster version. Slots are written one at a time, so after
    /// a crash the [`Roster`](crate::Slot::Roster) slot may contain either version.
    pub rosters: Vec<(RosterVersion, Generation)>,
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the member.
    pub name: String,
}

impl Generations {
    /// Returns the generation that a roster version belongs to, or [`Generation::UNKNOWN`] if none is recorded.
    #[must_use]
    pub fn of(&self, version: RosterVersion) -> Generation {
        self.rosters
            .iter()
            .find(|(known, _)| *known == version)
            .map_or(Generation::UNKNOWN, |(_, generation)| *generation)
    }

    /// Encodes the slot.
    #[must_use]
    pub fn bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u64(self.map.0);

        out.put_u8(u8::try_from(self.rosters.len()).expect("there are two versions at most"));
        for (version, generation) in &self.rosters {
            out.put_u32(version.bits());
            out.put_u64(generation.0);
        }

        for text in [&self.cluster, &self.name] {
            out.put_u8(u8::try_from(text.len()).expect("names are bounded when they are set"));
            out.put(text.as_bytes());
        }
        out
    }

    /// Decodes the output of [`bytes`](Self::bytes).
    ///
    /// # Errors
    /// Fails if the bytes are not a valid encoding of this slot.
    pub fn read(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let map = Generation(reader.u64()?);

        let count = reader.u8()?;
        if count > 2 {
            return Err(DecodeError::Invalid("count of versions"));
        }
        let pair = |reader: &mut Reader<'_>| Ok((RosterVersion(reader.u32()?), Generation(reader.u64()?)));
        let rosters = (0..count).map(|_| pair(&mut reader)).collect::<Result<_, DecodeError>>()?;

        let mut text = |max| {
            let len = usize::from(reader.u8()?);
            let text = core::str::from_utf8(reader.bytes(len)?);
            text.ok().filter(|text| text.len() <= max).map(String::from).ok_or(DecodeError::Invalid("text"))
        };
        let cluster = text(CLUSTER_BYTES_MAX)?;
        let name = text(NAME_BYTES_MAX)?;

        if reader.remaining() > 0 {
            return Err(DecodeError::Invalid("length"));
        }
        Ok(Self { map, rosters, cluster, name })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_generation_with_the_wrong_length_is_rejected() {
        let generations = Generations {
            map: Generation(7 << FORCE_COUNT_BITS | 2),
            rosters: vec![
                (RosterVersion(9), Generation(7 << FORCE_COUNT_BITS)),
                (RosterVersion(10), Generation(3)),
            ],
            cluster: "shop".into(),
            name: "web-1".into(),
        };
        let bytes = generations.bytes();

        assert_eq!(Generations::read(&bytes), Ok(generations.clone()));
        assert_eq!(
            (generations.of(RosterVersion(10)), generations.of(RosterVersion(8))),
            (Generation(3), Generation::UNKNOWN)
        );
        assert_eq!((generations.map.origin(), generations.map.turn()), (7, 2));

        assert!(
            (0..bytes.len()).all(|len| Generations::read(&bytes[..len]).is_err()),
            "truncation is rejected"
        );
        assert!(Generations::read(&[bytes.as_slice(), &[0]].concat()).is_err());
    }

    #[test]
    fn forced_roster_starts_a_new_generation_of_the_same_cluster() {
        let random = Generation::from_random(0xABCD_EF01);
        let derived = Generation::derived_from(RosterVersion(7), b"roster");
        assert!(!random.is_derived() && derived.is_derived() && Generation::UNKNOWN.is_derived());
        assert_eq!((random.turn(), derived.turn(), derived.is_unknown()), (0, 0, false));

        let forced = random.forced().expect("the force count is 0");
        assert_eq!((forced.origin(), forced.turn()), (random.origin(), 1));
        assert_eq!(
            Generation(random.0 | 0xFFFF).forced(),
            None,
            "the count must not overflow into the origin"
        );
    }

    #[test]
    fn the_maximum_generation_has_no_successor() {
        assert_eq!(Generation(u64::MAX).forced(), None);
    }
}
