//! The reference to a roster in a member's record, and the pure rules that decide which of two rosters takes
//! precedence (rules E12 and E17).

use serde::{Deserialize, Serialize};

use crate::api::generation::Generation;
use crate::api::roster::RosterVersion;
use crate::wire::{HeldRoster, Profile};

/// Another member's roster is implausible if it is more than this many changes ahead of the local roster. The
/// limit does not apply while the local roster is unverified.
const CHANGES_AHEAD_MAX: u32 = 1 << 16;

/// Identifies a member's roster by generation and version, and records whether it is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RosterRef {
    /// The roster's generation, or `None` if the member runs an old release without generations. A node that
    /// adopts a roster from such a member keeps its own generation.
    pub(crate) generation: Option<Generation>,
    pub(crate) version: RosterVersion,
    /// Whether the roster is in effect on the member. A roster loaded from disk is unverified at first.
    pub(crate) is_verified: bool,
}

impl RosterRef {
    /// The value for a member without a roster.
    pub(crate) const NONE: Self =
        Self { generation: Some(Generation::UNKNOWN), version: RosterVersion::NONE, is_verified: false };

    /// The value for a member that has no roster and runs an old release without generations.
    pub(crate) const NONE_WITHOUT_GENERATION: Self = Self { generation: None, ..Self::NONE };

    /// Returns the roster that a member's record advertises.
    pub(crate) fn of(profile: Profile<'_>) -> Self {
        let followed = RosterVersion(profile.roster());
        match profile.roster_extension() {
            Some(HeldRoster { life: generation, version, .. }) => Self {
                generation: Some(Generation(generation)),
                version: RosterVersion(version),
                is_verified: followed != RosterVersion::NONE,
            },
            None if followed == RosterVersion::NONE => Self::NONE,
            None => Self { generation: None, version: followed, is_verified: true },
        }
    }

    /// Returns the part of this reference that is visible to a member with the roster `local`. An old release
    /// without generations sees only the version of a verified roster, and nothing of an unverified roster.
    pub(crate) fn seen_by(self, local: Self) -> Self {
        match local.generation {
            Some(_) => self,
            None if self.verified_version() == RosterVersion::NONE => Self::NONE,
            None => Self { generation: None, ..self },
        }
    }

    /// Returns this reference as a member stores it after adopting the roster. `local` is that member's
    /// previous roster. An old release without generations stores no generation.
    pub(crate) fn adopted_by(self, local: Self) -> Self {
        if local.generation.is_some() { self } else { Self { generation: None, ..self } }
    }

    /// Appends the record extension that advertises this roster.
    pub(crate) fn append_to(self, record: &mut alloc::vec::Vec<u8>) {
        if let Some(generation) = self.generation
            && self.is_some()
        {
            HeldRoster { life: generation.0, version: self.version.bits(), since: 0 }.append_to(record);
        }
    }

    /// Returns the version if the roster is verified, or `RosterVersion::NONE` otherwise.
    pub(crate) const fn verified_version(self) -> RosterVersion {
        if self.is_verified { self.version } else { RosterVersion::NONE }
    }

    /// Returns whether the member has a roster.
    pub(crate) fn is_some(self) -> bool {
        self.version != RosterVersion::NONE
    }

    /// Returns whether the member has an unverified roster.
    pub(crate) fn is_unverified(self) -> bool {
        self.is_some() && !self.is_verified
    }

    /// Returns the generation, or `Generation::UNKNOWN` if the member runs an old release without generations.
    pub(crate) fn known_generation(self) -> Generation {
        self.generation.unwrap_or(Generation::UNKNOWN)
    }

    /// Returns whether both rosters belong to the same generation. If a generation is unknown, equal versions
    /// also count as a match.
    pub(crate) fn is_same_generation(self, other: Self) -> bool {
        let ours = self.known_generation();
        let theirs = other.known_generation();
        let is_same = if ours.is_unknown() || theirs.is_unknown() {
            self.version == other.version || self.generation == other.generation
        } else {
            ours == theirs
        };
        is_same && self.is_some() && other.is_some()
    }

