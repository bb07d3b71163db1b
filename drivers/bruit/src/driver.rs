//! Steps the node and performs all resulting actions except sending: the journal, notices and disk writes.
//!
//! An implementation keeps a [`Driver`] under a mutex. To handle an event, a thread locks the mutex, steps
//! the node, unlocks, and then sends the resulting datagrams.

use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bruit_core::locks::LockState;
use bruit_core::shards::ShardsState;
use bruit_core::{
    Action, Answer, Command, Event, KeyChange, Node, Notice, Outbox, Phase, PingId, Rejected, Slot, Time,
};

use crate::base::clock::Clock;
use crate::base::trouble::Trouble;
use crate::base::waiters::{KeySpace, Topic, Waiters};
use crate::disk::state::{Predecessor, StateDir, StateError};
use crate::disk::writer::{STALL_MAX, Store, Unwritten};
use crate::monitoring::log::{Circumstances, LogEvents, LogQueue};
use crate::monitoring::stop::StopReason;
use crate::platform::runtime::{Environment, Runtime};
use crate::subscriptions::notices::DriverNotice;

mod admin;
mod callers;
mod data_waits;
pub(crate) mod live;
mod lock_holders;
mod locks;
mod monitoring;
mod node_cell;
mod queries;
mod recorder;
mod register_callers;
mod register_watches;
mod registers;
mod requests;
mod schedules;
mod settings;
mod setup;
mod shards;
mod standbys;
mod subscribers;
mod supervision;
mod unsettled_writes;
mod update_batch;
mod update_turns;
mod updates;
mod wall_clock;

use callers::{Callers, Issuer, StepResult};
use data_waits::may_end_flush;
pub(crate) use data_waits::{FETCH_WAIT, FLUSH_WAIT, Flush, FlushTarget};
pub use lock_holders::LockHolder;
pub(crate) use lock_holders::{HOLDER_ATTEMPTS, HOLDER_TIMEOUT};
use locks::LockUsers;
pub(crate) use locks::finish_time;
use monitoring::Monitoring;
use node_cell::NodeCell;
use queries::QueryReaders;
use recorder::Recorder;
pub(crate) use register_watches::WatchItem;
use requests::is_request_command;
pub(crate) use settings::{Settings, Started};
use setup::Lookup;
use shards::ShardUsers;
use standbys::Standbys;
use subscribers::Subscribers;
pub(crate) use supervision::Supervised;
use supervision::Supervisors;
pub(crate) use supervision::{Heartbeat, IfBlocked};
pub(crate) use update_batch::{Application, Progress, ProgressCall, Terms};
pub(crate) use update_turns::Offer;
use wall_clock::WallClockWatch;

/// The maximum number of queued datagrams that must be sent from a fresh port. See
/// [`Driver::take_new_port_datagrams`].
const FRESH_PORT_SENDS_MAX: usize = 64;
/// The maximum number of addresses queued for [`Driver::take_batch_receivers`]. Datagrams to any further
/// address are sent one by one.
const BATCH_RECEIVERS_MAX: usize = 256;

/// A datagram that must be sent from a fresh source port. See [`Action::SendFromNewPort`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NewPortDatagram {
    /// The destination.
    pub to: SocketAddr,
    /// The datagram.
    pub bytes: Vec<u8>,
    /// Whether to reuse the port that was most recently opened for a `NewPortDatagram`, instead of opening a new
    /// port.
    pub reuse: bool,
}

/// The result of a ping: its round-trip time, or `None` if no attempt got a response.
type PingResult = Option<Duration>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum RunState {
    #[default]
    Running,
    /// The node stops when its leave has completed.
    StopsAfterLeave,
    Stopped,
}

/// Whether the node runs, and how it has ended.
#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    state: RunState,
    /// Whether subscriptions stay open after the node stops. If so, the owner of this driver closes them by
    /// calling `end` after the last disk write.
    pub(crate) defers_end: bool,
    /// Whether `connect` waits for the keys and maps.
    awaits_data: bool,
    departed: Option<bool>,
    /// Whether the last leave has not handed over the member map or the broadcasts.
    has_lost_data: bool,
    /// Whether a panic has interrupted the handling of an event, which may leave the node inconsistent.
    has_panicked: bool,
    /// Selects the events at which a test injects a panic.
    panics_at: Option<fn(&Event<'_>) -> bool>,
}

