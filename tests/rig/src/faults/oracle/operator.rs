//! The documented repairs without which a healed group cannot serve.

use core::time::Duration;

use bruit_core::quorum::{Reason, Roster, RosterChange, Seat};
use bruit_core::{Command, Config, Node, Time};

use super::disks::Disks;
use super::group::Group;
use crate::faults::Plan;
use crate::kernel::{Cluster, Memory, Op, Sim, Violation};

/// The operator forces a roster once the disks have lacked a majority for this many leases. Until then, the
/// members may still be exchanging and storing rosters.
const PATIENCE_LEASES: u32 = 4;

pub(super) struct Operator {
    patience: Duration,
    /// Whether the plan has a fault after which the manual may ask for a forced roster.
    has_cause: bool,
    /// How many of the first members are the configured voters.
    named_voters: u32,
    lacks_majority_since: Option<Time>,
    /// The operator forces at most one roster, because that one must already work.
    has_forced_roster: bool,
}

impl Operator {
    pub(super) fn new(plan: &Plan, config: &Config) -> Self {
        let ops = || plan.acts.iter().flat_map(|act| act.op.flatten());
        Self {
            patience: config.election.lease * PATIENCE_LEASES,
            has_cause: ops().any(may_lose_roster),
            named_voters: ops()
                .filter_map(|op| if let Op::NameVoters { voters } = op { Some(*voters) } else { None })
                .next_back()
                .unwrap_or(0),
            lacks_majority_since: None,
            has_forced_roster: false,
        }
    }

    /// Returns whether the plan explains why the disks lack a majority. A crash of members that keep their
    /// disks does not, at whichever write it occurs (rule E33).
    fn can_explain_lost_majority(&self, sim: &Sim<Node>, disks: &Disks) -> bool {
        let applied = sim.applied();
        let has_rival_commands = applied.first_rosters + u64::from(self.named_voters > 0) > 1;

        // Only named voters repeat a creation that has failed, and all of them must run.
        let has_lost_member = disks.0.len() < sim.cluster().len() - sim.cluster().departed.len();
        let lacks_creator =
            disks.with_latest_roster().is_none() && (self.named_voters == 0 || has_lost_member);

        self.has_cause || has_rival_commands || lacks_creator || disks.has_lost_voter()
    }

    pub(super) fn repair(
        &mut self,
        sim: &mut Sim<Node>,
        group: &Group<'_>,
        disks: &Disks,
    ) -> Result<(), Violation> {
        introduce_strangers(sim, group)?;
        if !group.needs_voters {
            return Ok(());
        }

        // The plan may have told all voters of the group to resign.
        let cluster = sim.cluster();
        let mut voters = group.members.iter().copied().filter(|member| disks.is_voter(cluster.id(*member)));
        let stands = |voter| cluster.node(voter).is_some_and(|node| node.election().is_candidate());
        if !voters.clone().any(stands)
            && let Some(voter) = voters.next()
        {
            sim.command(voter, Command::Stand)?;
        }

        if group.has_all_members {
            // Without a quorum of replicas, a creation or a recovery needs all voters (rule I7).
            let lacks_replicas = group.needs_replicas && !disks.is_replica_quorum(&group.members);
            let is_stuck = group.is_stranded
                || disks.needs_forced_roster(self.named_voters) && self.can_explain_lost_majority(sim, disks)
                || lacks_replicas && (disks.has_lost_voter() || disks.has_too_many_voters());
            if is_stuck && !self.has_forced_roster && sim.cluster().all_know_all() {
                self.force_roster_when_due(sim, disks)?;
            } else {
                self.lacks_majority_since = None;
            }

            if lacks_replicas {
                sim.apply(Op::RecoverRegisters { force: true })?;
            }
        }
        Ok(())
    }

    fn force_roster_when_due(&mut self, sim: &mut Sim<Node>, disks: &Disks) -> Result<(), Violation> {
        if sim.now() < *self.lacks_majority_since.get_or_insert(sim.now()) + self.patience {
            return Ok(());
        }

        self.has_forced_roster = force_roster(sim, disks)?;
        Ok(())
    }
}

/// Returns whether an operation runs a member without its latest disk.
fn may_lose_roster(op: &Op) -> bool {
    matches!(op, Op::Restart { memory, .. } if *memory != Memory::Disk)
        || matches!(op, Op::Clone { .. } | Op::Copy { .. })
}

/// Forces a roster, or removes one obstacle to that. Returns whether the roster was forced.
pub(super) fn force_roster(sim: &mut Sim<Node>, disks: &Disks) -> Result<bool, Violation> {
    let nodes = disks.0.iter().take(3).map(|disk| (disk.id, Seat::voter(disk.id.to_string()))).collect();
    let change = RosterChange::Force(Roster { nodes, ..Roster::default() });

    // A forced roster declares its author's disk valid (rule E17).
    let best = disks.0.iter().min_by_key(|disk| (disk.is_foreign(), disk.was_foreign));
    let Some(best) = best else { return Ok(false) };
    let author = best.index;
    if best.is_foreign() {
        sim.apply(Op::Crash { node: author })?;
        sim.apply(Op::Restart { node: author, memory: Memory::Amnesia })?;
        return Ok(false);
    }

    let forced_before = sim.applied().forced_rosters;
    sim.command(author, Command::ChangeRoster(change))?;
    Ok(sim.applied().forced_rosters > forced_before)
}

/// Returns whether members withhold their restored data from others until an operator acts: no roster has a
/// majority of its voters, and the members' origins differ (rule E17).
pub(super) fn is_data_withheld(cluster: &Cluster<Node>) -> bool {
    let lacks_voters = |node: &Node| matches!(node.quorum().reason(), Reason::RosterUnverified(tally) if !tally.has_quorum());
    let origin = |node: &Node| node.quorum().roster().map(|_| node.quorum().generation().origin());
    let first = cluster.member_nodes().next().and_then(origin);

    cluster.member_nodes().all(|node| origin(node).is_none() || lacks_voters(node))
        && cluster.member_nodes().any(|node| origin(node) != first)
}

/// Gives the first member's address to each member that lacks it, because all its seeds may be outside the
/// group. A member in another network, or a duplicate of the first, gets the address of a connected member.
fn introduce_strangers(sim: &mut Sim<Node>, group: &Group<'_>) -> Result<(), Violation> {
    let serving = group.serving(sim.cluster());
    let Some(&first) = serving.first() else { return Ok(()) };
    let mut connected = vec![first];
    let mut others: Vec<_> = group.members.iter().copied().filter(|member| *member != first).collect();

    while !others.is_empty() {
        let cluster = sim.cluster();
        let can_meet = |node, peer| {
            let is_linked = cluster.network.topology().is_none_or(|topology| topology.link(node, peer));
            is_linked && cluster.id(node) != cluster.id(peer)
        };
        let peer_for = |node| connected.iter().copied().find(|peer| can_meet(node, *peer));
        let node = others.remove(others.iter().position(|node| peer_for(*node).is_some()).unwrap_or(0));
        let peer = peer_for(node).unwrap_or(first);
        connected.extend(serving.contains(&node).then_some(node));

        let record = cluster.node(node).and_then(|node| node.member(cluster.id(peer)));
        if record.is_none_or(|record| !record.state.is_live() && record.addr != cluster.addr_for(node, peer))
        {
            sim.apply(Op::AddPeer { node, peer })?;
        }
    }
    Ok(())
}
