//! Jobs of one lock never overlap, their tokens increase, and a healthy holder keeps its lock.
//!
//! The only exception is a job that was paused until its grant expired. That job must exit soon after it
//! resumes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::report::Excuse;
use super::world::{Pause, World};
use super::{AgentId, Check, Job, Launch, Report, Time};

#[derive(Debug, Default)]
pub(super) struct Locks {
    /// The latest job of each lock. The lock's next job must have a higher fencing token.
    latest: BTreeMap<String, Job>,
    /// The launch of each job, keyed by lock and token.
    launches: BTreeMap<(String, u64), Launch>,
    /// The lock and token of each job whose violation was tolerated because the job was paused. These jobs
    /// must end soon after they resume.
    tolerated_jobs: BTreeSet<(String, u64)>,
}

impl Locks {
    pub(super) fn on_launch(&mut self, job: &Job, launch: Launch) {
        self.launches.insert(job.grant(), launch);
    }

    pub(super) fn on_start(&mut self, world: &World, report: &mut Report, job: Job) {
        report.count(if job.is_shard() { "shard starts" } else { "jobs" });

        if let Some(earlier) = self.latest.get(&job.lock).filter(|earlier| job.token <= earlier.token) {
            if self.has_expired_in_pause(world, &job, earlier, job.started) {
                return self.excuse(report, &job);
            }
            report.add_finding(
                job.started,
                Check::TokenOrder,
                format!("{}: {job} followed {earlier}", job.lock),
            );
        }
        self.latest.insert(job.lock.clone(), job);
    }

    pub(super) fn on_overlap(
        &mut self,
        world: &World,
        report: &mut Report,
        at: Time,
        job: &Job,
        holder: Option<&Job>,
    ) {
        if let Some(holder) = holder {
            let (stale, successor) = if holder.token < job.token { (holder, job) } else { (job, holder) };
            if self.has_expired_in_pause(world, stale, successor, at) {
                return self.excuse(report, stale);
            }
        }

        let holder = holder.map_or_else(|| "an unidentified job".to_owned(), Job::to_string);
        report.add_finding(
            at,
            Check::OverlappingJobs,
            format!("{}: {job} ran concurrently with {holder}", job.lock),
        );
    }

    /// Checks a job that is still running. If its lock expired during a pause, the job must stop soon after
    /// it resumes. Otherwise it is reported, once.
    pub(super) fn on_running(&mut self, world: &World, report: &mut Report, at: Time, job: &Job) {
        if !world.was_paused(job, at) && self.tolerated_jobs.remove(&job.grant()) {
            let evidence = format!("{}: {job} kept running after its pause, on an expired grant", job.lock);
            report.add_finding(at, Check::OverlappingJobs, evidence);
        }
    }

    fn excuse(&mut self, report: &mut Report, stale: &Job) {
        self.tolerated_jobs.insert(stale.grant());
        report.excuse(Excuse::PausedJob);
    }

    /// Returns whether the lock of the job `stale` may have expired while that job was paused. This would
    /// explain why it still runs at time `at`, after `successor` has started.
    fn has_expired_in_pause(&self, world: &World, stale: &Job, successor: &Job, at: Time) -> bool {
        let default = Launch { at: stale.started, ttl: world.limits.default_ttl() };
        let launch = self.launches.get(&stale.grant()).unwrap_or(&default);

        // The job must have been launched before the pause. Comparing with the end of the pause is enough,
        // because a paused host launches no jobs.
        let explains = |pause: &Pause| {
            launch.at < pause.period.end && successor.started >= earliest_takeover(pause, launch.ttl)
        };
        stale.token < successor.token && world.was_paused(stale, at) && world.pauses_of(stale).any(explains)
    }
}

/// Returns the earliest time at which the lock of a paused job may be granted again.
fn earliest_takeover(pause: &Pause, ttl: Duration) -> Time {
    if pause.was_stable {
        // At least one TTL remains, because the leader reserves a lock for 4/3 of its TTL and the last
        // renewal was recent.
        return pause.period.start + ttl;
    }

    // The host may have lost the lock before the pause. However, the job was still running, so its SIGKILL
    // was not yet due. The lock stays reserved for a sixth of the TTL (at most a second) after SIGKILL is
    // due. Count only half of that time, to allow for a busy machine.
    pause.period.start + (ttl / 6).min(Duration::from_secs(1)) / 2
}

/// Reports that a node considered a stale fencing token valid. A pause cannot explain this, because the
/// higher token was granted before the node was queried.
pub(super) fn on_stale_token(report: &mut Report, at: Time, job: &Job, recorded: u64) {
    let Job { lock, agent, token, .. } = job;
    let evidence =
        format!("{lock}: token {token} was still valid on {agent} after token {recorded} was used");
    report.add_finding(at, Check::StaleToken, evidence);
}

pub(super) fn on_lost(world: &World, report: &mut Report, at: Time, agent: AgentId, lock: &str) {
    report.count("lost locks and shards");
    if world.is_stable(agent, at) {
        report.add_finding(at, Check::LockLost, format!("{agent} lost {lock}; {}", world.describe()));
    }
}
