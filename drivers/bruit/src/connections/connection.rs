//! The two ends of a connection.
//!
//! An error of the kind [`MISMATCH`] shows a peer with another transport, CA or name. Health reports only
//! those.

use std::io::{self, ErrorKind, Write as _};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::net::TcpStream;

use super::frames::{self, Answer, Decoder, Frame, Greeting};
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
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;

/// Bursts of long datagrams take a second connection, so that probes and renewals do not wait behind them.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Lane {
    Main,
    Bulk,
}

pub(super) enum End {
    Sending {
        to: SocketAddr,
        lane: Lane,
        queue: Queue<QUEUE_BYTES>,
    },
    /// The sender is known from the greeting on.
    Receiving {
        from: Option<SocketAddr>,
        decoder: Decoder,
    },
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
    pub(super) opened_at: Instant,
    pub(super) used_at: Instant,
    /// The time of the latest poll, or of the opening.
    pub(super) polled_at: Instant,
    state: State,
    /// The host that has opened an incoming connection, or its proxy.
    pub(super) source: Option<SocketAddr>,
}

impl Connection {
    fn new(socket: TcpStream, end: End, now: Instant) -> Self {
        Self {
            stream: Stream::new(socket),
            end,
            opened_at: now,
            used_at: now,
            polled_at: now,
            state: State::Opened,
            source: None,
        }
    }

    pub(super) fn accepted(socket: TcpStream, source: SocketAddr, now: Instant) -> Self {
        let end = End::Receiving { from: None, decoder: Decoder::default() };
        Self { source: Some(canonical(source)), ..Self::new(socket, end, now) }
    }

    /// Starts to connect, and queues the greeting and the first poll.
    pub(super) fn dial(to: SocketAddr, lane: Lane, hub: &Hub, now: Instant) -> io::Result<Self> {
        let mut connection =
            Self::new(TcpStream::connect(to)?, End::Sending { to, lane, queue: Queue::default() }, now);
        let stream = &mut connection.stream;
        if hub.transport.sent == Protocol::Tls {
            stream.session = Some(hub.certificates.as_ref().ok_or(ErrorKind::Unsupported)?.client()?);
        }

        let mut sender = hub.advertised.unwrap_or(hub.local);
        if sender.ip().is_unspecified() {
            sender.set_ip(stream.socket.local_addr()?.ip().to_canonical());
        }
        frames::put(&mut stream.unwritten, &Greeting { sender, dialled: to, process: hub.process }.encode());
        frames::put(&mut stream.unwritten, &[]);
        Ok(connection)
    }

    pub(super) const fn is_incoming(&self) -> bool {
        matches!(self.end, End::Receiving { .. })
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
        let has_queue = matches!(&self.end, End::Sending { queue, .. } if !queue.is_empty());
        !has_queue && !self.is_waiting() && self.stream.is_flushed()
    }

    /// Queues a datagram, and returns how many older ones it displaces.
    pub(super) fn enqueue(&mut self, bytes: Vec<u8>, now: Instant) -> u64 {
        let End::Sending { to, queue, .. } = &mut self.end else { unreachable!("only the dialler sends") };
        let mut dropped = 0;
        while !queue.has_room(bytes.len()) && queue.pop().is_some() {
            dropped += 1;
        }
        queue.push(*to, bytes);
        self.used_at = now;

        if let State::Confirmed(answer) = self.state
            && now - self.polled_at >= POLL_INTERVAL
        {
            frames::put(&mut self.stream.unwritten, &[]);
            self.polled_at = now;
            self.state = State::Polled(answer);
        }
        dropped
    }

    /// Writes as much as the socket takes. Datagrams are framed late, so that they can still be dropped.
    pub(super) fn write(&mut self) -> io::Result<()> {
        let End::Sending { queue, .. } = &mut self.end else { return self.stream.flush() };

        loop {
            while self.stream.unwritten.len() < CHUNK_BYTES
                && let Some((_, bytes)) = queue.pop()
            {
                frames::put(&mut self.stream.unwritten, &bytes);
            }

            self.stream.flush()?;
            if queue.is_empty() || !self.stream.is_flushed() {
                return Ok(());
            }
        }
    }

