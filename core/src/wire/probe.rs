//! The messages of the failure detector (SWIM §3.1 and §4): direct and indirect probes.
//!
//! A ping and an ack with roots are nearly all that a settled group sends, so each is written and read in one piece.

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::sizes::{MESSAGE_BYTES, PROBE_BYTES, SHORT_ACK_BYTES, TABLES};
use crate::base::id::{Incarnation, NodeId};

/// Asks whether the receiver answers. The receiver sends an [`Ack`], and compares its tables with the sender's where the
/// roots differ (rule B9).
///
/// Every sender gets its ack, but roots are compared only with a validated member, and an unvalidated sender gets no
/// answer longer than its ping (rule F6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ping {
    /// The number that the ack repeats.
    pub seq: u32,
    /// The roots of the sender's fingerprint trees: members, store, marks of the broadcast.
    pub roots: [u64; TABLES],
    /// The root hash of the sender's KV store, which is odd during its initial sync. `None` if the store is
    /// empty or the sender has none.
    pub kv: Option<u64>,
}

/// Answers a [`Ping`]. The receiver ends the probe with this number, because its target has answered. Roots are compared as
/// those of a [`Ping`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The number of the ping.
    pub seq: u32,
    /// The roots of the sender's fingerprint trees. `None` says that the sender does not hold the receiver alive; the
    /// receiver introduces itself with its record.
    pub roots: Option<[u64; TABLES]>,
    /// The fourth root, as in a [`Ping`]. It answers that of a ping, so that an ack is no longer than its ping (rule F6).
    pub kv: Option<u64>,
}

/// The summary of the sender's KV store in a ping or an ack. It is encoded as an optional number: a root is
/// even, and an odd number means that the store may be incomplete (rules D12 and D13).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KvSummary {
    /// Nothing: the sender keeps no such keys, or answers a ping without a number.
    Silent,
    /// The table has no entries and lacks none. A ping has no number for it, so that who uses no keys pays nothing.
    Unused,
    Root {
        root: u64,
        is_complete: bool,
    },
}

impl KvSummary {
    pub(crate) const fn new(root: u64, is_complete: bool) -> Self {
        if root == 0 && is_complete { Self::Unused } else { Self::Root { root, is_complete } }
    }

    /// The number in a ping.
    pub(crate) const fn to_ask(self) -> Option<u64> {
        match self {
            Self::Silent | Self::Unused => None,
            Self::Root { root, is_complete } => Some(root | !is_complete as u64),
        }
    }

    /// The number in an ack: none unless its ping had one (rule F6).
    pub(crate) const fn to_answer(self, was_asked: bool) -> Option<u64> {
        match self {
            Self::Unused if was_asked => Some(0),
            Self::Root { .. } if was_asked => self.to_ask(),
            Self::Silent | Self::Unused | Self::Root { .. } => None,
        }
    }

    /// Reads the number in a ping. A member that keeps no such keys sends none either.
    pub(super) const fn of_ping(kv: Option<u64>) -> Self {
        if kv.is_none() { Self::Unused } else { Self::of_ack(kv) }
    }

    /// Reads the number in an ack.
    pub(super) const fn of_ack(kv: Option<u64>) -> Self {
        match kv {
            None => Self::Silent,
            Some(kv) => Self::Root { root: kv & !1, is_complete: kv & 1 == 0 },
        }
    }
}

/// Asks for an indirect probe. The receiver pings the target for the sender, and answers with a [`RelayedAck`] or a
/// [`Nack`] (SWIM §3.1).
///
/// The target is pinged at the address in the receiver's own table, so that no request can name a victim (rule F6). A
/// receiver that does not know the target sends the [`Nack`]. At most [`RELAYS_MAX`](crate::base::limits::RELAYS_MAX) relayed pings are open at a time; a further one is ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PingReq {
    /// The number that the answer repeats.
    pub seq: u32,
    /// The id of the member to ping.
    pub target: NodeId,
    /// Whether the target is to ping the sender as well, because it does not answer the sender itself (rule
    /// B17). The receiver tells the target so by a `PingReq` with the number 0.
    pub calls: bool,
    /// Whether the sender itself was asked by another member. The receiver then asks no further one.
    pub relayed: bool,
}

