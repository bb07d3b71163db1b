//! CQ1: a standing follows from the votes that the local view shows, and each change of it is told once (rules E9 and E13).

use std::collections::BTreeMap;

use bruit_core::quorum::{NodeStatus, QuorumState, Reason, Tally};
use bruit_core::{Node, Notice};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CQ1: counts the votes of each node itself, after each event.
#[derive(Clone, Debug, Default)]
pub(crate) struct Votes {
    /// The standing that each process was told last.
    told: BTreeMap<Index, QuorumState>,
}

impl Votes {
    fn judge(index: Index, node: &Node, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let quorum = node.quorum();
        let Some(roster) = quorum.roster() else { return Ok(()) };
        scene.judges();
        let is_live = |id| scene.nodes.shown(index, id).is_some_and(bruit_core::MemberState::is_live);
        for listed in quorum.nodes().filter(|listed| listed.id != node.id()) {
            if (listed.status == NodeStatus::Up) != is_live(listed.id) {
                let text = format!("counts {} as {}, which contradicts its view", listed.id, listed.status);
                return Err(scene.violation(index, text));
            }
        }
        let mut tally = Tally::default();
        for (id, seat) in roster.nodes.iter().filter(|(_, seat)| seat.voter && roster.is_active(&seat.domain))
        {
            tally.voters += 1;
            tally.up += u32::from(!seat.removed && (*id == node.id() || is_live(*id)));
        }
        let (standing, reason) = (quorum.quorum_state(), quorum.reason());
        let is_right = match reason {
            Reason::Votes(counted) => counted == tally && (standing == QuorumState::Up) == tally.has_quorum(),
            _ => standing != QuorumState::Up,
        };
        if is_right {
            return Ok(());
        }
        let text = format!(
            "quorum state is {standing} because {reason}, but {} of {} voters are up",
            tally.up, tally.voters
        );
        Err(scene.violation(index, text))
    }
}

impl Check<CheckContext<'_>> for Votes {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Handled { node } if scene.nodes.is_member(node) => {
                scene.node(node).map_or(Ok(()), |inside| Self::judge(node, inside, scene))
            }
            Happening::Notice { node, notice: Notice::Standing { standing, .. } } => {
                if self.told.insert(node, *standing) == Some(*standing) {
                    return Err(
                        scene.violation(node, format!("duplicate notice of the quorum state {standing}"))
                    );
                }
                Ok(())
            }
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.told.remove(&node);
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
    fn a_vote_that_the_view_does_not_show_is_found() {
        Fixture::new(1, "CQ1").becomes(0, voter(1, 3, 1)).is_silent();
        Fixture::new(1, "CQ1").becomes(0, voter(1, 3, 2)).fires("counts n2 as up");
        Fixture::new(3, "CQ1").acquainted().becomes(0, voter(1, 3, 1)).fires("counts n2 as never-seen");
    }

    #[test]
    fn a_standing_that_is_told_twice_is_found() {
        let up = Notice::Standing { standing: QuorumState::Up, reason: Reason::Open };
        let mut history = Fixture::new(1, "CQ1");
        history.notices(0, &up).is_silent();
        history.notices(0, &up).fires("duplicate notice");
    }
}
