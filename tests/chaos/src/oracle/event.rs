//! The events of a history: what the test did to the agents, and what it observed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// The time since the start of the test.
pub(crate) type Time = Duration;

/// The content of an agent's KV store: for each key, the number of the write that set its value.
pub(crate) type Table = BTreeMap<u64, u64>;

/// An agent's index. It is displayed as the agent's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AgentId(pub(crate) usize);

impl fmt::Display for AgentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a{}", self.0)
    }
}

/// The processes that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The agent and its worker.
    Agent,
    /// The agent, its worker, its `bruit lock` clients and their jobs.
    Host,
}

/// The state of the network. The default has no fault.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Links {
    /// The pairs of sender and receiver between which all packets are dropped.
    pub(crate) blocked: BTreeSet<(AgentId, AgentId)>,
    pub(crate) loss_percent: u8,
    /// The host that loses most of the packets that it sends.
    pub(crate) bad_link: Option<AgentId>,
    /// The hosts whose link has a low rate in both directions.
    pub(crate) rate_limited_hosts: BTreeSet<AgentId>,
}

/// One run of a command under a lock, or one period in which a worker owns a shard.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) lock: String,
    pub(crate) agent: AgentId,
    pub(crate) token: u64,
    pub(crate) started: Time,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Launch {
    /// A time just before the lock was last verified on behalf of the job. The job itself can start much
    /// later if its host is paused in between.
    pub(crate) at: Time,
    pub(crate) ttl: Duration,
}

impl Job {
    pub(super) fn grant(&self) -> (String, u64) {
        (self.lock.clone(), self.token)
    }

    pub(super) fn is_shard(&self) -> bool {
        self.lock.starts_with(super::SHARD_PREFIX)
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the job on {} (token {}, started at {:.2?})", self.agent, self.token, self.started)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    Put,
    Delete,
}

/// A value of the counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CounterValue {
    pub(crate) number: u64,
    /// The unique id of the write that stores this value.
    pub(crate) write: u64,
}

impl fmt::Display for CounterValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "number {} (write {})", self.number, self.write)
    }
}

/// The outcome of a write to the counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Acknowledged,
    /// The write may have taken effect.
    Unknown,
    Fenced,
    /// The write was refused for a reason other than its fence.
    Refused,
}

/// The start or end of a fault.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Started(AgentId),
    /// The agent is about to receive SIGTERM.
    Stopping(AgentId),
    /// The agent has exited gracefully.
    Stopped(AgentId),
    /// The agent has died.
    Killed(AgentId),
    Wiped(AgentId),
    Paused(AgentId, Scope),
    Resumed(AgentId),
    Network(Links),
    /// How long one write takes on the slowest disk. `Duration::MAX` is a full disk, and zero ends the fault.
    SlowDisks(Duration),
    /// The one agent whose disk stays full or hung. `None` ends the fault.
    FailedDisk(Option<AgentId>),
    /// Voters are about to resign, or to stand for election again.
    Candidates,
    /// The voter that the test is temporarily making a non-voter. `None` once all agents list it as a voter
    /// again.
    Demoted(Option<AgentId>),
    /// The test process was not scheduled for a while, so the agents probably stalled too.
    Stalled,
}

/// An observation that the oracle checks. In all variants, `started` is the time just before the request was
/// sent.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    Changed(Change),
    /// A job is about to start. Carries the TTL of its lock, and the time at which the lock was verified.
    Launched(Job, Launch),
    JobStarted(Job),
    /// A job still runs.
    JobRunning(Job),
    /// A worker's node considered its fencing token valid, although the job log already contained the higher
    /// token `recorded`.
    StaleToken {
        job: Job,
        recorded: u64,
    },
    /// A worker has stopped its work on a shard.
    ShardEnded(Job),
    /// `job` could not take the `flock` of its lock, because another job held it.
    Overlap {
        job: Job,
        holder: Option<Job>,
    },
    /// `bruit lock` stopped a job because the lock was lost, or a worker lost a shard.
    LockLost {
        agent: AgentId,
        lock: String,
    },
    WriteStarted {
        key: u64,
        write: u64,
        kind: WriteKind,
    },
    WriteConfirmed {
        agent: AgentId,
        key: u64,
        write: u64,
        started: Time,
    },
    /// The load starts no more writes.
    WritesEnded,
    Listed {
        agent: AgentId,
        table: Table,
        started: Time,
    },
    IncrementStarted(CounterValue),
    IncrementEnded {
        agent: AgentId,
        value: CounterValue,
        outcome: Outcome,
    },
    CounterRead {
        agent: AgentId,
        value: Option<CounterValue>,
        started: Time,
    },
    Healthy(AgentId),
    /// The test has subscribed to the agent's broadcasts, and may have missed earlier ones.
    Listening(AgentId),
    /// A broadcast was sent. `message` is a timestamp taken just before sending, which identifies the
    /// broadcast among those of `sender`.
    Sent {
        sender: AgentId,
        message: Time,
    },
    Delivered {
        sender: AgentId,
        receiver: AgentId,
        message: Time,
    },
    QueryEnded {
        requester: AgentId,
        responders: BTreeSet<AgentId>,
        started: Time,
    },
}
