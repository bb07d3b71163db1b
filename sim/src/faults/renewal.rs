//! The rolling replacement that ends a plan: as soon as all are ready, the next member leaves or crashes, and returns without its disk (rule
//! D15).

use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::{Node, Phase, Readiness, Version};

use crate::base::Index;
use crate::kernel::{Cluster, Memory, Op, Sim, Violation};

/// The longest time until all members are ready.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// The time that a member has for its leave, and that in which it has ended.
const LEAVE: Duration = Duration::from_secs(5);

/// Replaces all running members one after another, and compares the KV data before and after.
pub(super) fn replace_all(sim: &mut Sim<Node>) -> Result<(), Violation> {
    let members: Vec<Index> = members(sim.cluster()).map(|(index, _)| index).collect();
    let is_up = |(index, node): (Index, &Node)| {
        !matches!(node.readiness(sim.cluster().local_now(index)), Readiness::NotUp(_))
    };
    if members.len() < 2 || !self::members(sim.cluster()).all(is_up) {
        // Nobody replaces members while the quorum is missing.
        return Ok(());
    }
    let before = values(sim.cluster());
    for (place, node) in members.into_iter().enumerate() {
        until_all_are_ready(sim)?;
        // A member that leaves hands over its keys. A crash shows whether the others were ready.
        if place % 2 == 0 {
            sim.apply(Op::Leave { node, within: LEAVE })?;
            sim.run_until(LEAVE * 2, |cluster| {
                cluster.node(node).is_none_or(|it| matches!(it.phase(), Phase::Left | Phase::Ended))
            })?;
        }
        sim.apply(Op::Crash { node })?;
        sim.apply(Op::Restart { node, memory: Memory::Amnesia })?;
        // Some of its seeds may be permanently gone.
        let peer = self::members(sim.cluster()).map(|(index, _)| index).find(|index| *index != node);
        peer.map_or(Ok(()), |peer| sim.apply(Op::AddPeer { node, peer }))?;
    }
    until_all_are_ready(sim)?;
    let after = values(sim.cluster());
    let lost = before.iter().find(|(key, version)| after.get(*key).is_none_or(|after| after < *version));
    lost.map_or(Ok(()), |(key, version)| {
        let text = format!("{key} had a value at {version}, but lost it when all members were replaced");
        Err(Violation::new("CK5", sim.now(), text))
    })
}

fn members(cluster: &Cluster<Node>) -> impl Iterator<Item = (Index, &Node)> {
    // One that has just started is not ready, and counts.
    cluster.nodes().filter(|(_, node)| !matches!(node.phase(), Phase::Left | Phase::Ended))
}

fn until_all_are_ready(sim: &mut Sim<Node>) -> Result<(), Violation> {
    let is_ready = |cluster: &Cluster<Node>, (index, node): (Index, &Node)| {
        node.readiness(cluster.local_now(index)) == Readiness::Ready
    };
    let took =
        sim.run_until(READY_WITHIN, |cluster| members(cluster).all(|member| is_ready(cluster, member)))?;
    if took.is_some() {
        return Ok(());
    }
    let cluster = sim.cluster();
    let (node, inside) =
        members(cluster).find(|member| !is_ready(cluster, *member)).expect("one is not ready");
    let text = format!("still not ready after a minute: {:?}", inside.readiness(cluster.local_now(node)));
    Err(Violation { node: Some(node), ..Violation::new("CK5", sim.now(), text) })
}

/// The values that do not end, as the first member shows them.
fn values(cluster: &Cluster<Node>) -> BTreeMap<String, Version> {
    let first = members(cluster).map(|(_, node)| node).find(|node| node.kv().is_kept());
    let entries = first.into_iter().flat_map(|node| node.kv().list("").filter(|entry| entry.life.is_none()));
    entries.map(|entry| (entry.key.into_owned(), entry.version)).collect()
}
