//! A probe that is alone in its datagram, read without a look at all other kinds of messages.

use super::kind::Kind;
use super::probe::{self, KvSummary};
use super::sizes::TABLES;

/// A ping, or an ack with roots, that is the only message of its datagram. In a settled group nearly all are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoneProbe {
    pub(crate) is_ping: bool,
    pub(crate) seq: u32,
    pub(crate) roots: [u64; TABLES],
    pub(crate) kv: Option<u64>,
}

impl LoneProbe {
    /// Reads the messages of a datagram; `None` if they are anything else.
    #[inline]
    pub(super) fn read(messages: &[u8]) -> Option<Self> {
        let ([tag, low, high], body) = messages.split_first_chunk()?;
        let is_ping = Some(*tag) == Kind::Ping.tag();
        let is_whole = usize::from(u16::from_le_bytes([*low, *high])) == body.len();
        if !is_whole || !is_ping && Some(*tag) != Kind::Ack.tag() {
            return None;
        }
        let (seq, roots, kv) = probe::read(body).ok()?;
        Some(Self { is_ping, seq, roots, kv })
    }

    /// Returns the sender's KV summary.
    pub(crate) const fn kv_root(&self) -> KvSummary {
        if self.is_ping { KvSummary::of_ping(self.kv) } else { KvSummary::of_ack(self.kv) }
    }
}
