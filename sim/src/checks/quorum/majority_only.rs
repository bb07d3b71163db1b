//! CQ2: during a partition only a side with a majority of the voters has a quorum, and all members eventually
//! have the same roster (rules E9 and E12).

use core::time::Duration;

use bruit_core::Time;
use bruit_core::quorum::{QuorumState, RosterVersion, Tally};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::checks::election::generation_of;
use crate::kernel::{Check, Happening, Violation};

/// The time between two evaluations.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Checks that only a majority has a quorum (CQ2). Once the members have had time to notice the last change,
/// the check runs every second and at the end.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MajorityOnly {
    next_poll: Time,
}

impl MajorityOnly {
    fn check_sides(cx: &CheckContext<'_>, is_end_of_run: bool) -> Result<(), Violation> {
        let bound =
            if is_end_of_run { cx.bounds.agreement } else { cx.bounds.completeness + cx.bounds.freeze };
        for members in cx.settled_sides(bound) {
            // A gray or flapping partition ends a side, although the voters beyond it respond at times.
            let was_open =
                |from, to| cx.nodes.blocked_since(from, to).is_none_or(|since| cx.at < since + bound);
            let is_linked = |a: Index, b: Index| was_open(a, b) && was_open(b, a);
            let mut outsiders =
                cx.world.indices().filter(|other| cx.runs(*other) && !members.contains(other));
            if !is_end_of_run && outsiders.any(|other| members.iter().any(|node| is_linked(*node, other))) {
                continue;
            }

            for node in &members {
                Self::check_member(*node, &members, cx, is_end_of_run)?;
            }
        }
        Ok(())
    }

    fn check_member(
        index: Index,
        members: &[Index],
        cx: &CheckContext<'_>,
        is_end_of_run: bool,
    ) -> Result<(), Violation> {
        let version =
            |node: &Index| cx.node(*node).map_or(RosterVersion::NONE, |node| node.quorum().version());
        // Rosters restored from disk may differ until their voters or an operator verify them (rule E17). A
        // majority of wiped voters needs an operator too, and advertises no roster until then (rule E33).
        let follows = |node: &Index| {
            cx.node(*node).is_some_and(|node| {
                let quorum = node.quorum();
                quorum.roster().is_some() && !quorum.is_unverified() && cx.world.voters.is_confirmed(node)
            })
        };
        let other = members.iter().find(|other| version(other) != version(&index));
        if is_end_of_run
            && let Some(other) = other
            && members.iter().any(follows)
        {
            let text = format!("has the roster {}, but {other} has {}", version(&index), version(other));
            return cx.fail(index, text);
        }

        let Some(quorum) = cx.node(index).map(bruit_core::Node::quorum) else { return Ok(()) };
        let Some(roster) = quorum.roster() else { return Ok(()) };
        cx.count_evaluation();

        let generation = |node: &Index| generation_of(*node, cx);
        let has_lost_disk = |node: &Index| generation(node).is_unknown();
        let is_undisputed =
            members.iter().all(|member| generation(member) == quorum.generation() || has_lost_disk(member));
        // A voter helps to verify a restored roster only if the voter has the same generation or has lost its
        // disk.
        let counts = |member: &Index| {
            !quorum.is_unverified()
                || generation(member) == quorum.generation()
                || is_undisputed && has_lost_disk(member)
        };
        let runs = |id| members.iter().any(|member| cx.world.id(*member) == id && counts(member));

        let mut tally = Tally::default();
        for (id, seat) in roster.nodes.iter().filter(|(_, seat)| seat.voter && roster.is_active(&seat.domain))
        {
            tally.voters += 1;
            tally.up += u32::from(!seat.removed && runs(*id));
        }

        let is_up = quorum.quorum_state() == QuorumState::Up;
        if is_up && !tally.has_quorum() || is_end_of_run && !is_up && tally.has_quorum() {
            let text = format!(
                "quorum state is {}, but {} of {} voters run on its side, long after the last change",
                quorum.quorum_state(),
                tally.up,
                tally.voters
            );
            return cx.fail(index, text);
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for MajorityOnly {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if !matches!(event, Happening::Handled { .. }) || cx.at < self.next_poll {
            return Ok(());
        }
        self.next_poll = cx.at + POLL_INTERVAL;
        Self::check_sides(cx, false)
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        Self::check_sides(cx, true)
    }
}

#[cfg(test)]
mod tests {
    use super::super::voter;
    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn quorum_without_a_majority_is_detected() {
        let mut history = Fixture::new(3, "CQ2");
        let bound = history.bounds().completeness + history.bounds().freeze;
        history.crashes(1).crashes(2).sets_node(0, voter(1, 3, 1)).after(bound).handles(0).assert_passes();
        history.after_secs(1).sets_node(0, voter(1, 3, 2)).assert_violation("1 of 3 voters run on its side");
    }

    #[test]
    fn connected_members_with_different_rosters_are_detected() {
        let mut history = Fixture::new(2, "CQ2");
        history.sets_node(0, voter(1, 1, 1)).settles().ends().assert_violation("has the roster");
    }
}
