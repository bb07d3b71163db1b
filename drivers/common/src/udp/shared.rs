//! The state that all handles of a node and the driver's loop share: the [`Driver`] under its mutex, the sending
//! socket, and the means to wake the loop and the callers that wait.
//!
//! Each thread that has an event steps the node with the mutex held, and sends with the mutex free, so that a slow
//! kernel never keeps another thread from the node.

mod shutdown;
mod simulated;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::panic::{self, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, TryLockError, Weak};
use std::thread::{self, ThreadId};
use std::time::Duration;

use bruit_core::wire::{KeyIds, Kind};
use bruit_core::{
    Action, Answer, Command, Event, KeyChange, KeyId, Keyring, Node, NodeId, Outbox, PingId, Rejected, Slot,
    Time,
};

use crate::clock::Clock;
use crate::driver::{Driver, SendAnew};
use crate::entropy::new_key;
use crate::error::{JoinError, RotateError};
use crate::keyring::{KeyFile, KeyFileEvent, KeyWatch, Retire};
use crate::names::Seed;
use crate::responses::Responses;
use crate::runtime::look_up;
use crate::sources::{Feed, Source, Sources};
use crate::state::StateError;
use crate::trouble::Trouble;
use crate::udp::gso::GsoBatch;
use crate::udp::new_port::{NewPort, start_reader};
use crate::udp::socket::NodeSocket;
use crate::udp::stats::DriverStats;
use crate::udp::trace::{Direction, Traced, Tracer};
use crate::waiters::{Topic, Waiter, Waiters};

/// The most troubles of those that are told once.
const TOLD_MAX: usize = 256;
/// After a datagram could not be sent, the reason is looked for at most once in this time.
const UNSENT_INTERVAL: Duration = Duration::from_secs(1);

/// The way in which a driver wakes its loop. No method may block.
pub trait WakeUp: fmt::Debug + Send + Sync + 'static {
    /// Ends the present sleep of the driver's loop, or the next one if it is awake.
    fn wake_loop(&self);

    /// Called with the mutex held after the status has changed. A driver that uses [`Waiter`] does not need it.
    fn wake_callers(&self, _driver: &Driver) {}

    /// Returns whether the loop shares a runtime with the application's tasks, which can then starve it.
    fn shares_runtime(&self) -> bool {
        false
    }
}

/// The state that the handles and the loop share.
pub struct Shared<W> {
    /// This state, for threads that must not keep it.
    weak: Weak<Self>,
    driver: Mutex<Driver>,
    /// The thread in a call of [`read`](Self::read).
    reader: Mutex<Option<ThreadId>>,
    /// The addresses of the socket.
    socket: NodeSocket,
    /// The socket itself. A stop closes it, because a leftover handle must not keep the port.
    sending: Mutex<Option<Arc<NodeSocket>>>,
    waiters: Waiters,
    new_port: NewPort,
    /// How long answers are awaited at a new port.
    join_interval: Duration,
    wake_up: W,
    clock: Clock,
    /// The thread that looks up names and reads the peers file, once there is something to look up.
    sources: Mutex<Option<Sources>>,
    /// The thread that reads the key file, if there is one.
    key_watch: Mutex<Option<KeyWatch>>,
    /// The troubles that were told, of those that are told once.
    told: Mutex<BTreeSet<String>>,
    /// The addresses that the node was last given as its peers.
    chosen: Mutex<Option<Vec<SocketAddr>>>,
    /// The time from which on the reason for an error of sending is looked for again.
    explain_at: Mutex<Time>,
    stop: AtomicBool,
    send_errors: AtomicU64,
    receive_errors: AtomicU64,
    tracer: RwLock<Option<Arc<Tracer>>>,
    /// True while there is a tracer, so that sending without one takes no lock.
    tracing: AtomicBool,
}

