//! CQ3: a roster restored from disk has no effect until a majority of its voters is present (rule E17).

use bruit_core::quorum::Roster;
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Command, Generation, NodeId, Time};

use crate::base::Index;
use crate::checks::context::CheckContext;
use crate::checks::election::{generation_of, roster_change};
use crate::kernel::{Check, Happening, Memory, Violation};

/// Checks that a stale disk affects no other member (CQ3). The check runs when a process starts to follow a
/// roster from its disk, or a roster of a different cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Generations {
    /// The cluster whose roster each process follows. A cluster is identified by its origin, a random number
    /// that all its rosters share.
    followed: SortedMap<Index, u64>,
    /// The last time that any process followed each cluster's roster.
    last_followed: SortedMap<u64, Time>,
    /// The last time that each member had each cluster's roster. A member that lost its disk is listed under
    /// the origin of `Generation::UNKNOWN`.
    holders: SortedMap<(u64, NodeId), Time>,
    /// The first time that any process had each cluster's roster.
    first_seen: SortedMap<u64, Time>,
    /// The processes that received a roster from an operator, or resumed from a snapshot.
    authorized: SortedSet<Index>,
    /// The processes that may create the first roster: they were given voter names and have had no roster
    /// yet.
    may_create: SortedSet<Index>,
}

impl Generations {
    fn check(&mut self, index: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
        let is_authorized = self.authorized.remove(&index);
        let Some(node) = cx.node(index) else { return Ok(()) };
        let quorum = node.quorum();
        let origin = quorum.generation().origin();
        self.holders.insert((origin, node.id()), cx.at);
        let Some(roster) = quorum.roster() else { return Ok(()) };

        // An unconfirmed roster is neither stored nor advertised, so its member still has an empty disk (rule
        // E33).
        if !cx.world.voters.is_confirmed(node) {
            self.holders.insert((Generation::UNKNOWN.origin(), node.id()), cx.at);
        }

        // A voter that was named at startup may create the first roster without an operator's command.
        let is_created = self.may_create.remove(&index) && !self.first_seen.contains_key(&origin);
        let is_authorized = is_authorized || is_created;
        self.first_seen.entry(origin).or_insert(cx.at);
        if quorum.is_unverified() {
            self.followed.remove(&index);
            return Ok(());
        }

        if self.followed.insert(index, origin) != Some(origin) && !is_authorized {
            cx.count_evaluation();
            let is_verified =
                is_recent(self.last_followed.get(&origin), cx) || self.has_voter_majority(index, roster, cx);
            if !is_verified {
                let text = format!(
                    "uses a roster of generation {} from a disk, but no majority of its voters is \
                     present",
                    quorum.generation()
                );
                return cx.fail(index, text);
            }
        }
        self.last_followed.insert(origin, cx.at);
        Ok(())
    }

    fn has_voter_majority(&self, index: Index, roster: &Roster, cx: &CheckContext<'_>) -> bool {
        let origin = generation_of(index, cx).origin();
        let voters = || roster.nodes.iter().filter(|(_, seat)| seat.voter && roster.is_active(&seat.domain));
        let has_voters = voters().next().is_some();
        let awaited: Vec<NodeId> = if has_voters {
            voters().map(|(id, _)| *id).collect()
        } else {
            roster.nodes.keys().copied().collect()
        };

        let holds = |origin, id| is_recent(self.holders.get(&(origin, id)), cx);
        let counts_lost_disks = !self.must_know_of_other_cluster(index, cx);
        let unknown_origin = Generation::UNKNOWN.origin();
        let present = awaited
            .iter()
            .filter(|id| holds(origin, **id) || counts_lost_disks && holds(unknown_origin, **id));
        awaited.is_empty() || present.count() > awaited.len() / 2
    }

    /// Returns whether a process must know that another member has a roster from a different cluster. If so,
    /// voters without a roster do not count towards the majority.
    fn must_know_of_other_cluster(&self, index: Index, cx: &CheckContext<'_>) -> bool {
        let own_origin = generation_of(index, cx).origin();
        let bound = cx.bounds.agreement;
        let is_old = |at: Option<&Time>| at.is_some_and(|at| *at + bound <= cx.at);
        cx.world.indices().filter(|other| *other != index).any(|other| {
            let origin = generation_of(other, cx).origin();
            let is_other = ![own_origin, Generation::UNKNOWN.origin()].contains(&origin);
            is_other
                && is_old(self.first_seen.get(&origin))
                && is_old(cx.world.undisturbed(index, other).as_ref())
        })
    }
}

/// Returns whether `at` is so recent that other members may not have noticed a change since then.
fn is_recent(at: Option<&Time>, cx: &CheckContext<'_>) -> bool {
    at.is_some_and(|at| *at + cx.bounds.completeness + cx.bounds.freeze >= cx.at)
}

impl Check<CheckContext<'_>> for Generations {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        match *event {
            Happening::Command { node, command } if roster_change(command).is_some() => {
                self.authorized.insert(node);
            }
            Happening::Cloned { node, .. } | Happening::Restarted { node, memory: Memory::Snapshot } => {
                _ = self.authorized.insert(node)
            }
            Happening::Command { node, command: Command::NameVoters(_) } => _ = self.may_create.insert(node),
            Happening::Crashed { node } => {
                self.followed.remove(&node);
                self.may_create.remove(&node);
            }
            Happening::Handled { node } => return self.check(node, cx),
            _ => {}
        }
        Ok(())
    }

    /// Checks that connected members have the same generation, if any of them follows a roster.
    fn conclude(&mut self, cx: &CheckContext<'_>) -> Result<(), Violation> {
        for members in cx.settled_sides(cx.bounds.agreement) {
            // Unverified rosters may differ, because they have no effect until voters or an operator confirm
            // them.
            let Some(first) = members.iter().find(|member| self.followed.contains_key(member)) else {
                continue;
            };

            let expected = generation_of(*first, cx);
            if let Some(other) = members.iter().find(|other| generation_of(**other, cx) != expected) {
                let text = format!(
                    "is in generation {expected}, but {other} is in generation {}",
                    generation_of(*other, cx)
                );
                return cx.fail(*first, text);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::Command;
    use bruit_core::admin::{AdminOp, AdminRequest};
    use bruit_core::quorum::{Roster, RosterChange};

    use super::super::voter;
    use crate::checks::tests::fixture::Fixture;

    #[test]
    fn restored_roster_used_without_a_majority_is_detected() {
        let mut history = Fixture::new(1, "CQ3");
        history.sets_node(0, voter(1, 3, 1)).assert_violation("no majority of its voters is present");

        let replace = RosterChange::Replace(Roster::default());
        let request = AdminRequest::new(AdminOp::ChangeRoster(replace.clone()));
        for command in [Command::ChangeRoster(replace), Command::Administer(request)] {
            Fixture::new(1, "CQ3").receives_command(0, &command).sets_node(0, voter(1, 3, 1)).assert_passes();
        }
    }

    #[test]
    fn connected_members_with_different_generations_are_detected() {
        let mut history = Fixture::new(2, "CQ3");
        history.sets_node(0, voter(1, 1, 1)).settles().ends().assert_violation("is in generation");
    }
}