    /// Reads once, and appends the complete datagrams to `received`. Returns whether the socket may have
    /// more.
    pub(super) fn read(
        &mut self,
        hub: &Hub,
        buffer: &mut [u8],
        received: &mut Vec<(SocketAddr, Vec<u8>)>,
        now: Instant,
    ) -> io::Result<bool> {
        let Some(bytes) = self.stream.read(buffer)? else { return Ok(false) };
        if self.state == State::Opened {
            self.state = State::Handshaking;
            self.on_first_byte(bytes[0], hub)?;
        }

        let bytes = self.stream.decrypt(bytes)?;
        let End::Receiving { decoder, .. } = &mut self.end else {
            return self.on_answers(&bytes).map(|()| true);
        };

        for frame in decoder.feed(&bytes)? {
            self.used_at = now;
            match (frame, &self.end) {
                (Frame::Greeting(greeting), _) => self.on_greeting(greeting, hub)?,
                // One answer serves all polls, so a peer that does not read causes no backlog.
                (Frame::Poll, _) => {
                    self.stream.unwritten =
                        vec![if self.is_alias() { Answer::Alias } else { Answer::Direct } as u8];
                }
                (Frame::Datagram(bytes), End::Receiving { from: Some(from), .. }) => {
                    received.push((*from, bytes))
                }
                (Frame::Datagram(_), _) => unreachable!("the greeting comes first"),
            }
        }
        Ok(true)
    }

    /// Checks that both ends use the same transport, and starts the handshake of an incoming TLS connection.
    fn on_first_byte(&mut self, byte: u8, hub: &Hub) -> io::Result<()> {
        let protocol = match byte {
            _ if !self.is_incoming() && byte == Answer::OtherTransport as u8 => {
                return Err(io::Error::new(MISMATCH, format!("it does not accept {}", hub.transport.sent)));
            }
            _ if !self.is_incoming() => return Ok(()),
            0 => Protocol::Tcp,
            TLS_HANDSHAKE => Protocol::Tls,
            _ => return Err(frames::not_a_member()),
        };

        if !hub.transport.accepts(protocol) {
            _ = self.stream.socket.write(&[Answer::OtherTransport as u8]);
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

    fn on_answers(&mut self, answers: &[u8]) -> io::Result<()> {
        for &answer in answers {
            let known = [Answer::Direct, Answer::Alias].into_iter().find(|known| *known as u8 == answer);
            self.state =
                State::Confirmed(known.ok_or_else(|| io::Error::new(MISMATCH, frames::not_a_member()))?);
        }
        Ok(())
    }

    fn on_greeting(
        &mut self,
        Greeting { mut sender, dialled, process }: Greeting,
        hub: &Hub,
    ) -> io::Result<()> {
        let local = canonical(self.stream.socket.local_addr()?);
        let source = self.source.ok_or(ErrorKind::NotConnected)?;
        let is_dialled = |addr: SocketAddr| (addr.ip(), addr.port()) == (dialled.ip(), dialled.port());

        // The core takes a seed for its own address if its Join comes back from there (rule D12). Through a
        // load balancer, the connection ends at another address than the dialled one.
        if process == hub.process {
            sender = if is_dialled(local) { local } else { source };
        } else if let (SocketAddr::V6(sender), SocketAddr::V6(source)) = (&mut sender, source) {
            sender.set_scope_id(if sender.ip().is_unicast_link_local() { source.scope_id() } else { 0 });
        }

        if let End::Receiving { from, .. } = &mut self.end {
            *from = Some(sender);
        }
        let is_direct = is_dialled(hub.advertised.unwrap_or(local));
        self.state = State::Confirmed(if is_direct { Answer::Direct } else { Answer::Alias });
        Ok(())
    }
}
