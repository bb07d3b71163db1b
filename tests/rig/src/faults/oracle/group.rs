//! Chooses the members that must serve, and heals only them and the links between them.

use bruit_core::{Node, Phase};

use super::disks::Disks;
use super::requests::Part;
use crate::base::{Index, mix};
use crate::faults::trial::LayerChoice;
use crate::faults::{DELAY, Plan};
use crate::kernel::{Cluster, Op, Sim, Violation};
use crate::network::Link;
use crate::process::Status;

/// The healed members. The first one submits the requests.
pub(super) struct Group<'a> {
    plan: &'a Plan,
    pub(super) needs_voters: bool,
    pub(super) needs_replicas: bool,
    pub(super) members: Vec<Index>,
    pub(super) has_all_members: bool,
    /// The members without coordination that still have their faults.
    bystanders: Vec<Index>,
    /// Whether only one process remains, and has reached no other member since it started.
    pub(super) is_stranded: bool,
}

impl<'a> Group<'a> {
    pub(super) fn new(plan: &'a Plan, parts: &[Part]) -> Self {
        let needs_voters = parts.contains(&Part::Lock);
        let layers = LayerChoice::of(plan.acts.iter().map(|act| &act.op));
        Self {
            plan,
            needs_voters,
            bystanders: if needs_voters { layers.without_coordination } else { Vec::new() },
            needs_replicas: parts.contains(&Part::Register),
            members: Vec::new(),
            has_all_members: false,
            is_stranded: false,
        }
    }

    /// Heals as few further members as a quorum needs, or all members if there is no intact quorum. Returns
    /// whether the group has changed.
    pub(super) fn extend_to_quorum(&mut self, sim: &mut Sim<Node>, disks: &Disks) -> Result<bool, Violation> {
        let cluster = sim.cluster();
        let mut added = disks.indices();
        let has_shrunk = self.members.extract_if(.., |member| !added.contains(member)).count() > 0;
        added.retain(|index| !self.members.contains(index));

        // Members with faults are dropped first, so that their faults stay.
        added.sort_by_key(|index| (!has_fault(*index, cluster), mix(self.plan.seed, index.0.into())));
        for candidate in added.clone() {
            let others = added.iter().copied().filter(|index| *index != candidate);
            let smaller: Vec<Index> = others.chain(self.members.iter().copied()).collect();
            if self.is_quorum(&smaller, cluster, disks) {
                added.retain(|index| *index != candidate);
            }
        }

        self.members.extend(&added);
        self.has_all_members = self.members.len() == disks.0.len();

        // An operator repairs the cluster only while all members are reachable.
        let mut healed = self.members.clone();
        if self.has_all_members {
            healed.extend(&self.bystanders);
            added.append(&mut self.bystanders);
        }
        if added.is_empty() {
            return Ok(has_shrunk);
        }

        sim.heal_links_between(&healed, &Link::with_delay(DELAY))?;
        for op in self.plan.healing() {
            let is_for_added = op.subjects().first().is_some_and(|subject| added.contains(subject));

            // A veto is a decision of the application. A leader outside the group would rightly follow it.
            let admits_added = matches!(&op, Op::Admit { peer, .. } if added.contains(peer));
            if admits_added || is_for_added && !matches!(op, Op::BreakLink { .. }) {
                sim.apply(op)?;
            }
        }
        Ok(true)
    }

    /// Returns the members without the duplicates that wait for the id of another member. Such a process
    /// rightly serves nothing (rule A2a).
    pub(super) fn serving(&self, cluster: &Cluster<Node>) -> Vec<Index> {
        let is_in = |index: Index, phase| cluster.node(index).is_some_and(|node| node.phase() == phase);
        let waits_for_twin = |member: Index| {
            let holds_id =
                |other: &Index| cluster.id(*other) == cluster.id(member) && is_in(*other, Phase::Running);
            is_in(member, Phase::Waiting) && self.members.iter().any(holds_id)
        };
        self.members.iter().copied().filter(|member| !waits_for_twin(*member)).collect()
    }

    fn is_quorum(&self, members: &[Index], cluster: &Cluster<Node>, disks: &Disks) -> bool {
        // Healing creates no route between two networks, and a duplicate outside could stop its twin at any
        // time.
        let has_route = |from: Index, to: Index| {
            cluster.network.topology().is_none_or(|topology| topology.link(from, to))
        };
        let is_self_contained = members.iter().all(|member| {
            let mut twins = disks.0.iter().filter(|disk| disk.id == cluster.id(*member));
            members.iter().all(|other| has_route(*member, *other))
                && twins.all(|twin| members.contains(&twin.index))
        });

        // A broadcast needs a receiver, even if there is only one voter.
        let is_majority = if self.needs_voters {
            members.len() > 1 && disks.is_voter_quorum(members)
        } else {
            members.len() > disks.0.len() / 2
        };
        is_self_contained && is_majority && (!self.needs_replicas || disks.is_replica_quorum(members))
    }
}

fn has_fault(index: Index, cluster: &Cluster<Node>) -> bool {
    let host = &cluster.entries[index.get()].host;
    let is_cut_off = |other: &Index| !cluster.untouched(index, *other) || !cluster.untouched(*other, index);

    host.status != Status::Running
        || host.disk.fails()
        || !host.writer.delay.is_zero()
        || !host.tick_delay_max.is_zero()
        || cluster.indices().filter(is_cut_off).count() > 1
}
