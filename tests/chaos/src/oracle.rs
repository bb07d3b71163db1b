//! Checks a history of events against bruit's documented guarantees. It does no I/O and reads no clock.

mod broadcasts;
mod counter;
mod event;
mod ledger;
mod locks;
mod progress;
mod report;
mod shards;
#[cfg(test)]
mod tests;
mod world;

use std::time::Duration;

use self::broadcasts::Broadcasts;
use self::counter::Counter;
pub(crate) use self::event::{
    AgentId, Change, CounterValue, Event, Job, Launch, Links, Outcome, Scope, Table, Time, WriteKind,
};
use self::ledger::Ledger;
use self::locks::Locks;
use self::progress::{Progress, Task};
pub(crate) use self::report::{Check, Report};
use self::shards::Shards;
use self::world::World;

/// The agents with an index below this number are the voters.
pub(crate) const VOTERS: usize = 5;

/// The locks for which all agents contend.
pub(crate) const SHARED_LOCKS: [&str; 2] = ["shared-1", "shared-2"];

/// The number of shards that the workers share.
pub(crate) const SHARDS: u16 = 256;
/// The prefix of the lock name in a [`Job`] that represents work on a shard.
pub(crate) const SHARD_PREFIX: &str = "shard-";

/// The time limits that the oracle enforces. Each is a multiple of the documented time, so that a busy
/// machine causes no false alarms.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) lease: Duration,
    /// The time within which every operation must succeed, measured from the latest start or end of a fault.
    pub(crate) progress: Duration,
    /// How long a cluster must be free of faults to count as settled. One broken link is allowed. A settled
    /// cluster must not lose any lock or query response.
    pub(crate) settle: Duration,
    /// The time within which a running agent must persist a write that it has received.
    pub(crate) persist: Duration,
    /// The time within which a paused job must end after its host has resumed.
    pub(crate) resume: Duration,
}

impl Limits {
    pub(crate) fn new(lease: Duration) -> Self {
        // The shorter lease of `fast` speeds up neither the failure detector nor the healing of a partition.
        let unit = lease.max(Duration::from_secs(2));
        Self {
            lease,
            progress: unit * 15 + Duration::from_secs(10),
            settle: unit * 10,
            persist: Duration::from_secs(10),
            resume: lease + Duration::from_secs(3),
        }
    }

    pub(crate) fn default_ttl(&self) -> Duration {
        self.lease * 3
    }

    /// Returns the longest disk write time at which the cluster must still make progress. Half a lease
    /// duration must cover two round trips and one disk write, which may first wait for the write of another
    /// file.
    pub(crate) fn tolerated_write_time(&self) -> Duration {
        self.lease / 5
    }
}

#[derive(Debug)]
pub(crate) struct Oracle {
    world: World,
    locks: Locks,
    shards: Shards,
    broadcasts: Broadcasts,
    counter: Counter,
    progress: Progress,
    pub(crate) ledger: Ledger,
    pub(crate) report: Report,
}

impl Oracle {
    pub(crate) fn new(agents: usize, limits: Limits) -> Self {
        Self {
            world: World::new(agents, limits),
            locks: Locks::default(),
            shards: Shards::default(),
            broadcasts: Broadcasts::default(),
            counter: Counter::default(),
            progress: Progress::default(),
            ledger: Ledger::default(),
            report: Report::default(),
        }
    }

    /// Disables all checks except mutual exclusion of jobs. The agents in `without_jobs` are not expected to
    /// run jobs.
    pub(crate) fn check_only_exclusion(&mut self, without_jobs: &[AgentId]) {
        self.report.only = Some(Check::OverlappingJobs);
        self.progress.without_jobs = without_jobs.to_vec();
    }

    pub(crate) fn expect_no_increments(&mut self) {
        self.progress.without_increments = true;
    }

