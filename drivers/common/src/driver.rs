//! The driver's own half of a node: it steps the node and does everything that must follow an event except
//! sending (journal, notices, durable slots).
//!
//! An implementation keeps a [`Driver`] under a mutex. Each thread that has an event locks the mutex, steps
//! the node, unlocks, and then sends the datagrams that came out.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bruit_core::locks::LockState;
use bruit_core::{Action, Answer, Command, Event, Node, Notice, Outbox, Phase, PingId, Rejected, Slot, Time};

use crate::clock::Clock;
use crate::log::{LogEvents, LogQueue};
use crate::messages::Messages;
use crate::notices::{DriverNotice, Notices};
use crate::readers::Readers;
use crate::runtime::{Runtime, Surroundings};
use crate::state::{StateDir, StateError};
use crate::store::{Store, Unwritten};
use crate::trouble::Trouble;
use crate::view::View;

mod locks;
mod recorder;
mod settings;
mod start;
mod voters;

use locks::LockUsers;
use recorder::Recorder;
pub use settings::{Settings, Started};
use start::Start;
use voters::NamedVoters;

/// The most datagrams for a new port that wait for [`Driver::take_sends_anew`].
const SENDS_ANEW_MAX: usize = 64;
/// The maximum number of addresses that wait for [`Driver::take_batch_receivers`]. Others get no batches.
const BATCH_RECEIVERS_MAX: usize = 256;

/// A datagram that must leave from another port than all others: see [`Node::sends_anew`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendAnew {
    /// The address that it goes to.
    pub to: SocketAddr,
    /// The datagram.
    pub bytes: Vec<u8>,
    /// Whether it leaves from the port that was opened last for such a datagram.
    pub again: bool,
}

/// The end of a ping: its round trip, or `None` if no try was answered.
type PingEnd = Option<Duration>;

/// A node together with everything that surrounds its events, except sending.
#[derive(Debug)]
pub struct Driver {
    node: Node,
    clock: Clock,
    surroundings: Surroundings,
    recorder: Recorder,
    readers: Readers,
    /// The largest number of notices that wait for each reader.
    notices_max: usize,
    store: Option<Store>,
    unwritten: Unwritten,
    start: Start,
    departed: Option<bool>,
    sends_anew: Vec<SendAnew>,
    /// The addresses that [`Node::batch_receivers`] has listed since the datagrams were last sent.
    batch_receivers: Vec<SocketAddr>,
    pings: BTreeMap<PingId, Option<PingEnd>>,
    notices_sent: u64,
    notices_missed: u64,
    log: LogQueue,
    /// The number of changes of members so far.
    view_version: u64,
    /// The view that was asked for last.
    view: Option<Arc<View>>,
    /// The time until which the driver's loop sleeps, unless it is woken.
    asleep_until: Time,
    lock_users: LockUsers,
    voters: NamedVoters,
    /// True while the node runs. A panic in there leaves it half-way, and it must not be stepped again.
    stepping: bool,
}

impl Driver {
    fn new(
        node: Node,
        clock: Clock,
        surroundings: Surroundings,
        recorder: Recorder,
        notices_max: usize,
    ) -> Self {
        Self {
            node,
            clock,
            surroundings,
            recorder,
            readers: Readers::default(),
            notices_max,
            store: None,
            unwritten: Unwritten::default(),
            start: Start::default(),
            departed: None,
            sends_anew: Vec::new(),
            batch_receivers: Vec::new(),
            pings: BTreeMap::new(),
            notices_sent: 0,
            notices_missed: 0,
            log: LogQueue::default(),
            view_version: 0,
            view: None,
            asleep_until: Time::MAX,
            lock_users: LockUsers::default(),
            voters: NamedVoters::default(),
            stepping: false,
        }
    }

