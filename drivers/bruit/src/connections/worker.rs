//! The thread that accepts, opens, reads and writes the connections.

mod lanes;
mod sweep;

use std::collections::{HashMap, HashSet};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::{Duration, Instant};

use mio::event::Event;
use mio::net::{TcpListener, UdpSocket};
use mio::{Events, Interest, Poll, Token};

use super::connection::{CHUNK_BYTES, Connection, End, Lane, MISMATCH};
use super::hub::{Hub, Inbox, lock};
use crate::base::text::harmless;
use lanes::Lanes;
use sweep::{ALIAS_LIFE, REDIAL_PAUSE, STALL_TIMEOUT};

pub(super) const WAKER: Token = Token(0);
const LISTENER: Token = Token(1);
const DATAGRAMS: Token = Token(2);

/// Returns whether an event reports more than room to write.
///
/// On Windows, a read that would block makes mio report the room again. If that led to another read, the
/// thread would never sleep.
fn needs_read(event: &Event) -> bool {
    event.is_readable() || event.is_read_closed() || event.is_error()
}

pub(super) struct Worker {
    hub: Arc<Hub>,
    poll: Poll,
    listener: TcpListener,
    /// Only a migrating member has this socket.
    udp: Option<UdpSocket>,
    connections: HashMap<Token, Connection>,
    outgoing: HashMap<(SocketAddr, Lane), Token>,
    /// The addresses to which a connection has recently failed.
    failed_at: HashMap<SocketAddr, Instant>,
    lanes: Lanes,
    last_token: Token,
    /// The datagrams of the current turn.
    received: Vec<(SocketAddr, Vec<u8>)>,
    buffer: Vec<u8>,
    sweep_at: Option<Instant>,
}

impl Drop for Worker {
    /// Stops the node if the thread has failed or panicked.
    fn drop(&mut self) {
        let has_failed = !self.hub.is_closed.load(Ordering::Acquire);
        self.change_inbox(|inbox, _| inbox.has_failed = has_failed);
    }
}

impl Worker {
    pub(super) fn new(
        hub: Arc<Hub>,
        poll: Poll,
        listener: std::net::TcpListener,
        udp: Option<std::net::UdpSocket>,
    ) -> io::Result<Self> {
        let mut listener = TcpListener::from_std(listener);
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;

        let mut udp = udp.map(UdpSocket::from_std);
        if let Some(udp) = &mut udp {
            poll.registry().register(udp, DATAGRAMS, Interest::READABLE)?;
        }

        Ok(Self {
            hub,
            poll,
            listener,
            udp,
            connections: HashMap::new(),
            outgoing: HashMap::new(),
            failed_at: HashMap::new(),
            lanes: Lanes::default(),
            last_token: DATAGRAMS,
            received: Vec::new(),
            buffer: vec![0; CHUNK_BYTES],
            sweep_at: None,
        })
    }

    /// Runs until the transport is closed. The last turn writes what the sockets take without waiting.
    pub(super) fn run(mut self) {
        let mut events = Events::with_capacity(1_024);
        let mut ready = HashSet::new();

        loop {
            let until_sweep = self.sweep_at.map(|at| at.saturating_duration_since(Instant::now()));
            let timeout = if ready.is_empty() { until_sweep } else { Some(Duration::ZERO) };
            match self.poll.poll(&mut events, timeout) {
                Ok(()) => ready.extend(events.iter().filter(|event| needs_read(event)).map(Event::token)),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => {
                    return tracing::error!(target: "bruit::driver", "cannot poll the connections: {error}");
                }
            }

            #[cfg(test)]
            {
                lock(&self.hub.status).turns += 1;
            }

            // Each socket is read once in a turn, so that none starves another.
            let now = Instant::now();
            let is_closed = self.hub.is_closed.load(Ordering::Acquire);
            ready.retain(|token| match *token {
                WAKER => false,
                LISTENER => self.accept(now),
                DATAGRAMS => self.read_udp(),
                token => self.serve(token, now),
            });

            self.deliver();
            let writable = events.iter().filter(|event| !needs_read(event)).map(Event::token);
            self.send(writable.collect(), now);
            if is_closed {
                return;
            }

            // This follows the reads, so that a process that was paused does not blame its peers.
            if self.sweep_at.is_some_and(|at| at <= now) {
                self.sweep(now);
                // After a lack of descriptors, the listener does not report its waiting connections again.
                ready.insert(LISTENER);
            }
        }
    }

    /// Calls `change` with the inbox and the received datagrams, and then wakes the node.
    fn change_inbox(&mut self, change: impl FnOnce(&mut Inbox, &mut Vec<(SocketAddr, Vec<u8>)>)) {
        let mut inbox = lock(&self.hub.inbox);
        change(&mut inbox, &mut self.received);
        let reader = inbox.reader.take();
        drop(inbox);
        reader.into_iter().for_each(Waker::wake);
    }

    fn deliver(&mut self) {
        if self.received.is_empty() {
            return;
        }

        let mut dropped = 0;
        self.change_inbox(|inbox, received| {
            dropped = received.drain(..).map(|(from, bytes)| u64::from(!inbox.queue.push(from, bytes))).sum();
        });
        lock(&self.hub.status).dropped_datagrams += dropped;
    }