    /// Checks one event. Job events may be recorded late, but all other events must be recorded as they
    /// happen.
    pub(crate) fn record(&mut self, at: Time, event: Event) {
        let world = &self.world;
        let report = &mut self.report;

        match event {
            Event::Changed(change) => self.on_change(at, change),
            Event::JobStarted(job) if job.is_shard() => {
                self.shards.on_start(job.clone());
                self.locks.on_start(world, report, job);
            }
            Event::ShardEnded(job) => {
                self.locks.on_running(world, report, at, &job);
                self.shards.on_end(at, job);
            }
            Event::Launched(job, launch) => self.locks.on_launch(&job, launch),
            Event::JobRunning(job) => self.locks.on_running(world, report, at, &job),
            Event::StaleToken { job, recorded } => locks::on_stale_token(report, at, &job, recorded),
            Event::JobStarted(job) => {
                self.progress.succeeded(at, Task::Lock(job.agent, job.lock.clone()));
                self.locks.on_start(world, report, job);
            }
            Event::Overlap { job, holder } => self.locks.on_overlap(world, report, at, &job, holder.as_ref()),
            Event::LockLost { agent, lock } => locks::on_lost(world, report, at, agent, &lock),
            Event::WriteStarted { key, write, kind } => self.ledger.on_start(key, write, kind),
            Event::WriteConfirmed { agent, key, write, started } => {
                report.count("confirmed writes");
                self.progress.succeeded(at, Task::Write(agent));
                self.ledger.on_confirm(world, agent, key, write, started..at);
            }
            Event::Listed { agent, table, started } => {
                self.progress.succeeded(at, Task::Read(agent));
                self.ledger.on_list(world, report, agent, table, started..at);
            }
            Event::IncrementStarted(value) => self.counter.on_write_start(value),
            Event::IncrementEnded { agent, value, outcome } => {
                if outcome == Outcome::Acknowledged {
                    self.progress.succeeded(at, Task::Increment(agent));
                }
                self.counter.on_write_end(report, at, value, outcome);
            }
            Event::CounterRead { agent, value, started } => {
                self.counter.on_read(report, agent, value, started..at)
            }
            Event::WritesEnded => self.progress.end_writes(),
            Event::Healthy(agent) => self.progress.succeeded(at, Task::Health(agent)),
            Event::Listening(agent) => self.broadcasts.reset_receiver(agent),
            Event::Sent { sender, message } => {
                report.count("broadcasts");
                self.broadcasts.on_send(world, sender, message);
            }
            Event::Delivered { sender, receiver, message } => {
                self.progress.succeeded(at, Task::Broadcast { sender, receiver });
                self.broadcasts.on_delivery(world, report, at, sender, receiver, message);
            }
            Event::QueryEnded { requester, responders, started } => {
                self.progress.on_query(world, report, requester, &responders, started..at);
            }
        }
    }

    fn on_change(&mut self, at: Time, change: Change) {
        self.world.apply(at, &change);
        match change {
            Change::Killed(agent) => {
                self.ledger.forget_after(agent, self.world.durable_until(agent));
                self.broadcasts.on_stop(agent);
            }
            Change::Wiped(agent) => self.ledger.forget_after(agent, Time::ZERO),
            Change::Stopping(agent) => self.broadcasts.on_stop(agent),
            Change::Started(_)
            | Change::Stopped(_)
            | Change::Paused(..)
            | Change::Resumed(_)
            | Change::SlowDisks(_)
            | Change::FailedDisk(_)
            | Change::Candidates
            | Change::Demoted(_)
            | Change::Network(_) => {}
            Change::Stalled => self.report.count("machine stalls (they restart the time limits)"),
        }
    }

    /// Checks the time limits. Call it regularly while the load runs.
    pub(crate) fn check_deadlines(&mut self, now: Time) {
        self.progress.check(&self.world, &mut self.report, now);
        self.broadcasts.check(&self.world, &mut self.report, now);
        self.shards.check(&self.world, &mut self.report, now);
        for job in self.shards.live_jobs(&self.world) {
            self.locks.on_running(&self.world, &mut self.report, now, job);
        }
    }

    /// Returns whether every operation of the load has succeeded after the time `since`, and all broadcasts
    /// sent before that time have arrived.
    pub(crate) fn has_progressed(&self, since: Time) -> bool {
        self.progress.all_succeeded_since(&self.world, since) && self.broadcasts.all_delivered(since)
    }

    /// Returns whether all agents have reported identical KV contents after the time `since`.
    pub(crate) fn has_converged(&self, since: Time) -> bool {
        self.ledger.has_converged(&self.world, since)
    }

    /// Returns whether all shards are owned, and the workers' shares differ by at most one.
    pub(crate) fn are_shards_balanced(&self) -> bool {
        self.shards.are_balanced(&self.world)
    }

    /// Runs the final check of the shards, and returns the number of shards on each host.
    pub(crate) fn finish_shards(&mut self, now: Time) -> Vec<usize> {
        self.shards.finish(&self.world, &mut self.report, now);
        self.shards.shares(&self.world)
    }

    /// Checks the counter's final value, which is `None` if it could not be read. Returns a summary.
    pub(crate) fn finish_counter(&mut self, now: Time, number: Option<u64>) -> String {
        self.counter.finish(&mut self.report, now, number)
    }

    /// Runs the final checks. All faults and writes must have ended, and the agents must have had time to
    /// converge.
    pub(crate) fn finish(&mut self, now: Time) {
        self.ledger.finish(&mut self.report, now);
    }
}
