//! The state that a node's handles share with the event loop: the [`Driver`] under its mutex, the sending
//! socket, and the wakers of the loop and of waiting callers.
//!
//! A thread steps the node with the mutex held, and sends after releasing it, so that a slow system call
//! never blocks other threads.

mod discovery;
mod group_sends;
mod keys;
mod reported;
mod shutdown;
mod simulated;

use std::borrow::Cow;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, TryLockError, Weak};
use std::thread::{self, ThreadId};
use std::time::Duration;

use bruit_core::wire::Kind;
use bruit_core::{Answer, Command, Event, Node, NodeId, Outbox, PingId, Rejected, Slot, Time};

use crate::base::clock::Clock;
use crate::base::trouble::Trouble;
use crate::base::waiters::{DeferredWakes, Topic, Waiter, Waiters};
use crate::discovery::sources::Sources;
use crate::disk::keyring::KeyWatch;
use crate::disk::state::StateError;
use crate::driver::{Driver, Flush, FlushTarget, NewPortDatagram};
use crate::handle::stats::DriverStats;
use crate::monitoring::metrics::{Metric, Metrics};
use crate::socket::gso::GsoBatch;
use crate::socket::new_port::{NewPort, start_reader};
use crate::socket::trace::{Direction, Traced, Tracer};
use crate::socket::{Connections, NodeSocket};
use crate::subscriptions::responses::Responses;

/// The minimum interval between attempts to find the cause of send errors.
const DIAGNOSIS_INTERVAL: Duration = Duration::from_secs(1);

/// The runtime-specific way to wake a driver's event loop. No method may block.
pub(crate) trait WakeUp: fmt::Debug + Send + Sync + 'static {
    /// Interrupts the loop's current wait, or its next wait if it is running.
    fn wake_loop(&self);

    /// Wakes the callers that wait for a status change. It is called with the driver's mutex held. A driver
    /// that uses [`Waiter`] need not implement this method.
    fn wake_callers(&self, _driver: &Driver) {}

    /// Returns whether the loop shares a runtime with the application's tasks, which can then starve it.
    fn shares_runtime(&self) -> bool {
        false
    }
}

/// The state that the handles and the loop share.
pub(crate) struct Shared<W> {
    /// A weak reference to `self`, for threads that must not keep the node alive.
    weak: Weak<Self>,
    driver: Mutex<Driver>,
    /// The thread that is inside [`read`](Self::read), recorded to detect re-entrant calls.
    reading_thread: Mutex<Option<ThreadId>>,
    /// A copy of the socket that can only convert addresses, and so does not keep the port bound.
    socket: NodeSocket,
    /// The socket used for sending. It is closed when the node stops, so that a leftover handle does not keep
    /// the port bound.
    send_socket: Mutex<Option<Arc<NodeSocket>>>,
    /// Keeps the bulk data of different threads in order, because the node takes an overtaken datagram for lost.
    /// It is locked while `driver` is, so its holder must neither lock the driver nor call the application.
    send_order: Mutex<()>,
    waiters: Waiters,
    /// An empty outbox for the next command, so that a long message does not grow a new one.
    spare_outbox: Mutex<Outbox>,
    new_port: NewPort,
    /// How long a temporary port stays open for replies.
    join_interval: Duration,
    wake_up: W,
    clock: Clock,
    /// The thread that resolves names and reads the peers file. It is started on demand.
    sources: Mutex<Option<Sources>>,
    /// The thread that reads the key file, if there is one.
    key_watch: Mutex<Option<KeyWatch>>,
    /// The errors that [`Self::report_once`] has already reported.
    reported_errors: Mutex<reported::ReportedErrors>,
    /// The peer addresses most recently passed to the node.
    current_peers: Mutex<Option<Vec<SocketAddr>>>,
    /// The earliest time at which the cause of a send error is investigated again.
    next_diagnosis: Mutex<Time>,
    group_sends: Mutex<group_sends::GroupSends>,
    stop: AtomicBool,
    send_errors: AtomicU64,
    receive_errors: AtomicU64,
    tracer: RwLock<Option<Arc<Tracer>>>,
    /// Whether a tracer is set. The flag avoids locking `tracer` for each datagram when tracing is off.
    tracing: AtomicBool,
}

