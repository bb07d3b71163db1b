//! The reference to a roster in a member's record, and the pure rules that decide which of two rosters takes
//! precedence (rules E12 and E17).

use serde::{Deserialize, Serialize};

use crate::api::life::Life;
use crate::api::roster::RosterVersion;
use crate::wire::{HeldRoster, Profile};

/// A roster whose number is further ahead than this is of no correct member, unless this node follows none.
const AHEAD_MAX: u32 = 1 << 16;

/// Identifies a member's roster by generation and version, and records whether it is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RosterRef {
    /// `None` if the member's release has no generations. Its roster then takes the generation of the member
    /// that adopts it.
    pub(crate) life: Option<Life>,
    pub(crate) version: RosterVersion,
    /// Whether the member follows the roster. One from a disk sleeps at first.
    pub(crate) is_verified: bool,
}

impl RosterRef {
    /// No roster.
    pub(crate) const NONE: Self =
        Self { life: Some(Life::UNKNOWN), version: RosterVersion::NONE, is_verified: false };

    /// No roster in a member that knows nothing of lives.
    pub(crate) const NONE_WITHOUT_LIFE: Self = Self { life: None, ..Self::NONE };

    /// What the record with this profile names.
    pub(crate) fn of(profile: Profile<'_>) -> Self {
        let followed = RosterVersion(profile.roster());
        match profile.held() {
            Some(HeldRoster { life, version, .. }) => Self {
                life: Some(Life(life)),
                version: RosterVersion(version),
                is_verified: followed != RosterVersion::NONE,
            },
            None if followed == RosterVersion::NONE => Self::NONE,
            None => Self { life: None, version: followed, is_verified: true },
        }
    }

    /// What a member that holds this one makes of it: if it knows nothing of lives, it reads the version only that the other one follows.
    pub(crate) fn seen_by(self, own: Self) -> Self {
        match own.life {
            Some(_) => self,
            None if self.followed() == RosterVersion::NONE => Self::NONE,
            None => Self { life: None, ..self },
        }
    }

    /// Returns this roster as adopted by a member that currently has `own`. A member without generations
    /// never gains one.
    pub(crate) fn in_place_of(self, own: Self) -> Self {
        if own.life.is_some() { self } else { Self { life: None, ..self } }
    }

    /// Appends the extension with which a record names it.
    pub(crate) fn append_to(self, record: &mut alloc::vec::Vec<u8>) {
        if let Some(life) = self.life.filter(|_| self.is_some()) {
            HeldRoster { life: life.0, version: self.version.bits(), since: 0 }.append_to(record);
        }
    }

    /// The version that the member follows.
    pub(crate) const fn followed(self) -> RosterVersion {
        if self.is_verified { self.version } else { RosterVersion::NONE }
    }

    /// Whether there is a roster.
    pub(crate) fn is_some(self) -> bool {
        self.version != RosterVersion::NONE
    }

    /// Whether there is a roster that sleeps.
    pub(crate) fn is_unverified(self) -> bool {
        self.is_some() && !self.is_verified
    }

    /// The life, as far as it is known.
    pub(crate) fn known_life(self) -> Life {
        self.life.unwrap_or(Life::UNKNOWN)
    }

    /// Whether both are of one life, as far as one can tell: who names none is of the life of its version.
    pub(crate) fn is_same_generation(self, other: Self) -> bool {
        let (life, others) = (self.known_life(), other.known_life());
        let is_one = if life.is_unknown() || others.is_unknown() {
            self.version == other.version || self.life == other.life
        } else {
            life == others
        };
        is_one && self.is_some() && other.is_some()
    }

    /// Whether a voter that holds `voter` counts for this roster. One that knows nothing of lives would take this roster if it is later.
    pub(crate) fn counts(self, voter: Self) -> bool {
        let would_take = voter.is_some() && voter.life.is_none() && voter.version <= self.version;
        self.is_same_generation(voter) || would_take
    }

    /// Whether both have begun with the same first roster, or one of them has a life that was only made from the roster that both hold.
    pub(crate) fn is_of_one_origin(self, other: Self) -> bool {
        let (life, others) = (self.known_life(), other.known_life());
        let is_derived = life.is_derived() || others.is_derived();
        life.origin() == others.origin() || self.version == other.version && is_derived
    }

    /// Whether the two are of two clusters. If a life is not known, both may be of one.
    pub(crate) fn is_foreign_to(self, other: Self) -> bool {
        let is_known = |held: Self| held.is_some() && !held.known_life().is_unknown();
        is_known(self) && is_known(other) && !self.is_of_one_origin(other)
    }

    /// Whether the two belong to two clusters that run.
    pub(crate) fn conflicts_with(self, other: Self) -> bool {
        let is_known = self.life.is_some() && other.life.is_some();
        is_known && self.is_verified && other.is_verified && !self.is_of_one_origin(other)
    }

    /// Whether this roster, which another member holds, takes the place of the `own` one.
    ///
    /// Within one origin the later one does, also if it sleeps: its member may be the only one that has read the last change. Of two origins
    /// the one that is awake does, and never one that sleeps.
    pub(crate) fn supersedes(self, own: Self) -> bool {
        if !self.is_some() || !own.is_some() {
            return self.is_some() && self.is_verified;
        }
        if self.life.is_none() {
            return self.version > own.version;
        }
        let key = |held: Self| (held.known_life().turn(), held.version, held.known_life());
        let is_later = key(self) > key(own);
        if self.is_of_one_origin(own) { is_later } else { self.is_verified && (!own.is_verified || is_later) }
    }

