//! The event loop: wait for a datagram, a deadline or a wake-up; read a bounded batch; run a tick if due.

use std::io;
use std::slice;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use mio::net::UdpSocket;
use mio::{Events, Poll};

use crate::handle::turn::{Sockets, Turn};
use crate::platform::runtime::Socket;
use crate::socket::gso::receive;
use crate::udp::wake::ThreadWakeUp;

/// The sockets that the loop reads.
#[derive(Debug)]
pub(crate) enum Receivers {
    /// UDP sockets that are registered with the poller.
    System(Vec<UdpSocket>),
    /// A custom socket, and the waker through which it interrupts the poller.
    Custom(Arc<dyn Socket>, Waker),
}

#[derive(Debug)]
pub(crate) struct EventLoop {
    sockets: Receivers,
    poll: Poll,
    /// Dropping this field shuts the node down. It is declared last, so that the sockets are closed first.
    turn: Turn<ThreadWakeUp>,
}

impl EventLoop {
    pub(crate) const fn new(turn: Turn<ThreadWakeUp>, sockets: Receivers, poll: Poll) -> Self {
        Self { turn, sockets, poll }
    }

    /// Runs until a stop is requested or a custom socket fails.
    pub(crate) fn run(mut self) {
        let mut events = Events::with_capacity(8);
        let mut sockets = Sockets::Drained;
        while !self.turn.shared().is_asked_to_stop() {
            let timeout = match sockets {
                Sockets::HaveMore => Some(Duration::ZERO),
                Sockets::Drained => self.turn.sleep(),
            };
            if let Err(error) = self.wait(&mut events, timeout) {
                return self.turn.shared().on_socket_failure(&error);
            }

            sockets = match &self.sockets {
                Receivers::System(sockets) => self
                    .turn
                    .read_runs(sockets, |socket, buffer| receive(socket, buffer, UdpSocket::recv_from)),
                Receivers::Custom(socket, _) => {
                    self.turn.read(slice::from_ref(socket), |socket, buffer| socket.try_recv_from(buffer))
                }
            };
            self.turn.tick_if_due();
        }
    }

    /// Waits until a socket is readable, the timeout elapses, or the loop is woken. Returns an error only if
    /// a custom socket fails.
    fn wait(&mut self, events: &mut Events, timeout: Option<Duration>) -> io::Result<()> {
        let mut sleep = || match self.poll.poll(events, timeout) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => self.turn.shared().count_receive_error(),
        };

        let Receivers::Custom(socket, waker) = &self.sockets else {
            sleep();
            return Ok(());
        };

        // The future must outlive the sleep, because dropping it may unregister the waker.
        let mut readable = socket.readable();
        let mut poll = || readable.as_mut().poll(&mut Context::from_waker(waker));
        if poll()?.is_pending() {
            sleep();
            _ = poll()?;
        }
        Ok(())
    }
}
