//! The [`Sim`] type and its run loop.

use core::any::Any;
use core::fmt;
use core::time::Duration;
use std::sync::Arc;

use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Boot, Time};

use super::applied::Applied;
use super::check::{Check, Violation};
use super::cluster::{Cluster, clone_process};
use super::keys::Keys;
use super::op::Op;
use super::recorder::Recorder;
use super::shared_state::SharedState;
use crate::base::{Index, Purpose, Random, Streams, TraceHash, mix};
use crate::network::{DatagramId, Filter, Lost, PartitionId};
use crate::process::engine::Engine;
use crate::process::queue::Due;
use crate::process::{Epochs, Io, Process};

/// An [`Op::CrashAtWrite`] that waits for its write.
#[derive(Clone, Debug)]
pub(super) struct CrashPoint {
    pub(super) nodes: Vec<Index>,
    /// The number of writes that still complete.
    pub(super) skip: u32,
    pub(super) is_stored: bool,
    pub(super) crashes_all: bool,
    pub(super) down: Duration,
    pub(super) until: Time,
}

/// A simulated cluster of processes `P`.
///
/// ```
/// use std::time::Duration;
/// use bruit_core::{Config, Node, Time};
/// use bruit_test::Sim;
///
/// let config = Config::lan("docs");
/// let mut sim =
///     Sim::new(1, move |boot| Node::new(boot, config.clone(), Time::ZERO).expect("a preset is valid"));
/// sim.spawn_many(5)?;
/// sim.run_for(Duration::from_secs(10))?;
/// # Ok::<(), bruit_test::Violation>(())
/// ```
pub struct Sim<P> {
    pub(super) seed: u64,
    pub(super) cluster: Cluster<P>,
    pub(super) engine: Engine,
    pub(super) checks: Vec<Box<dyn Check<Cluster<P>>>>,
    pub(super) factory: Factory,
    /// The leases that [`Op::SetLease`] has chosen.
    pub(super) leases: SortedMap<Index, Duration>,
    pub(super) crash_point: Option<CrashPoint>,
    /// Applies the operations of a plan.
    pub(crate) applier: Applier<P>,
    /// The scheduled operations, by number. An entry is `None` once it has been applied or cancelled.
    pub(super) plan: Vec<Option<Op>>,
    /// The datagrams that a partition holds back until it heals.
    pub(super) held: Vec<(PartitionId, DatagramId)>,
    pub(super) tick_delay_random: Streams,
    pub(super) resume_order_random: Streams,
    pub(super) admission_random: Streams,
    pub(super) epochs: Epochs,
    /// The number of initial voters. The processes with the lowest indices are the voters.
    pub(crate) voters: u32,
    /// Whether the processes that start at time zero receive `Command::NewCluster`. If the run names its
    /// voters, only the voters receive it.
    pub(crate) is_new_cluster: bool,
    /// Whether a restarted process lacks the proof that its predecessor has exited.
    pub(super) reboots_hosts: bool,
    /// The shard sets that each process opens when it starts.
    pub(super) shard_sets: Vec<bruit_core::shards::ShardSet>,
    pub(super) applied: Applied,
    /// The number of payloads generated so far.
    pub(super) serial: u64,
    pub(super) keys: Keys,
    pub(super) recorder: Option<Box<Recorder>>,
    /// Whether the simulator may send commands to the nodes. If false, only the applications send commands.
    pub(crate) sends_commands: bool,
    /// If set, holds the crashed processes instead of dropping them, so that their destructors cannot affect
    /// the run.
    pub(crate) crashed: Option<Vec<Box<dyn Process>>>,
}

/// Creates a process at each boot, with the lease of an [`Op::SetLease`]. The result must depend only on the
/// arguments.
pub(crate) type Factory = Arc<dyn Fn(Boot, Option<Duration>) -> Box<dyn Process> + Send + Sync>;

/// [`Sim::apply`], or a function that supports fewer operations.
pub(crate) type Applier<P> = fn(&mut Sim<P>, Op) -> Result<(), Violation>;

impl<P> fmt::Debug for Sim<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seed = self.seed;
        let now = self.cluster.now;
        let hash = self.engine.hash.value();
        f.debug_struct("Sim")
            .field("seed", &seed)
            .field("now", &now)
            .field("hash", &hash)
            .finish_non_exhaustive()
    }
}

/// Cloning forks the run: the clone continues exactly as the original would. The checks are not cloned.
impl<P: Process + Clone> Clone for Sim<P> {
    fn clone(&self) -> Self {
        self.fork(&clone_process::<P>, Arc::clone(&self.factory))
    }
}

