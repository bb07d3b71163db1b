//! The merge rules for member updates, as pure functions that can be read and tested in isolation.
//!
//! Records are merged by (incarnation, boot, bytes), and member states by (incarnation, state). These are
//! separate lattices (rule B2), so reordered or duplicated updates give the same result. There is one
//! exception: a second-hand Down about an Alive member first becomes a suspicion, so that the member can
//! refute it (rule B1). `Hearsay::Believe` disables this exception.

use serde::Serialize;

use crate::api::member::MemberChange;
use crate::base::id::{Incarnation, MemberState};
use crate::wire::Record;

/// A member's state at an incarnation. A greater claim overrides a smaller one (SWIM §4.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Claim {
    pub(super) incarnation: Incarnation,
    pub(super) state: MemberState,
}

impl Claim {
    pub(super) const fn new(incarnation: Incarnation, state: MemberState) -> Self {
        Self { incarnation, state }
    }
}

/// The reason, if any, to believe another member's report that a live member is Down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DownEvidence {
    /// There is no evidence. The Down may be wrong, or may date from a partition that has healed.
    Nothing,
    /// This node has suspected the member for long enough itself (rule B1).
    Silence,
    /// The settings accept a Down from any member (`Hearsay::Believe`).
    Hearsay,
    /// The member's protocol range is incompatible, so this node does not probe it and accepts other members'
    /// verdicts (rule B5).
    Incompatible,
}

/// The timeout with which a suspicion begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Timeout {
    /// The timeout starts at the maximum and shrinks with each confirmation (Lifeguard §IV-B).
    Shrinking,
    /// The timeout starts at the minimum, because another member has already issued a Down verdict (rule B1).
    Minimum,
}

/// The effect of a received claim on the stored claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The stored claim is unchanged.
    Ignored,
    /// Both claims are the same Down or Left verdict. The tombstone takes the greater age (rule B3).
    Repeated,
    /// The received claim replaces the stored claim.
    Accepted,
    /// The claim starts or confirms a suspicion at the received incarnation.
    Suspected(Timeout),
}

/// Decides how a received claim about another member affects the stored claim.
pub(super) fn merge(stored: Claim, received: Claim, evidence: DownEvidence) -> Outcome {
    let stored_is_live = stored.state.is_live();
    match received.state {
        MemberState::Alive if received.incarnation > stored.incarnation => Outcome::Accepted,
        MemberState::Suspect if evidence == DownEvidence::Incompatible => Outcome::Ignored,
        MemberState::Suspect
            if received.incarnation > stored.incarnation
                || (received.incarnation == stored.incarnation && stored_is_live) =>
        {
            Outcome::Suspected(Timeout::Shrinking)
        }
        MemberState::Alive | MemberState::Suspect => Outcome::Ignored,
        MemberState::Down | MemberState::Left if stored == received => Outcome::Repeated,
        MemberState::Down | MemberState::Left if received < stored => Outcome::Ignored,
        MemberState::Down if stored_is_live && evidence == DownEvidence::Nothing => {
            Outcome::Suspected(Timeout::Minimum)
        }
        MemberState::Down | MemberState::Left => Outcome::Accepted,
    }
}

/// Returns whether the stored claim refutes a received accusation: the member is Alive at a higher
/// incarnation.
pub(super) fn is_refuted(received: Claim, stored: Claim) -> bool {
    received.state != MemberState::Alive
        && stored.state == MemberState::Alive
        && stored.incarnation > received.incarnation
}

/// Returns whether a received record replaces the stored one. Versions are compared first, then bytes (rules
/// A2, B2 and B4).
pub(super) fn is_newer(received: Record<'_>, stored: Option<Record<'_>>) -> bool {
    stored.is_none_or(|stored| (version(received), received) > (version(stored), stored))
}

/// Returns whether two different records have the same version. A correct member never publishes both (rule
/// B4).
pub(super) fn are_conflicting(one: Record<'_>, other: Record<'_>) -> bool {
    version(one) == version(other) && one != other
}

