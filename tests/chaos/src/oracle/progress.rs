//! Time limits: every task that the present faults permit must succeed regularly.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::world::World;
use super::{AgentId, Check, Report, SHARED_LOCKS, Time};

/// An operation that the load repeats.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Lock(AgentId, String),
    Write(AgentId),
    Increment(AgentId),
    Read(AgentId),
    Health(AgentId),
    Broadcast { sender: AgentId, receiver: AgentId },
    Query { requester: AgentId, responder: AgentId },
}

impl Task {
    fn failure(&self) -> (Check, String) {
        match self {
            Self::Lock(agent, lock) => (Check::LockProgress, format!("{agent} was not granted {lock}")),
            Self::Write(agent) => (Check::AgentUnavailable, format!("{agent} confirmed no write")),
            Self::Increment(agent) => {
                (Check::RegisterProgress, format!("{agent} did not increment the counter"))
            }
            Self::Read(agent) => (Check::AgentUnavailable, format!("{agent} did not list the KV store")),
            Self::Health(agent) => (Check::AgentUnavailable, format!("{agent} was not healthy")),
            Self::Broadcast { sender, receiver } => {
                (Check::BroadcastNotDelivered, format!("{receiver} delivered no broadcast from {sender}"))
            }
            Self::Query { requester, responder } => {
                (Check::QueryUnanswered, format!("{requester} got no query response from {responder}"))
            }
        }
    }
}

/// Returns the tasks that must make progress under the present faults.
pub(super) fn required(world: &World, without_jobs: &[AgentId]) -> Vec<Task> {
    let mut tasks = Vec::new();
    for agent in world.agents().filter(|&agent| world.has_quorum(agent)) {
        if !without_jobs.contains(&agent) {
            tasks.extend(SHARED_LOCKS.map(|lock| Task::Lock(agent, lock.to_owned())));
        }
        tasks.extend([Task::Increment(agent), Task::Read(agent)]);

        // An agent confirms a KV write only once it is stored.
        if world.failed_disk != Some(agent) {
            tasks.extend([Task::Write(agent), Task::Health(agent)]);
        }
    }

    for (from, to) in world.pairs().filter(|&(from, to)| from != to && world.are_connected(from, to)) {
        tasks.push(Task::Broadcast { sender: from, receiver: to });
        tasks.push(Task::Query { requester: from, responder: to });
    }
    tasks
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// For each task, the time at which it last succeeded or was last reported as overdue.
    last: BTreeMap<Task, Time>,
    writes_ended: bool,
    pub(super) without_increments: bool,
    /// The agents that run no jobs.
    pub(super) without_jobs: Vec<AgentId>,
}

impl Progress {
    pub(super) fn succeeded(&mut self, at: Time, task: Task) {
        self.last.insert(task, at);
    }

    pub(super) fn end_writes(&mut self) {
        self.writes_ended = true;
        self.without_increments = true;
    }

    /// Returns the required tasks that the load still attempts.
    fn expected(&self, world: &World) -> Vec<Task> {
        let mut tasks = required(world, &self.without_jobs);
        tasks.retain(|task| !(self.writes_ended && matches!(task, Task::Write(_))));
        tasks.retain(|task| !(self.without_increments && matches!(task, Task::Increment(_))));
        tasks
    }

    pub(super) fn check(&mut self, world: &World, report: &mut Report, now: Time) {
        for task in self.expected(world) {
            let (check, failure) = task.failure();
            let last = self.last.entry(task).or_default();
            if world.is_overdue(*last, now) {
                report.add_finding(
                    now,
                    check,
                    format!("{failure} since {:.2}s; {}", last.as_secs_f64(), world.describe()),
                );
                *last = now;
            }
        }
    }

    pub(super) fn all_succeeded_since(&self, world: &World, since: Time) -> bool {
        self.expected(world).iter().all(|task| self.last.get(task).is_some_and(|&last| last > since))
    }

    /// Records the responses to a query. In a settled cluster, every agent must respond to every query.
    pub(super) fn on_query(
        &mut self,
        world: &World,
        report: &mut Report,
        requester: AgentId,
        responders: &BTreeSet<AgentId>,
        period: Range<Time>,
    ) {
        report.count("queries");
        for &responder in responders {
            self.succeeded(period.end, Task::Query { requester, responder });
        }

        if !world.is_settled(period.start) {
            return;
        }
        report.count("queries that required every response");
        for silent in world.agents().filter(|agent| *agent != requester && !responders.contains(agent)) {
            let evidence =
                format!("{silent} did not respond to a query from {requester}; {}", world.describe());
            report.add_finding(period.end, Check::QueryUnanswered, evidence);
        }
    }
}
