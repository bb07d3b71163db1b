//! The format of a connection, which `docs/internals/wire-format.md` specifies.
//!
//! A frame is a length of two bytes, and that many bytes. The first frame is a greeting. Afterwards, an empty
//! frame is a *poll*, and any other one is a datagram. The other direction carries each [`Reply`] after a byte
//! that gives its kind.

use std::io;
use std::net::SocketAddr;

pub(super) const FRAME_BYTES_MAX: usize = u16::MAX as usize;
/// A greeting's length therefore starts with 0, which distinguishes it from a TLS handshake.
const GREETING_BYTES_MAX: usize = 255;
const GREETING_PREFIX: &str = "bruit-tcp/1 ";
/// The fourth field of a greeting. Without it, a member of 0.2.0 returns no datagrams over the connection.
const REPLIES_OFFER: &str = "replies";
/// The optional fields that follow it.
const BOUND_PREFIX: &str = "bound=";
const UNREACHABLE: &str = "unreachable";

/// Ends a connection whose transport the receiver does not accept. No TLS record starts with this byte.
pub(super) const OTHER_TRANSPORT: u8 = 2;
/// Precedes the frame of a returned datagram.
const DATAGRAM: u8 = 3;
/// Follows an answer if the receiver can neither dial the sender nor return datagrams.
pub(super) const ONE_WAY: u8 = 4;

/// The byte that answers a poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Direct = 0,
    /// The dialled address is not the receiver's own. It may be that of a load balancer.
    Alias = 1,
}

/// What the receiver of a connection sends back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Answer(Answer),
    Datagram(Vec<u8>),
    OneWay,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Greeting {
    /// The address at which the sender listens. Behind a proxy, the source of the connection does not show
    /// it.
    pub(super) sender: SocketAddr,
    pub(super) dialled: SocketAddr,
    /// A random number, by which a process recognises a connection to itself.
    pub(super) process: u64,
    /// The address of the sender's listener on its own host, if it advertises another one.
    pub(super) bound: Option<SocketAddr>,
    /// Whether another member has recently been unable to dial the sender.
    pub(super) is_unreachable: bool,
}

impl Greeting {
    /// Compares the dialled address, which has no IPv6 scope.
    pub(super) fn has_dialled(&self, addr: SocketAddr) -> bool {
        (addr.ip(), addr.port()) == (self.dialled.ip(), self.dialled.port())
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        // The scope of an IPv6 address has no meaning on another host.
        let unscoped = |addr: SocketAddr| SocketAddr::new(addr.ip(), addr.port());
        let [sender, dialled] = [self.sender, self.dialled].map(unscoped);

        let mut fields =
            vec![format!("{GREETING_PREFIX}{sender} {dialled} {} {REPLIES_OFFER}", self.process)];
        fields.extend(self.bound.map(|bound| format!("{BOUND_PREFIX}{}", unscoped(bound))));
        fields.extend(self.is_unreachable.then(|| UNREACHABLE.to_owned()));
        fields.join(" ").into_bytes()
    }

    /// Ignores further fields, which a later release may add.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(bytes).ok()?.strip_prefix(GREETING_PREFIX)?.split(' ');
        let mut addr = || fields.next()?.parse().ok().map(|addr: SocketAddr| (addr.ip(), addr.port()).into());

        // Replies to an unspecified address would reach the receiver's own host.
        let sender = addr().filter(|sender: &SocketAddr| !sender.ip().to_canonical().is_unspecified())?;
        let dialled = addr()?;
        let process = fields.next()?.parse().ok()?;

        let bound = fields.clone().find_map(|field| field.strip_prefix(BOUND_PREFIX)?.parse().ok());
        let bound = bound.map(|addr: SocketAddr| (addr.ip(), addr.port()).into());
        Some(Self {
            sender,
            dialled,
            process,
            bound,
            is_unreachable: fields.any(|field| field == UNREACHABLE),
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Frame {
    Greeting(Greeting),
    Poll,
    Datagram(Vec<u8>),
}

/// Appends a frame of at most [`FRAME_BYTES_MAX`] bytes.
pub(super) fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    let len = u16::try_from(bytes.len()).expect("longer datagrams are refused");
    out.extend_from_slice(&len.to_be_bytes());
    out.extend_from_slice(bytes);
}

/// Appends a datagram that the receiver of a connection returns.
pub(super) fn put_reply(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(DATAGRAM);
    put(out, bytes);
}

pub(super) fn not_a_member() -> io::Error {
    io::Error::other("it is not a bruit member")
}

/// Divides the bytes of an incoming connection into frames.
#[derive(Debug, Default)]
pub(super) struct Decoder {
    /// The start of the next frame.
    partial: Vec<u8>,
    has_greeting: bool,
}

impl Decoder {
    /// Returns the frames that these bytes complete. Fails if the first frame is not a greeting.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> io::Result<Vec<Frame>> {
        self.partial.extend_from_slice(bytes);
        let mut rest = self.partial.as_slice();
        let mut frames = Vec::new();

        while let Some((len, tail)) = rest.split_first_chunk() {
            let len = usize::from(u16::from_be_bytes(*len));
            if len > GREETING_BYTES_MAX && !self.has_greeting {
                return Err(not_a_member());
            }
            let Some((frame, tail)) = tail.split_at_checked(len) else { break };

            rest = tail;
            frames.push(match frame {
                _ if !self.has_greeting => Frame::Greeting(Greeting::decode(frame).ok_or_else(not_a_member)?),
                [] => Frame::Poll,
                _ => Frame::Datagram(frame.to_vec()),
            });
            self.has_greeting = true;
        }

        self.partial.drain(..self.partial.len() - rest.len());
        Ok(frames)
    }
}

/// Divides the bytes that return over an outgoing connection.
#[derive(Debug, Default)]
pub(super) struct ReplyDecoder {
    /// The start of the next datagram.
    partial: Vec<u8>,
}

impl ReplyDecoder {
    /// Returns the replies that these bytes complete.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> io::Result<Vec<Reply>> {
        self.partial.extend_from_slice(bytes);
        let mut rest = self.partial.as_slice();
        let mut replies = Vec::new();