/// What the event loop must know, besides the datagrams, when it next sends.
#[derive(Debug, Default)]
struct Sends {
    from_fresh_port: Vec<NewPortDatagram>,
    /// The destinations to which several datagrams may be sent in one batch.
    batch_receivers: Vec<SocketAddr>,
}

impl Sends {
    fn collect(&mut self, node: &Node) {
        let capacity = BATCH_RECEIVERS_MAX.saturating_sub(self.batch_receivers.len());
        self.batch_receivers.extend(node.batch_receivers().take(capacity));
    }
}

/// Wraps a node and handles the journal, notices and persistence for each event. The caller sends the
/// datagrams.
#[derive(Debug)]
pub(crate) struct Driver {
    pub(crate) node: NodeCell,
    pub(crate) lifecycle: Lifecycle,

    // The system around the node.
    clock: Clock,
    environment: Environment,
    wall_clock: WallClockWatch,
    lookup: Lookup,
    sends: Sends,
    /// The time until which the driver's loop sleeps, unless it is woken.
    asleep_until: Time,

    // The disk.
    recorder: Recorder,
    store: Option<Store>,
    unwritten: Unwritten,
    /// The changes to the key file that the node has requested. It may have withdrawn some since.
    key_changes: Vec<KeyChange>,

    // Those who observe the node.
    subscribers: Subscribers,
    /// The notices for the application of a host. None is dropped, because the host takes them after each input.
    pub(crate) app_notices: Option<VecDeque<Notice<'static>>>,
    pub(crate) waiters: Waiters,
    /// Set whenever the member's status changes. The owner of this driver clears it.
    pub(crate) has_changed: bool,
    pub(crate) monitoring: Monitoring,
    log: LogQueue,

    // Those who use the node.
    callers: Callers,
    lock_users: LockUsers,
    standbys: Standbys,
    shard_users: ShardUsers,
    supervisors: Supervisors,
}

impl Driver {
    fn new(
        node: Node,
        clock: Clock,
        environment: Environment,
        recorder: Recorder,
        notices_max: Option<usize>,
    ) -> Self {
        let callers = Callers::new(node.config());
        Self {
            node: NodeCell(Some(Box::new(node))),
            lifecycle: Lifecycle::default(),
            clock,
            environment,
            wall_clock: WallClockWatch::default(),
            lookup: Lookup::Idle,
            sends: Sends::default(),
            asleep_until: Time::MAX,
            recorder,
            store: None,
            unwritten: Unwritten::default(),
            key_changes: Vec::new(),
            subscribers: Subscribers { notices_max, ..Subscribers::default() },
            app_notices: None,
            waiters: Waiters::default(),
            has_changed: false,
            monitoring: Monitoring::default(),
            log: LogQueue::default(),
            callers,
            lock_users: LockUsers::default(),
            standbys: Standbys::default(),
            shard_users: ShardUsers::default(),
            supervisors: Supervisors::default(),
        }
    }

    /// Starts the threads that write the node's persistent state, one [`Slot`] at a time, to `state`. A
    /// thread calls `done` after each write. `done` must pass [`Event::Stored`] to the node if the write
    /// succeeded, and report [`Trouble::Store`] if it failed.
    ///
    /// Call it before the join. It also tells the node if the lock of `state` proves that its previous process has
    /// exited, so that the lease and the locks of that process end sooner.
    ///
    /// # Errors
    /// The thread could not be started, which stops the node, or the node already has a directory.
    pub(crate) fn keep_slots_in(
        &mut self,
        state: StateDir,
        done: impl FnMut(Slot, u64, Result<(), StateError>) + Send + 'static,
    ) -> io::Result<()> {
        // A node must not outlive a lock whose file names it, or the next process would declare it ended.
        if self.store.is_some() {
            return Err(io::Error::other("the node already has a state directory"));
        }
        let predecessor = state.succeed_predecessor(self.node.boot());
        let store = Store::start(state, done).inspect_err(|_| self.halt())?;
        self.unwritten = store.unwritten.clone();
        self.store = Some(store);

        if let Some(Predecessor { boot, stopped_for }) = predecessor {
            self.step(Event::Command(Command::PredecessorEnded { boot, stopped_for }), &mut Outbox::new());
        }
        Ok(())
    }