    /// Starts the thread that writes durable slots to `state`. After each write it calls `done`, which must
    /// step the node with [`Event::Stored`], or report [`Trouble::Store`].
    ///
    /// # Errors
    /// The thread could not be started.
    pub fn keep_slots_in(
        &mut self,
        state: StateDir,
        done: impl FnMut(Slot, u64, Result<(), StateError>) + Send + 'static,
    ) -> io::Result<()> {
        let store = Store::start(state, done)?;
        self.unwritten = store.unwritten.clone();
        self.store = Some(store);
        Ok(())
    }

    /// Returns the slots whose latest write to the state directory has failed.
    #[must_use]
    pub fn unwritten_slots(&self) -> BTreeSet<Slot> {
        self.unwritten.slots()
    }

    /// The node, for reading.
    #[must_use]
    pub const fn node(&self) -> &Node {
        &self.node
    }

    /// The node's clock.
    #[must_use]
    pub const fn clock(&self) -> Clock {
        self.clock
    }

    /// The runtime that the node was started in; `None` for the operating system.
    #[must_use]
    pub fn runtime(&self) -> Option<&Arc<dyn Runtime>> {
        self.surroundings.0.as_ref()
    }

    /// Gives the node one event, and does everything that follows except sending: the datagrams are appended
    /// to `out`. Returns the answer if the event was a command.
    ///
    /// While peers are [looked for](Self::look_for_peers), a join is held, with the commands that follow it.
    ///
    /// After [`stop`](Self::stop) nothing happens, and a command is refused.
    pub fn step(&mut self, event: Event<'_>, out: &mut Outbox) -> Option<Result<Answer, Rejected>> {
        if self.is_stopped() {
            return matches!(event, Event::Command(_)).then_some(Err(Rejected::Stopped));
        }
        if matches!(event, Event::Tick) {
            self.look_at_voters(out);
            self.end_stopped_locks(out);
        }
        match event {
            Event::Command(command) => return Some(self.command(command, out)),
            Event::Tick if self.start.due().is_some_and(|due| due <= self.clock.now()) => {
                self.start_or_turn(out)
            }
            Event::Tick | Event::Datagram { .. } | Event::Stored { .. } | Event::Seed(_) => {}
        }
        self.give(event, out)
    }

    fn give_command(&mut self, command: Command, out: &mut Outbox) -> Result<Answer, Rejected> {
        self.give(Event::Command(command), out).expect("the node answers a command in its call")
    }

    /// Gives the node one event, as it is.
    fn give(&mut self, event: Event<'_>, out: &mut Outbox) -> Option<Result<Answer, Rejected>> {
        let now = self.clock.now();
        let before = out.len();
        if let Some(path) = self.recorder.begin(&event, now, &self.node) {
            self.report_trouble(Trouble::JournalAgain { path });
        }
        if matches!(event, Event::Command(Command::Leave { .. })) && self.node.phase() == Phase::Running {
            self.departed = None;
        }
        self.stepping = true;
        self.node.handle_into(event, now, out);
        self.stepping = false;
        let room = SENDS_ANEW_MAX.saturating_sub(self.sends_anew.len());
        let anew = self.node.sends_anew().take(room);
        self.sends_anew.extend(anew.map(|(to, bytes, again)| SendAnew { to, bytes: bytes.to_vec(), again }));
        let room = BATCH_RECEIVERS_MAX.saturating_sub(self.batch_receivers.len());
        self.batch_receivers.extend(self.node.batch_receivers().take(room));
        if let Some(trouble) = self.recorder.finish(out.iter().skip(before), &self.node, now) {
            self.report_trouble(trouble);
        }
        let answer = self.perform(out, before);
        if self.node.phase() == Phase::Ended {
            self.readers.end();
        }
        answer
    }

    fn perform(&mut self, out: &mut Outbox, before: usize) -> Option<Result<Answer, Rejected>> {
        let (mut answered, mut reseed) = (None, false);
        for action in out.iter().skip(before) {
            match action {
                Action::Send { .. } | Action::WakeAt(_) => {}
                Action::Reseed => reseed = true,
                Action::Answer(answer) => answered = Some(answer),
                Action::Notify(notice) => self.notify(notice.into_owned()),
                Action::Store { slot, serial, bytes } => {
                    if let Some(store) = &self.store {
                        store.write(slot, serial, &bytes);
                    }
                }
            }
        }
        if reseed {
            self.reseed(out);
        }
        answered
    }

