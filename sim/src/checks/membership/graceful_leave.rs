//! CM8: a node never considers itself Down or Suspect, and a member that could have learned of a leave does
//! not report it as a failure.

use std::collections::HashMap;

use bruit_core::{MemberChange, MemberState, NodeId, Phase, Time};

use crate::base::Index;
use crate::checks::context::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};

/// Checks that a leave is not reported as a failure (CM8). The check inspects a node's own state after each
/// event, each Down notice about a member that has left, and the final state.
#[derive(Clone, Debug, Default)]
pub(crate) struct GracefulLeave {
    /// For each member that left, the observers that reported the leave, and when.
    witnesses: HashMap<NodeId, Vec<(Index, Time)>>,
}

impl GracefulLeave {
    /// Returns whether `observer` should have learned that `subject` left. One of these conditions suffices:
    ///
    /// - Both have been connected to all members since before the leave.
    /// - A member that saw the leave has had time to gossip it, and has been connected to `observer` since
    ///   before the leave.
    fn could_learn_of_leave(
        &self,
        observer: Index,
        subject: Index,
        left: Time,
        cx: &CheckContext<'_>,
    ) -> bool {
        let is_undisturbed = |a: Index, b: Index| {
            a == b || cx.world.undisturbed(a, b).is_some_and(|since| since == Time::ZERO || since < left)
        };
        let mut others = cx.world.indices().filter(|other| cx.world.is_up(*other));
        let witnesses = self.witnesses.get(&cx.world.id(subject));
        others.all(|other| is_undisturbed(observer, other) && is_undisturbed(subject, other))
            || witnesses.into_iter().flatten().any(|(witness, since)| {
                *since >= left && is_undisturbed(observer, *witness) && *since + cx.bounds.leave <= cx.at
            })
    }
}

impl Check<CheckContext<'_>> for GracefulLeave {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        if let Happening::Handled { node: index } = *event {
            let Some(node) = cx.node(index) else { return Ok(()) };
            let Some(state) = cx.nodes.view(index, node.id()) else { return Ok(()) };
            // A rejoining node still shows itself as Left while it waits to claim its id.
            let is_inactive =
                matches!(node.phase(), Phase::Waiting | Phase::Leaving | Phase::Left | Phase::Ended);
            let is_valid = state == MemberState::Alive || is_inactive && state == MemberState::Left;
            if !is_valid {
                return cx.fail(index, format!("considers itself {state:?} in phase {:?}", node.phase()));
            }
            return Ok(());
        }

        let Some((observer, change, member)) = change(event) else { return Ok(()) };
        if change == MemberChange::Left {
            self.witnesses.entry(member.id).or_default().push((observer, cx.at));
        }
        if change != MemberChange::Down {
            return Ok(());
        }

        let Some(subject) = cx.world.sole_process(member.id) else { return Ok(()) };
        let Some(left) = cx.world.left(subject) else { return Ok(()) };

        let undisturbed_since = cx.world.undisturbed(observer, subject);
        // A member that joined after the leave can learn of it only from peers, which may all have missed it.
        let was_member = cx.world.joined(observer).is_some_and(|joined| joined < left);
        let is_undisturbed = undisturbed_since.is_some_and(|since| since == Time::ZERO || since < left);
        if was_member
            && left < cx.at
            && is_undisturbed
            && self.could_learn_of_leave(observer, subject, left, cx)
        {
            cx.count_evaluation();
            let text = format!("{} left at {left}, but is marked down", member.id);
            return cx.miss(observer, text);
        }
        Ok(())
    }

    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        for subject in cx.world.indices() {
            let id = cx.world.id(subject);
            let Some(left) = cx.world.left(subject) else { continue };
            if cx.world.is_replaced(subject) {
                continue;
            }

            let due =
                cx.world.stable_since().map(|stable_since| stable_since.max(left) + cx.bounds.completeness);
            if due.is_none_or(|due| cx.at < due) {
                continue;
            }

            for observer in cx.world.indices().filter(|node| cx.runs(*node)) {
                cx.count_evaluation();
                if cx.considers_live(observer, id) {
                    let text = format!("{id} left at {left}, but is still a member here");
                    return cx.miss(observer, text);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::tests::fixture::{Fixture, config, node};
    use bruit_core::MemberChange::{Down, Left};
    use bruit_core::{Command, NodeId, Notice};
    use core::time::Duration;

    const LEAVE: Command = Command::Leave { within: Duration::from_secs(5) };

    #[test]
    fn node_that_considers_itself_down_is_detected() {
        let mut history = Fixture::new(2, "CM8");
        history
            .reports(0, Down, 1)
            .sets_node(0, node(1, 1, config()))
            .assert_violation("considers itself Down");
    }

    #[test]
    fn graceful_leave_reported_as_a_failure_is_detected() {
        let mut history = Fixture::new(3, "CM8");
        history.all_members_up().after_secs(1).receives_command(1, &LEAVE);
        history.after_secs(9).reports(0, Down, 2).assert_violation("n2 left at");
    }

    #[test]
    fn failure_report_for_a_leave_that_a_peer_saw_is_detected() {
        let mut history = Fixture::new(4, "CM8");
        let bound = history.bounds().leave;
        history.all_members_up().after_secs(1).partitions(1, 3).receives_command(1, &LEAVE);
        history.reports(2, Left, 2).after(bound).reports(0, Down, 2).assert_violation("n2 left at");
    }

    #[test]
    fn member_that_leaves_behind_a_partition_may_be_marked_down() {
        let mut history = Fixture::new(4, "CM8");
        let bound = history.bounds().leave;
        history.all_members_up().after_secs(1).receives_command(1, &LEAVE);
        history.reports(2, Left, 2).partitions(0, 2).after(bound);
        history.reports(0, Down, 2).assert_passes();
    }

    #[test]
    fn member_that_leaves_while_still_joining_may_be_marked_down() {
        let mut history = Fixture::new(3, "CM8");
        history.all_members_up().crashes(1).stops(1).restarts(1, 2);
        history.joins(1).after_secs(1).receives_command(1, &LEAVE);
        history.after_secs(9).reports(0, Down, 2).assert_passes();
    }

    #[test]
    fn departed_member_that_stays_in_a_view_is_detected() {
        let mut history = Fixture::new(3, "CM8");
        let bound = history.bounds().completeness;
        history
            .all_members_up()
            .receives_command(1, &LEAVE)
            .after(bound)
            .ends()
            .assert_violation("still a member");
    }

    #[test]
    fn removed_member_that_stays_in_a_view_is_detected() {
        let mut history = Fixture::new(3, "CM8");
        let bound = history.bounds().completeness;
        history
            .all_members_up()
            .receives_command(0, &Command::RemovePeer(NodeId(2)))
            .after(bound * 2)
            .ends()
            .assert_passes();
        history.notices(1, &Notice::Removed).stops(1).after(bound).ends().assert_violation("still a member");
    }

    #[test]
    fn correctly_reported_leave_passes_the_check() {
        let mut history = Fixture::new(3, "CM8");
        let bound = history.bounds().completeness;
        history.all_members_up().receives_command(1, &LEAVE).reports(0, Left, 2).reports(2, Left, 2);
        history.after(bound).ends().assert_passes();
        history.crashes(2).reports(0, Down, 3).assert_passes();
    }
}
