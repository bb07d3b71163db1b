//! A complete member for any event loop: a [`Host`] runs an [`App`], and has neither a socket nor a loop.

mod backend;
mod files;
mod outlet;

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bruit_core::KeyIds;
use bruit_core::app::AppState;
use bruit_core::sorted::SortedMap;
use bruit_core::{Event, KeyId, Node, Outbox, Phase, Readiness, Time};

use crate::base::trouble::Trouble;
use crate::disk::keyring::Retire;
use crate::error::{RotateError, StartError};
use crate::handle::shared::Shared;
use crate::handle::turn::{BATCH_DURATION_MAX, BATCH_READS_MAX, FAILURE_TIMEOUT, Turn};
use crate::monitoring::metrics::Metrics;
use crate::monitoring::stop::StopReason;
use crate::platform::entropy;
use crate::setup::{BindTarget, Setup};
use crate::socket::DATAGRAM_BYTES_MAX;
use backend::Resources;
use files::Files;
use outlet::Outlet;

pub use bruit_core::app::{App, BRUIT_PORT, Context, Port, Random};
pub use outlet::Transmit;

/// The time from a shutdown until the member stops without a leave. The simulator allows the same.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(30);

/// A member and its application, without a socket or an event loop. `Builder::host` creates it.
///
/// The host owns the clock, the seeds, DNS, the keys and the state directory. Its threads do the work that blocks, and
/// call the loop's waker afterwards. The application runs only inside the host's methods, on the loop's thread.
///
/// Repeat these steps until there is a [`stop_reason`](Self::stop_reason):
///
/// 1. Sleep until a socket is readable, the waker is called, or [`poll_timeout`](Self::poll_timeout) has elapsed.
/// 2. Pass the datagrams with [`receive`](Self::receive) or [`handle_datagram`](Self::handle_datagram), and your own
///    inputs with [`call`](Self::call).
/// 3. Call [`handle_timeout`](Self::handle_timeout).
/// 4. Send each datagram of [`poll_transmit`](Self::poll_transmit).
///
/// **Drop the host before the process exits.** That waits for the last disk writes, and unlocks the state directory.
/// Without a [`shutdown`](Self::shutdown) before it, the other members treat this one as crashed.
#[derive(Debug)]
pub struct Host<A> {
    app: A,
    state: AppState,
    shutdown_deadline: Option<Time>,
    /// Whether `receive` has left datagrams in a socket. An edge-triggered poller does not report them again.
    has_unread_datagrams: bool,
    /// The time of the first error of each socket whose latest reads have all failed.
    failing_since: SortedMap<Port, Time>,
    buffer: Vec<u8>,
    out: Outbox,
    resources: Resources,
    /// Dropping this field stops the node and unlocks its directory, so it follows the application's files.
    turn: Turn<Arc<Outlet>>,
}

impl<A: App> Host<A> {
    /// Starts the member and its application, and begins to join.
    pub(crate) fn start(
        mut setup: Setup,
        app: A,
        local: SocketAddr,
        waker: Box<dyn Fn() + Send + Sync>,
    ) -> Result<Self, StartError> {
        if setup.socket.is_some() {
            let source =
                io::Error::other("the event loop of a host sends its datagrams; remove `Builder::socket`");
            return Err(StartError::system("use the socket", source));
        }
        setup.check_voters()?;

        let seeds = setup.contacts();
        let outlet = Arc::new(Outlet::new(local, waker));
        setup.socket = Some(Arc::<Outlet>::clone(&outlet));
        setup.is_hosted = true;
        let (shared, _) = setup.open(&BindTarget::Port(0), None)?.run(Arc::clone(&outlet))?;
        let turn = Turn::new(shared);

        let dir = turn.shared().lock().state_dir();
        let files = dir.map(|dir| Files::open(dir, Arc::clone(&outlet))).transpose()?;
        let mut host = Self {
            app,
            state: AppState::default(),
            failing_since: SortedMap::new(),
            shutdown_deadline: None,
            has_unread_datagrams: false,
            buffer: Vec::new(),
            out: Outbox::new(),
            resources: Resources {
                outlet,
                files,
                loopback: VecDeque::new(),
                dropped: 0,
                random: Random::from_seed(entropy::seed()?),
            },
            turn,
        };

        host.call(|app, cx| cx.start(app));
        if !host.is_stopped() {
            host.shared().join(seeds).map_err(StartError::Join)?;
            host.call(|_, _| {});
        }
        Ok(host)
    }