    /// Queues the node's datagrams, and then writes their connections and those in `to_write` once.
    fn send(&mut self, mut to_write: HashSet<Token>, now: Instant) {
        let mut outbox = std::mem::take(&mut *lock(&self.hub.outbox));
        let mut dropped = 0;

        while let Some((to, bytes)) = outbox.pop() {
            let lane = self.lanes.choose(to, bytes.len(), now);
            let token = self.outgoing.get(&(to, lane)).copied().or_else(|| self.dial(to, lane, now));
            let connection = token.and_then(|token| self.connections.get_mut(&token));
            dropped += connection.map_or(1, |connection| connection.enqueue(bytes, now));
            to_write.extend(token);
        }

        for token in to_write {
            let Some(connection) = self.connections.get_mut(&token) else { continue };
            let deadline = connection.is_waiting().then_some(connection.polled_at + STALL_TIMEOUT);
            match (connection.write(), deadline) {
                (Err(error), _) => self.fail(token, &error, now),
                (Ok(()), Some(deadline)) => self.sweep_by(deadline),
                (Ok(()), None) => {}
            }
        }
        lock(&self.hub.status).dropped_datagrams += dropped;
    }

    fn dial(&mut self, to: SocketAddr, lane: Lane, now: Instant) -> Option<Token> {
        if self.failed_at.get(&to).is_some_and(|at| now - *at < REDIAL_PAUSE) {
            return None;
        }
        self.limit(self.hub.limits.connections - 1, |connection| !connection.is_incoming());
        lock(&self.hub.status).dials += 1;

        let added = Connection::dial(to, lane, &self.hub, now).and_then(|connection| self.add(connection));
        let token = added.inspect_err(|error| self.on_dial_error(to, error, now)).ok()?;
        self.outgoing.insert((to, lane), token);
        self.sweep_by(now + ALIAS_LIFE);
        Some(token)
    }

    /// Accepts one connection, and returns whether more may be waiting.
    fn accept(&mut self, now: Instant) -> bool {
        let result = self.listener.accept();
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            return false;
        }
        self.sweep_by(now + STALL_TIMEOUT);

        match result {
            Ok((socket, source)) => {
                // Strangers displace only strangers, so a port scan cannot close a member's connection.
                self.limit(self.hub.limits.strangers - 1, |other| {
                    other.is_incoming() && !other.is_confirmed()
                });
                _ = self.add(Connection::accepted(socket, source, now));
                true
            }
            Err(error) => error.kind() == ErrorKind::ConnectionAborted,
        }
    }

    fn add(&mut self, mut connection: Connection) -> io::Result<Token> {
        self.last_token.0 = self.last_token.0.wrapping_add(1).max(DATAGRAMS.0 + 1);
        let interest = Interest::READABLE | Interest::WRITABLE;
        self.poll.registry().register(&mut connection.stream.socket, self.last_token, interest)?;
        self.connections.insert(self.last_token, connection);
        Ok(self.last_token)
    }

    /// Closes the least recently used connection of a class, if the class has more than `max`.
    fn limit(&mut self, max: usize, is_in_class: impl Fn(&Connection) -> bool) {
        let class = || self.connections.iter().filter(|(_, connection)| is_in_class(connection));
        if self.connections.len() > max
            && class().count() > max
            && let Some((&token, _)) = class().min_by_key(|(token, connection)| (connection.used_at, **token))
        {
            self.close(token);
        }
    }

    /// Reads one datagram, and returns whether more may be waiting.
    fn read_udp(&mut self) -> bool {
        let Some(udp) = &self.udp else { return false };
        match udp.recv_from(&mut self.buffer) {
            Ok((len, from)) => {
                self.received.push((from, self.buffer[..len].to_vec()));
                true
            }
            // Windows reports an ICMP "port unreachable" for an earlier send here.
            Err(error) => error.kind() == ErrorKind::ConnectionReset,
        }
    }

    /// Reads and writes one connection, and returns whether it may have more to read.
    fn serve(&mut self, token: Token, now: Instant) -> bool {
        let Some(connection) = self.connections.get_mut(&token) else { return false };
        let was_confirmed = connection.is_confirmed();
        let read = connection.read(&self.hub, &mut self.buffer, &mut self.received, now);
        let result = read.and_then(|has_more| connection.write().map(|()| has_more));

        if connection.is_confirmed() && !was_confirmed {
            self.limit(self.hub.limits.connections, |other| other.is_incoming() && other.is_confirmed());
        }
        result.inspect_err(|error| self.fail(token, error, now)).unwrap_or(false)
    }

    fn close(&mut self, token: Token) -> Option<Connection> {
        let connection = self.connections.remove(&token)?;
        if let End::Sending { to, lane, .. } = connection.end {
            self.outgoing.remove(&(to, lane));
        }
        Some(connection)
    }

    fn fail(&mut self, token: Token, error: &io::Error, now: Instant) {
        self.sweep_by(now + STALL_TIMEOUT);
        let Some(connection) = self.close(token).filter(|connection| !connection.is_confirmed()) else {
            return;
        };

        if let End::Sending { to, .. } = connection.end {
            self.on_dial_error(to, error, now);
        } else if error.kind() != ErrorKind::UnexpectedEof {
            // A connection that only opens and closes is a health check.
            lock(&self.hub.status).refusals += 1;
            let source = connection.source.map_or_else(String::new, |addr| format!(" from {}", addr.ip()));
            self.note_mismatch(&format!("refused a connection{source}"), error, now);
        }
    }

    fn on_dial_error(&mut self, to: SocketAddr, error: &io::Error, now: Instant) {
        // A timeout has been a pause already.
        if error.kind() != ErrorKind::TimedOut {
            self.failed_at.insert(to, now);
            self.sweep_by(now + STALL_TIMEOUT);
        }

        lock(&self.hub.status).dial_failures += 1;
        self.note_mismatch(&format!("cannot connect to {to}"), error, now);
    }

    fn note_mismatch(&self, what: &str, error: &io::Error, now: Instant) {
        if error.kind() == MISMATCH {
            // The error can quote the names in a certificate.
            lock(&self.hub.status).failed_handshake = Some((now, harmless(&format!("{what}: {error}"))));
        }
    }
}
