//! The parts of the kernel that do not depend on the process type: the event queue, the trace hash, pending
//! writes and the outputs of the current input.

use core::net::SocketAddr;
use core::ops::Range;
use core::time::Duration;

use bruit_core::registers::RegisterRequest;
use bruit_core::requests::{RequestId, TakenRequest};
use bruit_core::{Answer, MessageId, NodeId, Notice, Outbox, Rejected, Slot, SlotWrite, Time};

use super::files::FileWrite;
use super::host::Host;
use super::queue::{Due, Queue};
use super::register_clients::RegisterClients;
use super::resources::Resources;
use crate::base::{Index, TraceHash, mix};
use crate::network::{Fate, Filter, Port};

/// The simulator state that can change while a process handles an input. The host and the network are stored
/// separately.
#[derive(Clone, Debug)]
pub(crate) struct Engine {
    pub(crate) queue: Queue,
    pub(crate) hash: TraceHash,
    pub(crate) tie_breaker_seed: u64,
    /// Events that nodes have handled so far.
    pub(crate) events: u64,
    pub(crate) writes: Writes,
    /// The application's file writes, by number. An entry is `None` once the write is durable.
    pub(crate) file_writes: Vec<Option<FileWrite>>,
    /// The time until a write becomes durable.
    pub(crate) disk_delay: Duration,
    pub(crate) resources: Resources,
    pub(crate) outputs: Outputs,
    /// The sampling interval of the determinism check: every nth event is handled by both the node and a
    /// clone. 0 disables the check.
    pub(crate) determinism_check_interval: u64,
    /// Whether a node and its clone have handled the same event differently, which fails the determinism
    /// check (CS6).
    pub(crate) found_nondeterminism: bool,
    pub(crate) filter: Option<Filter>,
    /// The process that is handling an input. It remains set if that process panics.
    pub(crate) current: Option<Index>,
    /// The number of outputs of the input that a panic has interrupted.
    pub(crate) interrupted_outputs: u64,
    /// Whether the node accepted the command of the current input.
    pub(crate) accepted: bool,
    /// The id of the request that the last command has started.
    pub(crate) started_request: Option<RequestId>,
    /// The requests of each process's latest [`Op::ShardRequest`](crate::Op::ShardRequest).
    pub(crate) latest_requests: Vec<(Index, RequestId)>,
    /// Whether the last event that [`Io::drive`](crate::Io::drive) has passed to a node was a tick.
    pub(crate) has_node_ticked: bool,
    /// The mistakes of applications that do not fail a run.
    pub(crate) app_warnings: bruit_core::sorted::SortedSet<String>,
    /// Whether the latest administrative result has approved a stop.
    pub(crate) is_stop_approved: bool,
    /// The members for which the node requested admission during the current input.
    pub(crate) admission_requests: Vec<NodeId>,
    /// The changes to the key file that the node requested during the current input.
    pub(crate) key_changes: Vec<bruit_core::KeyChange>,
    /// The shard changes that the node reported during the current input.
    pub(crate) shard_changes: Vec<(String, u16, bruit_core::shards::ShardChange)>,
    /// The queries that the node delivered during the current input.
    pub(crate) delivered_queries: Vec<MessageId>,
    /// What the node reported about incoming requests during the current input.
    pub(crate) task_events: Vec<TaskEvent>,
    pub(crate) register_clients: RegisterClients,
    /// The datagrams that were sent to spoofers during the current input.
    pub(crate) intercepted: Vec<InterceptedDatagram>,
    /// The current second, and the number of datagrams to which spoofers have responded in it.
    pub(crate) spoofer_responses: (u64, u32),
    /// The outbox that all nodes share, or `None` while it is in use.
    pub(super) outbox: Option<Box<Outbox>>,
}

/// A notice to which the simulated task of a shard reacts.
#[derive(Clone, Debug)]
pub(crate) enum TaskEvent {
    Waiting(String, u16),
    Taken(TakenRequest),
}

/// A datagram that is addressed to a spoofer.
#[derive(Clone, Debug)]
pub(crate) struct InterceptedDatagram {
    /// The impersonated process.
    pub(crate) victim: Index,
    /// The source address that the spoofer sees.
    pub(crate) source: SocketAddr,
    pub(crate) bytes: Vec<u8>,
}

/// The writes that are not durable yet, by number.
#[derive(Clone, Debug, Default)]
pub(crate) struct Writes {
    slots: Vec<Option<Write>>,
    free: Vec<u32>,
}

/// A disk write that a node requested.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) node: Index,
    /// The boot that requested the write. A crash loses the writes that are not yet durable.
    pub(crate) boot: u32,
    pub(crate) content: SlotWrite,
}

impl Writes {
    pub(crate) fn insert(&mut self, write: Write) -> u32 {
        if let Some(number) = self.free.pop() {
            self.slots[number as usize] = Some(write);
            return number;
        }
        self.slots.push(Some(write));
        u32::try_from(self.slots.len() - 1).expect("fewer than 2^32 pending writes")
    }