    /// Returns how long the loop may sleep, or `None` for no limit. Call it immediately before each sleep, because
    /// it also arms the waker. The result is zero while any work or datagram is pending.
    pub fn poll_timeout(&mut self) -> Option<Duration> {
        // Arm the waker first, so that no result of another thread can fall between the checks and the sleep.
        self.resources.outlet.on_loop_sleeps();
        if std::mem::take(&mut self.has_unread_datagrams) || self.has_pending_work() {
            return Some(Duration::ZERO);
        }

        let deadlines = [self.shared().lock().fall_asleep(), self.state.wake, self.shutdown_deadline];
        deadlines.into_iter().flatten().min().map(|deadline| deadline.since(self.now()))
    }

    /// Reads a bounded batch of datagrams from the non-blocking socket of `port`, so that a flood cannot starve the
    /// timers. If more are waiting, the next [`poll_timeout`](Self::poll_timeout) is zero.
    ///
    /// # Errors
    /// Returns an error of `recv_from`, once every read of the socket has failed for a second. The host
    /// remains usable. Single errors are routine for UDP, and only counted.
    pub fn receive(
        &mut self,
        port: Port,
        mut recv_from: impl FnMut(&mut [u8]) -> io::Result<(usize, SocketAddr)>,
    ) -> io::Result<()> {
        use ErrorKind::{ConnectionRefused, ConnectionReset, Interrupted};

        self.buffer.resize(DATAGRAM_BYTES_MAX, 0);
        let started = self.now();
        let deadline = started + BATCH_DURATION_MAX;
        for _ in 0..BATCH_READS_MAX {
            let failing_since = self.failing_since.remove(&port).unwrap_or(started);
            match recv_from(&mut self.buffer) {
                Ok((len, from)) => {
                    let buffer = std::mem::take(&mut self.buffer);
                    self.handle_datagram(port, from, &buffer[..len]);
                    self.buffer = buffer;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                // Some systems report an ICMP "port unreachable" for an earlier send here.
                Err(error) if matches!(error.kind(), Interrupted | ConnectionReset | ConnectionRefused) => {}
                Err(error) if started.since(failing_since) >= FAILURE_TIMEOUT => return Err(error),
                Err(_) => {
                    self.failing_since.insert(port, failing_since);
                    self.shared().count_receive_error();
                }
            }
            if self.now() > deadline {
                break;
            }
        }

        self.has_unread_datagrams = true;
        Ok(())
    }

    /// Handles one datagram. The node receives those of [`BRUIT_PORT`], and [`App::datagram`] all others.
    ///
    /// On a transport other than UDP, `from` must be the address on which the sender listens.
    pub fn handle_datagram(&mut self, port: Port, from: SocketAddr, bytes: &[u8]) {
        if port != BRUIT_PORT {
            return self.call_if_running(|app, cx| app.datagram(from, port, bytes, cx));
        }

        self.resources.outlet.on_loop_runs();
        let from = self.shared().sender(from);
        let shared = self.turn.shared();
        shared.step(shared.lock(), [Event::Datagram { from, bytes }], &mut self.out);
        self.deliver_notices();
    }

    /// Runs the timers that are due, and passes the results of the host's threads to the application.
    ///
    /// Call it after every sleep, **after the datagrams**. Otherwise a late loop suspects members whose responses are
    /// waiting in the socket. Additional calls are harmless.
    pub fn handle_timeout(&mut self) {
        self.resources.outlet.on_loop_runs();
        self.turn.tick_if_due();
        self.deliver_notices();
        self.deliver_file_result();
        for Transmit { port, to, bytes } in std::mem::take(&mut self.resources.loopback) {
            self.handle_datagram(port, to, &bytes);
        }

        let now = self.now();
        if self.state.wake.take_if(|wake| *wake <= now).is_some() {
            self.call_if_running(A::wake);
        }
        if self.must_stop() {
            self.shared().halt();
        }
    }

    /// Takes the next datagram to send. If the socket is full or fails, drop the datagram: the node retransmits.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.resources.outlet.transmits().pop_front()
    }

    /// Takes the result of sending a [`Transmit`], and counts a failure in the metric `send_errors`.
    pub fn report_send<T>(&self, result: io::Result<T>) {
        if let Err(error) = result {
            tracing::debug!(target: "bruit::network", %error, "a datagram could not be sent");
            self.shared().count_send_errors(1);
        }
    }