impl<P> Sim<P> {
    /// Returns a measure of the run's cost that is the same on every machine: the number of queued events.
    pub(crate) fn work(&self) -> u64 {
        let events: u64 = self.cluster.entries.iter().map(|entry| entry.host.scheduled_event_count).sum();

        // A loop of callbacks is expensive, although it queues no event.
        events + self.engine.interrupted_outputs
    }

    /// Copies the run without its checks, and converts each process.
    pub(crate) fn fork(&self, convert: &dyn Fn(&dyn Process) -> Box<dyn Process>, factory: Factory) -> Self {
        Self {
            seed: self.seed,
            cluster: self.cluster.fork(convert),
            engine: self.engine.clone(),
            checks: Vec::new(),
            factory,
            leases: self.leases.clone(),
            crash_point: self.crash_point.clone(),
            applier: self.applier,
            plan: self.plan.clone(),
            held: self.held.clone(),
            tick_delay_random: self.tick_delay_random.clone(),
            resume_order_random: self.resume_order_random.clone(),
            admission_random: self.admission_random.clone(),
            epochs: self.epochs,
            voters: self.voters,
            shard_sets: self.shard_sets.clone(),
            is_new_cluster: self.is_new_cluster,
            reboots_hosts: self.reboots_hosts,
            applied: self.applied.clone(),
            serial: self.serial,
            keys: self.keys.clone(),
            recorder: self.recorder.clone(),
            sends_commands: self.sends_commands,
            crashed: None,
        }
    }
}

/// How often [`Sim::run_until`] evaluates its condition while there are observable changes.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
/// The maximum time between two evaluations of the condition in [`Sim::run_until`].
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(10);

impl<P: Process> Sim<P> {
    /// Creates an empty cluster at time zero. `factory` creates the process at each start and restart.
    pub fn new(seed: u64, factory: impl Fn(Boot) -> P + Send + Sync + 'static) -> Self {
        Self::with_applier(seed, Arc::new(move |boot, _| Box::new(factory(boot))), Self::apply)
    }

    #[doc(hidden)]
    pub fn with_applier(seed: u64, factory: Factory, applier: Applier<P>) -> Self {
        let tie_breaker_seed = Random::of(seed, Purpose::Tie, 0).next_u64();
        Self {
            seed,
            cluster: Cluster::new(seed),
            engine: Engine::new(seed, tie_breaker_seed),
            checks: Vec::new(),
            factory,
            applier,
            plan: Vec::new(),
            held: Vec::new(),
            tick_delay_random: Streams::new(seed, Purpose::Late),
            resume_order_random: Streams::new(seed, Purpose::Release),
            admission_random: Streams::new(seed, Purpose::Answers),
            epochs: Epochs::Boots,
            voters: 0,
            shard_sets: Vec::new(),
            is_new_cluster: false,
            reboots_hosts: false,
            leases: SortedMap::new(),
            crash_point: None,
            applied: Applied::default(),
            serial: 0,
            keys: Keys::default(),
            recorder: None,
            sends_commands: true,
            crashed: None,
        }
    }

    /// Adds a check, which observes all later trace events.
    pub fn check(&mut self, check: impl Check<Cluster<P>> + 'static) {
        self.engine.outputs.is_enabled = true;
        self.checks.push(Box::new(check));
    }

    /// Verifies that nodes are deterministic. One in `every` events is also passed to a clone of the node,
    /// and both results must be equal (check CS6). The default is 0, which disables the comparison.
    pub const fn check_purity(&mut self, every: u64) {
        self.engine.determinism_check_interval = every;
    }

    /// Sets a filter that removes messages from outgoing datagrams, or clears the filter if `None` is passed.
    ///
    /// If the filter removes all messages of a datagram, the datagram is lost. Use a filter to test what
    /// happens when one kind of message never arrives.
    pub fn set_filter(&mut self, filter: Option<Filter>) {
        self.engine.filter = filter;
    }

    pub(crate) fn share(&mut self, state: SharedState) {
        self.cluster.state = Some(state);
    }

    /// Starts recording randomly lost datagrams, for [`losses`](Self::losses).
    #[doc(hidden)]
    pub fn record_losses(&mut self) {
        self.cluster.network.record_losses();
    }

    pub(crate) const fn app_warnings(&self) -> &SortedSet<String> {
        &self.engine.app_warnings
    }

    /// Returns the recorded random losses.
    #[doc(hidden)]
    pub fn losses(&self) -> Vec<Lost> {
        self.cluster.network.losses()
    }

    /// Sets the time until a disk write is durable; 1 ms by default.
    pub const fn set_disk_delay(&mut self, delay: Duration) {
        self.engine.disk_delay = delay;
    }

    /// Returns the seed of this run.
    #[must_use]
    pub const fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the global simulation time. The local clocks of processes may differ from it.
    #[must_use]
    pub const fn now(&self) -> Time {
        self.cluster.fields.now
    }

