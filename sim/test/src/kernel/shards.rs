//! Simulates the application that uses the shard sets of a plan or scenario.

use core::time::Duration;

use bruit_core::Command;
use bruit_core::shards::{ShardChange, ShardSet};

use super::{Op, Sim, Violation};
use crate::base::{Index, mix};
use crate::process::Process;

/// The maximum time that the application takes to release a shard on request.
const RELEASE_DELAY_MAX: Duration = Duration::from_millis(100);

impl<P: Process> Sim<P> {
    pub(super) fn open_shards(&mut self, set: ShardSet) -> Result<(), Violation> {
        self.shard_sets.retain(|other| other.name != set.name);
        self.shard_sets.push(set.clone());
        (0..self.cluster.len())
            .try_for_each(|index| self.command(Index::new(index), Command::OpenShards(set.clone())))
    }

    pub(super) fn set_shard_weight(&mut self, index: Index, weight: u16) -> Result<(), Violation> {
        let mut sets = self.shard_sets.clone().into_iter();
        sets.try_for_each(|set| self.command(index, Command::OpenShards(set.weight(weight))))
    }

    /// Schedules the simulated application's release of each shard that the node has just asked back or
    /// reported as lost.
    pub(super) fn schedule_shard_releases(&mut self, node: Index) {
        for (set, shard, change) in core::mem::take(&mut self.engine.shard_changes) {
            let options = self.shard_sets.iter().find(|options| options.name == set);
            let Some((options, member)) = options.zip(self.cluster.node(node)) else { continue };

            let ttl = options.ttl.unwrap_or_else(|| member.config().election.lock_ttl());
            let (token, delay_max) = match change {
                ShardChange::Release { token } => (token, RELEASE_DELAY_MAX),
                ShardChange::Lost { token } => (token, member.locks().granted_ttl(ttl) / 4),
                ShardChange::Gained { .. } | _ => continue,
            };

            let thousandths = u32::try_from(mix(self.seed, token) % 1_000).expect("the value is below 1,000");
            let command = Command::ReleaseShard { set, shard, token };
            self.schedule(self.cluster.now + delay_max / 1_000 * thousandths, Op::Command { node, command });
        }
    }
}