    /// Keeps the next process on this state directory from declaring this one ended, so that the locks of this
    /// process stay reserved until they expire. A leave still ends them.
    ///
    /// The agent calls this before it passes the deadline of a lock to another process. The call does not wait for
    /// the disk. It returns whether it has taken effect, and may be repeated until then.
    #[must_use]
    pub(crate) fn reserve_locks_after_exit(&self) -> bool {
        !self.is_stopped() && self.store.as_ref().is_none_or(Store::withdraw_note)
    }

    /// Returns the slots (units of persistent state, one file each) whose latest write to the state directory
    /// has failed.
    #[must_use]
    pub(crate) fn unwritten_slots(&self) -> BTreeSet<Slot> {
        self.unwritten.slots()
    }

    pub(crate) fn state_dir(&self) -> Option<Arc<StateDir>> {
        self.store.as_ref()?.dir.clone()
    }

    /// Returns the node.
    #[must_use]
    pub(crate) const fn node(&self) -> &Node {
        self.node.get()
    }

    /// Returns the node's clock.
    #[must_use]
    pub(crate) const fn clock(&self) -> Clock {
        self.clock
    }

    /// Returns the node's custom runtime, or `None` if it runs on the operating system.
    #[must_use]
    pub(crate) fn runtime(&self) -> Option<&Arc<dyn Runtime>> {
        self.environment.0.as_ref()
    }

    /// Passes one event to the node and performs the resulting actions. Datagrams are not sent, but appended
    /// to `out`. If the event is a command, returns the command's result.
    ///
    /// After [`stop`](Self::stop), events are ignored and commands are rejected.
    ///
    /// # Panics
    /// Propagates a panic of the node, which is a bug in bruit. The driver stops first, which ends its
    /// subscriptions and tokens.
    pub(crate) fn step(&mut self, event: Event<'_>, out: &mut Outbox) -> Option<Result<Answer, Rejected>> {
        self.step_for(&mut Issuer::Reader, event, out).answer
    }

    /// Like [`step`](Self::step), but the result of a request goes to its issuer. A caller stays in `issuer` if
    /// the node rejects the command.
    fn step_for(&mut self, issuer: &mut Issuer, event: Event<'_>, out: &mut Outbox) -> StepResult {
        if self.is_stopped() {
            let answer = matches!(event, Event::Command(_)).then_some(Err(Rejected::Stopped));
            return StepResult { answer, taken: None };
        }
        if let Some(result) = self.intercept(issuer, &event) {
            return result;
        }

        let result = panic::catch_unwind(AssertUnwindSafe(|| self.step_running(issuer, event, out)));
        result.unwrap_or_else(|cause| {
            // A queued register request has its caller on another thread, which the panic does not reach.
            if let Issuer::Register(caller) = std::mem::take(issuer) {
                self.fail_submitted_register_request(caller);
            }
            self.lifecycle.has_panicked = true;
            self.halt();
            panic::resume_unwind(cause)
        })
    }

