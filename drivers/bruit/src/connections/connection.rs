//! The two ends of a connection.
//!
//! An error of the kind [`MISMATCH`] shows a peer with another transport, CA or name. Health reports only
//! those.

use std::io::{self, ErrorKind, Write as _};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::net::TcpStream;

use super::frames::{self, Answer, Decoder, Frame, Greeting, Reply, ReplyDecoder};
use super::hub::{Hub, Queue};
use super::stream::Stream;
use crate::options::Protocol;
use crate::socket::canonical;

pub(super) const MISMATCH: ErrorKind = ErrorKind::InvalidData;
/// The most bytes that are read at a time, or framed in advance.
pub(super) const CHUNK_BYTES: usize = 64 << 10;
/// The bytes that can wait for one connection. That exceeds the core's largest window.
const QUEUE_BYTES: usize = 3 << 20;
/// A connection that carries data is polled this often. A proxy would defeat `TCP_USER_TIMEOUT`.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A peer that has returned no datagram for this long can probably dial this member again.
pub(super) const REPLY_MEMORY: Duration = Duration::from_secs(120);
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;

/// The purpose of a connection to a member.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Lane {
    Main,
    /// Carries bursts of long datagrams, so that probes and renewals do not wait behind them.
    Bulk,
    /// Replaces the main connection, unless that one answers its overdue poll first.
    Spare,
}

/// The end that has opened the connection.
pub(super) struct Dialled {
    pub(super) to: SocketAddr,
    pub(super) lane: Lane,
    /// The longest recent time that an answer has taken.
    pub(super) round_trip: Duration,
    /// When a spare was last opened for this connection, or for the one that it has replaced.
    pub(super) spare_opened_at: Option<Instant>,
    /// When the other end has last returned a datagram, over this connection or one that it has replaced.
    pub(super) replied_at: Option<Instant>,
    /// Whether the other end has reported that it can neither dial this member nor reply here.
    pub(super) is_one_way: bool,
    /// Whether the greeting says that this member cannot be dialled.
    pub(super) greets_as_unreachable: bool,
    has_greeted: bool,
    decoder: ReplyDecoder,
}

impl Dialled {
    /// Returns whether the other end cannot dial this member, and so depends on this connection.
    pub(super) fn has_replies(&self, now: Instant) -> bool {
        self.replied_at.is_some_and(|at| now - at < REPLY_MEMORY)
    }
}

/// The end that has accepted the connection.
pub(super) struct Accepted {
    /// The host that has opened the connection, or its proxy.
    pub(super) source: SocketAddr,
    pub(super) greeting: Option<Greeting>,
    /// Whether this member can neither dial the other end nor reply here.
    pub(super) is_one_way: bool,
    /// One answer serves all polls, so a peer that does not read causes no backlog.
    owes_answer: bool,
    decoder: Decoder,
}

pub(super) enum End {
    Dialled(Dialled),
    Accepted(Accepted),
}

/// How far the other end has responded. The last two states contain the answer to a poll.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// No byte has arrived.
    Opened,
    /// The other end uses this transport, but owes its greeting or the answer to the first poll.
    Handshaking,
    /// The other end has shown that it is a member, and owes nothing.
    Confirmed(Answer),
    /// The other end is a member, and owes the answer to a poll.
    Polled(Answer),
}

pub(super) struct Connection {
    pub(super) stream: Stream,
    pub(super) end: End,
    pub(super) queue: Queue<QUEUE_BYTES>,
    pub(super) opened_at: Instant,
    pub(super) used_at: Instant,
    /// The time of the latest poll, or of the opening.
    pub(super) polled_at: Instant,
    /// When a sweep has found that a certificate of this connection has expired, or that the files have changed.
    pub(super) outdated_at: Option<Instant>,
    state: State,
}

impl Connection {
    fn new(socket: TcpStream, end: End, now: Instant) -> Self {
        Self {
            stream: Stream::new(socket),
            end,
            queue: Queue::default(),
            opened_at: now,
            used_at: now,
            polled_at: now,
            outdated_at: None,
            state: State::Opened,
        }
    }

    pub(super) fn accept(socket: TcpStream, source: SocketAddr, now: Instant) -> Self {
        let end = Accepted {
            source: canonical(source),
            greeting: None,
            is_one_way: false,
            owes_answer: false,
            decoder: Decoder::default(),
        };
        Self::new(socket, End::Accepted(end), now)
    }

    /// Starts to connect.
    pub(super) fn dial(to: SocketAddr, lane: Lane, hub: &Hub, now: Instant) -> io::Result<Self> {
        let end = Dialled {
            to,
            lane,
            round_trip: Duration::ZERO,
            spare_opened_at: None,
            replied_at: None,
            is_one_way: false,
            greets_as_unreachable: false,
            has_greeted: false,
            decoder: ReplyDecoder::default(),
        };
        let socket = super::sockets::connect(hub.local, to, hub.segment_bytes)?;

        let mut connection = Self::new(socket, End::Dialled(end), now);
        if hub.transport.sent == Protocol::Tls {
            connection.stream.session =
                Some(hub.certificates.as_ref().ok_or(ErrorKind::Unsupported)?.client()?);
        }
        Ok(connection)
    }