    /// Returns whether a voter with the roster `voter` counts towards this roster's majority.
    ///
    /// The generations must match, unless the voter runs an old release without generations. Such a voter
    /// counts if its roster is not newer, because it would then adopt this roster.
    pub(crate) fn counts_voter(self, voter: Self) -> bool {
        let would_adopt = voter.is_some() && voter.generation.is_none() && voter.version <= self.version;
        self.is_same_generation(voter) || would_adopt
    }

    /// Returns whether both rosters descend from the same first roster. Equal versions also count as a match
    /// if one of the generations is unknown or was computed by `Generation::derived_from`.
    pub(crate) fn has_same_origin(self, other: Self) -> bool {
        let ours = self.known_generation();
        let theirs = other.known_generation();
        let is_derived = ours.is_derived() || theirs.is_derived();
        ours.origin() == theirs.origin() || self.version == other.version && is_derived
    }

    /// Returns whether the rosters belong to different clusters. Returns false if either generation is
    /// unknown.
    pub(crate) fn is_foreign_to(self, other: Self) -> bool {
        let is_known = |roster: Self| roster.is_some() && !roster.known_generation().is_unknown();
        is_known(self) && is_known(other) && !self.has_same_origin(other)
    }

    /// Returns whether a member with this roster may pass withheld data to a member with the roster
    /// `receiver`. The receiver must have the same origin, so that it withholds and discards the data too. A
    /// disk without a generation is foreign to no roster, so any roster qualifies.
    pub(crate) fn shares_withheld_with(self, receiver: Self) -> bool {
        let is_compatible = self.has_same_origin(receiver) || self.known_generation().is_unknown();
        self.is_unverified() && receiver.is_some() && is_compatible
    }

    /// Returns whether both rosters are verified and belong to different clusters.
    pub(crate) fn conflicts_with(self, other: Self) -> bool {
        let is_known = self.generation.is_some() && other.generation.is_some();
        is_known && self.is_verified && other.is_verified && !self.has_same_origin(other)
    }

    /// Returns whether `self`, another member's roster, takes precedence over the `local` roster.
    ///
    /// Within one cluster, the newer roster wins even if it is unverified, because it may be the only copy of
    /// the latest change. A roster from a different cluster can win only if it is verified.
    pub(crate) fn supersedes(self, local: Self) -> bool {
        if !self.is_some() || !local.is_some() {
            return self.is_some() && self.is_verified;
        }
        if self.generation.is_none() {
            return self.version > local.version;
        }

        let key = |roster: Self| {
            (roster.known_generation().precedence(), roster.version, roster.known_generation())
        };
        let is_newer = key(self) > key(local);
        if self.has_same_origin(local) {
            is_newer
        } else {
            self.is_verified && (!local.is_verified || is_newer)
        }
    }

    /// Returns whether another member's roster version is plausible, that is, not too far ahead of this
    /// roster.
    pub(crate) fn is_plausible(self, version: RosterVersion) -> bool {
        !self.is_verified || version.number() <= self.version.number().saturating_add(CHANGES_AHEAD_MAX)
    }

    /// Returns whether this node should replace this roster with another member's roster.
    pub(crate) fn should_adopt(self, theirs: Self) -> bool {
        // An old release without generations does not wait for this node to verify its roster. The roster of
        // such a member therefore replaces an unverified local roster.
        let legacy_wins =
            self.is_unverified() && theirs.generation.is_none() && theirs.version != self.version;
        self.is_plausible(theirs.version) && (legacy_wins || theirs.supersedes(self))
    }