    /// Gives the node a new seed, which it has asked for because a copy of it runs.
    fn reseed(&mut self, out: &mut Outbox) {
        match self.surroundings.seed() {
            Ok(seed) => drop(self.step(Event::Seed(seed), out)),
            Err(error) => self.report_trouble(Trouble::Seed { error: error.to_string() }),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "no other notice concerns the driver")]
    fn notify(&mut self, notice: Notice<'static>) {
        match &notice {
            Notice::Departed { acknowledged, .. } => self.departed = Some(*acknowledged),
            Notice::Member { .. } => self.view_version += 1,
            Notice::Lock { name, state: LockState::Lost { .. } } => self.on_lock_lost(name),
            Notice::Pong { ping, round_trip, .. } => self.end_ping(*ping, Some(*round_trip)),
            Notice::PingFailed { ping, .. } => self.end_ping(*ping, None),
            Notice::LeftAside { life, .. } => {
                if let Some(store) = &self.store {
                    store.leave_aside(*life);
                }
            }
            _ => {}
        }
        self.push(DriverNotice::Node(notice));
    }

    fn end_ping(&mut self, ping: PingId, end: PingEnd) {
        if let Some(waiting) = self.pings.get_mut(&ping) {
            *waiting = Some(end);
        }
    }

    /// The datagrams since the last call of this method that must leave from a new port. A UDP driver asks
    /// for them after each change of the node; if nobody does, they count as lost.
    pub fn take_sends_anew(&mut self) -> Vec<SendAnew> {
        std::mem::take(&mut self.sends_anew)
    }

    /// Takes the addresses whose datagrams since the last call may be sent in batches.
    #[cfg_attr(not(feature = "udp"), expect(dead_code, reason = "only the UDP drivers call it"))]
    pub(crate) fn take_batch_receivers(&mut self) -> Vec<SocketAddr> {
        std::mem::take(&mut self.batch_receivers)
    }

    /// Tells the application that something around the node does not work.
    pub fn report_trouble(&mut self, trouble: Trouble) {
        self.push(DriverNotice::Trouble(trouble));
    }

    fn push(&mut self, notice: DriverNotice) {
        self.notices_sent += 1;
        self.log.push(&notice, &self.node);
        self.notices_missed += self.readers.push(notice);
    }

    /// The events for `tracing` since the last call of this method. They are told while the driver is free, because a subscriber may ask
    /// it.
    pub fn take_log(&mut self) -> LogEvents {
        self.log.take()
    }

    /// A further reader of all notices from now on, with a queue of its own.
    pub fn notices(&mut self) -> Notices {
        self.readers.add(self.notices_max, |_| true)
    }

    /// A reader of the broadcasts of one topic that are delivered from now on, with a queue of its own.
    pub fn messages(&mut self, topic: String) -> Messages {
        let is_of_topic = move |notice: &DriverNotice| matches!(notice.node(), Some(Notice::Delivered { topic: of, .. }) if *of == topic);
        Messages::new(self.readers.add(self.notices_max, is_of_topic))
    }

    /// A reader of the responses to queries of this node from now on, and of their ends, with a queue of its own.
    pub fn responses(&mut self) -> Notices {
        let is_response = |notice: &DriverNotice| {
            matches!(notice.node(), Some(Notice::Response { .. } | Notice::QueryEnded { .. }))
        };
        self.readers.add(self.notices_max, is_response)
    }

    /// The version of the present view: the number of changes of members so far.
    #[must_use]
    pub const fn view_version(&self) -> u64 {
        self.view_version
    }

    /// The present view. It is built once for each version, when somebody asks for it.
    pub fn view(&mut self) -> Arc<View> {
        let present = self.view.as_ref().filter(|view| view.version() == self.view_version);
        let view = present.map_or_else(|| Arc::new(View::of(&self.node, self.view_version)), Arc::clone);
        self.view = Some(Arc::clone(&view));
        view
    }