    /// Whether another member can hold this version, as far as one that holds this roster can tell.
    pub(crate) fn is_near(self, version: RosterVersion) -> bool {
        !self.is_verified || version.number() <= self.version.number().saturating_add(AHEAD_MAX)
    }

    /// Whether this roster is given up for that of another member.
    pub(crate) fn gives_way_to(self, theirs: Self) -> bool {
        // A member that knows nothing of lives does not wait for a roster that sleeps.
        let goes_on = self.is_unverified() && theirs.life.is_none() && theirs.version != self.version;
        self.is_near(theirs.version) && (goes_on || theirs.supersedes(self))
    }

    /// What a member that holds this one holds once it has taken `theirs`, the roster with these bytes.
    pub(crate) fn replaced_by(self, theirs: Self, roster: &[u8]) -> Self {
        let is_verified = theirs.is_verified || self.is_verified && theirs.is_of_one_origin(self);
        let life = theirs.life.filter(|life| !life.is_unknown()).unwrap_or_else(|| self.known_life());
        let life =
            if life.is_unknown() && is_verified { Life::made_from(theirs.version, roster) } else { life };
        Self { life: Some(life), version: theirs.version, is_verified }.in_place_of(self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const STAGING: Life = Life::drawn(1 << 40);
    const PROD: Life = Life::drawn(2 << 40);

    fn awake(life: Life, version: u32) -> RosterRef {
        RosterRef { life: Some(life), version: RosterVersion(version), is_verified: true }
    }

    fn asleep(life: Life, version: u32) -> RosterRef {
        RosterRef { is_verified: false, ..awake(life, version) }
    }

    #[test]
    fn a_roster_that_sleeps_takes_the_place_of_none_of_another_origin() {
        assert!(!asleep(STAGING, 9).supersedes(awake(PROD, 1)));
        assert!(!asleep(STAGING, 9).supersedes(asleep(PROD, 1)));
        assert!(!asleep(STAGING, 9).supersedes(RosterRef::NONE));
        assert!(awake(PROD, 1).supersedes(asleep(STAGING, 9)));
        assert!(awake(PROD, 1).supersedes(RosterRef::NONE));
    }

    #[test]
    fn within_one_origin_the_last_change_wins_also_if_it_sleeps() {
        assert!(asleep(PROD, 9).supersedes(awake(PROD, 8)));
        let forced = PROD.forced().expect("a turn");
        assert!(
            asleep(forced, 7).supersedes(awake(PROD, 8)) && !awake(PROD, 8).supersedes(asleep(forced, 7))
        );
    }

    #[test]
    fn a_member_that_knows_no_lives_counts_by_its_version() {
        let former = |version| RosterRef { life: None, ..awake(Life::UNKNOWN, version) };
        assert!(former(9).supersedes(awake(PROD, 8)) && !former(8).supersedes(awake(PROD, 8)));
        assert!(awake(PROD, 8).counts(former(8)) && awake(PROD, 8).counts(former(7)));
        assert!(!awake(PROD, 8).counts(former(9)) && !awake(PROD, 8).counts(RosterRef::NONE));
        assert!(
            former(8).is_same_generation(asleep(PROD, 8)) && !former(7).is_same_generation(asleep(PROD, 8))
        );
    }

    #[test]
    fn a_life_that_was_made_from_the_roster_is_that_of_whoever_holds_the_roster() {
        let made = Life::made_from(RosterVersion(8), b"roster");
        assert!(asleep(PROD, 8).supersedes(awake(made, 8)) && !awake(made, 8).supersedes(asleep(PROD, 8)));
        assert!(
            !awake(made, 8).conflicts_with(awake(PROD, 8)) && awake(made, 7).conflicts_with(awake(PROD, 8))
        );
    }

    fn any_held() -> impl Strategy<Value = RosterRef> {
        let lives = [Life::UNKNOWN, Life(3 << 16), STAGING, PROD, Life(PROD.0 + 1)];
        (prop::sample::select(lives.to_vec()), 0..4_u32, any::<bool>())
            .prop_map(|(life, version, is_verified)| RosterRef { is_verified, ..awake(life, version) })
    }

    proptest! {
        #[test]
        fn of_two_rosters_at_most_one_takes_the_place_of_the_other(a in any_held(), b in any_held()) {
            prop_assert!(!(a.supersedes(b) && b.supersedes(a)));
            prop_assert!(a == b || !a.is_verified || !b.is_verified || a.supersedes(b) || b.supersedes(a) || !a.is_some() && !b.is_some());
        }

        #[test]
        fn no_three_rosters_that_are_awake_follow_each_other_in_a_circle(a in any_held(), b in any_held(), c in any_held()) {
            let [a, b, c] = [a, b, c].map(|held| RosterRef { is_verified: true, ..held });
            prop_assert!(!(a.supersedes(b) && b.supersedes(c) && c.supersedes(a)));
        }
    }
}
