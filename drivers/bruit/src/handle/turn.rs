//! One iteration of a driver's event loop: read a bounded batch of datagrams, then run a tick if one is due.
//!
//! The bound keeps a flood of datagrams from starving the timers. Reading comes first, so that a delayed loop
//! does not suspect a member whose ack is already in the socket buffer (rule B7).

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bruit_core::{Command, Event, Outbox, Time};

use crate::handle::shared::{Shared, WakeUp};
use crate::socket::DATAGRAM_BYTES_MAX;
use crate::socket::gso::Received;
use crate::socket::membership::Renewal;
use crate::socket::trace::Direction;

/// The maximum number of reads from one socket before the timers run. Each datagram of a batch counts as a read,
/// because its sender waits for the acknowledgements that the next tick sends.
pub(crate) const BATCH_READS_MAX: usize = 256;
/// The maximum time spent reading from one socket before the timers run.
pub(crate) const BATCH_DURATION_MAX: Duration = Duration::from_millis(10);

/// The time after which a socket that returns only errors counts as failed. Further reads would waste CPU
/// time.
pub(crate) const FAILURE_TIMEOUT: Duration = Duration::from_secs(1);

/// If a tick is this late, the event loop warns that it is being starved. It warns at most once per
/// [`WARNING_INTERVAL`].
const STARVATION_THRESHOLD: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Whether all sockets were read until they were empty. Readiness is edge-triggered, so the operating system
/// does not report the remaining datagrams again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sockets {
    /// All sockets are empty, so the loop may wait until a socket becomes readable.
    Drained,
    /// A socket may have more datagrams: read again without waiting.
    HaveMore,
}

/// The state of a driver's event loop. Dropping it stops the node, so that no caller waits forever for a loop
/// that has exited or panicked.
#[derive(Debug)]
pub(crate) struct Turn<W: WakeUp> {
    shared: Arc<Shared<W>>,
    out: Outbox,
    buffer: Vec<u8>,
    /// The start of the current series of failed reads.
    failing_since: Option<Time>,
    last_turn: Time,
    next_warning: Time,
    group_renewal: Renewal,
    /// The source that was last declared as an address of this host.
    declared: Option<SocketAddr>,
}

impl<W: WakeUp> Turn<W> {
    /// Creates the loop state. A node must have only one event loop.
    #[must_use]
    pub(crate) fn new(shared: Arc<Shared<W>>) -> Self {
        Self {
            last_turn: shared.clock().now(),
            next_warning: Time::ZERO,
            group_renewal: Renewal::default(),
            declared: None,
            shared,
            out: Outbox::new(),
            buffer: vec![0; DATAGRAM_BYTES_MAX],
            failing_since: None,
        }
    }

    /// Returns the state that the loop shares with the handles.
    #[must_use]
    pub(crate) const fn shared(&self) -> &Arc<Shared<W>> {
        &self.shared
    }

    /// Returns the timeout for the loop's next wait, or `None` for no timeout.
    #[must_use]
    pub(crate) fn sleep(&self) -> Option<Duration> {
        self.shared.fall_asleep()
    }

    /// Reads a bounded batch from each socket, so that no socket starves another. `receive` fills the buffer
    /// and must not block: it returns [`WouldBlock`](io::ErrorKind::WouldBlock) when the socket is empty. A
    /// second of nothing but errors stops the node.
    pub(crate) fn read<S>(
        &mut self,
        sockets: &[S],
        receive: impl Fn(&S, &mut [u8]) -> io::Result<(usize, SocketAddr)>,
    ) -> Sockets {
        self.read_runs(sockets, |socket, buffer| {
            receive(socket, buffer).map(|(len, from)| Received::one(len, from))
        })
    }

    /// Like [`read`](Self::read), for a function that can return a batch, such as
    /// [`receive`](super::receive).
    pub(crate) fn read_runs<S>(
        &mut self,
        sockets: &[S],
        receive: impl Fn(&S, &mut [u8]) -> io::Result<Received>,
    ) -> Sockets {
        let mut state = Sockets::Drained;
        for socket in sockets {
            if self.read_socket(|buffer| receive(socket, buffer)) == Sockets::HaveMore {
                state = Sockets::HaveMore;
            }
        }
        state
    }

