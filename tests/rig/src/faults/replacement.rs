//! A rolling replacement at the end of a plan. Whenever all members are ready, the next one leaves or
//! crashes, and restarts with an empty disk (rule D15).

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::{Node, Phase, Readiness, Version};

use super::Plan;
use crate::base::{FLAG_PERIODS, Index};
use crate::kernel::{Cluster, Memory, Op, Sim, Violation};

/// The time limit for all members to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for a graceful leave.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Replaces all running members one after another, and compares the KV data before and after.
pub(super) fn replace_all(sim: &mut Sim<Node>, plan: &Plan) -> Result<(), Violation> {
    let members: Vec<Index> = members(sim.cluster()).map(|(index, _)| index).collect();
    let is_up = |(index, node): (Index, &Node)| {
        !matches!(node.readiness(sim.cluster().local_now(index)), Readiness::NotUp(_))
    };
    if members.len() < 2 || !self::members(sim.cluster()).all(is_up) {
        // Skip the replacement, as an operator would while the cluster has no quorum.
        return Ok(());
    }

    if self::members(sim.cluster()).any(|(_, node)| !can_confirm_wiped_voter(node, sim.cluster())) {
        return Ok(());
    }

    // The other members may have no KV store. No replacement can keep the only replica.
    if self::members(sim.cluster()).filter(|(_, node)| node.kv().is_kept()).count() == 1 {
        return Ok(());
    }

    // The plan's faults may have left a member with a bad link, which outlasts the time limit for readiness.
    // Check CM2 verifies that a fault explains it.
    let has_only_good_links =
        |cluster: &Cluster<Node>| self::members(cluster).all(|(_, node)| node.bad_link().is_none());
    sim.run_until(plan.config().membership.probe_interval * FLAG_PERIODS, has_only_good_links)?;

    let before = kv_versions(sim.cluster());
    for (position, node) in members.into_iter().enumerate() {
        wait_until_ready(sim)?;

        // Alternate between leaves and crashes. A leaving member hands over its keys, whereas a crash tests
        // whether the remaining members already have them.
        if position % 2 == 0 {
            sim.apply(Op::Leave { node, within: LEAVE_TIMEOUT })?;
            sim.run_until(LEAVE_TIMEOUT * 2, |cluster| {
                cluster.node(node).is_none_or(|member| matches!(member.phase(), Phase::Left | Phase::Ended))
            })?;
        }
        sim.apply(Op::Crash { node })?;
        sim.apply(Op::Restart { node, memory: Memory::Amnesia })?;

        // Add a running peer, because some of the member's seeds may be permanently gone.
        let peer = self::members(sim.cluster()).map(|(index, _)| index).find(|index| *index != node);
        peer.map_or(Ok(()), |peer| sim.apply(Op::AddPeer { node, peer }))?;
    }

    wait_until_ready(sim)?;
    let after = kv_versions(sim.cluster());
    let lost = before.iter().find(|(key, version)| after.get(*key).is_none_or(|after| after < *version));
    lost.map_or(Ok(()), |(key, version)| {
        let text = format!("{key} had a value at {version}, but lost it when all members were replaced");
        Err(Violation::new("CK5", sim.now(), text))
    })
}

fn members(cluster: &Cluster<Node>) -> impl Iterator<Item = (Index, &Node)> {
    // Include members that are still starting, so that the caller waits for them.
    cluster.nodes().filter(|(_, node)| !matches!(node.phase(), Phase::Left | Phase::Ended))
}

/// Returns whether a wiped voter can return without a forced roster (rule E33).
fn can_confirm_wiped_voter(node: &Node, cluster: &Cluster<Node>) -> bool {
    let running = members(cluster).filter(|(_, other)| node.quorum().votes(other.id())).count();
    let listed = node.quorum().nodes().filter(|listed| node.quorum().votes(listed.id)).count();
    let has_leases = node.quorum().roster().is_some_and(|roster| roster.leased);
    !has_leases || running > listed / 2 + 1
}

/// Returns whether the registers can admit a wiped voter. That may take all voters, and takes a leader.
fn can_admit_replicas(node: &Node, cluster: &Cluster<Node>) -> bool {
    let voters = || members(cluster).filter(|(_, other)| node.quorum().votes(other.id()));
    let mut listed = node.quorum().roster().into_iter().flat_map(|roster| roster.nodes.keys());

    listed.all(|id| !node.quorum().votes(*id) || voters().any(|(_, voter)| voter.id() == *id))
        && voters().any(|(_, voter)| voter.election().is_candidate())
}

fn wait_until_ready(sim: &mut Sim<Node>) -> Result<(), Violation> {
    let is_ready = |cluster: &Cluster<Node>, (index, node): (Index, &Node)| {
        let readiness = node.readiness(cluster.local_now(index));
        readiness == Readiness::Ready
            || readiness == Readiness::NotAdmitted && !can_admit_replicas(node, cluster)
    };
    let are_all_ready = |cluster: &Cluster<Node>| members(cluster).all(|member| is_ready(cluster, member));
    if sim.run_until(READY_TIMEOUT, are_all_ready)?.is_some() {
        return Ok(());
    }

    // Readiness does not protect the registers of a sole voter, so they may need a recovery.
    let has_sole_voter = |node: &Node| node.quorum().nodes().filter(|listed| listed.seat.voter).count() == 1;
    if members(sim.cluster()).any(|(_, node)| has_sole_voter(node)) {
        sim.apply(Op::RecoverRegisters { force: true })?;
        if sim.run_until(READY_TIMEOUT, are_all_ready)?.is_some() {
            return Ok(());
        }
    }

    let cluster = sim.cluster();
    let (index, node) =
        members(cluster).find(|member| !is_ready(cluster, *member)).expect("some member is not ready");
    let text = format!("still not ready after a minute: {:?}", node.readiness(cluster.local_now(index)));
    Err(Violation { node: Some(index), ..Violation::new("CK5", sim.now(), text) })
}

/// Returns the versions of the keys without a TTL, from the first member that has a KV replica.
fn kv_versions(cluster: &Cluster<Node>) -> BTreeMap<String, Version> {
    let first = members(cluster).map(|(_, node)| node).find(|node| node.kv().is_kept());
    let entries = first.into_iter().flat_map(|node| node.kv().list("").filter(|entry| entry.life.is_none()));
    entries.map(|entry| (entry.key.into_owned(), entry.version)).collect()
}