    /// The present view, unless its version is the one that was `seen`.
    pub fn view_after(&mut self, seen: Option<u64>) -> Option<Arc<View>> {
        (seen != Some(self.view_version)).then(|| self.view())
    }

    /// The number of notices sent so far. It has risen whenever a caller has something new to wait for.
    #[must_use]
    pub const fn notices_sent(&self) -> u64 {
        self.notices_sent
    }

    /// The number of notices that were dropped because they were not read in time, for all readers together.
    #[must_use]
    pub const fn notices_missed(&self) -> u64 {
        self.notices_missed
    }

    /// The time of the next tick; `None` while nothing is due, and after the stop.
    #[must_use]
    pub fn next_wake(&self) -> Option<Time> {
        let dues = [self.node.next_wake(), self.start.due(), self.voters_due(), self.locks_due()]
            .into_iter()
            .flatten();
        dues.min().filter(|_| !self.is_stopped())
    }

    /// Returns [`next_wake`](Self::next_wake) and remembers that the driver's loop sleeps until then.
    pub fn fall_asleep(&mut self) -> Option<Time> {
        let wake = self.next_wake();
        self.asleep_until = wake.unwrap_or(Time::MAX);
        wake
    }

    /// True if the loop sleeps beyond the node's next tick, so that it must be woken.
    #[must_use]
    pub fn must_wake_loop(&self) -> bool {
        self.next_wake().is_some_and(|wake| wake < self.asleep_until)
    }

    /// The result of the last leave once it has ended: true if enough members acknowledged it.
    #[must_use]
    pub const fn departed(&self) -> Option<bool> {
        self.departed
    }

    /// Remembers the end of this ping once it is known, until [`take_ping`](Self::take_ping) forgets it.
    pub fn await_ping(&mut self, ping: PingId) {
        self.pings.insert(ping, None);
    }

    /// The end of the ping: `None` while it runs, `Some(None)` if no try was answered, else the round trip.
    #[must_use]
    pub fn ping_end(&self, ping: PingId) -> Option<PingEnd> {
        self.pings.get(&ping).copied().flatten()
    }

    /// Forgets the ping, and returns its end as [`ping_end`](Self::ping_end) does.
    pub fn take_ping(&mut self, ping: PingId) -> Option<PingEnd> {
        self.pings.remove(&ping).flatten()
    }

    /// True if the node takes no more events: it was stopped, it has [ended](Phase::Ended), or a panic left it half-way.
    #[must_use]
    pub const fn is_stopped(&self) -> bool {
        self.readers.have_ended() || self.stepping
    }

    /// Makes the node take no more events; the reader of the notices sees their end. **Drop the returned
    /// value without the mutex held**: dropping it waits for the last writes to the disk, and their
    /// confirmation needs the mutex.
    pub fn stop(&mut self) -> LastWrites {
        self.readers.end();
        self.recorder = Recorder::Off;
        LastWrites { _store: self.store.take() }
    }
}

/// The durable slots that a stopped node still has to write. Dropping it waits for the disk.
#[must_use = "drop it once the mutex is free"]
pub struct LastWrites {
    _store: Option<Store>,
}

impl fmt::Debug for LastWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LastWrites")
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::Config;

    use super::*;

    fn settings() -> Settings {
        Settings::new("one", "127.0.0.1:7000".parse().expect("an address"), Config::local("test"))
    }

    #[test]
    fn a_stopped_node_refuses_commands_and_its_reader_sees_the_end() {
        let Started { mut driver, mut notices, .. } = settings().start().expect("starts");
        let mut out = Outbox::new();
        drop(driver.stop());
        let answer = driver.step(Event::Command(Command::Join { seeds: vec![] }), &mut out);
        assert_eq!(answer, Some(Err(Rejected::Stopped)));
        assert_eq!(driver.step(Event::Tick, &mut out), None);
        assert!(out.is_empty());
        assert_eq!(notices.recv(), None);
    }
}