    fn read_socket(&mut self, receive: impl Fn(&mut [u8]) -> io::Result<Received>) -> Sockets {
        let started = self.shared.clock().now();
        let mut reads = 0;
        while reads < BATCH_READS_MAX {
            let failing_since = self.failing_since.take().unwrap_or(started);
            let result = receive(&mut self.buffer);
            reads += result.as_ref().map_or(1, |batch| batch.len.div_ceil(batch.each.max(1)).max(1));
            match result {
                Ok(received) => self.on_received(received),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Sockets::Drained,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // Windows reports an ICMP "port unreachable" for an earlier send here.
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset && self.has_system_socket() => {}
                Err(error) if started.since(failing_since) >= FAILURE_TIMEOUT => {
                    self.shared.on_socket_failure(&error);
                    self.shared.ask_to_stop();
                    break;
                }
                Err(_) => {
                    self.failing_since = Some(failing_since);
                    self.shared.count_receive_error();
                }
            }

            if self.shared.clock().now().since(started) > BATCH_DURATION_MAX {
                break;
            }
        }
        Sockets::HaveMore
    }

    fn on_received(&mut self, Received { len, from, each }: Received) {
        let from = self.shared.sender(from);
        // `chunks` yields nothing for an empty datagram, which the node must still receive.
        let datagrams = || self.buffer[..len].chunks(each.max(1)).chain((len == 0).then_some(&[][..]));

        for bytes in datagrams() {
            self.shared.trace(Direction::In, from, bytes);
        }

        // Only the driver can tell the host's addresses from a load balancer that sends a Join back (rule D12).
        let driver = self.shared.lock();
        let is_own_source = self.declared != Some(from)
            && driver.node().has_sent(&self.buffer[..len])
            && self
                .shared
                .open_socket()
                .is_some_and(|socket| socket.has_source(from, driver.runtime().is_some()));
        let declaration = is_own_source.then(|| {
            self.declared = Some(from);
            Event::Command(Command::DeclareAddress(from.ip()))
        });

        let events = declaration.into_iter().chain(datagrams().map(|bytes| Event::Datagram { from, bytes }));
        self.shared.step(driver, events, &mut self.out);
    }

    /// Runs the node's tick if it is due.
    pub(crate) fn tick_if_due(&mut self) {
        let driver = self.shared.lock();
        let wake = driver.next_wake();
        let now = self.shared.clock().now();
        let last_turn = std::mem::replace(&mut self.last_turn, now);
        let Some(due) = wake.filter(|wake| *wake <= now) else { return };

        self.shared.step(driver, [Event::Tick], &mut self.out);
        self.warn_if_starved(now.since(due.max(last_turn)), now);

        if self.group_renewal.is_due(now)
            && let Some(socket) = self.shared.open_socket()
        {
            self.group_renewal.renew(&socket, now);
            self.shared.update_socket_warnings();
        }
    }

    fn warn_if_starved(&mut self, late: Duration, now: Time) {
        if late < STARVATION_THRESHOLD || now < self.next_warning {
            return;
        }

        self.next_warning = now + WARNING_INTERVAL;
        let cause = if self.shared.wake_up().shares_runtime() {
            "a task probably blocks the Tokio runtime; use `spawn_blocking`, or remove `Builder::shared_runtime`"
        } else {
            "the process was probably paused or short of CPU time"
        };
        tracing::warn!(
            target: "bruit::driver",
            "member starved: it ran {late:.1?} late, and can lose its locks and shards; {cause}"
        );
    }

    fn has_system_socket(&self) -> bool {
        self.shared.open_socket().is_some_and(|socket| socket.is_os_socket())
    }
}

impl<W: WakeUp> Drop for Turn<W> {
    fn drop(&mut self) {
        self.shared.shut_down();
    }
}