    fn step_running(&mut self, issuer: &mut Issuer, event: Event<'_>, out: &mut Outbox) -> StepResult {
        self.report_lookup(out);
        self.correct_wall_clock(&event, out);
        let is_tick = matches!(event, Event::Tick);
        if is_tick {
            self.end_stopped_locks(out);
            self.check_heartbeats(out);
        }

        let now = self.clock.now();
        let first_action = out.len();
        if let Some(path) = self.recorder.begin(&event, now, &self.node) {
            self.report_trouble(Trouble::JournalAgain { path });
        }

        let phase = self.node.phase();
        let is_request = is_request_command(&event);
        let has_stored_data = may_end_flush(&event);
        let was_giving_up_vote = self.node.quorum().gives_up_vote();
        let leave = self.prepare_leave(&event, now);
        if leave.is_some() && phase == Phase::Running {
            self.lifecycle.departed = None;
            self.lifecycle.has_lost_data = false;
        }

        assert!(
            !self.lifecycle.panics_at.is_some_and(|selects| selects(&event)),
            "a test has injected this panic"
        );
        self.node.handle_into(event, now, out);
        if let Some(dir) = self.store.as_ref().and_then(|store| store.dir.as_ref()) {
            dir.set_boot(self.node.boot());
        }

        self.sends.collect(&self.node);
        if let Some(trouble) = self.recorder.finish(out.iter_from(first_action), &self.node, now) {
            self.report_trouble(trouble);
        }

        // The notices of a leave precede its answer, and must already count as planned.
        let is_accepted =
            || out.iter_from(first_action).any(|action| matches!(action, Action::Answer(Ok(_))));
        self.record_leave(leave.filter(|_| is_accepted()), phase);
        let result = self.perform_actions(issuer, out, first_action);
        self.release_untaken_shards(out);
        self.submit_queued_register_requests(out);
        self.retry_register_watches(out);

        let may_change_status =
            !is_request && !matches!(result.answer, None | Some(Ok(Answer::Requested(_))));
        let has_given_up_vote = was_giving_up_vote && !self.node.quorum().gives_up_vote();
        if may_change_status || has_given_up_vote || self.node.phase() != phase {
            self.on_status_change();
        }
        if self.node.phase() != phase {
            // The node withdraws its requests for locks without a notice when it leaves, as for an inactive
            // domain.
            self.waiters.wake_all();
        }
        self.wake_data_waiters(has_stored_data);
        self.wake_unlockers();
        self.note_staleness(now);
        self.halt_if_finished();
        if is_tick && !self.is_stopped() {
            self.report_warning_changes();
            self.list_schedules_if_due(out);
        }
        result
    }

    fn perform_actions(&mut self, issuer: &mut Issuer, out: &mut Outbox, first_action: usize) -> StepResult {
        let mut result = StepResult::default();
        let mut reseed = false;
        for mut action in out.iter_from(first_action) {
            if let Some(simulator) = self.environment.simulator() {
                simulator.on_action(&action);
                if let Action::Notify(notice) = &action
                    && !self.is_unread_change(notice)
                    && let Some(rare) = simulator.replace(notice, &mut self.node)
                {
                    action = Action::Notify(rare);
                }
            }

            reseed |= matches!(action, Action::Reseed);
            self.perform(action, issuer, &mut result);
        }

        if reseed {
            self.reseed(out);
        }
        result
    }

    /// Returns whether a notice reports changed keys that the application does not follow.
    #[expect(clippy::wildcard_enum_match_arm, reason = "only two notices report changed keys")]
    fn is_unread_change(&self, notice: &Notice<'_>) -> bool {
        let space = match notice {
            Notice::KvChanged => KeySpace::Kv,
            Notice::StoreChanged => KeySpace::Maps,
            _ => return false,
        };

        let is_subscribed =
            self.subscribers.readers.is_wanted(&DriverNotice::Node(notice.clone().into_owned()));
        !(is_subscribed || self.app_notices.is_some() || self.waiters.has_key_watch(space))
    }

    /// Lets a simulator answer a command with a rare result, which the node never sees.
    fn intercept(&mut self, issuer: &mut Issuer, event: &Event<'_>) -> Option<StepResult> {
        let Event::Command(command) = event else { return None };
        let actions = self.environment.simulator()?.intercept(command, &self.node)?;

        let mut result = StepResult::default();
        for action in actions {
            self.perform(action, issuer, &mut result);
        }
        Some(result)
    }