    /// Returns the processes and the network.
    #[must_use]
    pub const fn cluster(&self) -> &Cluster<P> {
        &self.cluster
    }

    /// Returns the hash of all trace events so far. The same seed and the same calls produce the same hash.
    #[must_use]
    pub const fn trace_hash(&self) -> u64 {
        self.engine.hash.value()
    }

    /// Returns the trace hash with its per-second checkpoints, which show where two runs diverge.
    #[must_use]
    pub const fn trace(&self) -> &TraceHash {
        &self.engine.hash
    }

    /// Returns how often each kind of fault had an effect (check CS9).
    #[must_use]
    pub fn applied(&self) -> Applied {
        self.applied.with_network(&self.cluster.network, self.engine.resources.queue_drops())
    }

    /// Calls `f` immediately with a process, its local time and its I/O interface.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    ///
    /// # Panics
    /// Panics if the process is crashed.
    pub fn at<R>(
        &mut self,
        index: Index,
        f: impl FnOnce(&mut P, Time, &mut Io<'_>) -> R,
    ) -> Result<R, Violation> {
        let typed = |process: &mut dyn Process, now, io: &mut Io<'_>| {
            f(
                (process as &mut dyn Any).downcast_mut().expect("all processes of a run have one type"),
                now,
                io,
            )
        };
        let result = self.with_process(index, 1, typed).expect("the process runs");
        self.after_input(index)?;
        Ok(result)
    }

    /// Schedules an operation.
    ///
    /// The seed determines the order of operations that are scheduled for the same time. Use different times
    /// if the order matters.
    pub fn schedule(&mut self, at: Time, op: Op) {
        self.schedule_with_tie(at, self.next_tie(), op);
    }

    /// Returns the tie-breaker that the seed gives to the next scheduled operation.
    pub(crate) fn next_tie(&self) -> u64 {
        mix(self.engine.tie_breaker_seed, self.plan.len() as u64)
    }

    /// Schedules an operation. Those with the same time and tie-breaker run in the order of these calls.
    pub(crate) fn schedule_with_tie(&mut self, at: Time, tie: u64, op: Op) {
        let number = u32::try_from(self.plan.len()).expect("fewer than 2^32 scheduled operations");
        if matches!(op, Op::Replay { .. }) {
            self.record();
        }

        self.plan.push(Some(op));
        self.engine.queue.push(at.max(self.cluster.now), tie, Due::Op(number));
    }

    /// Runs the simulation for this long.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn run_for(&mut self, duration: Duration) -> Result<(), Violation> {
        let until = self.cluster.now + duration;
        self.engine.outputs.skips_routine_events =
            !self.checks.iter().any(|check| check.needs_routine(until));
        let stepped = self.step_until(until);
        self.engine.outputs.skips_routine_events = false;
        stepped
    }

    fn step_until(&mut self, until: Time) -> Result<(), Violation> {
        while self.step(until)? {}
        self.advance(until);
        Ok(())
    }

    /// Runs until `reached` returns true, for at most `within`. Returns the elapsed time, or `None` on
    /// timeout.
    ///
    /// The condition is evaluated at least every 10 ms, and at the end of each millisecond in which a notice,
    /// a command result or an operation occurred.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn run_until(
        &mut self,
        within: Duration,
        mut reached: impl FnMut(&Cluster<P>) -> bool,
    ) -> Result<Option<Duration>, Violation> {
        self.poll_until(within, POLL_INTERVAL_MAX, &mut reached)
    }

    /// Runs until a condition is true. It is evaluated after each notice or operation, and at least every
    /// `interval`.
    pub(crate) fn poll_until(
        &mut self,
        within: Duration,
        interval: Duration,
        reached: &mut dyn FnMut(&Cluster<P>) -> bool,
    ) -> Result<Option<Duration>, Violation> {
        let start = self.cluster.now;
        let end = start + within;

        loop {
            if reached(&self.cluster) {
                return Ok(Some(self.cluster.now.since(start)));
            }
            if self.cluster.now >= end {
                return Ok(None);
            }

            let changes = self.cluster.changes;
            let next_poll = (self.cluster.now + interval).min(end);
            while self.cluster.changes == changes && self.cluster.now < next_poll {
                self.step_until(
                    self.engine.next_busy_step(self.cluster.now, POLL_INTERVAL_MIN).min(next_poll),
                )?;
            }
        }
    }

    /// Ends the run, and lets each check verify the final state, for example that an expected event has
    /// occurred.
    ///
    /// # Errors
    /// Returns the violation if a check fails.
    pub fn conclude(&mut self) -> Result<(), Violation> {
        let cluster = &self.cluster;
        self.checks.iter_mut().try_for_each(|check| check.conclude(cluster))
    }
}
