//! The messages of the failure detector (SWIM §3.1 and §4): direct and indirect probes.
//!
//! Pings and acks with root hashes are nearly all of the steady-state traffic, so they are encoded and
//! decoded as fixed arrays.

use alloc::vec::Vec;
use core::fmt;

use super::codec::{Body, Put, Reader};
use super::error::DecodeError;
use super::sizes::{MESSAGE_BYTES, PROBE_BYTES, SHORT_ACK_BYTES, TABLES};
use crate::base::id::{Incarnation, NodeId};

/// Probes the receiver. The receiver responds with an [`Ack`], and reconciles the tables whose root hashes
/// differ (rule B9).
///
/// Every sender gets an ack, but root hashes are compared only with a validated member. An unvalidated sender
/// gets no response larger than its ping (rule F6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ping {
    /// The sequence number, which the ack echoes.
    pub seq: u32,
    /// The root hashes of the sender's tables: members, map versions and high-water marks.
    pub roots: [u64; TABLES],
    /// The root hash of the sender's KV store, which is odd during its initial sync. `None` if the store is
    /// empty or the sender has none.
    pub kv: Option<u64>,
}

/// Responds to a [`Ping`], which completes the receiver's probe. Root hashes are compared as for a [`Ping`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The sequence number of the ping.
    pub seq: u32,
    /// The root hashes of the sender's tables. `None` means that the sender does not consider the receiver
    /// alive, so the receiver sends its record.
    pub roots: Option<[u64; TABLES]>,
    /// The KV root hash, as in a [`Ping`]. It is sent only if the ping contained one, so that an ack is no
    /// larger than its ping (rule F6).
    pub kv: Option<u64>,
}

/// The state of the sender's KV store, as reported in a ping or an ack (rules D12 and D13).
///
/// On the wire, it is an optional root hash. Root hashes are even, so the lowest bit is free to signal that
/// the store may be incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KvSummary {
    /// No information: the sender has no KV store, or is responding to a ping without a KV root hash.
    Absent,
    /// The store is empty and complete. Pings omit the field, so an unused KV store costs no traffic.
    Unused,
    /// The store's root hash, and whether its initial sync has completed.
    Root { root: u64, is_complete: bool },
}

impl KvSummary {
    pub(crate) const fn new(root: u64, is_complete: bool) -> Self {
        if root == 0 && is_complete { Self::Unused } else { Self::Root { root, is_complete } }
    }

    /// Returns the `kv` field for a ping.
    pub(crate) const fn for_ping(self) -> Option<u64> {
        match self {
            Self::Absent | Self::Unused => None,
            Self::Root { root, is_complete } => Some(root | !is_complete as u64),
        }
    }

    /// Returns the `kv` field for an ack. The field is omitted if the ping lacked it, so that the ack is no
    /// larger than the ping (rule F6).
    pub(crate) const fn for_ack(self, ping_had_kv: bool) -> Option<u64> {
        match self {
            Self::Unused if ping_had_kv => Some(0),
            Self::Root { .. } if ping_had_kv => self.for_ping(),
            Self::Absent | Self::Unused | Self::Root { .. } => None,
        }
    }

    /// Decodes the `kv` field of a ping. A member without a KV store also omits the field.
    pub(super) const fn from_ping(kv: Option<u64>) -> Self {
        if kv.is_none() { Self::Unused } else { Self::from_ack(kv) }
    }

    /// Decodes the `kv` field of an ack.
    pub(super) const fn from_ack(kv: Option<u64>) -> Self {
        match kv {
            None => Self::Absent,
            Some(kv) => Self::Root { root: kv & !1, is_complete: kv & 1 == 0 },
        }
    }
}

/// Requests an indirect probe. The receiver pings the target, and responds with a [`RelayedAck`] or a
/// [`Nack`] (SWIM §3.1).
///
/// The receiver takes the target's address from its own table, so that a request cannot direct traffic at a
/// victim (rule F6). If the target is unknown, the receiver sends a [`Nack`]. The receiver ignores requests
/// while `RELAYS_MAX` indirect probes are in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PingReq {
    /// The sequence number, which the response echoes.
    pub seq: u32,
    /// The id of the member to ping.
    pub target: NodeId,
    /// Whether the target should also ping the sender, whose direct pings get no ack (rule B17). The receiver
    /// requests this from the target with a `PingReq` whose sequence number is 0.
    pub calls: bool,
    /// Whether the sender is relaying another member's request. The receiver then does not relay it further.
    pub relayed: bool,
}

