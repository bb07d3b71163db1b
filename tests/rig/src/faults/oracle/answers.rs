//! The last stage of the oracle: every owned shard must answer the requests of the members (check CH9).

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bruit_core::requests::ShardRequest;
use bruit_core::shards::View;
use bruit_core::{Command, Node, Notice};

use crate::base::Index;
use crate::kernel::{Cluster, Happening, Sim, Violation};

/// Each shard is asked by this many members, which differ from shard to shard.
const SENDERS_PER_SHARD: usize = 2;

/// A member, and the shard that it asks.
pub(super) type Probe = (Index, u16);

/// The probes that have got their response.
#[derive(Default)]
pub(super) struct Answered(pub(super) BTreeSet<Probe>);

impl Answered {
    pub(super) fn observe(&mut self, happening: &Happening<'_>) {
        if let Happening::Notice { node, notice: Notice::RequestEnded { result: Ok(response), .. } } =
            *happening
            && let Ok(shard) = response.as_slice().try_into()
        {
            self.0.insert((node, u16::from_le_bytes(shard)));
        }
    }
}

/// Returns the probes whose shard has an owner that its sender knows as a live member.
pub(super) fn probes(cluster: &Cluster<Node>, set: &str) -> BTreeSet<Probe> {
    let participant = |index| {
        let node = cluster.node(index)?;
        Some((index, node, node.shards(set)?))
    };
    let members: Vec<(Index, &Node, View<'_>)> = cluster.running().filter_map(participant).collect();

    let mut probes = BTreeSet::new();
    for (index, owner, view) in &members {
        let is_connected = |sender: &Node| sender.is_live(owner.id()) && owner.is_live(sender.id());
        let senders: Vec<Index> =
            members.iter().filter(|(_, node, _)| is_connected(node)).map(|(index, ..)| *index).collect();

        for (shard, _) in
            view.owned().filter(|(shard, _)| view.token(*shard, cluster.local_now(*index)).is_some())
        {
            let chosen = senders.iter().cycle().skip(shard.into()).take(SENDERS_PER_SHARD);
            probes.extend(chosen.map(|sender| (*sender, shard)));
        }
    }
    probes
}

/// Sends one request for each probe. Its payload is the number of its shard.
pub(super) fn send(
    sim: &mut Sim<Node>,
    set: &str,
    probes: &[Probe],
    within: Duration,
) -> Result<(), Violation> {
    let Some(view) = probes.first().and_then(|(sender, _)| sim.cluster().node(*sender)?.shards(set)) else {
        return Ok(());
    };

    let mut keys = BTreeMap::new();
    let mut candidates = (0_u32..).map(u32::to_le_bytes);
    while keys.len() < view.options().count.into()
        && let Some(key) = candidates.next()
    {
        keys.insert(view.shard_of(key), key);
    }

    probes.iter().try_for_each(|(sender, shard)| {
        let request = ShardRequest::new(set, keys[shard], shard.to_le_bytes()).within(within);
        sim.command(*sender, Command::Request(request))
    })
}