    fn perform(&mut self, action: Action<'_>, issuer: &mut Issuer, result: &mut StepResult) {
        if let (Some(notices), Action::Notify(notice)) = (&mut self.app_notices, &action)
            && !self.callers.awaits(notice)
        {
            notices.push_back(notice.clone().into_owned());
        }

        match action {
            Action::Send { .. } | Action::WakeAt(_) | Action::Reseed => {}
            Action::SendFromNewPort { to, bytes, reuse } => {
                if self.sends.from_fresh_port.len() < FRESH_PORT_SENDS_MAX {
                    self.sends.from_fresh_port.push(NewPortDatagram { to, bytes: bytes.into_owned(), reuse });
                }
            }
            Action::Answer(answer) => {
                if let Ok(accepted) = answer {
                    self.callers.on_accepted(accepted, issuer);
                }
                result.answer = Some(answer);
            }
            Action::Notify(Notice::RequestTaken(request)) if matches!(issuer, Issuer::ShardTask) => {
                result.taken = Some(request);
            }
            Action::Notify(Notice::Register { id, result }) => self.on_register_result(id, result),
            Action::Notify(Notice::RegistersChanged { prefix, result })
                if self.callers.register_watches.has(&prefix) =>
            {
                self.on_registers_changed(&prefix, result);
            }
            Action::Notify(Notice::Administered { id, result }) => self.on_admin_result(id, result),
            Action::Notify(notice) => self.notify(notice.into_owned()),
            Action::Store { .. } | Action::Append { .. } => {
                if let Some(store) = &self.store
                    && let Some(write) = bruit_core::SlotWrite::of(&action)
                {
                    store.write(write);
                }
            }
            Action::Archive { tag, .. } => {
                if let Some(store) = &self.store {
                    store.archive(tag);
                }
            }
            Action::ChangeKeys(change) => self.on_key_change(change),
        }
    }

    /// Supplies the new random seed that the node requests when it detects a running copy of itself.
    fn reseed(&mut self, out: &mut Outbox) {
        match self.environment.seed() {
            Ok(seed) => drop(self.step(Event::Seed(seed), out)),
            Err(error) => self.report_trouble(Trouble::Seed { error: error.to_string() }),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "no other notice concerns the driver")]
    fn notify(&mut self, notice: Notice<'static>) {
        let Some(notice) = self.consume_request_notice(notice) else { return };
        // A leave ends the locks as planned, which must raise no alert.
        let is_planned =
            self.is_leaving() && matches!(notice, Notice::Lock { state: LockState::Lost { .. }, .. });
        if !is_planned {
            self.monitoring.counters.count(&notice);
        }
        self.waiters.on_notice(&notice, &self.node);
        self.standbys.on_notice(&notice, self.node.now());
        self.subscribers.query_readers.on_notice(&notice);
        if let Notice::Lock { name, .. } = &notice {
            self.wake_lock_users(name);
        }

        match &notice {
            Notice::MapNotHandedOver | Notice::BroadcastsNotHandedOver => self.lifecycle.has_lost_data = true,
            Notice::Departed { acknowledged, .. } => {
                self.lifecycle.departed = Some(*acknowledged && !self.lifecycle.has_lost_data);
            }
            Notice::LockList { from, skip: 0, lines } => self.on_lock_list(from, lines),
            Notice::Member { .. } => self.subscribers.view_version += 1,
            Notice::StoreChanged => self.subscribers.store_version += 1,
            Notice::Lock { name, state: LockState::Lost { .. } } => self.on_lock_lost(name),
            Notice::Shard { set, shard, change } => self.shard_users.on_change(set, *shard, *change),
            Notice::Shards { set, state: ShardsState::Closed } => self.shard_users.on_closed(set),
            Notice::Pong { ping, round_trip, .. } => self.end_ping(*ping, Some(*round_trip)),
            Notice::PingFailed { ping, .. } => self.end_ping(*ping, None),
            Notice::IdWanted { by } => return self.report_trouble(Trouble::IdWanted { by: *by }),
            &Notice::PeersLeftOut { found, kept } => {
                return self.report_trouble(Trouble::PeersLeftOut { found, kept });
            }
            _ => {}
        }

        self.push(DriverNotice::Node(notice));
    }

    fn end_ping(&mut self, ping: PingId, end: PingResult) {
        if let Some(waiting) = self.callers.pings.get_mut(&ping) {
            *waiting = Some(end);
        }
    }

