//! One turn of a driver's loop: read a bounded batch of datagrams, then give the node its tick if one is due.
//!
//! The bound keeps a flood of datagrams from stopping the timers. Reading comes before the tick so that a late loop
//! does not suspect a member whose answer waits in the socket (rule B7).

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bruit_core::{Event, Outbox, Time};

use crate::udp::gso::Received;
use crate::udp::shared::{Shared, WakeUp};
use crate::udp::socket::DATAGRAM_BYTES_MAX;
use crate::udp::trace::Direction;

/// The most datagrams read from one socket before the timers have their turn.
const BATCH_MAX: usize = 256;
/// The longest time spent reading from one socket before the timers have their turn.
const BATCH_TIME: Duration = Duration::from_millis(10);

/// A socket that returns nothing but errors for this long has failed. Reading on would only use up a CPU.
const FAILING_MAX: Duration = Duration::from_secs(1);

/// A tick that is this late causes a warning, at most once in the interval.
const STARVED_AFTER: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Says whether all sockets were read until they were empty. It matters because the operating system reports that a
/// socket is readable only once for each change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sockets {
    /// All sockets are empty: the next datagram will be reported.
    Drained,
    /// A socket may have more datagrams: read again without waiting.
    HaveMore,
}

/// The state that a driver's loop keeps between its turns. Dropping it stops the node, so that no caller waits forever
/// for a loop that has ended, be it by a panic.
#[derive(Debug)]
pub struct Turn<W: WakeUp> {
    shared: Arc<Shared<W>>,
    out: Outbox,
    buffer: Vec<u8>,
    /// Since when every read has failed.
    failing_since: Option<Time>,
    last_turn: Time,
    next_warning: Time,
}

impl<W: WakeUp> Turn<W> {
    /// Creates the state of the one loop of this node.
    #[must_use]
    pub fn new(shared: Arc<Shared<W>>) -> Self {
        Self {
            last_turn: shared.clock().now(),
            next_warning: Time::ZERO,
            shared,
            out: Outbox::new(),
            buffer: vec![0; DATAGRAM_BYTES_MAX],
            failing_since: None,
        }
    }

    /// The state that the loop shares with the handles.
    #[must_use]
    pub const fn shared(&self) -> &Arc<Shared<W>> {
        &self.shared
    }

    /// The longest time that the loop may sleep unless a datagram arrives or it is woken; `None` for no limit.
    #[must_use]
    pub fn sleep(&self) -> Option<Duration> {
        self.shared.fall_asleep()
    }

    /// Reads a bounded batch from each socket, so that no socket starves another. `receive` fills the buffer and must
    /// not block: it returns [`WouldBlock`](io::ErrorKind::WouldBlock) when the socket is empty. A second of
    /// nothing but errors stops the node.
    pub fn read<S>(
        &mut self,
        sockets: &[S],
        receive: impl Fn(&S, &mut [u8]) -> io::Result<(usize, SocketAddr)>,
    ) -> Sockets {
        self.read_runs(sockets, |socket, buffer| {
            receive(socket, buffer).map(|(len, from)| Received::one(len, from))
        })
    }

    /// Does the same with a function that may receive several datagrams at once, such as [`receive`](super::receive).
    pub fn read_runs<S>(
        &mut self,
        sockets: &[S],
        receive: impl Fn(&S, &mut [u8]) -> io::Result<Received>,
    ) -> Sockets {
        let mut all = Sockets::Drained;
        for socket in sockets {
            if self.read_one(|buffer| receive(socket, buffer)) == Sockets::HaveMore {
                all = Sockets::HaveMore;
            }
        }
        all
    }

    fn read_one(&mut self, receive: impl Fn(&mut [u8]) -> io::Result<Received>) -> Sockets {
        let started = self.shared.clock().now();
        for _ in 0..BATCH_MAX {
            let failing_since = self.failing_since.take().unwrap_or(started);
            match receive(&mut self.buffer) {
                Ok(received) => self.take(received),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Sockets::Drained,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // Windows reports an ICMP "port unreachable" for an earlier send here.
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset && self.has_system_socket() => {}
                Err(error) if started.since(failing_since) >= FAILING_MAX => {
                    self.shared.on_socket_failure(&error);
                    self.shared.ask_to_stop();
                    break;
                }
                Err(_) => {
                    self.failing_since = Some(failing_since);
                    self.shared.count_receive_error();
                }
            }
            if self.shared.clock().now().since(started) > BATCH_TIME {
                break;
            }
        }
        Sockets::HaveMore
    }

    fn take(&mut self, Received { len, from, each }: Received) {
        let from = self.shared.sender(from);
        // An empty datagram is one, too.
        let datagrams = || self.buffer[..len].chunks(each.max(1)).chain((len == 0).then_some(&[][..]));
        datagrams().for_each(|bytes| self.shared.trace(Direction::In, from, bytes));
        self.shared.step_datagrams(from, datagrams(), &mut self.out);
    }

    /// Gives the node its tick if one is due.
    pub fn tick_if_due(&mut self) {
        let wake = self.shared.lock().next_wake();
        let now = self.shared.clock().now();
        let last_turn = std::mem::replace(&mut self.last_turn, now);
        let Some(due) = wake.filter(|wake| *wake <= now) else { return };

        self.shared.step(Event::Tick, &mut self.out);
        self.warn_if_starved(now.since(due.max(last_turn)), now);
    }

    fn warn_if_starved(&mut self, late: Duration, now: Time) {
        if late < STARVED_AFTER || now < self.next_warning {
            return;
        }

        self.next_warning = now + WARNING_INTERVAL;
        let cause = if self.shared.wake_up().shares_runtime() {
            "a task probably blocks the Tokio runtime; use `Builder::dedicated_thread` or `spawn_blocking`"
        } else {
            "the process was probably paused or short of CPU time"
        };
        tracing::warn!(
            target: "bruit::driver",
            "member starved: it ran {late:.1?} late, and can lose its locks and shards; {cause}"
        );
    }

    fn has_system_socket(&self) -> bool {
        self.shared.open_socket().is_some_and(|socket| socket.is_of_system())
    }
}

impl<W: WakeUp> Drop for Turn<W> {
    fn drop(&mut self) {
        self.shared.shut_down();
    }
}