// The bits of the optional flags byte of a `PingReq`.
const PING_BACK_FLAG: u8 = 1;
const RELAYED_FLAG: u8 = 1 << 1;

/// Reports that the target of an indirect probe has not responded yet, which proves that the helper is
/// reachable. A missing nack lowers the prober's local health (Lifeguard).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Nack {
    /// The sequence number of the [`PingReq`].
    pub seq: u32,
}

/// A helper's report that the target of an indirect probe has responded, which completes the receiver's
/// probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RelayedAck {
    /// The sequence number of the [`PingReq`].
    pub seq: u32,
    /// The member that responded (rule A5).
    pub author: NodeId,
    /// The incarnation of that member, from the header of its ack.
    pub incarnation: Incarnation,
    /// The member through which the sender received the ack, or 0 if the ack arrived directly.
    pub via: NodeId,
}

impl Body<'_> for Ping {
    #[inline]
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        let (seq, roots, kv) = decode_probe(body.rest())?;
        Ok(Self { seq, roots, kv })
    }

    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        out.put(&encode_probe(self.seq, self.roots));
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
        let (seq, roots, kv) = decode_probe(body.rest())?;
        Ok(Self { seq, roots: Some(roots), kv })
    }

    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        let Some(roots) = self.roots else { return out.put_u32(self.seq) };
        out.put(&encode_probe(self.seq, roots));
        if let Some(kv) = self.kv {
            out.put_u64(kv);
        }
    }

    fn print(&self, name: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{name} {}", self.seq)
    }
}

const PROBE_BODY_BYTES: usize = PROBE_BYTES - MESSAGE_BYTES;

/// Decodes the body of a ping, or of an ack with root hashes. Returns the sequence number, the three root
/// hashes and the optional KV root hash.
#[inline]
pub(super) fn decode_probe(body: &[u8]) -> Result<(u32, [u64; TABLES], Option<u64>), DecodeError> {
    let (body, rest) = body.split_first_chunk::<PROBE_BODY_BYTES>().ok_or(DecodeError::Truncated)?;
    let kv = rest.first_chunk().map(|root| u64::from_le_bytes(*root));
    let (seq, roots) = body.split_first_chunk().ok_or(DecodeError::Truncated)?;
    let (roots, _) = roots.as_chunks();
    Ok((u32::from_le_bytes(*seq), core::array::from_fn(|table| u64::from_le_bytes(roots[table])), kv))
}

/// Encodes the sequence number and the root hashes of a ping or an ack.
#[inline]
fn encode_probe(seq: u32, roots: [u64; TABLES]) -> [u8; PROBE_BODY_BYTES] {
    let mut body = [0; PROBE_BODY_BYTES];
    body[..4].copy_from_slice(&seq.to_le_bytes());
    body[4..12].copy_from_slice(&roots[0].to_le_bytes());
    body[12..20].copy_from_slice(&roots[1].to_le_bytes());
    body[20..].copy_from_slice(&roots[2].to_le_bytes());
    body
}

impl Body<'_> for PingReq {
    fn decode(mut body: Reader<'_>) -> Result<Self, DecodeError> {
        let seq = body.u32()?;
        let target = body.id()?;
        let flags = body.u8().unwrap_or(0);
        Ok(Self { seq, target, calls: flags & PING_BACK_FLAG != 0, relayed: flags & RELAYED_FLAG != 0 })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32(self.seq);
        out.put_id(self.target);
        let flags = if self.calls { PING_BACK_FLAG } else { 0 } | if self.relayed { RELAYED_FLAG } else { 0 };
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
        let seq = body.u32()?;
        let author = body.id()?;
        let incarnation = body.incarnation()?;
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
