//! CQ1: the quorum state follows from the live voters in the local view, and each change is reported once
//! (rules E9 and E13).

use std::collections::BTreeMap;

use bruit_core::quorum::{NodeStatus, QuorumState, Reason, Tally};
use bruit_core::{Node, Notice};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// Checks that quorum state matches the votes (CQ1). The check recounts the votes of each node after each
/// event.
#[derive(Clone, Debug, Default)]
pub(crate) struct Votes {
    /// The quorum state in each process's latest notice.
    notified: BTreeMap<Index, QuorumState>,
}

impl Votes {
    fn check(index: Index, node: &Node, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let quorum = node.quorum();
        let Some(roster) = quorum.roster() else { return Ok(()) };
        cx.count_evaluation();

        let is_live = |id| cx.nodes.shown(index, id).is_some_and(bruit_core::MemberState::is_live);
        for listed in quorum.nodes().filter(|listed| listed.id != node.id()) {
            if (listed.status == NodeStatus::Up) != is_live(listed.id) {
                let text = format!("counts {} as {}, which contradicts its view", listed.id, listed.status);
                return Err(cx.violation(index, text));
            }
        }

        let mut tally = Tally::default();
        for (id, seat) in roster.nodes.iter().filter(|(_, seat)| seat.voter && roster.is_active(&seat.domain))
        {
            tally.voters += 1;
            tally.up += u32::from(!seat.removed && (*id == node.id() || is_live(*id)));
        }

        let state = quorum.quorum_state();
        let reason = quorum.reason();
        let is_consistent = match reason {
            Reason::Votes(counted) => counted == tally && (state == QuorumState::Up) == tally.has_quorum(),
            _ => state != QuorumState::Up,
        };
        if is_consistent {
            return Ok(());
        }

        let text = format!(
            "quorum state is {state} because {reason}, but {} of {} voters are up",
            tally.up, tally.voters
        );
        Err(cx.violation(index, text))
    }
}

impl Check<CheckContext<'_>> for Votes {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Handled { node } if cx.nodes.is_member(node) => {
                cx.node(node).map_or(Ok(()), |node_state| Self::check(node, node_state, cx))
            }
            Happening::Notice { node, notice: Notice::Standing { standing, .. } } => {
                if self.notified.insert(node, *standing) == Some(*standing) {
                    return Err(
                        cx.violation(node, format!("duplicate notice of the quorum state {standing}"))
                    );
                }
                Ok(())
            }
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.notified.remove(&node);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::voter;
    use crate::checks::fixture::Fixture;
    use bruit_core::Notice;
    use bruit_core::quorum::{QuorumState, Reason};

    #[test]
    fn vote_count_that_contradicts_the_view_is_detected() {
        Fixture::new(1, "CQ1").sets_node(0, voter(1, 3, 1)).assert_passes();
        Fixture::new(1, "CQ1").sets_node(0, voter(1, 3, 2)).assert_violation("counts n2 as up");
        Fixture::new(3, "CQ1")
            .all_members_up()
            .sets_node(0, voter(1, 3, 1))
            .assert_violation("counts n2 as never-seen");
    }

    #[test]
    fn duplicate_quorum_state_notice_is_detected() {
        let up = Notice::Standing { standing: QuorumState::Up, reason: Reason::Open };
        let mut history = Fixture::new(1, "CQ1");
        history.notices(0, &up).assert_passes();
        history.notices(0, &up).assert_violation("duplicate notice");
    }
}
