//! CQ2: during a partition only a side with a majority of the voters has a quorum, and all members eventually
//! have the same roster (rules E9 and E12).

use core::time::Duration;

use bruit_core::quorum::{QuorumState, RosterVersion, Tally};
use bruit_core::{Life, Time};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// The time between two judgements.
const PAUSE: Duration = Duration::from_secs(1);

/// CQ2: checked once per second after the time bound, and at the end of the run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MajorityOnly {
    next: Time,
}

impl MajorityOnly {
    fn judge(scene: &CheckContext<'_>, is_end: bool) -> Result<(), Violation> {
        let Some(calm) = scene.world.calm() else { return Ok(()) };
        let bound =
            if is_end { scene.bounds.agreement } else { scene.bounds.completeness + scene.bounds.freeze };
        let Some(sides) = scene.world.sides().filter(|_| calm + bound <= scene.at) else { return Ok(()) };
        for side in sides {
            let members: Vec<Index> = side.into_iter().filter(|node| scene.nodes.is_member(*node)).collect();
            members.iter().try_for_each(|node| Self::judge_one(*node, &members, scene, is_end))?;
        }
        Ok(())
    }

    fn judge_one(
        index: Index,
        members: &[Index],
        scene: &CheckContext<'_>,
        is_end: bool,
    ) -> Result<(), Violation> {
        let version =
            |node: &Index| scene.node(*node).map_or(RosterVersion::NONE, |node| node.quorum().version());
        // Rosters that sleep wait for their voters, or for an operator, and are no reason to agree (rule E17).
        let follows = |node: &Index| {
            let quorum = scene.node(*node).map(bruit_core::Node::quorum);
            quorum.is_some_and(|quorum| quorum.roster().is_some() && !quorum.sleeps())
        };
        let other = members.iter().find(|other| version(other) != version(&index));
        if is_end && let Some(other) = other.filter(|_| members.iter().any(follows)) {
            let text = format!("has the roster {}, but {other} has {}", version(&index), version(other));
            return Err(scene.violation(index, text));
        }
        let Some(quorum) = scene.node(index).map(bruit_core::Node::quorum) else { return Ok(()) };
        let Some(roster) = quorum.roster() else { return Ok(()) };
        scene.judges();
        let life = |node: &Index| scene.node(*node).map_or(Life::UNKNOWN, |node| node.quorum().life());
        let has_lost_disk = |node: &Index| life(node).is_unknown();
        let is_undisputed =
            members.iter().all(|member| life(member) == quorum.life() || has_lost_disk(member));
        // A roster that sleeps waits for voters that hold it, too, or have lost theirs.
        let counts = |member: &Index| {
            !quorum.sleeps() || life(member) == quorum.life() || is_undisputed && has_lost_disk(member)
        };
        let runs = |id| members.iter().any(|member| scene.world.id(*member) == id && counts(member));
        let mut tally = Tally::default();
        for (id, seat) in roster.nodes.iter().filter(|(_, seat)| seat.voter && roster.is_active(&seat.domain))
        {
            tally.voters += 1;
            tally.up += u32::from(!seat.removed && runs(*id));
        }
        let is_up = quorum.quorum_state() == QuorumState::Up;
        if is_up && !tally.has_quorum() || is_end && !is_up && tally.has_quorum() {
            let text = format!(
                "quorum state is {}, but {} of {} voters run on its side, long after the last change",
                quorum.quorum_state(),
                tally.up,
                tally.voters
            );
            return Err(scene.violation(index, text));
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for MajorityOnly {
    fn observe(&mut self, _: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if scene.at < self.next {
            return Ok(());
        }
        self.next = scene.at + PAUSE;
        Self::judge(scene, false)
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        Self::judge(scene, true)
    }
}

#[cfg(test)]
mod tests {
    use super::super::voter;
    use crate::checks::fixture::Fixture;

    #[test]
    fn a_side_that_is_up_without_a_majority_is_found() {
        for up in [1, 2] {
            let mut history = Fixture::new(3, "CQ2");
            let bound = history.bounds().completeness + history.bounds().freeze;
            history.crashes(1).crashes(2).becomes(0, voter(1, 3, up)).after(bound).handles(0);
            if up == 2 {
                history.fires("1 of 3 voters run on its side");
            } else {
                history.is_silent();
            }
        }
    }

    #[test]
    fn two_rosters_in_one_group_are_found() {
        let mut history = Fixture::new(2, "CQ2");
        let bound = history.bounds().agreement;
        history.becomes(0, voter(1, 1, 1)).after(bound).ends().fires("has the roster");
    }
}
