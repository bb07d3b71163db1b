//! At the end, all shards are owned and the shares are equal. Overlaps and tokens are checked as for locks.

use std::collections::BTreeMap;

use super::world::World;
use super::{Check, Job, Report, SHARDS, Time};

#[derive(Debug, Default)]
pub(super) struct Shards {
    /// The work that has started and not logged its end, by shard and token. It includes that of killed workers.
    running: BTreeMap<(String, u64), Job>,
}

impl Shards {
    pub(super) fn on_start(&mut self, job: Job) {
        self.running.insert((job.lock.clone(), job.token), job);
    }

    pub(super) fn on_end(&mut self, job: Job) {
        self.running.remove(&(job.lock, job.token));
    }

    fn of_present_workers<'a>(&'a self, world: &'a World) -> impl Iterator<Item = &'a Job> {
        self.running.values().filter(|job| world.is_same_boot(job.agent, job.started))
    }

    /// Returns the number of shards on each host.
    pub(super) fn shares(&self, world: &World) -> Vec<usize> {
        world
            .agents()
            .map(|agent| self.of_present_workers(world).filter(|job| job.agent == agent).count())
            .collect()
    }

    fn unowned(&self, world: &World) -> usize {
        let mut owned: Vec<_> = self.of_present_workers(world).map(|job| &job.lock).collect();
        owned.dedup();
        usize::from(SHARDS) - owned.len()
    }

    pub(super) fn are_balanced(&self, world: &World) -> bool {
        let shares = self.shares(world);
        let fair = usize::from(SHARDS) / shares.len()..=usize::from(SHARDS).div_ceil(shares.len());
        self.unowned(world) == 0 && shares.iter().all(|share| fair.contains(share))
    }

    pub(super) fn finish(&self, world: &World, report: &mut Report, now: Time) {
        if !self.are_balanced(world) {
            let evidence =
                format!("{} shards have no owner; shares {:?}", self.unowned(world), self.shares(world));
            report.find(now, Check::ShardsUnbalanced, evidence);
        }
    }
}
