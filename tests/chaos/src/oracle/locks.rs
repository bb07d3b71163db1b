//! Jobs of one lock never overlap, their tokens increase, and a settled cluster loses no lock.

use std::collections::BTreeMap;

use super::report::Excuse;
use super::world::World;
use super::{AgentId, Check, Job, Report, Time};

#[derive(Debug, Default)]
pub(super) struct Locks {
    /// For each lock, the job whose token the next job must exceed.
    latest: BTreeMap<String, Job>,
}

impl Locks {
    pub(super) fn on_start(&mut self, world: &World, report: &mut Report, job: Job) {
        report.count(if job.is_shard() { "shard starts" } else { "jobs" });
        if let Some(earlier) = self.latest.get(&job.lock).filter(|earlier| job.token <= earlier.token) {
            if job.token < earlier.token && world.was_paused(&job, job.started) {
                return report.excuse(Excuse::PausedJob);
            }
            // A job starts some time after its grant, so the wipe may precede the earlier job.
            let granted = earlier.started.saturating_sub(world.limits.lease * 3);
            if world.was_majority_wiped(&(granted..job.started)) {
                report.excuse(Excuse::MajorityWiped);
            } else {
                report.find(
                    job.started,
                    Check::TokenOrder,
                    format!("{}: {job} followed {earlier}", job.lock),
                );
            }
        }
        self.latest.insert(job.lock.clone(), job);
    }
}

pub(super) fn on_overlap(world: &World, report: &mut Report, at: Time, job: &Job, holder: Option<&Job>) {
    let is_fenced = |stale: &Job, valid: &Job| stale.token < valid.token && world.was_paused(stale, at);
    if holder.is_some_and(|holder| is_fenced(holder, job) || is_fenced(job, holder)) {
        return report.excuse(Excuse::PausedJob);
    }
    let holder = holder.map_or_else(|| "an unidentified job".to_owned(), Job::to_string);
    report.find(at, Check::OverlappingJobs, format!("{}: {job} ran concurrently with {holder}", job.lock));
}

pub(super) fn on_lost(world: &World, report: &mut Report, at: Time, agent: AgentId, lock: &str) {
    report.count("jobs stopped because their lock was lost");
    if world.is_settled(at) {
        report.find(at, Check::LockLost, format!("{agent} lost {lock}; {}", world.describe()));
    }
}
