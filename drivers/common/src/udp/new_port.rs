//! The socket for what must leave from another port than all others (rule B18). Behind a service address, the
//! port of the sender chooses which member answers, and it may be this node itself. So some Joins leave from
//! a port that was not used before.
//!
//! There is at most one such socket, beside the node's own one. A thread reads from it and ends with it, one
//! `join_interval` after the last datagram that was sent from there.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use bruit_core::Time;

use crate::driver::SendAnew;
use crate::udp::socket::{DATAGRAM_BYTES_MAX, NodeSocket};

/// The longest time that the thread waits for a datagram before it sees that the node has stopped, or that
/// there is a newer socket.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// The state of the latest new port.
#[derive(Debug, Default)]
pub(super) struct NewPort(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    socket: Option<Arc<NodeSocket>>,
    /// The time until which the socket is read.
    until: Time,
    /// Whether the thread runs.
    has_reader: bool,
    /// Whether the node has stopped.
    has_ended: bool,
}

impl NewPort {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the socket permanently. The thread then exits.
    pub(super) fn end(&self) {
        let mut state = self.lock();
        (state.socket, state.has_ended) = (None, true);
    }

    /// Sends the datagrams: what answers from the latest port, all else from a new one. Returns how many
    /// could not be sent, and whether a thread must be started that reads the answers.
    pub(super) fn send(&self, sends: &[SendAnew], own: &NodeSocket, until: Time) -> (usize, bool) {
        let mut state = self.lock();
        if state.has_ended {
            return (0, false);
        }
        let (answers, others): (Vec<_>, Vec<_>) = sends.iter().partition(|send| send.again);
        let mut failed = send_all(state.socket.as_deref(), &answers);
        if !others.is_empty() {
            state.socket = own.beside().ok().map(Arc::new);
            failed += send_all(state.socket.as_deref(), &others);
        }
        state.until = until;
        let needs_reader = state.socket.is_some() && !state.has_reader;
        state.has_reader |= needs_reader;
        (failed, needs_reader)
    }

    /// Closes the socket, because the thread could not be started.
    pub(super) fn has_no_reader(&self) {
        let mut state = self.lock();
        (state.socket, state.has_reader) = (None, false);
    }

    /// The socket to read from. If its time is over, it is closed, and the thread must end.
    pub(super) fn to_read(&self, now: Time) -> Option<Arc<NodeSocket>> {
        let mut state = self.lock();
        state.socket = state.socket.take().filter(|_| now < state.until);
        state.has_reader = state.socket.is_some();
        state.socket.clone()
    }
}

/// Returns how many of the datagrams could not be sent.
fn send_all(socket: Option<&NodeSocket>, sends: &[&SendAnew]) -> usize {
    let fails = |send: &&&SendAnew| socket.is_none_or(|socket| socket.send(send.to, &send.bytes).is_err());
    sends.iter().filter(fails).count()
}

/// Starts the thread that reads from the socket. `next` returns it, and `take` is given what arrives there, or the error.
pub(super) fn start_reader(
    next: impl Fn() -> Option<Arc<NodeSocket>> + Send + 'static,
    take: impl Fn(io::Result<(SocketAddr, &[u8])>) + Send + 'static,
) -> io::Result<()> {
    let read = move || {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        while let Some(socket) = next() {
            match socket.wait(&mut buffer, WAIT_MAX) {
                Ok(Some((len, from))) => take(Ok((from, &buffer[..len]))),
                Ok(None) => {}
                Err(error) => {
                    take(Err(error));
                    thread::sleep(WAIT_MAX);
                }
            }
        }
    };
    thread::Builder::new().name("bruit-new-port".to_owned()).spawn(read).map(drop)
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;

    /// The port from which a datagram has come.
    fn source(seed: &UdpSocket) -> SocketAddr {
        seed.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
        seed.recv_from(&mut [0; 8]).expect("it has come").1
    }

    #[test]
    fn an_answer_leaves_from_the_latest_port_and_all_else_from_a_new_one_until_the_end() {
        let own = NodeSocket::bind("127.0.0.1:0".parse().expect("an address")).expect("bound");
        let seed = UdpSocket::bind("127.0.0.1:0").expect("bound");
        let to = seed.local_addr().expect("it has an address");
        let send = |again| [SendAnew { to, bytes: b"join".to_vec(), again }];
        let (port, soon) = (NewPort::default(), Time::ZERO + Duration::from_secs(1));

        assert_eq!(port.send(&send(true), &own, soon), (1, false), "there is no latest port");
        assert_eq!(port.send(&send(false), &own, soon), (0, true));
        let first = source(&seed);
        assert_ne!(first, own.local());
        assert_eq!(port.send(&send(true), &own, soon), (0, false), "the reader runs");
        assert_eq!(source(&seed), first);
        assert_eq!(port.send(&send(false), &own, soon), (0, false));
        assert_ne!(source(&seed), first);

        assert!(port.to_read(Time::ZERO).is_some());
        assert!(port.to_read(soon).is_none(), "its time is over");
        assert_eq!(port.send(&send(false), &own, soon), (0, true), "the next one has a reader of its own");
        port.end();
        assert!(port.to_read(Time::ZERO).is_none());
        assert_eq!(port.send(&send(false), &own, soon), (0, false), "the node has stopped");
        assert!(port.lock().socket.is_none());
    }
}