    /// Returns the pending writes of one boot of a process.
    pub(crate) fn of(&self, node: Index, boot: u32) -> impl Iterator<Item = &SlotWrite> {
        let own = self.slots.iter().flatten().filter(move |write| write.node == node && write.boot == boot);
        own.map(|write| &write.content)
    }

    pub(crate) fn take(&mut self, number: u32) -> Write {
        self.free.push(number);
        self.slots[number as usize].take().expect("a write is confirmed once")
    }
}

/// The outputs of the current input, which the kernel then reports to the checks. Nothing is recorded without
/// checks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outputs {
    pub(crate) is_enabled: bool,
    /// Whether [routine events](crate::Check::needs_routine) are currently skipped.
    pub(crate) skips_routine_events: bool,
    pub(crate) entries: Vec<Output>,
    /// The bytes of all datagrams in `entries`.
    pub(crate) bytes: Vec<u8>,
}

/// One output of a process.
#[derive(Clone, Debug)]
pub(crate) enum Output {
    Sent { to: SocketAddr, port: Port, bytes: Range<usize>, fate: Fate },
    Storing { slot: Slot, serial: u64 },
    Answered(Result<Answer, Rejected>),
    Notice(Notice<'static>),
    Noted(String),
    RegisterRequested(RegisterRequest),
    Injected(super::RareResult),
}

impl Outputs {
    pub(crate) const fn has_routine_events(&self) -> bool {
        self.is_enabled && !self.skips_routine_events
    }

    pub(crate) fn record(&mut self, output: impl FnOnce() -> Output) {
        if self.is_enabled {
            self.entries.push(output());
        }
    }

    pub(super) fn record_datagram(&mut self, to: SocketAddr, port: Port, bytes: &[u8], fate: Fate) {
        if self.has_routine_events() {
            let start = self.bytes.len();
            self.bytes.extend_from_slice(bytes);
            self.entries.push(Output::Sent { to, port, bytes: start..self.bytes.len(), fate });
        }
    }
}

impl Engine {
    pub(crate) fn new(seed: u64, tie_breaker_seed: u64) -> Self {
        Self {
            queue: Queue::default(),
            hash: TraceHash::new(seed),
            tie_breaker_seed,
            events: 0,
            writes: Writes::default(),
            file_writes: Vec::new(),
            disk_delay: Duration::from_millis(1),
            resources: Resources::default(),
            outputs: Outputs::default(),
            determinism_check_interval: 0,
            found_nondeterminism: false,
            filter: None,
            current: None,
            interrupted_outputs: 0,
            accepted: false,
            started_request: None,
            latest_requests: Vec::new(),
            has_node_ticked: false,
            is_stop_approved: false,
            app_warnings: bruit_core::sorted::SortedSet::new(),
            admission_requests: Vec::new(),
            key_changes: Vec::new(),
            shard_changes: Vec::new(),
            delivered_queries: Vec::new(),
            task_events: Vec::new(),
            register_clients: RegisterClients::default(),
            intercepted: Vec::new(),
            spoofer_responses: (0, 0),
            outbox: None,
        }
    }

    /// Returns the end of the first step after `now` that may contain an event. `step` is less than a second.
    pub(crate) fn next_busy_step(&self, now: Time, step: Duration) -> Time {
        let step = u64::from(step.subsec_nanos());
        let idle = self.queue.idle_until().as_nanos().saturating_sub(now.as_nanos());
        now + Duration::from_nanos(idle.div_ceil(step).max(1).saturating_mul(step))
    }

    /// Submits a write to the disk of `host`.
    pub(crate) fn submit_write(&mut self, now: Time, host: &mut Host, write: Write) {
        let (node, slot) = (write.node, write.content.slot);
        let number = self.writes.insert(write);
        if !host.writer.is_in_use() {
            return self.push(now + self.disk_delay, node, host, Due::Durable(number));
        }

        if let Some(replaced) = host.writer.add(slot, number) {
            self.writes.take(replaced);
        }
        self.start_next_write(now, node, host);
    }

    /// Starts the next queued write of a slow disk, if the disk is idle.
    pub(crate) fn start_next_write(&mut self, now: Time, node: Index, host: &mut Host) {
        if let Some(number) = host.writer.start_next() {
            self.push(now + self.write_time(host), node, host, Due::Durable(number));
        }
    }

    /// Returns the duration of one write to the disk of `host`.
    pub(crate) fn write_time(&self, host: &Host) -> Duration {
        self.disk_delay.max(host.writer.delay)
    }

    /// Schedules an event for `node`. Simultaneous events are ordered by a tie-breaker. It is derived from
    /// this node's own event count, so that activity on other nodes does not change it.
    pub(crate) fn push(&mut self, time: Time, node: Index, host: &mut Host, due: Due) {
        host.scheduled_event_count += 1;
        let tie = mix(self.tie_breaker_seed ^ u64::from(node.0), host.scheduled_event_count);
        self.queue.push(time, tie, due);
    }
}