        while let Some((&kind, tail)) = rest.split_first() {
            let (reply, tail) = match kind {
                _ if kind == Answer::Direct as u8 => (Reply::Answer(Answer::Direct), tail),
                _ if kind == Answer::Alias as u8 => (Reply::Answer(Answer::Alias), tail),
                ONE_WAY => (Reply::OneWay, tail),
                DATAGRAM => {
                    let Some((len, tail)) = tail.split_first_chunk() else { break };
                    let Some((frame, tail)) = tail.split_at_checked(u16::from_be_bytes(*len).into()) else {
                        break;
                    };
                    (Reply::Datagram(frame.to_vec()), tail)
                }
                _ => return Err(not_a_member()),
            };
            replies.push(reply);
            rest = tail;
        }

        self.partial.drain(..self.partial.len() - rest.len());
        Ok(replies)
    }
}

/// The body of the fuzz target `frames`. The first byte selects the size of the reads, and whether a valid
/// greeting precedes the other bytes.
///
/// # Panics
/// Panics if the frames depend on the size of the reads, or the decoder keeps more than one frame.
pub fn fuzz(data: &[u8]) {
    let Some((choice, data)) = data.split_first() else { return };
    let mut bytes = Vec::new();
    if choice % 2 == 0 {
        put(&mut bytes, b"bruit-tcp/1 10.0.0.1:7946 [::1]:7946 7");
    }
    bytes.extend_from_slice(data);

    let decode = |read_bytes: usize| {
        let mut decoder = Decoder::default();
        let reads = bytes.chunks(read_bytes).map(|read| {
            let frames = decoder.feed(read).ok()?;
            let max = if decoder.has_greeting { FRAME_BYTES_MAX } else { GREETING_BYTES_MAX };
            assert!(decoder.partial.len() < max + 2, "a complete frame is not kept");
            Some(frames)
        });
        reads.collect::<Option<Vec<_>>>().map(|reads| reads.concat())
    };

    let decode_replies = |read_bytes: usize| {
        let mut decoder = ReplyDecoder::default();
        let reads = data.chunks(read_bytes).map(|read| decoder.feed(read).ok());
        reads.collect::<Option<Vec<_>>>().map(|reads| reads.concat())
    };
    assert_eq!(decode_replies(usize::MAX), decode_replies(1 + usize::from(choice / 2)));

    let frames = decode(usize::MAX);
    assert_eq!(frames, decode(1 + usize::from(choice / 2)));
    if let Some([Frame::Greeting(greeting), ..]) = frames.as_deref() {
        assert_eq!(Greeting::decode(&greeting.encode()), Some(*greeting));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_follow_a_greeting_with_further_fields() {
        let mut bytes = Vec::new();
        for frame in [
            &b"bruit-tcp/1 10.0.0.1:1 10.0.0.2:2 3 replies bound=10.0.0.9:1 later unreachable"[..],
            b"",
            b"data",
        ] {
            put(&mut bytes, frame);
        }

        let greeting = Greeting {
            sender: ([10, 0, 0, 1], 1).into(),
            dialled: ([10, 0, 0, 2], 2).into(),
            process: 3,
            bound: Some(([10, 0, 0, 9], 1).into()),
            is_unreachable: true,
        };
        let frames = Decoder::default().feed(&bytes).expect("valid frames");
        assert_eq!(frames, [Frame::Greeting(greeting), Frame::Poll, Frame::Datagram(b"data".to_vec())]);

        for choice in 0..=u8::MAX {
            let mut damaged = [&[choice], bytes.as_slice()].concat();
            damaged[1 + usize::from(choice) % bytes.len()] ^= choice / 64;
            fuzz(&damaged);
        }
    }

    #[test]
    fn first_frame_must_be_a_short_greeting() {
        for bytes in [
            &b"\x01\x00"[..],
            b"\0\0",
            b"\0\x05hello",
            b"GET / HTTP/1.1",
            b"\0\x21bruit-tcp/1 0.0.0.0:1 1.0.0.2:2 3",
        ] {
            assert!(Decoder::default().feed(bytes).is_err(), "{bytes:?}");
        }
    }
}
