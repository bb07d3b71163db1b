//! The thread that accepts, opens, reads and writes the connections.

mod callers;
mod dials;
mod lanes;
mod redials;
mod spare;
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

use super::connection::{CHUNK_BYTES, Connection, Dialled, End, Lane, MISMATCH};
use super::hub::{Hub, Inbox, lock};
use super::status::Fault;
use crate::base::text::harmless;
use crate::options::Protocol;
use callers::{Call, Callers, Route};
use lanes::Lanes;
use redials::Redials;
use spare::needs_spare_at;
use sweep::STALL_TIMEOUT;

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

/// Returns what the failure of an outgoing connection shows, if the connection had opened.
fn fault_of(connection: &Connection, error: &io::Error) -> Option<Fault> {
    let is_closed =
        matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe);
    if !connection.is_connected() {
        None
    } else if error.kind() == ErrorKind::TimedOut {
        Some(Fault::Stalls)
    } else {
        (is_closed && !connection.is_confirmed()).then_some(Fault::Closes)
    }
}

pub(super) struct Worker {
    hub: Arc<Hub>,
    poll: Poll,
    listener: TcpListener,
    /// Only a migrating member has this socket.
    udp: Option<UdpSocket>,
    connections: HashMap<Token, Connection>,
    outgoing: HashMap<(SocketAddr, Lane), Token>,
    redials: Redials,
    /// When any member has last returned a datagram, because it cannot dial this one.
    replied_at: Option<Instant>,
    lanes: Lanes,
    callers: Callers,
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
            redials: Redials::default(),
            replied_at: None,
            lanes: Lanes::default(),
            callers: Callers::default(),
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
            let token = self.connection_to(to, bytes.len(), now);
            let connection = token.and_then(|token| self.connections.get_mut(&token));
            dropped += connection.map_or(1, |connection| connection.enqueue(to, bytes, now));
            to_write.extend(token);
        }

        for token in to_write {
            let Some(connection) = self.connections.get_mut(&token) else { continue };
            let stalls_at = connection.is_waiting().then_some(connection.polled_at + STALL_TIMEOUT);
            let deadline = stalls_at.into_iter().chain(needs_spare_at(connection)).min();
            match (connection.write(&self.hub), deadline) {
                (Err(error), _) => self.fail(token, &error, now),
                (Ok(()), Some(deadline)) => self.sweep_by(deadline),
                (Ok(()), None) => {}
            }
        }
        lock(&self.hub.status).dropped_datagrams += dropped;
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
                _ = self.add(Connection::accept(socket, source, now));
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
        let result = self.read(token, now).and_then(|has_more| {
            let Some(connection) = self.connections.get_mut(&token) else { return Ok(false) };
            connection.write(&self.hub).map(|()| has_more)
        });
        result.inspect_err(|error| self.fail(token, error, now)).unwrap_or(false)
    }

    fn read(&mut self, token: Token, now: Instant) -> io::Result<bool> {
        let Some(connection) = self.connections.get_mut(&token) else { return Ok(false) };
        let was_confirmed = connection.is_confirmed();
        let Some(datagrams) = connection.read(&self.hub, &mut self.buffer, now)? else { return Ok(false) };
        let is_new = connection.is_confirmed() && !was_confirmed;

        let from = match &connection.end {
            End::Dialled(dialled) => {
                let &Dialled { to, lane, is_one_way, replied_at, .. } = dialled;
                self.replied_at = self.replied_at.max(replied_at);
                if !connection.is_waiting() {
                    self.on_answer(to, lane, now);
                }
                if is_new {
                    self.callers.on_reached(to);
                    self.redials.on_reached(to, now);
                    lock(&self.hub.status).on_reached(to);
                }
                if is_one_way {
                    lock(&self.hub.status).on_fault(to, Fault::GetsNoResponse, now, now);
                }
                to
            }
            End::Accepted(accepted) => {
                let Some(greeting) = accepted.greeting else { return Ok(true) };
                let protocol =
                    if connection.stream.session.is_some() { Protocol::Tls } else { Protocol::Tcp };
                let call = Call { token, greeting, source: accepted.source, protocol };
                if is_new {
                    self.redials.on_greeting(greeting.sender, now);
                    self.limit(self.hub.limits.connections, |other| {
                        other.is_incoming() && other.is_confirmed()
                    });
                }
                self.on_call(call, now)?
            }
        };

        self.received.extend(datagrams.into_iter().map(|bytes| (from, bytes)));
        Ok(true)
    }

    /// Returns the source that the core sees for an accepted connection.
    fn on_call(&mut self, mut call: Call, now: Instant) -> io::Result<SocketAddr> {
        if call.greeting.process == self.hub.process {
            return Ok(call.greeting.sender);
        }

        // The core must see a seed's response under the seed's address, or it cannot tell two seeds apart.
        let is_better = |bound: &mut SocketAddr| self.redials.has_worked(*bound);
        if !self.redials.has_worked(call.greeting.sender)
            && let Some(bound) = call.greeting.bound.take_if(is_better)
        {
            call.greeting.sender = bound;
        }
        let sender = call.greeting.sender;

        let route = self.callers.on_call(call, self.hub.transport.sent, now);
        if let Some(Connection { end: End::Accepted(accepted), .. }) = self.connections.get_mut(&call.token) {
            accepted.is_one_way = route == Route::OneWay;
        }

        // A member may listen where another one's connection comes from. A successful dial takes precedence.
        for addr in call.greeting.bound.into_iter().chain([sender]) {
            let is_shadowed = self.callers.ways_back(addr).next().is_some();
            if self.callers.start_trial(addr, call.greeting.process, now) || is_shadowed {
                self.dial(addr, Lane::Main, now);
            }
        }

        match route {
            Route::Direct => Ok(sender),
            Route::Bound(source) | Route::Back(source) => Ok(source),
            Route::OneWay => {
                lock(&self.hub.status).on_fault(sender, Fault::CannotRespond(call.source.ip()), now, now);
                Ok(sender)
            }
            Route::Taken => Err(ErrorKind::AddrInUse.into()),
        }
    }

    fn close(&mut self, token: Token) -> Option<Connection> {
        let connection = self.connections.remove(&token)?;
        if let Some(&Dialled { to, lane, .. }) = connection.dialled() {
            self.outgoing.remove(&(to, lane));
            if lane == Lane::Main {
                self.promote_spare(to);
            }
        }
        Some(connection)
    }

    fn fail(&mut self, token: Token, error: &io::Error, now: Instant) {
        self.sweep_by(now + STALL_TIMEOUT);
        let Some(connection) = self.close(token) else { return };
        if let Some(dialled) = connection.dialled()
            && let Some(fault) = fault_of(&connection, error)
        {
            lock(&self.hub.status).on_fault(dialled.to, fault, connection.opened_at, now);
        }

        match &connection.end {
            _ if connection.is_confirmed() => self.redial_for_replies(&connection, now),
            End::Dialled(dialled) => self.on_dial_error(dialled.to, error, now),
            // A connection that only opens and closes is a health check.
            End::Accepted(_) if error.kind() == ErrorKind::UnexpectedEof => {}
            End::Accepted(accepted) => {
                lock(&self.hub.status).refusals += 1;
                self.note_mismatch(
                    &format!("refused a connection from {}", accepted.source.ip()),
                    error,
                    now,
                );
            }
        }
    }

    fn note_mismatch(&self, what: &str, error: &io::Error, now: Instant) {
        if error.kind() == MISMATCH {
            // The error can quote the names in a certificate.
            lock(&self.hub.status).failed_handshake = Some((now, harmless(&format!("{what}: {error}"))));
        }
    }
}