    pub(super) const fn dialled(&self) -> Option<&Dialled> {
        if let End::Dialled(dialled) = &self.end { Some(dialled) } else { None }
    }

    pub(super) const fn dialled_mut(&mut self) -> Option<&mut Dialled> {
        if let End::Dialled(dialled) = &mut self.end { Some(dialled) } else { None }
    }

    pub(super) const fn is_incoming(&self) -> bool {
        matches!(self.end, End::Accepted(_))
    }

    /// Returns whether the handshake of TCP has completed.
    pub(super) fn is_connected(&self) -> bool {
        self.dialled().is_none_or(|dialled| dialled.has_greeted)
    }

    /// Returns whether the other end owes the answer to a poll, or its greeting.
    pub(super) const fn is_waiting(&self) -> bool {
        !matches!(self.state, State::Confirmed(_))
    }

    /// Returns whether the other end has shown that it is a member.
    pub(super) const fn is_confirmed(&self) -> bool {
        matches!(self.state, State::Confirmed(_) | State::Polled(_))
    }

    /// Returns whether the dialled address differs from the receiving member's address.
    pub(super) const fn is_alias(&self) -> bool {
        matches!(self.state, State::Confirmed(Answer::Alias) | State::Polled(Answer::Alias))
    }

    /// Returns whether every datagram is written, and every poll answered.
    pub(super) fn is_settled(&self) -> bool {
        self.queue.is_empty() && !self.is_waiting() && self.stream.is_flushed()
    }

    /// Queues a datagram, and returns how many older ones it displaces.
    pub(super) fn enqueue(&mut self, to: SocketAddr, bytes: Vec<u8>, now: Instant) -> u64 {
        let mut dropped = 0;
        while !self.queue.has_room(bytes.len()) && self.queue.pop().is_some() {
            dropped += 1;
        }
        self.queue.push(to, bytes);

        if let (End::Dialled(_), State::Confirmed(answer)) = (&self.end, self.state)
            && now - self.polled_at >= POLL_INTERVAL
        {
            frames::put(&mut self.stream.unwritten, &[]);
            self.polled_at = now;
            self.state = State::Polled(answer);
        }

        // Only the dialler's traffic shows that an accepted connection still works.
        if !self.is_incoming() {
            self.used_at = now;
        }
        dropped
    }

    /// Writes as much as the socket takes. Datagrams are framed late, so that they can still be dropped.
    pub(super) fn write(&mut self, hub: &Hub) -> io::Result<()> {
        self.greet_if_connected(hub);
        if !self.is_connected() {
            return Ok(());
        }

        let put = if self.is_incoming() { frames::put_reply } else { frames::put };
        loop {
            self.answer_polls();
            while self.stream.unwritten.len() < CHUNK_BYTES
                && let Some((_, bytes)) = self.queue.pop()
            {
                put(&mut self.stream.unwritten, &bytes);
            }

            self.stream.flush()?;
            let owes_answer = matches!(self.end, End::Accepted(Accepted { owes_answer: true, .. }));
            if self.queue.is_empty() && !owes_answer || !self.stream.is_flushed() {
                return Ok(());
            }
        }
    }

    /// Queues the greeting and the first poll. On Windows, a socket that still connects has no local address.
    fn greet_if_connected(&mut self, hub: &Hub) {
        let End::Dialled(dialled @ Dialled { has_greeted: false, .. }) = &mut self.end else { return };
        let socket = &self.stream.socket;
        let local = socket.peer_addr().and_then(|_| socket.local_addr()).map(canonical);
        let Some(local) = local.ok().filter(|local| !local.ip().is_unspecified()) else { return };

        let mut sender = hub.advertised.unwrap_or(hub.local);
        if sender.ip().is_unspecified() {
            sender.set_ip(local.ip());
        }

        let greeting = Greeting {
            sender,
            dialled: dialled.to,
            process: hub.process,
            bound: Some(SocketAddr::new(local.ip(), hub.local.port())).filter(|bound| *bound != sender),
            is_unreachable: dialled.greets_as_unreachable,
        };
        frames::put(&mut self.stream.unwritten, &greeting.encode());
        frames::put(&mut self.stream.unwritten, &[]);
        dialled.has_greeted = true;
    }

    fn answer_polls(&mut self) {
        let answer = if self.is_alias() { Answer::Alias } else { Answer::Direct };
        if let End::Accepted(accepted) = &mut self.end
            && self.stream.unwritten.len() < CHUNK_BYTES
            && std::mem::take(&mut accepted.owes_answer)
        {
            self.stream.unwritten.push(answer as u8);
            if accepted.is_one_way {
                self.stream.unwritten.push(frames::ONE_WAY);
            }
        }
    }

