//! The header fields that encryption uses. The header stays in plaintext, so that an operator can see which
//! key each member uses.

use core::ops::Range;

use super::envelope::{CIPHER_NONE, VERSION};
use super::error::DecodeError;
use super::join::Join;
use super::kind::Kind;
use super::sizes::{HEADER_BYTES, MESSAGE_BYTES};
use crate::base::id::{Incarnation, NodeId};
use crate::base::key_id::KeyId;

/// The cipher code for AES-256-GCM-SIV.
const CIPHER_AES_GCM_SIV: u8 = 1;

// The byte offsets of the header fields.
const CIPHER: usize = 1;
const KEY_ID: Range<usize> = 4..8;
const CLUSTER: Range<usize> = 8..16;
const SENDER: Range<usize> = 16..24;
const INCARNATION: Range<usize> = 24..36;
const BOOT: Range<usize> = 36..44;
const RECEIVER: Range<usize> = 44..52;
const SEQUENCE: Range<usize> = 52..60;

/// How a datagram is protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    /// The datagram has a checksum, which detects corruption but not forgery.
    Checksum,
    /// The datagram is encrypted with this key.
    Seal(KeyId),
}

/// Reads a datagram's protection from its header.
pub(crate) fn protection(datagram: &[u8]) -> Result<Protection, DecodeError> {
    let header = datagram.first_chunk::<HEADER_BYTES>().ok_or(DecodeError::Truncated)?;
    if header[0] != VERSION {
        return Err(DecodeError::Version(header[0]));
    }
    match header[CIPHER] {
        CIPHER_NONE => Ok(Protection::Checksum),
        CIPHER_AES_GCM_SIV => Ok(Protection::Seal(KeyId(u32::from_le_bytes(field(header, KEY_ID))))),
        _ => Err(DecodeError::Sealed),
    }
}

/// Writes the cipher code and the key id into a header.
pub(crate) fn set_protection(header: &mut [u8], protection: Protection) {
    let (cipher, id) = match protection {
        Protection::Checksum => (CIPHER_NONE, KeyId::UNSEALED),
        Protection::Seal(id) => (CIPHER_AES_GCM_SIV, id),
    };
    header[CIPHER] = cipher;
    header[KEY_ID].copy_from_slice(&id.0.to_le_bytes());
}

/// Returns a datagram's nonce: `boot · 2³² + sequence`, modulo 2⁹⁶. A process never repeats a nonce (rule
/// F1).
pub(crate) fn nonce(header: &[u8]) -> [u8; 12] {
    let [boot, sequence] = [BOOT, SEQUENCE].map(|range| u128::from(u64::from_le_bytes(field(header, range))));
    let number = ((boot << 32) + sequence).to_le_bytes();
    *number.first_chunk().expect("16 bytes are more than 12")
}

/// Makes a possibly replayed datagram safe to handle, after its decryption (rule F5).
///
/// Zeroes the sender's incarnation, so that the node handles only the requests in the datagram. Also zeroes
/// the cookie of a Join, so that a replay cannot validate a source address.
///
/// Returns false if the datagram is a join response (`JoinEcho`), which the caller must drop.
pub(crate) fn mark_stale(datagram: &mut [u8]) -> bool {
    datagram[INCARNATION].fill(0);

    let tag = datagram[HEADER_BYTES];
    let body_start = HEADER_BYTES + MESSAGE_BYTES;
    if Kind::Join.tag() == Some(tag)
        && let Some(cookie) = datagram.get_mut(body_start..body_start + 8)
        && *cookie != Join::TO_GROUP.to_le_bytes()
    {
        cookie.fill(0);
    }

    Kind::JoinEcho.tag() != Some(tag)
}

/// Returns whether a plaintext datagram carries a `NewKey` message, which is always the first message.
pub(crate) fn carries_key(datagram: &[u8]) -> bool {
    datagram.get(HEADER_BYTES).copied() == Kind::NewKey.tag()
}

/// Returns the receiver and the sequence number from a datagram's header.
pub(crate) fn receiver_and_sequence(datagram: &[u8]) -> (NodeId, u64) {
    let [receiver, sequence] = [RECEIVER, SEQUENCE].map(|range| u64::from_le_bytes(field(datagram, range)));
    (NodeId(receiver), sequence)
}

/// Returns the sender's id and boot number. The datagram must contain a complete header.
pub(crate) fn sender(datagram: &[u8]) -> (NodeId, u64) {
    let [sender, boot] = [SENDER, BOOT].map(|range| u64::from_le_bytes(field(datagram, range)));
    (NodeId(sender), boot)
}

/// Returns the sender's incarnation. The datagram must contain a complete header.
pub(crate) fn sender_incarnation(datagram: &[u8]) -> Incarnation {
    let [epoch @ .., a, b, c, d] = field::<12>(datagram, INCARNATION);
    Incarnation { epoch: u64::from_le_bytes(epoch), counter: u32::from_le_bytes([a, b, c, d]) }
}

/// Returns whether a datagram's header names a different cluster.
pub(crate) fn is_of_other_cluster(datagram: &[u8], cluster: u64) -> bool {
    datagram.len() >= HEADER_BYTES && u64::from_le_bytes(field(datagram, CLUSTER)) != cluster
}

fn field<const N: usize>(header: &[u8], range: Range<usize>) -> [u8; N] {
    *header[range].first_chunk().expect("the range is as long as the field")
}