    /// Takes the datagrams that must be sent from a fresh port. A UDP driver should call this after each
    /// event. Datagrams that are not taken count as lost.
    pub(crate) fn take_new_port_datagrams(&mut self) -> Vec<NewPortDatagram> {
        std::mem::take(&mut self.sends.from_fresh_port)
    }

    /// Takes the destinations to which several datagrams may be sent in one batch. The list is valid for the
    /// datagrams produced since the last call.
    pub(crate) fn take_batch_receivers(&mut self) -> Vec<SocketAddr> {
        std::mem::take(&mut self.sends.batch_receivers)
    }

    /// Notifies the application of a non-fatal driver error.
    pub(crate) fn report_trouble(&mut self, trouble: Trouble) {
        // The trouble may be a failed write, which ends a flush.
        self.waiters.wake(&Topic::DataStored);
        self.push(DriverNotice::Trouble(trouble));
    }

    fn push(&mut self, notice: DriverNotice) {
        self.subscribers.notices_sent += 1;
        self.monitoring.warnings.record(&notice, || self.clock.now());
        if let Some(reason) = StopReason::of(&notice) {
            self.monitoring.stop_reason = Some(reason);
        }

        let circumstances = Circumstances {
            name: &self.monitoring.name,
            has_named_voters: !self.monitoring.voters.is_empty(),
            is_leaving: self.is_leaving(),
            has_state_dir: self.store.is_some(),
            abandon_reason: self.shard_users.abandon_reason,
        };
        self.log.push(&notice, &self.node, circumstances);
        if let Some(simulator) = self.environment.simulator() {
            self.subscribers.lag_if_due(&notice, simulator);
        }
        self.subscribers.notices_missed += self.subscribers.readers.push(notice);
        self.on_status_change();
    }

    fn on_status_change(&mut self) {
        self.has_changed = true;
        self.waiters.wake(&Topic::Status);
    }

    /// Takes the pending `tracing` events. Emit them after unlocking the driver, because a `tracing`
    /// subscriber may call the driver.
    pub(crate) fn take_log(&mut self) -> LogEvents {
        self.log.take()
    }

    /// Returns the time of the next tick, or `None` if no tick is scheduled or the node has stopped.
    #[must_use]
    pub(crate) fn next_wake(&self) -> Option<Time> {
        if self.is_stopped() {
            return None;
        }

        let own = [
            self.locks_due(),
            self.next_register_deadline(),
            self.callers.register_watches.retry_at,
            self.supervisors.next_check,
        ];
        own.into_iter().chain([self.node.next_wake()]).flatten().min()
    }

    /// Returns [`next_wake`](Self::next_wake), and records that the event loop sleeps until then.
    pub(crate) fn fall_asleep(&mut self) -> Option<Time> {
        let wake = self.next_wake();
        self.asleep_until = wake.unwrap_or(Time::MAX);
        wake
    }

    /// Returns whether the event loop must be woken because it would sleep past the next tick.
    #[must_use]
    pub(crate) fn must_wake_loop(&self) -> bool {
        // Under load, the loop has usually been woken already, which saves searching all timers.
        self.asleep_until > Time::ZERO && self.next_wake().is_some_and(|wake| wake < self.asleep_until)
    }

    /// Returns [`must_wake_loop`](Self::must_wake_loop), and assumes that the caller then wakes the loop.
    /// Further commands need not wake it again.
    pub(crate) fn claim_wake_up(&mut self) -> bool {
        let must_wake = self.must_wake_loop();
        if must_wake {
            self.asleep_until = Time::ZERO;
        }
        must_wake
    }

    /// Returns whether enough members acknowledged the last leave, and one the last writes to the member map.
    /// Returns `None` if no leave has completed.
    #[must_use]
    pub(crate) const fn departed(&self) -> Option<bool> {
        self.lifecycle.departed
    }

    /// Retains the result of this ping until [`take_ping`](Self::take_ping) is called.
    pub(crate) fn await_ping(&mut self, ping: PingId) {
        self.callers.pings.insert(ping, None);
    }