    /// Passes an input of your own to the application, such as a client's request. The `workload` of a simulated
    /// test has the same signature. After a stop, commands fail and no token is valid.
    pub fn call<R>(&mut self, f: impl FnOnce(&mut A, &mut Context<'_>) -> R) -> R {
        let Self { app, state, resources, turn, .. } = self;
        let wake_before = state.wake.unwrap_or(Time::MAX);
        let result = turn.shared().change(|driver, out| {
            resources.with_context(driver, out, state, |cx| {
                let result = f(app, cx);
                while let Some(notice) = cx.next_notice() {
                    cx.deliver(notice, app);
                }
                result
            })
        });
        turn.shared().count_send_errors(std::mem::take(&mut resources.dropped));

        // Another task may have made this call while the loop sleeps.
        if state.wake.is_some_and(|wake| wake < wake_before) || !resources.loopback.is_empty() {
            resources.outlet.wake();
        }
        result
    }

    /// Begins an orderly stop with [`App::on_shutdown`], which by default hands the shards over and leaves.
    ///
    /// Keep the loop running. The member stops when it has left, or after 30 s. Further calls have no effect.
    #[doc(alias = "leave", alias = "SIGTERM")]
    pub fn shutdown(&mut self) {
        if self.shutdown_deadline.is_none() {
            self.shutdown_deadline = Some(self.now() + SHUTDOWN_GRACE_PERIOD);
            self.resources.outlet.wake();
            self.call_if_running(A::on_shutdown);
        }
    }

    /// Returns why the member has stopped, once the loop has taken its last datagram.
    ///
    /// The reason after a [`shutdown`](Self::shutdown) is [`StopReason::Requested`]. For any other reason, the process
    /// should exit with an error, so that its supervisor starts it again.
    #[must_use]
    pub fn stop_reason(&self) -> Option<StopReason> {
        let reason = self.shared().lock().stop_reason();
        reason.filter(|_| self.resources.outlet.transmits().is_empty())
    }

    /// Returns the application. To change it, use [`call`](Self::call).
    #[must_use]
    pub const fn app(&self) -> &A {
        &self.app
    }

    /// Calls `read` with the node.
    ///
    /// # Panics
    /// Panics if `read` uses the node through this host, which would deadlock.
    pub fn read<R>(&self, read: impl FnOnce(&Node) -> R) -> R {
        self.shared().read(read)
    }

    /// Returns whether this member is ready, and if not, why. Use it for a readiness probe.
    #[must_use]
    pub fn readiness(&self) -> Readiness {
        self.shared().lock().readiness()
    }

    /// Returns all counters, gauges and health warnings, under the names that the agent uses.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        self.shared().metrics()
    }

    /// Generates an encryption key that replaces all keys in the key file, and distributes it. Returns the ids of the
    /// new key and of the replaced keys. The call waits for the disk.
    ///
    /// # Errors
    /// Fails if there is no key file, if the file cannot be written, or if it is full.
    pub fn rotate_keys(&self, retire: Retire) -> Result<(KeyId, KeyIds), RotateError> {
        self.shared().rotate_keys(retire)
    }

    const fn shared(&self) -> &Arc<Shared<Arc<Outlet>>> {
        self.turn.shared()
    }

    fn now(&self) -> Time {
        self.shared().clock().now()
    }

    fn is_stopped(&self) -> bool {
        self.shared().lock().is_stopped()
    }

    /// Returns whether a shutdown has completed or timed out, or the node has stopped itself.
    fn must_stop(&self) -> bool {
        let has_left = || matches!(self.read(Node::phase), Phase::Idle | Phase::Left);
        self.shared().is_asked_to_stop()
            || self.shutdown_deadline.is_some_and(|deadline| deadline <= self.now() || has_left())
    }

    fn has_notices(&self) -> bool {
        self.shared().lock().app_notices.as_ref().is_some_and(|notices| !notices.is_empty())
    }

    fn has_pending_work(&self) -> bool {
        let has_transmits = !self.resources.outlet.transmits().is_empty();
        has_transmits
            || !self.resources.loopback.is_empty()
            || self.has_notices()
            || self.resources.files.as_ref().is_some_and(Files::has_results)
            || self.must_stop()
    }

    fn call_if_running(&mut self, f: impl FnOnce(&mut A, &mut Context<'_>)) {
        self.resources.outlet.on_loop_runs();
        if !self.is_stopped() {
            self.call(f);
        }
    }

    fn deliver_notices(&mut self) {
        if self.has_notices() || self.state.has_deferred_commands() {
            self.call(|_, _| {});
        }
    }

    /// Delivers one result at a time, so that a chain of writes cannot starve the sockets.
    fn deliver_file_result(&mut self) {
        match self.resources.files.as_mut().and_then(Files::take_result) {
            Some(Ok((file, count))) => {
                for _ in 0..count {
                    self.call_if_running(|app, cx| app.written(&file, cx));
                }
            }
            Some(Err(error)) => self.shared().report_trouble(Trouble::Store { error: error.to_string() }),
            None => {}
        }
    }
}
