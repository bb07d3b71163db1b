//! CE3: in the end the members that can reach each other follow one leader, whom nothing disturbs any more (rules E6, E7 and E10).

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::election::Leadership;
use bruit_core::{Command, ElectionMode, Node, NodeId, Notice, Time};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Violation};

/// CE3: judged at the end, whenever a process is told of a leader, and whenever one ceases to lead or begins to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leaders {
    /// The latest leadership that each process was told.
    told: BTreeMap<Index, Leadership>,
    /// When a candidate or the roster was changed last.
    changed: Time,
}

/// Whether a process may take votes away that were given up: it leads, or the vote is its own (rule E18).
fn takes_votes(index: Index, scene: &CheckContext<'_>) -> bool {
    super::token(index, scene).is_some()
        || scene.node(index).is_some_and(|node| node.quorum().gives_up_vote())
}

/// A member that may lead.
struct Candidate {
    rank: (u32, NodeId),
    index: Index,
}

impl Leaders {
    /// Whether everything has been calm for long enough that the leader stays.
    fn is_settled(&self, bound: Duration, scene: &CheckContext<'_>) -> bool {
        let calm = scene.world.calm().map(|calm| calm.max(self.changed));
        calm.is_some_and(|calm| calm + bound + scene.config.election.grant() * 3 <= scene.at)
    }

    /// The members of one side that may lead, highest first. With leases there are none without a majority of the voters.
    fn candidates(side: &[Index], scene: &CheckContext<'_>) -> Vec<Candidate> {
        let nodes = || side.iter().filter_map(|index| Some((*index, scene.node(*index)?)));
        let is_leased = scene.config.election.mode == ElectionMode::Lease;
        let votes = |node: &Node, id| {
            let roster = node.quorum().roster();
            roster.and_then(|roster| roster.nodes.get(&id)).is_some_and(|seat| seat.voter && !seat.removed)
        };
        let is_hidden = |node: &Node| {
            let roster = node.quorum().roster();
            roster.is_some_and(|roster| roster.closed && !roster.nodes.contains_key(&node.id()))
        };
        let needs_quorum = is_leased || scene.config.election.needs_quorum;
        let may_lead = |(index, node): (Index, &Node)| {
            let stands = node.election().stands()
                && !is_hidden(node)
                && (!is_leased || votes(node, node.id()))
                && (!needs_quorum || node.quorum().quorum_state() == bruit_core::quorum::QuorumState::Up);
            stands.then(|| Candidate { rank: (node.election().priority(), node.id()), index })
        };
        let mut candidates: Vec<Candidate> = nodes().filter_map(may_lead).collect();
        candidates.sort_unstable_by_key(|candidate| core::cmp::Reverse(candidate.rank));
        candidates
    }

    /// Returns a member of `side` that could lead.
    pub(super) fn any_candidate(side: &[Index], scene: &CheckContext<'_>) -> Option<Index> {
        Self::candidates(side, scene).first().map(|candidate| candidate.index)
    }

    /// A process is told that it leads when it begins to, and that it does not when its lease ends.
    fn judge_told(&self, node: Index, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let (Some(told), Some(state)) = (self.told.get(&node), scene.node(node)) else { return Ok(()) };
        if state.next_wake().is_some_and(|wake| wake <= scene.nodes.local_now(node)) {
            // Its lease may have ended, and the tick that tells it follows.
            return Ok(());
        }
        let token = super::token(node, scene);
        let told_token = if let Leadership::Leading { token } = told { Some(*token) } else { None };
        if told_token == token {
            return Ok(());
        }
        Err(scene.violation(node, format!("the last notice was that {told}, but its token is {token:?}")))
    }

