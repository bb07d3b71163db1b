//! The fast path for a datagram that contains only a probe. It avoids the dispatch over all message kinds.

use super::kind::Kind;
use super::probe::{self, KvSummary};
use super::sizes::TABLES;

/// A ping or an ack that carries root hashes and is the only message in its datagram. In steady state, nearly
/// all probes have this form.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoneProbe {
    pub(crate) is_ping: bool,
    pub(crate) seq: u32,
    pub(crate) roots: [u64; TABLES],
    pub(crate) kv: Option<u64>,
}

impl LoneProbe {
    /// Decodes the messages of a datagram. Returns `None` unless they are exactly one probe.
    #[inline]
    pub(super) fn read(messages: &[u8]) -> Option<Self> {
        let ([tag, low, high], body) = messages.split_first_chunk()?;
        let is_ping = Some(*tag) == Kind::Ping.tag();
        let is_only_message = usize::from(u16::from_le_bytes([*low, *high])) == body.len();
        if !is_only_message || !is_ping && Some(*tag) != Kind::Ack.tag() {
            return None;
        }

        let (seq, roots, kv) = probe::decode_probe(body).ok()?;
        Some(Self { is_ping, seq, roots, kv })
    }

    /// Returns the sender's KV summary.
    pub(crate) const fn kv_root(&self) -> KvSummary {
        if self.is_ping { KvSummary::from_ping(self.kv) } else { KvSummary::from_ack(self.kv) }
    }
}