const CALLS: u8 = 1;
const RELAYED: u8 = 1 << 1;

/// Tells that the target of an indirect probe has not answered yet. The receiver sees that its helper is reachable. A
/// missing nack lowers the receiver's trust in its own network (Lifeguard).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Nack {
    /// The number of the [`PingReq`].
    pub seq: u32,
}

/// Tells that the target of an indirect probe has answered. A helper sends it, and the receiver ends its probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayedAck {
    /// The number of the [`PingReq`].
    pub seq: u32,
    /// The member that has answered (rule A5).
    pub author: NodeId,
    /// The incarnation of that member, from the header of its ack.
    pub incarnation: Incarnation,
    /// The member that the answer came through, if it did not come to the sender itself; else 0.
    pub via: NodeId,
}

impl Body<'_> for Ping {
    #[inline]
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        let (seq, roots, kv) = read(body.rest())?;
        Ok(Self { seq, roots, kv })
    }

    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        out.put(&written(self.seq, self.roots));
        if let Some(kv) = self.kv {
            out.put_u64(kv);
        }
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}", self.seq)
    }
}

impl Body<'_> for Ack {
    #[inline]
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        if body.remaining() == SHORT_ACK_BYTES {
            return Ok(Self { seq: body.u32()?, roots: None, kv: None });
        }
        let (seq, roots, kv) = read(body.rest())?;
        Ok(Self { seq, roots: Some(roots), kv })
    }

    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        let Some(roots) = self.roots else { return out.put_u32(self.seq) };
        out.put(&written(self.seq, roots));
        if let Some(kv) = self.kv {
            out.put_u64(kv);
        }
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}", self.seq)
    }
}

const PROBE_BODY_BYTES: usize = PROBE_BYTES - MESSAGE_BYTES;

/// Reads the body of a ping, or of an ack with roots, in one piece: the number, the three roots that are always there, and the fourth.
#[inline]
pub(super) fn read(body: &[u8]) -> Result<(u32, [u64; TABLES], Option<u64>), DecodeError> {
    let (body, rest) = body.split_first_chunk::<PROBE_BODY_BYTES>().ok_or(DecodeError::Truncated)?;
    let kv = rest.first_chunk().map(|root| u64::from_le_bytes(*root));
    let (seq, roots) = body.split_first_chunk().ok_or(DecodeError::Truncated)?;
    let (roots, _) = roots.as_chunks();
    Ok((u32::from_le_bytes(*seq), core::array::from_fn(|table| u64::from_le_bytes(roots[table])), kv))
}

/// The body of a ping, or of an ack with roots.
#[inline]
fn written(seq: u32, roots: [u64; TABLES]) -> [u8; PROBE_BODY_BYTES] {
    let mut body = [0; PROBE_BODY_BYTES];
    body[..4].copy_from_slice(&seq.to_le_bytes());
    body[4..12].copy_from_slice(&roots[0].to_le_bytes());
    body[12..20].copy_from_slice(&roots[1].to_le_bytes());
    body[20..].copy_from_slice(&roots[2].to_le_bytes());
    body
}

impl Body<'_> for PingReq {
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        let (seq, target) = (body.u32()?, body.id()?);
        let flags = body.u8().unwrap_or(0);
        Ok(Self { seq, target, calls: flags & CALLS != 0, relayed: flags & RELAYED != 0 })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32(self.seq);
        out.put_id(self.target);
        let flags = if self.calls { CALLS } else { 0 } | if self.relayed { RELAYED } else { 0 };
        if flags != 0 {
            out.put_u8(flags);
        }
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {} for {}", self.seq, self.target)
    }
}

impl Body<'_> for Nack {
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { seq: body.u32()? })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32(self.seq);
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}", self.seq)
    }
}

impl Body<'_> for RelayedAck {
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        let (seq, author, incarnation) = (body.u32()?, body.id()?, body.incarnation()?);
        Ok(Self { seq, author, incarnation, via: body.id().unwrap_or(NodeId::NOBODY) })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32(self.seq);
        out.put_id(self.author);
        out.put_incarnation(self.incarnation);
        if self.via != NodeId::NOBODY {
            out.put_id(self.via);
        }
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {} of {}@{}", self.seq, self.author, self.incarnation)
    }
}