/// The change that the application sees when the record of a live member is replaced.
pub(super) fn content_change(stored: Record<'_>, new: Record<'_>) -> Option<MemberChange> {
    if stored.boot() != new.boot() {
        Some(MemberChange::Restarted)
    } else if stored.visible_fields() != new.visible_fields() {
        Some(MemberChange::Updated)
    } else {
        None
    }
}

/// Returns a record's version. The boot number breaks ties between two processes with the same incarnation
/// (rule A2).
fn version(record: Record<'_>) -> (Incarnation, u64) {
    (record.incarnation(), record.boot())
}

/// What the application knows about a member, and whether it is notified of changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) enum Visibility {
    /// The member has not been announced, and its admission has not been requested.
    #[default]
    New,
    /// The member's admission is pending or was vetoed. The local view does not show the member.
    Hidden,
    /// The member needs no admission, but must be announced. Either the application has admitted it, or it
    /// was announced before and then dropped from the view when its tombstone aged.
    Admitted,
    /// The application has received `Up` for the member, and is notified of each change.
    Announced,
    /// Flap damping applies: the member is live again, but the local view still shows it as Down because it
    /// has returned too often (rule B14).
    Probation,
}

/// The notices that report a member's change from the state `before` to the state `after`.
pub(super) fn changes(
    before: MemberState,
    after: MemberState,
    visibility: Visibility,
) -> &'static [MemberChange] {
    let known = visibility == Visibility::Announced;
    let was_live = before.is_live();

    match after {
        MemberState::Alive if !known || !was_live => &[MemberChange::Up],
        MemberState::Suspect if !known || !was_live => &[MemberChange::Up, MemberChange::Suspected],
        MemberState::Alive if before == MemberState::Suspect => &[MemberChange::Refuted],
        MemberState::Suspect if before == MemberState::Alive => &[MemberChange::Suspected],
        MemberState::Down if known && was_live => &[MemberChange::Down],
        // The member has rejoined and then failed, and this node missed the rejoin.
        MemberState::Down if known && before == MemberState::Left => &[MemberChange::Up, MemberChange::Down],
        MemberState::Left if known && before != MemberState::Left => &[MemberChange::Left],
        MemberState::Alive | MemberState::Suspect | MemberState::Down | MemberState::Left => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a claim such as `down 3`.
    fn claim(text: &str) -> Claim {
        let (state, epoch) = text.split_once(' ').expect("a state and an epoch");
        let state = match state {
            "alive" => MemberState::Alive,
            "suspect" => MemberState::Suspect,
            "down" => MemberState::Down,
            "left" => MemberState::Left,
            other => panic!("no state is called {other}"),
        };
        Claim::new(Incarnation::first(epoch.parse().expect("a number")), state)
    }

    #[track_caller]
    fn check_with(evidence: DownEvidence, stored: &str, received: &str, expected: &str) {
        let stored = claim(stored);
        let received = claim(received);
        let after = match merge(stored, received, evidence) {
            Outcome::Ignored | Outcome::Repeated => stored,
            Outcome::Accepted => received,
            Outcome::Suspected(_) => Claim::new(received.incarnation, MemberState::Suspect),
        };
        assert_eq!(after, claim(expected));
    }

    #[track_caller]
    fn check(stored: &str, received: &str, expected: &str) {
        check_with(DownEvidence::Nothing, stored, received, expected);
    }

    #[test]
    fn member_states_are_merged_by_comparing_incarnations_first() {
        //    stored     received   result
        check("alive 1", "alive 2", "alive 2");
        check("alive 2", "alive 1", "alive 2");
        check("alive 1", "suspect 1", "suspect 1");
        check("alive 2", "suspect 1", "alive 2");
        check("suspect 1", "alive 1", "suspect 1");
        check("suspect 1", "alive 2", "alive 2");
        check("suspect 1", "left 1", "left 1");
        check("alive 1", "left 1", "left 1");
        check("alive 2", "left 1", "alive 2");
        check("down 3", "alive 3", "down 3");
        check("down 3", "suspect 3", "down 3");
        check("down 3", "alive 4", "alive 4");
        check("down 3", "suspect 4", "suspect 4");
        check("down 3", "left 3", "left 3");
        check("left 3", "down 3", "left 3");
        check("left 3", "down 4", "down 4");
        check("left 3", "alive 3", "left 3");
    }

    #[test]
    fn uncorroborated_down_report_is_treated_as_a_suspicion() {
        check("alive 1", "down 1", "suspect 1");
        check("alive 1", "down 2", "suspect 2");
        check("suspect 1", "down 1", "suspect 1");
        check("alive 2", "down 1", "alive 2");
        check_with(DownEvidence::Silence, "suspect 1", "down 1", "down 1");
        check_with(DownEvidence::Hearsay, "alive 1", "down 1", "down 1");
        check_with(DownEvidence::Hearsay, "alive 1", "down 2", "down 2");
        check_with(DownEvidence::Hearsay, "alive 2", "down 1", "alive 2");
        check_with(DownEvidence::Incompatible, "alive 1", "down 1", "down 1");
        check_with(DownEvidence::Incompatible, "alive 1", "suspect 1", "alive 1");

        let received = |text| merge(claim("alive 1"), claim(text), DownEvidence::Nothing);
        assert_eq!(received("down 1"), Outcome::Suspected(Timeout::Minimum));
        assert_eq!(received("suspect 1"), Outcome::Suspected(Timeout::Shrinking));
    }

    #[test]
    fn identical_down_or_left_report_is_recognised_as_a_repeat() {
        let outcome = |text| merge(claim(text), claim(text), DownEvidence::Silence);
        assert_eq!(["alive 1", "down 1", "left 1"].map(outcome), {
            [Outcome::Ignored, Outcome::Repeated, Outcome::Repeated]
        });
    }

    #[test]
    fn member_state_is_replaced_only_by_one_with_higher_precedence() {
        let all = ["alive 1", "suspect 1", "down 1", "left 1", "alive 2", "suspect 2", "down 2", "left 2"];
        for (stored, received) in
            all.iter().flat_map(|stored| all.iter().map(move |received| (stored, received)))
        {
            let stored = claim(stored);
            let received = claim(received);
            for evidence in [
                DownEvidence::Nothing,
                DownEvidence::Silence,
                DownEvidence::Hearsay,
                DownEvidence::Incompatible,
            ] {
                match merge(stored, received, evidence) {
                    Outcome::Accepted => assert!(received > stored, "{stored:?} {received:?}"),
                    Outcome::Repeated => assert_eq!(received, stored),
                    Outcome::Ignored if evidence == DownEvidence::Silence => assert!(received <= stored),
                    Outcome::Ignored | Outcome::Suspected(_) => {}
                }
            }
        }
    }

    #[test]
    fn each_state_change_is_notified_once() {
        use MemberState::{Alive, Down, Left, Suspect};
        use Visibility::{Admitted, Announced, New};
        let check = |before, after, visibility, expected: &[MemberChange]| {
            assert_eq!(changes(before, after, visibility), expected, "{before:?} {after:?} {visibility:?}");
        };

        // Columns: previous state, new state, visibility, expected notices.
        check(Alive, Alive, New, &[MemberChange::Up]);
        check(Alive, Alive, Announced, &[]);
        check(Alive, Suspect, Announced, &[MemberChange::Suspected]);
        check(Suspect, Alive, Announced, &[MemberChange::Refuted]);
        check(Suspect, Suspect, Announced, &[]);
        check(Suspect, Suspect, Admitted, &[MemberChange::Up, MemberChange::Suspected]);
        check(Suspect, Down, Announced, &[MemberChange::Down]);
        check(Alive, Left, Announced, &[MemberChange::Left]);
        check(Down, Left, Announced, &[MemberChange::Left]);
        check(Left, Down, Announced, &[MemberChange::Up, MemberChange::Down]);
        check(Alive, Down, New, &[]);
        check(Down, Alive, Announced, &[MemberChange::Up]);
        check(Left, Suspect, Admitted, &[MemberChange::Up, MemberChange::Suspected]);
    }
}
