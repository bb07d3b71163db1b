//! Records the holders of locks and shards over time.

use core::time::Duration;
use std::collections::VecDeque;

use bruit_core::locks::LockState;
use bruit_core::shards::ShardChange;
use bruit_core::sorted::SortedMap;
use bruit_core::{Notice, Time};
use serde::Serialize;

use super::columns::{json_len, micros};
use crate::base::Index;
use crate::kernel::{Cluster, Happening};
use crate::process::Process;

/// The maximum number of bytes that lock and shard grants may take in the HTML report. More than
/// `ENDED_HOLDS_MAX` past grants would not fit.
const PAGE_BYTES_MAX: usize = 600_000;
const ENDED_HOLDS_MAX: usize = 20_000;
/// The maximum number of held locks and shards for which the holders are polled after every input.
const EAGER_POLL_RESOURCES_MAX: usize = 64;
/// Each held lock or shard beyond [`EAGER_POLL_RESOURCES_MAX`] lengthens the polling interval by this much.
/// This bounds the polling work per simulated second.
const INTERVAL_PER_RESOURCE: Duration = Duration::from_micros(50);

/// A lock, or one shard of a set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Resource {
    pub(super) name: String,
    pub(super) shard: Option<u16>,
}

/// One grant of a resource to a process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    pub(super) node: Index,
    pub(super) token: u64,
    pub(super) from: Time,
}

/// The current lock and shard grants, and the most recent grants that have ended.
#[derive(Debug, Default)]
pub(super) struct Holders {
    /// The current holders of each resource. There are several if mutual exclusion is violated, which the
    /// report must show.
    current: SortedMap<Resource, Vec<Hold>>,
    pub(super) ended: VecDeque<(Resource, Hold, Time)>,
    grants: usize,
    shard_counts: SortedMap<String, u16>,
    next_poll: Time,
}

/// The lock and shard grants, in the format of the page's script.
#[derive(Serialize)]
pub(super) struct HoldersData {
    groups: Vec<GroupData>,
    /// The number of grants that did not fit in the page.
    omitted: usize,
}

/// A lock or a shard set.
#[derive(Serialize)]
struct GroupData {
    name: String,
    /// The number of shards, or `None` for a lock.
    shards: Option<u16>,
    /// The shard, member, token, start time and end time of each grant. The token is a string, because
    /// JavaScript would round a number.
    holds: Vec<(u16, u32, String, u64, Option<u64>)>,
}

impl Resource {
    /// Returns the token with which a process holds this resource now, by its own clock.
    fn token<P: Process>(&self, index: Index, cluster: &Cluster<P>) -> Option<u64> {
        let node = cluster.node(index)?;
        let now = cluster.local_now(index);
        match self.shard {
            Some(shard) => node.shards(&self.name)?.final_token(shard, now),
            None => node.locks().token(&self.name, now),
        }
    }
}

impl Holders {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few events start or end a hold")]
    pub(super) fn observe<P: Process>(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) {
        let from = cluster.now();
        match *happening {
            Happening::Notice { node, notice: Notice::Lock { name, state: LockState::Held { token } } } => {
                let lock = Resource { name: name.to_string(), shard: None };
                self.begin(lock, Hold { node, token: *token, from }, cluster);
            }
            Happening::Notice {
                node,
                notice: Notice::Shard { set, shard, change: ShardChange::Gained { token } },
            } => {
                let view = cluster.node(node).and_then(|node| node.shards(set));
                let count = self.shard_counts.entry(set.to_string()).or_default();
                *count = view.map_or(0, |view| view.options().count).max(shard + 1).max(*count);

                let shard = Resource { name: set.to_string(), shard: Some(*shard) };
                self.begin(shard, Hold { node, token: *token, from }, cluster);
            }
            // Poll to find the grants that have ended. The node emits no notice when a grant is released, or
            // when it expires while the holder is paused.
            Happening::Handled { .. } if from >= self.next_poll => self.poll(cluster),
            Happening::Crashed { .. } => self.poll(cluster),
            _ => {}
        }
    }

    fn begin<P: Process>(&mut self, resource: Resource, hold: Hold, cluster: &Cluster<P>) {
        // Poll the previous holder first. Otherwise, the polling delay could make the two grants appear to
        // overlap.
        let mut holds = self.current.remove(&resource).unwrap_or_default();
        self.end_invalid(&resource, &mut holds, cluster);

        holds.push(hold);
        self.current.insert(resource, holds);
        self.grants += 1;
    }

    fn poll<P: Process>(&mut self, cluster: &Cluster<P>) {
        let mut current = core::mem::take(&mut self.current);
        current.retain(|resource, holds| {
            self.end_invalid(resource, holds, cluster);
            !holds.is_empty()
        });
        self.current = current;

        let excess =
            u32::try_from(self.current.len().saturating_sub(EAGER_POLL_RESOURCES_MAX)).unwrap_or(u32::MAX);
        self.next_poll = cluster.now() + INTERVAL_PER_RESOURCE * excess;
    }

    /// Records the end of each grant whose token is no longer valid.
    fn end_invalid<P: Process>(&mut self, resource: &Resource, holds: &mut Vec<Hold>, cluster: &Cluster<P>) {
        for hold in holds.extract_if(.., |hold| resource.token(hold.node, cluster) != Some(hold.token)) {
            if self.ended.len() == ENDED_HOLDS_MAX {
                self.ended.pop_front();
            }
            self.ended.push_back((resource.clone(), hold, cluster.now()));
        }
    }

    /// Returns as many grants as fit in the page. The latest are kept, because a failure occurs at the end of
    /// a run.
    pub(super) fn data(&self) -> HoldersData {
        let current = self
            .current
            .iter()
            .flat_map(|(resource, holds)| holds.iter().map(move |hold| (resource, hold, None)));
        let ended =
            self.ended.iter().rev().map(|(resource, hold, until)| (resource, hold, Some(micros(*until))));

        let mut groups = SortedMap::new();
        let mut used = 0;
        let mut shown = 0;
        for (resource, hold, until) in current.chain(ended) {
            let group = groups.entry((resource.shard.is_some(), &resource.name)).or_insert_with(|| {
                let group = self.empty_group(resource);
                used += json_len(&group.name) + r#"{"name":"shards":null,"holds":[]},"#.len();
                group
            });

            let entry =
                (resource.shard.unwrap_or(0), hold.node.0, hold.token.to_string(), micros(hold.from), until);
            used += serde_json::to_string(&entry).expect("a tuple can be serialized").len() + 1;
            group.holds.push(entry);
            shown += 1;
            if used > PAGE_BYTES_MAX {
                break;
            }
        }

        HoldersData { groups: groups.into_values().collect(), omitted: self.grants.saturating_sub(shown) }
    }

    fn empty_group(&self, resource: &Resource) -> GroupData {
        // Escape control characters, which would be invisible or reverse the text around the name.
        let name = resource.name.escape_debug().to_string();
        let shards = resource.shard.and(self.shard_counts.get(&resource.name).copied());
        GroupData { name, shards, holds: Vec::new() }
    }
}