    /// Returns the round-trip time of a ping. Returns `None` while the ping is in flight, and `Some(None)` if
    /// it got no response.
    #[must_use]
    pub(crate) fn ping_end(&self, ping: PingId) -> Option<PingResult> {
        self.callers.pings.get(&ping).copied().flatten()
    }

    /// Forgets the ping, and returns its result like [`ping_end`](Self::ping_end).
    pub(crate) fn take_ping(&mut self, ping: PingId) -> Option<PingResult> {
        self.callers.pings.remove(&ping).flatten()
    }

    /// Returns whether the node no longer accepts events: it was stopped, reached [`Phase::Ended`], or
    /// panicked.
    #[must_use]
    pub(crate) const fn is_stopped(&self) -> bool {
        matches!(self.lifecycle.state, RunState::Stopped)
    }

    /// Returns whether the node has stopped and its subscriptions have ended.
    #[must_use]
    pub(crate) const fn has_ended(&self) -> bool {
        self.subscribers.readers.have_ended()
    }

    /// Returns whether the node has stopped because it panicked.
    #[must_use]
    pub(crate) const fn has_panicked(&self) -> bool {
        self.lifecycle.has_panicked
    }

    /// Makes the node panic at the next event that `selects` accepts. Only for tests.
    pub(crate) fn inject_panic(&mut self, selects: fn(&Event<'_>) -> bool) {
        self.lifecycle.panics_at = Some(selects);
    }

    /// Issues the delayed disk writes, stops the node, and ends all notice subscriptions.
    ///
    /// **Release the driver's mutex before you drop the returned value.** Dropping the value waits for the
    /// last disk writes, and the writer thread needs the mutex to confirm them.
    pub(crate) fn stop(&mut self) -> LastWrites {
        self.persist_and_halt(&mut Outbox::new());
        self.recorder = Recorder::Off;
        LastWrites { store: self.store.take() }
    }

    pub(crate) fn stop_after_leave(&mut self) {
        if self.lifecycle.state == RunState::Running {
            self.lifecycle.state = RunState::StopsAfterLeave;
            self.halt_if_finished();
        }
    }

    pub(crate) fn keep_running_after_leave(&mut self) {
        if self.lifecycle.state == RunState::StopsAfterLeave {
            self.lifecycle.state = RunState::Running;
        }
    }

    fn halt_if_finished(&mut self) {
        let phase = self.node.phase();
        if phase == Phase::Ended || phase == Phase::Left && self.lifecycle.state == RunState::StopsAfterLeave
        {
            self.halt();
        }
    }

    /// Halts the node after it has issued its delayed disk writes, and rejected its unsent requests. A node that
    /// has panicked is already halted, so its possibly inconsistent state is never written.
    pub(crate) fn persist_and_halt(&mut self, out: &mut Outbox) {
        if self.store.is_some() || self.environment.simulator().is_some() || !self.callers.requests.is_empty()
        {
            self.step(Event::Command(Command::PersistBeforeStop), out);
        }
        self.halt();
    }

    /// Invalidates all fencing tokens, and rejects further events.
    fn halt(&mut self) {
        self.lifecycle.state = RunState::Stopped;
        self.fail_all_register_requests();
        self.callers.on_stopped();
        self.has_changed = true;
        self.waiters.wake_all();
        if !self.lifecycle.defers_end {
            self.end();
        }
    }

    /// Ends all subscriptions.
    pub(crate) fn end(&mut self) {
        self.subscribers.readers.end();
        self.has_changed = true;
        self.subscribers.query_readers = QueryReaders::default();
        self.waiters.wake_all();
    }
}

/// The pending disk writes of a stopped node. Dropping this value waits for them, unless a write takes more
/// than ten seconds.
#[must_use = "drop it once the mutex is free"]
pub(crate) struct LastWrites {
    store: Option<Store>,
}

impl LastWrites {
    /// Waits like a drop, and returns `false` if the disk has stopped responding.
    #[must_use]
    pub(crate) fn wait(self) -> bool {
        self.store.is_none_or(|mut store| store.close(STALL_MAX))
    }
}

impl fmt::Debug for LastWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LastWrites")
    }
}

#[cfg(test)]
mod tests;
