//! Describes the final state of a failed run, where that state often is the cause.

use bruit_core::ElectionMode;
use bruit_core::sorted::SortedMap;
use bruit_core::text::quoted;

use crate::base::Index;
use crate::kernel::Cluster;
use crate::process::Untyped;
use crate::timeline::Line;

/// The maximum number of shards that the description of a set lists.
const SHARDS_LISTED_MAX: usize = 32;

/// Explains a cluster that uses leases, but has never had voters.
pub(super) fn missing_voters(cluster: &Cluster<Untyped>) -> Option<String> {
    let uses_leases = cluster.config()?.election.mode == ElectionMode::Lease;
    let has_roster = cluster.nodes().any(|(_, node)| node.quorum().roster().is_some());

    (uses_leases && !has_roster).then(|| {
        "the cluster has no voters, so it grants no locks or shards. All named voters must run, \
         and the simulated hosts are n1, n2 and so on: name those as the voters, or use `Builder::from_env`"
            .to_owned()
    })
}

/// Returns a line for each open shard set, with the owner of each shard.
pub(super) fn shard_owners(cluster: &Cluster<Untyped>) -> Vec<Line> {
    let mut sets: SortedMap<&str, Vec<Option<Index>>> = SortedMap::new();
    for (index, node) in cluster.nodes() {
        for set in node.open_shards() {
            let owners = sets.entry(&set.options().name).or_default();
            owners.resize(owners.len().max(set.options().count.into()), None);

            let now = cluster.local_now(index);
            for (shard, _) in set.owned().filter(|(shard, _)| set.final_token(*shard, now).is_some()) {
                owners[usize::from(shard)] = Some(index);
            }
        }
    }

    let line = |(name, owners): (&str, Vec<Option<Index>>)| {
        let text = format!("the owners of the shards of {} are: {}", quoted(name), list_owners(&owners));
        Line { at: cluster.now(), node: None, kind: "view", text }
    };
    sets.into_iter().map(line).collect()
}

fn list_owners(owners: &[Option<Index>]) -> String {
    let describe = |(shard, owner): (usize, &Option<Index>)| match owner {
        Some(owner) => format!("{shard}={owner}"),
        None => format!("{shard}=nobody"),
    };

    // In a large set, the shards without an owner matter most.
    let is_listed =
        |(_, owner): &(usize, &Option<Index>)| owners.len() <= SHARDS_LISTED_MAX || owner.is_none();
    let mut listed: Vec<_> =
        owners.iter().enumerate().filter(is_listed).take(SHARDS_LISTED_MAX).map(describe).collect();
    if listed.len() < owners.len() {
        listed.push(format!("({} of {} have one)", owners.iter().flatten().count(), owners.len()));
    }
    listed.join(" ")
}