    fn judge(side: &[Index], scene: &CheckContext<'_>) -> Result<(), Violation> {
        let candidates = Self::candidates(side, scene);
        let leads = |index: Index| super::token(index, scene);
        let leader = side.iter().find_map(|index| Some((*index, leads(*index)?)));
        scene.judges();
        let Some((leader, token)) = leader else {
            return match candidates.first() {
                Some(Candidate { index, .. }) => Err(scene.violation(
                    *index,
                    "no leader long after the last change, although this member could lead",
                )),
                None => Ok(()),
            };
        };
        let highest = candidates.first().map(|candidate| candidate.index);
        if scene.config.election.mode == ElectionMode::Bully && highest != Some(leader) {
            return Err(scene.violation(leader, "this member leads, but is not the highest candidate"));
        }
        let id = scene.world.id(leader);
        for index in side.iter().filter(|index| **index != leader) {
            let Some(node) = scene.node(*index) else { continue };
            let leadership = node.election().leadership();
            let follows = matches!(leadership, Leadership::Following { leader, token: of, .. }
                if (leader, of) == (id, token));
            if !follows {
                let text =
                    format!("this member reports that {leadership}, but {leader} leads with token {token}");
                return Err(scene.violation(*index, text));
            }
        }
        Ok(())
    }
}

impl Check<CheckContext<'_>> for Leaders {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if scene.config.election.mode == ElectionMode::Off {
            return Ok(());
        }
        match *happening {
            Happening::Notice { node, notice: Notice::Leadership(leadership) } => {
                if self.told.insert(node, *leadership) == Some(*leadership) {
                    return Err(scene.violation(node, format!("duplicate notice that {leadership}")));
                }
                if self.is_settled(scene.bounds.agreement, scene) {
                    let text = format!("notice that {leadership}, long after the last change");
                    return Err(scene.violation(node, text));
                }
            }
            Happening::Command {
                command: Command::SetPriority(_) | Command::Resign | Command::Stand | Command::ChangeRoster(_),
                ..
            } => self.changed = scene.at,
            Happening::Notice { node, notice: Notice::Roster { .. } } if takes_votes(node, scene) => {
                self.changed = scene.at;
            }
            Happening::Crashed { node } | Happening::Restarted { node, .. } => {
                self.told.remove(&node);
            }
            Happening::Handled { node } => self.judge_told(node, scene)?,
            _ => {}
        }
        Ok(())
    }

    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        if scene.config.election.mode == ElectionMode::Off || !self.is_settled(Duration::ZERO, scene) {
            return Ok(());
        }
        let Some(sides) = scene.world.sides() else { return Ok(()) };
        for side in sides {
            let members: Vec<Index> = side.into_iter().filter(|node| scene.nodes.is_member(*node)).collect();
            Self::judge(&members, scene)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::super::fixture::{leader, leased};
    use crate::checks::fixture::Fixture;
    use bruit_core::Notice;
    use bruit_core::election::Leadership;

    #[test]
    fn a_group_that_does_not_follow_its_leader_is_found() {
        let (node, at) = leader(1, Duration::from_secs(20));
        let mut history = Fixture::configured(1, "CE3", leased());
        history.after(at).becomes(0, node.clone()).ends().is_silent();
        history.after(Duration::from_secs(9)).ends().fires("no leader");
        let mut history = Fixture::configured(2, "CE3", leased());
        history.after(at).becomes(0, node).ends().fires("this member reports that");
    }

    #[test]
    fn a_lease_that_ends_without_a_word_is_found() {
        let (node, at) = leader(1, Duration::ZERO);
        let leadership = node.election().leadership();
        let mut history = Fixture::configured(1, "CE3", leased());
        history.after(at).notices(0, &Notice::Leadership(leadership)).becomes(0, node.clone()).is_silent();
        history
            .notices(0, &Notice::Leadership(Leadership::Vacant))
            .becomes(0, node)
            .fires("but its token is");
    }

    #[test]
    fn news_that_are_told_twice_or_too_late_are_found() {
        let vacant = Notice::Leadership(Leadership::Vacant);
        let mut history = Fixture::configured(2, "CE3", leased());
        history.notices(0, &vacant).is_silent();
        history.notices(0, &vacant).fires("duplicate notice");
        let mut history = Fixture::configured(2, "CE3", leased());
        let bound = history.bounds().agreement;
        history.after(bound + Duration::from_secs(20)).notices(0, &vacant).fires("long after");
    }
}
