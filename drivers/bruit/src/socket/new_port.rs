//! A temporary socket for sending Joins from a fresh source port (rule B18). A load balancer behind a service
//! address selects the member by source port, and may always select this node for its main port.
//!
//! At most one temporary socket exists. The socket and its reader thread are closed one `join_interval` after
//! the last send.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use bruit_core::Time;

use crate::driver::NewPortDatagram;
use crate::socket::{DATAGRAM_BYTES_MAX, NodeSocket};

/// The read timeout, after which the thread checks whether the node has stopped or the socket was replaced.
const READ_TIMEOUT: Duration = Duration::from_millis(100);

/// The current temporary socket, and the state of its reader thread.
#[derive(Debug, Default)]
pub(crate) struct NewPort(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    socket: Option<Arc<NodeSocket>>,
    /// The time at which the temporary socket expires and is no longer read.
    deadline: Time,
    /// Whether the reader thread is running.
    has_reader: bool,
    /// Whether the node has stopped.
    has_ended: bool,
}

impl NewPort {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the socket permanently. The thread then exits.
    pub(crate) fn end(&self) {
        let mut state = self.lock();
        state.socket = None;
        state.has_ended = true;
    }

    /// Sends datagrams from a temporary port. Replies reuse the current temporary port, and other datagrams
    /// get a new one. Returns the number of failed sends, and whether the caller must start a reader thread.
    pub(crate) fn send(
        &self,
        sends: &[NewPortDatagram],
        node_socket: &NodeSocket,
        deadline: Time,
    ) -> (usize, bool) {
        let mut state = self.lock();
        if state.has_ended {
            return (0, false);
        }

        let (replies, others): (Vec<_>, Vec<_>) = sends.iter().partition(|send| send.reuse);
        let mut failed = send_all(state.socket.as_deref(), &replies);
        if !others.is_empty() {
            state.socket = node_socket.bind_ephemeral().ok().map(Arc::new);
            failed += send_all(state.socket.as_deref(), &others);
        }

        state.deadline = deadline;
        let needs_reader = state.socket.is_some() && !state.has_reader;
        state.has_reader |= needs_reader;
        (failed, needs_reader)
    }

    /// Closes the socket, because the thread could not be started.
    pub(crate) fn on_reader_failed(&self) {
        let mut state = self.lock();
        state.socket = None;
        state.has_reader = false;
    }

    /// Returns the socket to read. Returns `None` once the socket has expired, and the thread must then exit.
    pub(crate) fn socket_to_read(&self, now: Time) -> Option<Arc<NodeSocket>> {
        let mut state = self.lock();
        if now >= state.deadline {
            state.socket = None;
        }
        state.has_reader = state.socket.is_some();
        state.socket.clone()
    }
}

/// Sends the datagrams, and returns the number of failures.
fn send_all(socket: Option<&NodeSocket>, sends: &[&NewPortDatagram]) -> usize {
    let fails =
        |send: &&&NewPortDatagram| socket.is_none_or(|socket| socket.send(send.to, &send.bytes).is_err());
    sends.iter().filter(fails).count()
}

/// Starts the reader thread. `next_socket` returns the socket to read, and `on_receive` receives each
/// datagram or error.
pub(crate) fn start_reader(
    next_socket: impl Fn() -> Option<Arc<NodeSocket>> + Send + 'static,
    on_receive: impl Fn(io::Result<(SocketAddr, &[u8])>) + Send + 'static,
) -> io::Result<()> {
    let read = move || {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        while let Some(socket) = next_socket() {
            match socket.recv_timeout(&mut buffer, READ_TIMEOUT) {
                Ok(Some((len, from))) => on_receive(Ok((from, &buffer[..len]))),
                Ok(None) => {}
                Err(error) => {
                    on_receive(Err(error));
                    thread::sleep(READ_TIMEOUT);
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

    /// Receives a datagram, and returns its source address.
    fn source(seed: &UdpSocket) -> SocketAddr {
        seed.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
        seed.recv_from(&mut [0; 8]).expect("a datagram").1
    }

    #[test]
    fn only_replies_reuse_the_temporary_port() {
        let node_socket = NodeSocket::bind("127.0.0.1:0".parse().expect("an address")).expect("bound");
        let seed = UdpSocket::bind("127.0.0.1:0").expect("bound");
        let to = seed.local_addr().expect("a local address");
        let send = |reuse| [NewPortDatagram { to, bytes: b"join".to_vec(), reuse }];
        let port = NewPort::default();
        let deadline = Time::ZERO + Duration::from_secs(1);

        assert_eq!(port.send(&send(true), &node_socket, deadline), (1, false), "there is no latest port");
        assert_eq!(port.send(&send(false), &node_socket, deadline), (0, true));
        let first = source(&seed);
        assert_ne!(first, node_socket.local());
        assert_eq!(port.send(&send(true), &node_socket, deadline), (0, false), "the reader runs");
        assert_eq!(source(&seed), first);
        assert_eq!(port.send(&send(false), &node_socket, deadline), (0, false));
        assert_ne!(source(&seed), first);

        assert!(port.socket_to_read(Time::ZERO).is_some());
        assert!(port.socket_to_read(deadline).is_none(), "the socket has expired");
        assert_eq!(
            port.send(&send(false), &node_socket, deadline),
            (0, true),
            "a new socket needs a new reader"
        );

        port.end();
        assert!(port.socket_to_read(Time::ZERO).is_none());
        assert_eq!(port.send(&send(false), &node_socket, deadline), (0, false), "the node has stopped");
        assert!(port.lock().socket.is_none());
    }
}
