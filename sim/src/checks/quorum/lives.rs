//! CQ3: a roster from a disk changes nobody before its voters are together again (rule E17).

use std::collections::{BTreeMap, BTreeSet};

use bruit_core::quorum::Roster;
use bruit_core::{Command, Life, Node, NodeId, Time};

use crate::base::Index;
use crate::checks::scene::CheckContext;
use crate::kernel::{Check, Happening, Memory, Violation};

/// CQ3: judged when a process begins to follow a roster of another origin, or one from its disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lives {
    /// The origin of the roster that each process follows.
    followed: BTreeMap<Index, u64>,
    /// When somebody has followed a roster of each origin last.
    awake: BTreeMap<u64, Time>,
    /// When each member has held a roster of each origin last, or none: it has lost its disk.
    holders: BTreeMap<(u64, NodeId), Time>,
    /// When somebody has held a roster of each origin first.
    known: BTreeMap<u64, Time>,
    /// The processes that an operator has given a roster, or that go on from a snapshot.
    ordered: BTreeSet<Index>,
    /// The processes that have named voters and have not held a roster yet.
    may_create: BTreeSet<Index>,
}

impl Lives {
    fn judge(&mut self, index: Index, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let was_ordered = self.ordered.remove(&index);
        let Some(node) = scene.node(index) else { return Ok(()) };
        let quorum = node.quorum();
        let origin = quorum.life().origin();
        self.holders.insert((origin, node.id()), scene.at);
        let Some(roster) = quorum.roster() else { return Ok(()) };
        if knows_none(node) {
            return Ok(());
        }
        // A named voter creates the first roster of a generation without a command.
        let is_created = self.may_create.remove(&index) && !self.known.contains_key(&origin);
        let was_ordered = was_ordered || is_created;
        self.known.entry(origin).or_insert(scene.at);
        if quorum.sleeps() {
            self.followed.remove(&index);
            return Ok(());
        }
        if self.followed.insert(index, origin) != Some(origin) && !was_ordered {
            scene.judges();
            if !is_recent(self.awake.get(&origin), scene) && !self.is_together(index, roster, scene) {
                let text = format!(
                    "uses a roster of generation {} from a disk, but no majority of its voters is \
                     present",
                    quorum.life()
                );
                return Err(scene.violation(index, text));
            }
        }
        self.awake.insert(origin, scene.at);
        Ok(())
    }

    fn is_together(&self, index: Index, roster: &Roster, scene: &CheckContext<'_>) -> bool {
        let origin = life(index, scene).origin();
        let voters = || roster.nodes.iter().filter(|(_, seat)| seat.voter && roster.is_active(&seat.domain));
        let has_voters = voters().next().is_some();
        let awaited: Vec<NodeId> = if has_voters {
            voters().map(|(id, _)| *id).collect()
        } else {
            roster.nodes.keys().copied().collect()
        };
        let holds = |origin, id| is_recent(self.holders.get(&(origin, id)), scene);
        let may_have_none = !self.is_disputed(index, scene);
        let none = Life::UNKNOWN.origin();
        let back = awaited.iter().filter(|id| holds(origin, **id) || may_have_none && holds(none, **id));
        awaited.is_empty() || back.count() > awaited.len() / 2
    }

    /// Whether a process must know that somebody holds a roster of another origin. Voters without a roster do not count then.
    fn is_disputed(&self, index: Index, scene: &CheckContext<'_>) -> bool {
        let own = life(index, scene).origin();
        let bound = scene.bounds.agreement;
        let is_old = |at: Option<&Time>| at.is_some_and(|at| *at + bound <= scene.at);
        scene.world.indices().filter(|other| *other != index).any(|other| {
            let origin = life(other, scene).origin();
            let is_other = ![own, Life::UNKNOWN.origin()].contains(&origin);
            is_other
                && is_old(self.known.get(&origin))
                && is_old(scene.world.undisturbed(index, other).as_ref())
        })
    }
}

/// Whether a node follows a roster and names no life: its version knows nothing of them.
fn knows_none(node: &Node) -> bool {
    let quorum = node.quorum();
    quorum.roster().is_some() && !quorum.sleeps() && quorum.life().is_unknown()
}

fn life(index: Index, scene: &CheckContext<'_>) -> Life {
    scene.node(index).map_or(Life::UNKNOWN, |node| node.quorum().life())
}

/// Whether something was so at a time from which others may not know yet that it has ended.
fn is_recent(at: Option<&Time>, scene: &CheckContext<'_>) -> bool {
    at.is_some_and(|at| *at + scene.bounds.completeness + scene.bounds.freeze >= scene.at)
}

impl Check<CheckContext<'_>> for Lives {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        match *happening {
            Happening::Command { node, command: Command::ChangeRoster(_) }
            | Happening::Cloned { node, .. }
            | Happening::Restarted { node, memory: Memory::Snapshot } => _ = self.ordered.insert(node),
            Happening::Command { node, command: Command::NameVoters(_) } => _ = self.may_create.insert(node),
            Happening::Crashed { node } => {
                self.followed.remove(&node);
                self.may_create.remove(&node);
            }
            Happening::Handled { node } => return self.judge(node, scene),
            _ => {}
        }
        Ok(())
    }

    /// In the end all members of a side are of one life, if anybody follows a roster there.
    fn conclude(&mut self, scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Some(calm) = scene.world.calm() else { return Ok(()) };
        let Some(sides) = scene.world.sides().filter(|_| calm + scene.bounds.agreement <= scene.at) else {
            return Ok(());
        };
        let knows_lives = |index: &Index| scene.node(*index).is_none_or(|node| !knows_none(node));
        for side in sides {
            let members = side.into_iter().filter(|node| scene.nodes.is_member(*node));
            let members: Vec<Index> = members.filter(knows_lives).collect();
            // Rosters that sleep wait for their voters, or for an operator.
            let Some(first) = members.iter().find(|member| self.followed.contains_key(member)) else {
                continue;
            };
            let own = life(*first, scene);
            if let Some(other) = members.iter().find(|other| life(**other, scene) != own) {
                let text =
                    format!("is in generation {own}, but {other} is in generation {}", life(*other, scene));
                return Err(scene.violation(*first, text));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::Command;
    use bruit_core::quorum::{Roster, RosterChange};

    use super::super::voter;
    use crate::checks::fixture::Fixture;

    #[test]
    fn a_disk_that_counts_at_once_is_found() {
        let mut history = Fixture::new(1, "CQ3");
        history.becomes(0, voter(1, 3, 1)).fires("no majority of its voters is present");
        let mut history = Fixture::new(1, "CQ3");
        let replace = RosterChange::Replace(Roster::default());
        history.commanded(0, &Command::ChangeRoster(replace)).becomes(0, voter(1, 3, 1)).is_silent();
    }

    #[test]
    fn two_lives_in_one_group_are_found() {
        let mut history = Fixture::new(2, "CQ3");
        let bound = history.bounds().agreement;
        history.becomes(0, voter(1, 1, 1)).after(bound).ends().fires("is in generation");
    }
}