/// Locks a mutex, even if it is poisoned. This is safe because a panic can corrupt only the node, and the
/// driver stops if that happens.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<W: WakeUp> Shared<W> {
    pub(crate) fn new(mut driver: Driver, socket: NodeSocket, wake_up: W, weak: Weak<Self>) -> Self {
        let clock = driver.clock();
        let join_interval = driver.node().config().membership.join_interval;
        driver.lifecycle.defers_end = true;

        Self {
            weak,
            waiters: driver.waiters.clone(),
            driver: Mutex::new(driver),
            reading_thread: Mutex::new(None),
            socket: socket.detached(),
            send_socket: Mutex::new(Some(Arc::new(socket))),
            send_order: Mutex::default(),
            spare_outbox: Mutex::default(),
            new_port: NewPort::default(),
            join_interval,
            wake_up,
            clock,
            sources: Mutex::new(None),
            key_watch: Mutex::new(None),
            reported_errors: Mutex::default(),
            current_peers: Mutex::default(),
            next_diagnosis: Mutex::default(),
            group_sends: Mutex::default(),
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
    /// Panics inside a call of [`read`](Self::read), which would otherwise deadlock.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Driver> {
        match self.driver.try_lock() {
            Ok(driver) => driver,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => {
                let is_reader = *lock(&self.reading_thread) == Some(thread::current().id());
                assert!(
                    !is_reader,
                    "the closure passed to `read` called a method of the same handle, which would \
                     deadlock; use the closure's node argument instead"
                );
                lock(&self.driver)
            }
        }
    }

    /// Returns the driver's [`WakeUp`] implementation.
    pub(crate) const fn wake_up(&self) -> &W {
        &self.wake_up
    }

    /// Creates a waiter for changes of this topic.
    pub(crate) fn waiter(&self, topic: Topic) -> Waiter {
        self.waiters.add(topic)
    }

    /// Returns the socket, unless the node has stopped.
    pub(crate) fn open_socket(&self) -> Option<Arc<NodeSocket>> {
        lock(&self.send_socket).clone()
    }

    fn connections(&self) -> Option<Arc<dyn Connections>> {
        self.open_socket()?.connections().cloned()
    }

    /// Converts a source address to its canonical form.
    pub(crate) fn sender(&self, from: SocketAddr) -> SocketAddr {
        self.socket.sender(from)
    }

    /// Returns the address that the socket is bound to.
    pub(crate) const fn local_addr(&self) -> SocketAddr {
        self.socket.local()
    }

    /// Returns the node's clock.
    pub(crate) const fn clock(&self) -> Clock {
        self.clock
    }

    /// Calls `read` with the node locked.
    ///
    /// # Panics
    /// Panics if `read` locks the driver or panics.
    pub(crate) fn read<R>(&self, read: impl FnOnce(&Node) -> R) -> R {
        /// Clears the record of which thread is inside `read`, even after a panic. The guard must be dropped
        /// before the driver is unlocked.
        struct ReadGuard<'a>(&'a Mutex<Option<ThreadId>>);
        impl Drop for ReadGuard<'_> {
            fn drop(&mut self) {
                *lock(self.0) = None;
            }
        }

        let driver = self.lock();
        *lock(&self.reading_thread) = Some(thread::current().id());
        let _guard = ReadGuard(&self.reading_thread);
        read(driver.node())
    }

    /// Runs a command and sends the resulting datagrams.
    ///
    /// # Errors
    /// The node rejects the command, or has stopped.
    pub(crate) fn command(&self, command: Command) -> Result<Answer, Rejected> {
        self.command_then(command, |_, _| {})
    }

    /// Runs a command, and passes its result to `then` while the driver is still locked.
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

    /// Starts to store the changes of the KV store or the local map.
    pub(crate) fn start_flush(&self, target: FlushTarget) -> io::Result<Flush> {
        let answer = self.command(target.command()).map_err(io::Error::other)?;
        let Answer::Flushing(number) = answer else { unreachable!("a flush is answered with its number") };
        Ok(Flush { target, number })
    }

    /// Ends the wait of `connect` for the keys and maps, with a warning if they are still arriving.
    pub(crate) fn end_fetch_wait(&self) {
        let warning = self.lock().end_fetch_wait();
        if let Some(warning) = warning {
            tracing::warn!(target: "bruit::driver", "{warning}");
        }
    }

    /// Runs a query command, and returns the reader of its responses.
    ///
    /// # Errors
    /// The node rejects the query, or has stopped.
    pub(crate) fn start_query(&self, command: Command) -> Result<Responses, Rejected> {
        self.change(|driver, out| driver.start_query(command, out))
    }

    /// Starts a ping. The caller must wait for [`Driver::ping_end`], and then call [`Driver::take_ping`].
    ///
    /// # Errors
    /// The node rejects the ping, or has stopped.
    pub(crate) fn start_ping(&self, id: NodeId, addr: SocketAddr) -> Result<PingId, Rejected> {
        let answer = self.command_then(Command::Ping { id, addr }, |driver, answer| {
            if let Answer::Pinging(ping) = answer {
                driver.await_ping(*ping);
            }
        })?;
        let Answer::Pinging(ping) = answer else { unreachable!("a ping is answered with its id") };
        Ok(ping)
    }

    /// Handles events and sends the resulting datagrams. Only the event loop may call this method. If
    /// another thread called it, the loop could sleep past a new deadline.
    pub(crate) fn step<'a>(
        &self,
        mut driver: MutexGuard<'_, Driver>,
        events: impl IntoIterator<Item = Event<'a>>,
        out: &mut Outbox,
    ) {
        let wakes = self.waiters.defer();
        for event in events {
            driver.step(event, out);
        }
        self.end_step(driver, Some(wakes), out);
    }

    fn end_step(
        &self,
        mut driver: MutexGuard<'_, Driver>,
        wakes: Option<DeferredWakes<'_>>,
        out: &mut Outbox,
    ) {
        let new_port_sends = driver.take_new_port_datagrams();
        let events = driver.take_log();
        let batched = driver.take_batch_receivers();
        let has_changed = std::mem::take(&mut driver.has_changed);
        let has_stopped = has_changed && driver.is_stopped();
        if has_changed {
            self.wake_up.wake_callers(&driver);
        }

        // Get the socket before unlocking the driver, because another thread can close the socket afterwards.
        let socket = self.open_socket();
        let is_ordered = !batched.is_empty() && socket.as_ref().is_some_and(|socket| socket.is_os_socket());
        let turn = is_ordered.then(|| lock(&self.send_order));
        drop(driver);

        let error = socket.as_ref().and_then(|socket| self.send_all(socket, out, &batched).err());
        drop(turn);

        // A log subscriber can block, which must not delay the notice of a lost lock.
        drop(wakes);
        events.tell();
        if let Some(socket) = socket {
            for (to, bytes) in out.datagrams() {
                self.trace(Direction::Out, to, bytes);
            }
            if let Some(error) = error {
                self.on_send_error(&socket, &error);
            }
            self.send_from_new_port(&socket, &new_port_sends);
        }
        out.clear();

        if has_stopped {
            self.end_loop();
        }
    }

    /// Calls `change` with the driver locked, and sends the resulting datagrams. Other threads use this
    /// method, so it wakes the event loop if the next deadline has moved earlier.
    pub(crate) fn change<R>(&self, change: impl FnOnce(&mut Driver, &mut Outbox) -> R) -> R {
        self.change_locked(self.lock(), change)
    }

    /// Like [`change`](Self::change), for a caller that has locked the driver.
    pub(crate) fn change_locked<R>(
        &self,
        mut driver: MutexGuard<'_, Driver>,
        change: impl FnOnce(&mut Driver, &mut Outbox) -> R,
    ) -> R {
        let mut out = std::mem::take(&mut *lock(&self.spare_outbox));
        let result = panic::catch_unwind(AssertUnwindSafe(|| change(&mut driver, &mut out)));
        let result = result.unwrap_or_else(|cause| {
            // The panic unwinds only this thread, so end the event loop explicitly. That releases the socket
            // and the state directory.
            self.end_loop();
            panic::resume_unwind(cause)
        });

        let must_wake = driver.claim_wake_up();
        self.end_step(driver, None, &mut out);
        *lock(&self.spare_outbox) = out;
        if must_wake {
            self.wake_up.wake_loop();
        }
        result
    }

    fn command_locked(driver: &mut Driver, command: Command, out: &mut Outbox) -> Result<Answer, Rejected> {
        let answer = driver.step(Event::Command(command), out);
        answer.expect("every command returns a result, even after a stop")
    }

    /// Sends the datagrams of `out`. Datagrams to an address in `batched` are sent in batches. Returns the last
    /// error other than a full buffer.
    fn send_all(&self, socket: &NodeSocket, out: &Outbox, batched: &[SocketAddr]) -> io::Result<()> {
        let mut result = Ok(());
        let mut sends = out.datagrams().map(|(to, bytes)| (to, Cow::Borrowed(bytes))).peekable();
        while let Some((to, first)) = sends.next() {
            let mut batch = GsoBatch::new(to, first);
            while let Some((_, bytes)) = sends.next_if(|(to, bytes)| batch.can_append(*to, bytes)) {
                batch.push(bytes);
            }

            if batched.contains(&to) && socket.send_batch(&batch) {
                continue;
            }
            for error in batch.parts().filter_map(|bytes| self.send(socket, to, bytes).err()) {
                self.send_errors.fetch_add(1, Ordering::Relaxed);
                if error.kind() != io::ErrorKind::WouldBlock {
                    result = Err(error);
                }
            }
        }
        result
    }

    fn send(&self, socket: &NodeSocket, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        let result = socket.send(to, bytes);
        if to.ip().is_multicast() {
            lock(&self.group_sends).record(to, &result, self.clock.now());
        }
        result
    }

    /// Passes the warnings about the socket to the driver, which reports them with its own.
    pub(crate) fn update_socket_warnings(&self) {
        let mut warnings = self.connections().map_or_else(Vec::new, |connections| connections.warnings());
        warnings.extend(lock(&self.group_sends).warning());
        self.lock().monitoring.socket_warnings = warnings;
    }

    /// Diagnoses a send error: the host may have lost the node's address, or its route for one address
    /// family.
    fn on_send_error(&self, socket: &NodeSocket, error: &io::Error) {
        let now = self.clock.now();
        let mut next_diagnosis = lock(&self.next_diagnosis);
        if now < *next_diagnosis {
            return;
        }
        *next_diagnosis = now + DIAGNOSIS_INTERVAL;
        drop(next_diagnosis);

        tracing::debug!(target: "bruit::network", %error, "a datagram could not be sent");
        if socket.has_lost_address() {
            self.report_once(Trouble::AddressGone { bound: self.local_addr() });
        }
        self.with_resolver(Sources::tell_again);
    }

    /// Sends the datagrams that need a fresh source port. Usually there are none.
    fn send_from_new_port(&self, socket: &NodeSocket, sends: &[NewPortDatagram]) {
        if sends.is_empty() {
            return;
        }

        for send in sends {
            self.trace(Direction::Out, send.to, &send.bytes);
        }

        if !socket.is_os_socket() {
            let failed = sends.iter().filter(|send| socket.send(send.to, &send.bytes).is_err()).count();
            self.count_send_errors(failed);
            return;
        }

        let until = self.clock.now() + self.join_interval;
        let (failed, needs_reader) = self.new_port.send(sends, socket, until);
        self.count_send_errors(failed);
        if needs_reader && self.start_temporary_port_reader().is_err() {
            self.new_port.on_reader_failed();
            self.count_receive_error();
        }
    }

    /// Starts the thread that reads the temporary socket. The thread does not keep the node alive.
    fn start_temporary_port_reader(&self) -> io::Result<()> {
        let next = Weak::clone(&self.weak);
        let receiver = Weak::clone(&self.weak);
        let next =
            move || next.upgrade().and_then(|shared| shared.new_port.socket_to_read(shared.clock().now()));
        start_reader(next, move |received| {
            let Some(shared) = receiver.upgrade() else { return };
            match received {
                Ok((from, bytes)) => shared.on_datagram(from, bytes),
                Err(_) => shared.count_receive_error(),
            }
        })
    }

    /// Handles a datagram from a socket that the event loop does not read.
    fn on_datagram(&self, from: SocketAddr, bytes: &[u8]) {
        let from = self.sender(from);
        self.trace(Direction::In, from, bytes);
        self.change(|driver, out| driver.step(Event::Datagram { from, bytes }, out));
    }

    /// Records that the loop is about to wait. Returns the timeout, or `None` for no timeout.
    pub(crate) fn fall_asleep(&self) -> Option<Duration> {
        self.lock().fall_asleep().map(|wake| wake.since(self.clock.now()))
    }

    pub(crate) fn count_send_errors(&self, count: usize) {
        self.send_errors.fetch_add(count as u64, Ordering::Relaxed);
    }

    /// Counts an I/O error that occurred while receiving or polling.
    pub(crate) fn count_receive_error(&self) {
        self.receive_errors.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts and logs the error with which waiting for a datagram has failed. The loop must then exit.
    pub(crate) fn on_socket_failure(&self, error: &io::Error) {
        self.count_receive_error();
        self.report_trouble(Trouble::Socket { error: error.to_string() });
    }

    /// Returns the driver's counters.
    pub(crate) fn stats(&self) -> DriverStats {
        DriverStats {
            send_errors: self.send_errors.load(Ordering::Relaxed),
            receive_errors: self.receive_errors.load(Ordering::Relaxed),
            notices_missed: self.lock().notices_missed(),
        }
    }

    /// Returns the metrics of the node and of the driver.
    pub(crate) fn metrics(&self) -> Metrics {
        let stats = self.stats();
        let mut metrics = self.lock().metrics();
        metrics.counters.extend(stats.iter().map(|(name, value, help)| Metric::new(name, value, help)));
        if let Some(connections) = self.connections() {
            connections.add_metrics(&mut metrics);
        }
        metrics
    }

    /// Handles the result of a disk write.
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

    pub(crate) fn report_trouble(&self, trouble: Trouble) {
        self.change(|driver, _| driver.report_trouble(trouble));
    }

    /// Reports an error unless it was reported before, or too many others have occurred recently.
    pub(crate) fn report_once(&self, trouble: Trouble) {
        let now = self.lock().node().now();
        let is_new = lock(&self.reported_errors).record(trouble.to_string(), now);
        if is_new {
            self.report_trouble(trouble);
        }
    }

    /// Returns the plaintext of a datagram, or `None` if this node cannot decrypt it.
    pub(crate) fn plaintext<'a>(&self, datagram: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        match self.lock().node().keyring() {
            Some(keyring) => keyring.open(datagram).ok().map(Cow::Owned),
            None => Some(Cow::Borrowed(datagram)),
        }
    }

    /// Passes a datagram to the tracer, if there is one.
    pub(crate) fn trace(&self, direction: Direction, peer: SocketAddr, bytes: &[u8]) {
        if !self.tracing.load(Ordering::Relaxed) {
            return;
        }

        let tracer = self.tracer.read().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(tracer) = tracer {
            let plain = self.plaintext(bytes);
            tracer.on_datagram(self.clock.now(), direction, peer, bytes, plain.as_deref().unwrap_or(bytes));
        }
    }

    /// Sets the callback for datagrams that contain a message of one of these kinds. No kinds disables
    /// tracing.
    pub(crate) fn set_trace(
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