    /// Returns this node's new reference after it adopts the roster `theirs`. `roster` contains the encoded
    /// bytes of the adopted roster.
    pub(crate) fn replaced_by(self, theirs: Self, roster: &[u8]) -> Self {
        let is_verified = theirs.is_verified || self.is_verified && theirs.has_same_origin(self);
        let generation = theirs
            .generation
            .filter(|generation| !generation.is_unknown())
            .unwrap_or_else(|| self.known_generation());

        let generation = if generation.is_unknown() && is_verified {
            Generation::derived_from(theirs.version, roster)
        } else {
            generation
        };
        Self { generation: Some(generation), version: theirs.version, is_verified }.adopted_by(self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const STAGING: Generation = Generation::from_random(1 << 40);
    const PROD: Generation = Generation::from_random(2 << 40);

    fn verified(generation: Generation, version: u32) -> RosterRef {
        RosterRef { generation: Some(generation), version: RosterVersion(version), is_verified: true }
    }

    fn unverified(generation: Generation, version: u32) -> RosterRef {
        RosterRef { is_verified: false, ..verified(generation, version) }
    }

    #[test]
    fn unverified_roster_never_supersedes_the_roster_of_another_cluster() {
        assert!(!unverified(STAGING, 9).supersedes(verified(PROD, 1)));
        assert!(!unverified(STAGING, 9).supersedes(unverified(PROD, 1)));
        assert!(!unverified(STAGING, 9).supersedes(RosterRef::NONE));
        assert!(verified(PROD, 1).supersedes(unverified(STAGING, 9)));
        assert!(verified(PROD, 1).supersedes(RosterRef::NONE));
    }

    #[test]
    fn newer_roster_of_the_same_cluster_wins_even_if_unverified() {
        assert!(unverified(PROD, 9).supersedes(verified(PROD, 8)));
        let forced = PROD.forced().expect("the force count is 0");
        assert!(
            unverified(forced, 7).supersedes(verified(PROD, 8))
                && !verified(PROD, 8).supersedes(unverified(forced, 7))
        );
    }

    #[test]
    fn roster_without_a_generation_is_compared_by_version() {
        let legacy = |version| RosterRef { generation: None, ..verified(Generation::UNKNOWN, version) };
        assert!(legacy(9).supersedes(verified(PROD, 8)) && !legacy(8).supersedes(verified(PROD, 8)));
        assert!(verified(PROD, 8).counts_voter(legacy(8)) && verified(PROD, 8).counts_voter(legacy(7)));
        assert!(
            !verified(PROD, 8).counts_voter(legacy(9)) && !verified(PROD, 8).counts_voter(RosterRef::NONE)
        );
        assert!(
            legacy(8).is_same_generation(unverified(PROD, 8))
                && !legacy(7).is_same_generation(unverified(PROD, 8))
        );
    }

    #[test]
    fn rosters_match_by_version_if_one_generation_was_computed_from_content() {
        let derived = Generation::derived_from(RosterVersion(8), b"roster");
        assert!(
            unverified(PROD, 8).supersedes(verified(derived, 8))
                && !verified(derived, 8).supersedes(unverified(PROD, 8))
        );
        assert!(
            !verified(derived, 8).conflicts_with(verified(PROD, 8))
                && verified(derived, 7).conflicts_with(verified(PROD, 8))
        );
    }

    fn any_ref() -> impl Strategy<Value = RosterRef> {
        let generations = [Generation::UNKNOWN, Generation(3 << 16), STAGING, PROD, Generation(PROD.0 + 1)];
        (prop::sample::select(generations.to_vec()), 0..4_u32, any::<bool>()).prop_map(
            |(generation, version, is_verified)| RosterRef { is_verified, ..verified(generation, version) },
        )
    }

    proptest! {
        #[test]
        fn two_rosters_never_supersede_each_other(a in any_ref(), b in any_ref()) {
            prop_assert!(!(a.supersedes(b) && b.supersedes(a)));
            let are_distinct = a != b && (a.is_some() || b.is_some());
            if are_distinct && a.is_verified && b.is_verified {
                prop_assert!(a.supersedes(b) || b.supersedes(a));
            }
        }

        #[test]
        fn precedence_of_verified_rosters_has_no_cycle(a in any_ref(), b in any_ref(), c in any_ref()) {
            let [a, b, c] = [a, b, c].map(|roster| RosterRef { is_verified: true, ..roster });
            prop_assert!(!(a.supersedes(b) && b.supersedes(c) && c.supersedes(a)));
        }
    }
}
