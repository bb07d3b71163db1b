//! The event loop: wait for a datagram, a deadline or a wake-up; read a bounded batch; run a tick if due.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::slice;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::time::{Instant, Sleep};

use crate::handle::turn::{Sockets, Turn};
use crate::platform::runtime::Socket;
use crate::socket::gso::{Received, receive};
use crate::tokio::wake::TaskWakeUp;

/// The maximum sleep time, which keeps the deadline within the timer's range. An hourly wake-up is
/// negligible.
const SLEEP_MAX: Duration = Duration::from_secs(3_600);

/// The sockets that the loop reads.
#[derive(Debug)]
pub(crate) enum Receivers {
    System(Vec<UdpSocket>),
    Custom(Arc<dyn Socket>),
}

#[derive(Debug)]
pub(crate) struct EventLoop {
    sockets: Receivers,
    /// Dropping this field shuts the node down. It is declared last, so that the sockets are closed first.
    turn: Turn<TaskWakeUp>,
}

impl EventLoop {
    pub(crate) const fn new(turn: Turn<TaskWakeUp>, sockets: Receivers) -> Self {
        Self { sockets, turn }
    }

    /// Runs until a stop is requested, and then waits for the last disk writes.
    pub(crate) async fn run(mut self) {
        let mut sleep = pin!(tokio::time::sleep(SLEEP_MAX));
        let mut sockets = Sockets::Drained;
        while !self.turn.shared().is_asked_to_stop() {
            let timeout = match sockets {
                Sockets::HaveMore => Duration::ZERO,
                Sockets::Drained => self.turn.sleep().unwrap_or(SLEEP_MAX).min(SLEEP_MAX),
            };

            // A timer would round a timeout of zero up to a millisecond. Yield instead, so that a flood of
            // datagrams cannot starve the other tasks of this thread.
            if timeout.is_zero() {
                tokio::task::yield_now().await;
            } else {
                sleep.as_mut().reset(Instant::now() + timeout);
                if let Err(error) = self.wait(sleep.as_mut()).await {
                    // A custom socket has failed, or the runtime is shutting down.
                    match self.sockets {
                        Receivers::Custom(_) => self.turn.shared().on_socket_failure(&error),
                        Receivers::System(_) => self.turn.shared().count_receive_error(),
                    }
                    break;
                }
            }

            sockets = match &self.sockets {
                Receivers::System(sockets) => self.turn.read_runs(sockets, try_receive),
                Receivers::Custom(socket) => {
                    self.turn.read(slice::from_ref(socket), |socket, buffer| socket.try_recv_from(buffer))
                }
            };
            self.turn.tick_if_due();
        }

        self.turn.shared().halt();

        // Dropping the loop blocks on the disk. A simulation must not use the blocking pool for that, because
        // the timing of a real thread is not deterministic.
        let runtime = self.turn.shared().lock().runtime().cloned();
        let Some(runtime) = runtime else {
            // If the runtime is shutting down, it drops the closure, and the loop with it.
            let _ = tokio::task::spawn_blocking(move || drop(self)).await;
            return;
        };
        poll_fn(|cx| runtime.as_bruit_simulator().map_or(Poll::Ready(()), |host| host.poll_flushed(cx)))
            .await;
    }

    /// Waits until a socket is readable, the timer expires, or the loop is woken.
    async fn wait(&self, mut sleep: Pin<&mut Sleep>) -> io::Result<()> {
        let mut woken = pin!(self.turn.shared().wake_up().woken());
        let mut readable =
            if let Receivers::Custom(socket) = &self.sockets { Some(socket.readable()) } else { None };

        poll_fn(|cx| {
            let mut awake = woken.as_mut().poll(cx).is_ready() || sleep.as_mut().poll(cx).is_ready();
            match (&self.sockets, &mut readable) {
                (Receivers::System(sockets), _) => {
                    for socket in sockets {
                        awake |= is_ready(socket.poll_recv_ready(cx))?;
                    }
                }
                (Receivers::Custom(_), Some(readable)) => awake |= is_ready(readable.as_mut().poll(cx))?,
                (Receivers::Custom(_), None) => {}
            }
            if awake { Poll::Ready(Ok(())) } else { Poll::Pending }
        })
        .await
    }
}

fn try_receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<Received> {
    // `try_io` clears the readiness on `WouldBlock`, so that the task waits for the next datagram.
    socket
        .try_io(Interest::READABLE, || receive(socket, buffer, |socket, buffer| socket.try_recv_from(buffer)))
}

/// Returns whether a socket is readable. An error ends the loop.
fn is_ready(ready: Poll<io::Result<()>>) -> io::Result<bool> {
    match ready {
        Poll::Ready(result) => result.map(|()| true),
        Poll::Pending => Ok(false),
    }
}