    /// Reads once, and returns the complete datagrams. Returns `None` if the socket has nothing.
    pub(super) fn read(
        &mut self,
        hub: &Hub,
        buffer: &mut [u8],
        now: Instant,
    ) -> io::Result<Option<Vec<Vec<u8>>>> {
        // A connection can be closed before it has been seen to be writable.
        self.greet_if_connected(hub);

        let Some(bytes) = self.stream.read(buffer)? else { return Ok(None) };
        if self.state == State::Opened {
            self.state = State::Handshaking;
            self.on_first_byte(bytes[0], hub)?;
        }

        let bytes = self.stream.decrypt(bytes)?;
        match &mut self.end {
            End::Dialled(dialled) => {
                let replies =
                    dialled.decoder.feed(&bytes).map_err(|error| io::Error::new(MISMATCH, error))?;
                Ok(Some(self.on_replies(replies, now)))
            }
            End::Accepted(accepted) => {
                let frames = accepted.decoder.feed(&bytes)?;
                self.on_frames(frames, hub, now).map(Some)
            }
        }
    }

    /// Checks that both ends use the same transport, and starts the handshake of an incoming TLS connection.
    fn on_first_byte(&mut self, byte: u8, hub: &Hub) -> io::Result<()> {
        let protocol = match byte {
            frames::OTHER_TRANSPORT if !self.is_incoming() => {
                return Err(io::Error::new(MISMATCH, format!("it does not accept {}", hub.transport.sent)));
            }
            _ if !self.is_incoming() => return Ok(()),
            0 => Protocol::Tcp,
            TLS_HANDSHAKE => Protocol::Tls,
            _ => return Err(frames::not_a_member()),
        };

        if !hub.transport.accepts(protocol) {
            _ = self.stream.socket.write(&[frames::OTHER_TRANSPORT]);
            return Err(io::Error::new(
                MISMATCH,
                format!("it uses {protocol}, which this member does not accept"),
            ));
        }
        if protocol == Protocol::Tls {
            self.stream.session = Some(hub.certificates.as_ref().ok_or(ErrorKind::Unsupported)?.server()?);
        }
        Ok(())
    }

    fn on_replies(&mut self, replies: Vec<Reply>, now: Instant) -> Vec<Vec<u8>> {
        let mut datagrams = Vec::new();
        let End::Dialled(dialled) = &mut self.end else { return datagrams };

        for reply in replies {
            match reply {
                Reply::Answer(answer) => {
                    dialled.round_trip = (dialled.round_trip * 7 / 8).max(now - self.polled_at);
                    dialled.is_one_way = false;
                    self.state = State::Confirmed(answer);
                }
                Reply::OneWay => dialled.is_one_way = true,
                Reply::Datagram(bytes) => {
                    dialled.replied_at = Some(now);
                    self.used_at = now;
                    datagrams.push(bytes);
                }
            }
        }
        datagrams
    }

    fn on_frames(&mut self, frames: Vec<Frame>, hub: &Hub, now: Instant) -> io::Result<Vec<Vec<u8>>> {
        let mut datagrams = Vec::new();
        let End::Accepted(accepted) = &mut self.end else { return Ok(datagrams) };

        for frame in frames {
            self.used_at = now;
            match frame {
                Frame::Greeting(greeting) => {
                    let local = canonical(self.stream.socket.local_addr()?);
                    let sender = sender_of(&greeting, accepted.source, local, hub);

                    // The address is the sender's own only if no gateway or proxy has replaced the source.
                    let source = accepted.source;
                    let bound = greeting
                        .bound
                        .filter(|bound| bound.ip() == source.ip() && !source.ip().is_loopback());
                    let bound = bound.map(|bound| with_port(source, bound.port()));
                    accepted.greeting = Some(Greeting { sender, bound, ..greeting });

                    let is_direct = greeting.has_dialled(hub.advertised.unwrap_or(local));
                    self.state = State::Confirmed(if is_direct { Answer::Direct } else { Answer::Alias });
                }
                Frame::Poll => accepted.owes_answer = true,
                Frame::Datagram(bytes) => datagrams.push(bytes),
            }
        }
        Ok(datagrams)
    }
}

/// Returns the address that stands for the sender of a connection from `source` to `local`.
fn sender_of(greeting: &Greeting, source: SocketAddr, local: SocketAddr, hub: &Hub) -> SocketAddr {
    // The core takes a seed for its own address if its Join comes back from there (rule D12). Through a load
    // balancer, the connection ends at another address than the dialled one.
    if greeting.process == hub.process {
        return if greeting.has_dialled(local) { local } else { source };
    }

    let mut sender = greeting.sender;
    if let (SocketAddr::V6(sender), SocketAddr::V6(source)) = (&mut sender, source) {
        sender.set_scope_id(if sender.ip().is_unicast_link_local() { source.scope_id() } else { 0 });
    }
    sender
}

/// Keeps the scope of an IPv6 address.
const fn with_port(mut addr: SocketAddr, port: u16) -> SocketAddr {
    addr.set_port(port);
    addr
}