/// Ignores poisoning: a panic can leave only the node inconsistent, and that stops the driver.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<W: WakeUp> Shared<W> {
    pub(crate) fn new(mut driver: Driver, socket: NodeSocket, wake_up: W, weak: Weak<Self>) -> Self {
        let (clock, join_interval) = (driver.clock(), driver.node().config().membership.join_interval);
        driver.defers_end = true;
        Self {
            weak,
            waiters: driver.waiters.clone(),
            driver: Mutex::new(driver),
            reader: Mutex::new(None),
            socket: socket.detached(),
            sending: Mutex::new(Some(Arc::new(socket))),
            new_port: NewPort::default(),
            join_interval,
            wake_up,
            clock,
            sources: Mutex::new(None),
            key_watch: Mutex::new(None),
            told: Mutex::default(),
            chosen: Mutex::default(),
            explain_at: Mutex::default(),
            stop: AtomicBool::new(false),
            send_errors: AtomicU64::new(0),
            receive_errors: AtomicU64::new(0),
            tracer: RwLock::new(None),
            tracing: AtomicBool::new(false),
        }
    }

    /// Locks the driver. The node is blocked until the guard is dropped.
    ///
    /// # Panics
    /// This thread is in a call of [`read`](Self::read), and would wait for itself.
    pub fn lock(&self) -> MutexGuard<'_, Driver> {
        match self.driver.try_lock() {
            Ok(driver) => driver,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => {
                let is_reader = *lock(&self.reader) == Some(thread::current().id());
                assert!(
                    !is_reader,
                    "the closure passed to `read` called a method of the same handle, which would \
                     deadlock; use the closure's node argument instead"
                );
                lock(&self.driver)
            }
        }
    }

    /// The driver's own means to wake its loop and its callers.
    pub const fn wake_up(&self) -> &W {
        &self.wake_up
    }

    /// Creates a waiter for changes of this topic.
    pub fn waiter(&self, topic: Topic) -> Waiter {
        self.waiters.add(topic)
    }

    /// Returns the socket, unless the node has stopped.
    pub(super) fn open_socket(&self) -> Option<Arc<NodeSocket>> {
        lock(&self.sending).clone()
    }

    /// The one form of the address of a sender.
    pub(super) fn sender(&self, from: SocketAddr) -> SocketAddr {
        self.socket.sender(from)
    }

    /// The address that the socket is bound to.
    pub const fn local_addr(&self) -> SocketAddr {
        self.socket.local()
    }

    /// The clock that the node is driven by.
    pub const fn clock(&self) -> Clock {
        self.clock
    }

    /// Calls `read` with the node. The node waits meanwhile.
    ///
    /// # Panics
    /// `read` locks the driver, or panics itself.
    pub fn read<R>(&self, read: impl FnOnce(&Node) -> R) -> R {
        /// Ends the call of a reader, also if it panics. It is dropped before the driver is free for the next one.
        struct Reader<'a>(&'a Mutex<Option<ThreadId>>);
        impl Drop for Reader<'_> {
            fn drop(&mut self) {
                *lock(self.0) = None;
            }
        }
        let driver = self.lock();
        *lock(&self.reader) = Some(thread::current().id());
        let _reader = Reader(&self.reader);
        read(driver.node())
    }

    /// Gives the node a command and sends the datagrams that come out.
    ///
    /// # Errors
    /// The node refuses the command, or has stopped.
    pub fn command(&self, command: Command) -> Result<Answer, Rejected> {
        self.command_then(command, |_, _| {})
    }

    /// Gives the node a command. `then` runs on the answer before another thread can step the node.
    fn command_then(
        &self,
        command: Command,
        then: impl FnOnce(&mut Driver, &Answer),
    ) -> Result<Answer, Rejected> {
        self.change(|driver, out| {
            let answer = Self::command_locked(driver, command, out)?;
            then(driver, &answer);
            Ok(answer)
        })
    }

    /// Runs a query command, and returns the reader of its responses.
    ///
    /// # Errors
    /// The node refuses the query, or has stopped.
    pub fn start_query(&self, command: Command) -> Result<Responses, Rejected> {
        self.change(|driver, out| driver.start_query(command, out))
    }

    /// Starts a ping. The caller waits for [`Driver::ping_end`] and then forgets it by [`Driver::take_ping`].
    ///
    /// # Errors
    /// The node refuses the ping, or has stopped.
    pub fn start_ping(&self, id: NodeId, addr: SocketAddr) -> Result<PingId, Rejected> {
        let answer = self.command_then(Command::Ping { id, addr }, |driver, answer| {
            if let Answer::Pinging(ping) = answer {
                driver.await_ping(*ping);
            }
        })?;
        let Answer::Pinging(ping) = answer else { unreachable!("a ping is answered with its id") };
        Ok(ping)
    }

    /// Gives the node one event and sends what comes out. Only the loop may call it: the loop looks at its next
    /// deadline itself, and so is not woken.
    pub(crate) fn step(&self, event: Event<'_>, out: &mut Outbox) {
        let mut driver = self.lock();
        driver.step(event, out);
        self.end_step(driver, out);
    }

    fn end_step(&self, mut driver: MutexGuard<'_, Driver>, out: &mut Outbox) {
        let (anew, events, batched) =
            (driver.take_sends_anew(), driver.take_log(), driver.take_batch_receivers());
        let has_changed = std::mem::take(&mut driver.has_changed);
        let has_stopped = has_changed && driver.is_stopped();
        if has_changed {
            self.wake_up.wake_callers(&driver);
        }

        // Once the mutex is free, another thread can close the socket.
        let socket = self.open_socket();
        drop(driver);

        events.tell();
        if let Some(socket) = socket {
            self.send_all(&socket, out, &batched);
            self.send_anew(&socket, &anew);
        }
        out.clear();

        if has_stopped {
            self.end_loop();
        }
    }

    /// Changes the driver and sends what comes out. It is for every other thread than the loop's, so it wakes the loop
    /// if that would now sleep too long.
    pub(super) fn change<R>(&self, change: impl FnOnce(&mut Driver, &mut Outbox) -> R) -> R {
        let mut out = Outbox::new();
        let mut driver = self.lock();
        let result = panic::catch_unwind(AssertUnwindSafe(|| change(&mut driver, &mut out)));
        let result = result.unwrap_or_else(|cause| {
            // Only this thread unwinds. The loop must end too, which releases the socket and the disk.
            self.end_loop();
            panic::resume_unwind(cause)
        });

        let must_wake = driver.must_wake_loop();
        self.end_step(driver, &mut out);
        if must_wake {
            self.wake_up.wake_loop();
        }
        result
    }

    /// Gives the node datagrams of one sender, one after the other, and sends what comes out of all. Only the loop may call it.
    pub(crate) fn step_datagrams<'a>(
        &self,
        from: SocketAddr,
        datagrams: impl Iterator<Item = &'a [u8]>,
        out: &mut Outbox,
    ) {
        let mut driver = self.lock();
        datagrams.for_each(|bytes| _ = driver.step(Event::Datagram { from, bytes }, out));
        self.end_step(driver, out);
    }

    fn command_locked(driver: &mut Driver, command: Command, out: &mut Outbox) -> Result<Answer, Rejected> {
        let answer = driver.step(Event::Command(command), out);
        answer.expect("the core answers a command in its call, and a stopped driver does so for it")
    }

    /// Sends the datagrams of `out`, in batches where the receiver is one of `batched`.
    fn send_all(&self, socket: &NodeSocket, out: &Outbox, batched: &[SocketAddr]) {
        let datagram =
            |action| if let Action::Send { to, bytes } = action { Some((to, bytes)) } else { None };
        let mut sends = out.iter().filter_map(datagram).peekable();
        while let Some((to, first)) = sends.next() {
            let mut run = GsoBatch::new(to, first);
            while let Some((_, bytes)) = sends.next_if(|(to, bytes)| run.takes(*to, bytes)) {
                run.push(bytes);
            }
            let is_sent = batched.contains(&to) && socket.send_run(&run);
            for bytes in run.parts() {
                if !is_sent && let Err(error) = socket.send(to, bytes) {
                    self.send_errors.fetch_add(1, Ordering::Relaxed);
                    self.on_unsent(socket, &error);
                }
                self.trace(Direction::Out, to, bytes);
            }
        }
    }

    /// Looks at what may have changed around this machine, now that a datagram could not be sent: the address of the
    /// node may be gone, or the way to all addresses of one family.
    fn on_unsent(&self, socket: &NodeSocket, error: &io::Error) {
        if error.kind() == io::ErrorKind::WouldBlock {
            return;
        }
        let now = self.clock.now();
        let mut explain_at = lock(&self.explain_at);
        if now < *explain_at {
            return;
        }
        *explain_at = now + UNSENT_INTERVAL;
        drop(explain_at);
        tracing::debug!(target: "bruit::network", %error, "a datagram could not be sent");
        if socket.has_lost_address() {
            self.report_once(Trouble::AddressGone { bound: self.local_addr() });
        }
        self.with_sources(Sources::tell_again);
    }

    /// Sends what must leave from a new port, of which there is usually nothing.
    fn send_anew(&self, socket: &NodeSocket, sends: &[SendAnew]) {
        if sends.is_empty() {
            return;
        }
        sends.iter().for_each(|send| self.trace(Direction::Out, send.to, &send.bytes));
        if !socket.is_of_system() {
            let failed = sends.iter().filter(|send| socket.send(send.to, &send.bytes).is_err()).count();
            self.send_errors.fetch_add(u64::try_from(failed).unwrap_or(u64::MAX), Ordering::Relaxed);
            return;
        }
        let until = self.clock.now() + self.join_interval;
        let (failed, needs_reader) = self.new_port.send(sends, socket, until);
        self.send_errors.fetch_add(u64::try_from(failed).unwrap_or(u64::MAX), Ordering::Relaxed);
        if needs_reader && self.read_new_port().is_err() {
            self.new_port.has_no_reader();
            self.count_receive_error();
        }
    }

    /// Starts the thread that gives the node what arrives at the new port. It does not keep the node while it waits.
    fn read_new_port(&self) -> io::Result<()> {
        let (next, taker) = (Weak::clone(&self.weak), Weak::clone(&self.weak));
        let next = move || next.upgrade().and_then(|shared| shared.new_port.to_read(shared.clock().now()));
        start_reader(next, move |received| {
            let Some(shared) = taker.upgrade() else { return };
            match received {
                Ok((from, bytes)) => shared.on_datagram(from, bytes),
                Err(_) => shared.count_receive_error(),
            }
        })
    }

    /// Gives the node a datagram that has come to another socket than those of the loop.
    fn on_datagram(&self, from: SocketAddr, bytes: &[u8]) {
        let from = self.sender(from);
        self.trace(Direction::In, from, bytes);
        self.change(|driver, out| driver.step(Event::Datagram { from, bytes }, out));
    }

    /// Called by the loop before it sleeps. Returns how long it may sleep; `None` for as long as it likes.
    pub(crate) fn fall_asleep(&self) -> Option<Duration> {
        self.lock().fall_asleep().map(|wake| wake.since(self.clock.now()))
    }

    /// Counts an error of the operating system on receiving, or on waiting for a datagram.
    pub fn count_receive_error(&self) {
        self.receive_errors.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts and logs the error with which waiting for a datagram has failed. The loop must then exit.
    pub fn on_socket_failure(&self, error: &io::Error) {
        self.count_receive_error();
        self.report_trouble(Trouble::Socket { error: error.to_string() });
    }

    /// The driver's counters.
    pub fn stats(&self) -> DriverStats {
        DriverStats {
            send_errors: self.send_errors.load(Ordering::Relaxed),
            receive_errors: self.receive_errors.load(Ordering::Relaxed),
            notices_missed: self.lock().notices_missed(),
        }
    }

    /// Called after each attempt to write a durable slot.
    pub(crate) fn on_stored(&self, slot: Slot, serial: u64, written: Result<(), StateError>) {
        match written {
            Ok(()) => {
                self.change(|driver, out| driver.step(Event::Stored { slot, serial }, out));
            }
            Err(error @ StateError::Removed { .. }) => {
                self.report_trouble(Trouble::Store { error: error.to_string() });
            }
            Err(error) => self.report_trouble(Trouble::write_failure(&error)),
        }
    }

    fn report_trouble(&self, trouble: Trouble) {
        self.change(|driver, _| driver.report_trouble(trouble));
    }

    /// Reports a trouble unless it was reported before. Peers decide how many there are, so only the first ones are told.
    pub(super) fn report_once(&self, trouble: Trouble) {
        let mut told = lock(&self.told);
        let is_new = told.len() < TOLD_MAX && told.insert(trouble.to_string());
        drop(told);
        if is_new {
            self.report_trouble(trouble);
        }
    }

    /// Reports each peer that has addresses, and none that the socket can send to.
    fn tell_unreachable(&self, peers: impl IntoIterator<Item = Source>) {
        for Source { text: peer, addrs } in peers {
            if !addrs.is_empty() && !addrs.iter().any(|addr| self.socket.reaches(*addr)) {
                self.report_once(Trouble::OtherFamily { peer, bound: self.local_addr() });
            }
        }
    }

    /// Joins through these seeds, once the names among them and the peers file are looked up.
    ///
    /// # Errors
    /// A seed is not `host:port`, there are too many, or the node is leaving or has stopped.
    pub fn join(self: &Arc<Self>, seeds: impl IntoIterator<Item = impl ToString>) -> Result<(), JoinError> {
        let parsed: Result<Vec<Seed>, _> = seeds.into_iter().map(|seed| seed.to_string().parse()).collect();
        let (mut addrs, mut names) = (Vec::new(), Vec::new());
        let runtime = self.lock().runtime().cloned();
        for seed in parsed? {
            match (seed, &runtime) {
                (Seed::Addr(addr), _) => addrs.push(addr),
                // A runtime answers at once, and no thread may ask it.
                (Seed::Name(name), Some(runtime)) => {
                    addrs.extend(look_up(&name, &**runtime).map_err(JoinError::Names)?);
                }
                (Seed::Name(name), None) => names.push(name),
            }
        }
        if !names.is_empty() {
            self.start_sources(None).map_err(JoinError::Names)?;
        }
        let given: Vec<_> =
            addrs.iter().map(|addr| Source { text: addr.to_string(), addrs: vec![*addr] }).collect();
        let joined = self.change(|driver, out| {
            if !names.is_empty() {
                driver.look_for_peers();
            }
            let joined = Self::command_locked(driver, Command::Join { seeds: addrs }, out);
            if joined.is_ok() {
                self.with_sources(|sources| sources.add_names(names));
            }
            self.end_look_up(driver, out);
            joined
        });
        joined?;
        self.tell_unreachable(given);
        Ok(())
    }

    /// Reads this file again and again.
    pub(crate) fn read_peers_file(self: &Arc<Self>, path: PathBuf) -> io::Result<()> {
        self.lock().look_for_peers();
        self.start_sources(Some(path))
    }

    /// Keeps the key file, if the keys came from one. The node has them already.
    pub(crate) fn watch_keys(self: &Arc<Self>, file: Option<KeyFile>, keyring: Keyring) -> io::Result<()> {
        let (asked, weak) = (Arc::downgrade(self), Arc::downgrade(self));
        let wanted = move || {
            let shared = asked.upgrade();
            shared.map_or_else(Vec::new, |shared| shared.lock().node().key_changes().collect())
        };
        let watch = KeyWatch::start(file, keyring, wanted, move |news| {
            if let Some(shared) = weak.upgrade() {
                shared.on_key_news(news);
            }
        })?;
        *lock(&self.key_watch) = Some(watch);
        Ok(())
    }

    fn on_key_news(&self, news: KeyFileEvent) {
        match news {
            KeyFileEvent::Changed(keyring) => self.change(|driver, out| driver.set_keyring(keyring, out)),
            KeyFileEvent::Unusable(error) => self.report_trouble(Trouble::KeyFile { error }),
            KeyFileEvent::Unwritable { error, changes } => {
                for change in changes {
                    let (key, is_new) = match change {
                        KeyChange::Add { key, .. } => (key.id(), true),
                        KeyChange::End(id) => (id, false),
                        _ => continue,
                    };
                    self.report_once(Trouble::KeyKept { error: error.clone(), key, is_new });
                }
            }
        }
    }

    /// Makes a key that replaces all others of the key file. The other members get it from this one.
    ///
    /// # Errors
    /// There is no key file, or it cannot be written.
    pub fn rotate_keys(&self, retire: Retire) -> Result<(KeyId, KeyIds), RotateError> {
        let file = lock(&self.key_watch).as_ref().and_then(|watch| watch.file().cloned());
        let file = file.ok_or(RotateError::NoKeyFile)?;
        let key = new_key().map_err(RotateError::Key)?;
        let age = match retire {
            Retire::Later => Duration::ZERO,
            Retire::Soon => self.lock().node().config().membership.forget_after,
        };
        Ok((key.id(), file.rotate(&key, age).map_err(RotateError::File)?))
    }

    /// A datagram as an unencrypted group would have sent it; `None` if this node cannot read it.
    pub(super) fn readable<'a>(&self, datagram: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        match self.lock().node().keyring() {
            Some(keyring) => keyring.open(datagram).ok().map(Cow::Owned),
            None => Some(Cow::Borrowed(datagram)),
        }
    }

    /// Starts the thread that looks up names and reads the peers file, unless it runs already.
    fn start_sources(self: &Arc<Self>, peers_file: Option<PathBuf>) -> io::Result<()> {
        let mut sources = lock(&self.sources);
        if sources.is_none() {
            let (weak, fed) = (Arc::downgrade(self), Arc::downgrade(self));
            let is_alone = move || weak.upgrade().is_some_and(|shared| shared.is_alone());
            let started = Sources::start_for(peers_file, is_alone, move |feed| {
                if let Some(shared) = fed.upgrade() {
                    shared.on_feed(feed);
                }
            })?;
            *sources = Some(started);
        }
        Ok(())
    }

    fn with_sources<R>(&self, with: impl FnOnce(&Sources) -> R) -> Option<R> {
        lock(&self.sources).as_ref().map(with)
    }

    /// The names and the entries of the peers file, with the addresses found for them.
    pub fn sources(&self) -> Vec<Source> {
        self.with_sources(Sources::shown).unwrap_or_default()
    }

    /// Whether no other member has answered yet, or all are gone.
    fn is_alone(&self) -> bool {
        let driver = self.lock();
        !driver.node().is_joined() || driver.node().member_count() <= 1
    }

    fn on_feed(&self, feed: Feed) {
        match feed {
            Feed::Trouble(trouble) => self.report_trouble(trouble),
            // Which addresses of a host are used depends on all that it has, so they are taken by their
            // hosts.
            Feed::Peers(_) => {
                let chosen = self.sources().into_iter().flat_map(|source| self.socket.choose(source.addrs));
                let peers: Vec<_> = chosen.collect::<BTreeSet<_>>().into_iter().collect();
                let before = lock(&self.chosen).replace(peers.clone());
                if before.as_ref() != Some(&peers) {
                    self.change(|driver, out| driver.set_peers(peers, out));
                }
                self.change(|driver, out| self.tell_answered(driver, out));
                self.tell_unreachable(self.sources());
            }
            Feed::LookedUp => self.change(|driver, out| self.end_look_up(driver, out)),
        }
    }

    /// Lets the node join, unless names were added that are not looked up yet.
    fn end_look_up(&self, driver: &mut Driver, out: &mut Outbox) {
        if self.with_sources(Sources::are_looked_up) == Some(true) {
            driver.peers_are_found(out);
            self.tell_answered(driver, out);
        }
    }

    fn tell_answered(&self, driver: &mut Driver, out: &mut Outbox) {
        if let Some(have_answered) = self.with_sources(Sources::have_answered) {
            driver.set_answered(have_answered, out);
        }
    }

    /// Shows a datagram to the tracer, if there is one.
    pub(crate) fn trace(&self, direction: Direction, peer: SocketAddr, bytes: &[u8]) {
        if !self.tracing.load(Ordering::Relaxed) {
            return;
        }
        let tracer = self.tracer.read().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(tracer) = tracer {
            let plain = self.readable(bytes);
            tracer.see(self.clock.now(), direction, peer, bytes, plain.as_deref().unwrap_or(bytes));
        }
    }

    /// Sets the function that is shown every datagram with a message of one of these kinds. Without kinds, tracing ends.
    pub fn set_trace(
        &self,
        kinds: impl IntoIterator<Item = Kind>,
        show: impl Fn(&Traced<'_>) + Send + Sync + 'static,
    ) {
        let kinds: Vec<_> = kinds.into_iter().collect();
        let tracer = (!kinds.is_empty()).then(|| Arc::new(Tracer::new(kinds, Box::new(show))));
        self.tracing.store(tracer.is_some(), Ordering::Relaxed);
        *self.tracer.write().unwrap_or_else(PoisonError::into_inner) = tracer;
    }
}

/// Prints no state of the node, which can be large and can contain secrets.
impl<W> fmt::Debug for Shared<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Node({})", self.socket.local())
    }
}
