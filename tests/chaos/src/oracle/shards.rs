//! No shard stays without an owner, and at the end the shares are equal.
//! Overlaps and tokens are checked as for locks.

use std::collections::{BTreeMap, BTreeSet};

use super::world::World;
use super::{Check, Job, Report, SHARDS, Time};

#[derive(Debug, Default)]
pub(super) struct Shards {
    /// The jobs that have started and not logged their end, keyed by shard and token. Includes jobs of killed
    /// workers.
    running: BTreeMap<(String, u64), Job>,
    /// When the work on each shard last ended. The time is reset when the shard is reported as unowned for
    /// too long. A shard that never had an owner has no entry.
    idle_since: BTreeMap<String, Time>,
}

impl Shards {
    pub(super) fn on_start(&mut self, job: Job) {
        self.idle_since.entry(job.lock.clone()).or_default();
        self.running.insert(job.grant(), job);
    }

    pub(super) fn on_end(&mut self, at: Time, job: Job) {
        self.running.remove(&job.grant());
        self.idle_since.insert(job.lock, at);
    }

    /// Reports the shards that have had no owner for longer than the time limit, although the cluster has
    /// settled.
    pub(super) fn check(&mut self, world: &World, report: &mut Report, now: Time) {
        if !world.is_settled(now) {
            return;
        }

        let owned: BTreeSet<_> = self.live_jobs(world).map(|job| job.lock.clone()).collect();
        for (shard, since) in &mut self.idle_since {
            if !owned.contains(shard) && world.is_overdue(*since, now) {
                report.add_finding(
                    now,
                    Check::LockProgress,
                    format!("{shard} has no owner; {}", world.describe()),
                );
                *since = now;
            }
        }
    }

    pub(super) fn live_jobs<'a>(&'a self, world: &'a World) -> impl Iterator<Item = &'a Job> {
        self.running.values().filter(|job| world.is_same_boot(job.agent, job.started))
    }

    /// Returns the number of shards on each host.
    pub(super) fn shares(&self, world: &World) -> Vec<usize> {
        world.agents().map(|agent| self.live_jobs(world).filter(|job| job.agent == agent).count()).collect()
    }

    fn unowned(&self, world: &World) -> usize {
        let mut owned: Vec<_> = self.live_jobs(world).map(|job| &job.lock).collect();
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
            report.add_finding(now, Check::ShardsUnbalanced, evidence);
        }
    }
}
