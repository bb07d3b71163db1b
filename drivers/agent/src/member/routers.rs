//! The shard sets that the agent has opened with the weight 0, to send its clients' requests.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use bruit::core::shards::ShardsState;
use bruit::core::{Node, Rejected};
use bruit::{Bruit, ShardSet, Shards};

/// The open sets, each with its number of shards.
#[derive(Debug, Default)]
pub(crate) struct Routers(Mutex<BTreeMap<String, (u16, Shards)>>);

/// Returns the number of shards that the live owners of a set use.
fn shard_count(node: &Node, set: &str) -> Option<u16> {
    let mut others = node.shard_participants(set);
    others.retain(|participant| participant.id != node.id() && participant.state.is_live());
    bruit::internal::metrics::gauges::shard_count_source(&others).map(|participant| participant.count)
}

impl Routers {
    /// Returns a set, or `None` if no other live member has opened it.
    pub(super) fn open(&self, bruit: &Bruit, set: &str) -> Result<Option<Shards>, Rejected> {
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_routing =
            |(_, shards): &&(u16, Shards)| !matches!(shards.state(), ShardsState::OtherCount { .. });
        if let Some((_, shards)) = open.get(set).filter(is_routing) {
            return Ok(Some(shards.clone()));
        }

        // The sets that have ended, or whose count has changed, make room.
        open.retain(|name, (count, _)| bruit.read(|node| shard_count(node, name)) == Some(*count));
        let Some(count) = bruit.read(|node| shard_count(node, set)) else { return Ok(None) };
        if !open.contains_key(set) {
            open.insert(set.to_owned(), (count, bruit.shards(ShardSet::new(set, count).weight(0))?));
        }
        Ok(open.get(set).map(|(_, shards)| shards.clone()))
    }
}
