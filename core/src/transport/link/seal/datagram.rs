//! The format of an encrypted datagram.
//!
//! ```text
//! 0        60               68                               len - 16  len
//! ├─ header ┼─ receiver boot ┼─ message ┬─ … ────────────────┼─── tag ──┤
//!   readable  └──────────── encrypted ──────────────────────┘
//! ```
//!
//! The tag authenticates the whole datagram. The receiver's boot number prevents replays to a later process.

use alloc::vec::Vec;
use core::ops::Range;

use crate::api::keyring::{Key, TAG_BYTES};
use crate::wire::{self, CRC_BYTES, DecodeError, HEADER_BYTES, Protection};

const BOOT_BYTES: usize = 8;

/// Appends an encrypted copy of the datagram `arena[plain]` to `arena`, and returns the copy's range. The
/// header is authenticated, but not encrypted.
pub(super) fn seal(key: &Key, arena: &mut Vec<u8>, plain: Range<usize>, boot: u64) -> Range<usize> {
    let start = arena.len();
    let messages = plain.start + HEADER_BYTES;
    arena.extend_from_within(plain.start..messages);
    arena.extend_from_slice(&boot.to_le_bytes());
    arena.extend_from_within(messages..plain.end);

    let (header, message) = arena[start..].split_at_mut(HEADER_BYTES);
    wire::set_protection(header, Protection::Seal(key.id()));
    let tag = key.seal(wire::nonce(header), header, message);
    arena.extend_from_slice(&tag);
    start..arena.len()
}

/// Authenticates and decrypts a datagram into `plain`. Returns the receiver's boot number from the datagram.
///
/// The header stays marked as encrypted, so that no checksum is expected ([`wire::open_decrypted`]).
pub(super) fn open(key: &Key, datagram: &[u8], plain: &mut Vec<u8>) -> Result<u64, DecodeError> {
    let (header, sealed) = datagram.split_at_checked(HEADER_BYTES).ok_or(DecodeError::Truncated)?;
    let (message, tag) = sealed.split_last_chunk::<TAG_BYTES>().ok_or(DecodeError::Truncated)?;
    if message.len() < BOOT_BYTES {
        return Err(DecodeError::Truncated);
    }

    // The header is written over the boot number, so that the messages need not be moved.
    plain.clear();
    plain.resize(HEADER_BYTES - BOOT_BYTES, 0);
    plain.extend_from_slice(message);
    if !key.open(wire::nonce(header), header, &mut plain[HEADER_BYTES - BOOT_BYTES..], *tag) {
        return Err(DecodeError::Forged);
    }

    let boot = plain[HEADER_BYTES - BOOT_BYTES..].first_chunk().expect("the length was checked above");
    let boot = u64::from_le_bytes(*boot);
    plain[..HEADER_BYTES].copy_from_slice(header);
    plain.extend_from_slice(&[0; CRC_BYTES]);
    Ok(boot)
}

/// Converts a decrypted datagram to the unencrypted format, with a checksum.
pub(super) fn to_unencrypted(plain: &mut [u8]) {
    wire::set_protection(&mut plain[..HEADER_BYTES], Protection::Checksum);
    wire::write_checksum(plain);
}

/// Returns the first half of the authentication tag, which identifies a datagram for replay detection.
pub(super) fn tag_prefix(datagram: &[u8]) -> u64 {
    let tag = datagram.last_chunk::<TAG_BYTES>().and_then(|tag| tag.first_chunk());
    tag.map_or(0, |half| u64::from_le_bytes(*half))
}

#[cfg(test)]
#[cfg(feature = "seal")]
mod tests {
    use std::string::String;
    use std::vec::Vec;

    use super::*;
    use crate::api::keyring::Keyring;
    use crate::base::id::{Incarnation, NodeId};
    use crate::wire::{Ack, Header, Message, cluster_tag, compose};

    fn key() -> Key {
        Key::new(core::array::from_fn(|byte| u8::try_from(byte).expect("32 bytes")))
            .expect("the key is valid")
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Returns an Ack whose boot and sequence numbers cause a carry when they are added to form the nonce.
    fn ack() -> Vec<u8> {
        let header = Header {
            cluster: cluster_tag(""),
            sender: NodeId(1),
            incarnation: Incarnation { epoch: 5, counter: 0 },
            boot: u64::MAX,
            receiver: NodeId(2),
            sequence: (1 << 32) + 2,
        };

        let mut messages = Vec::new();
        Message::from(Ack { seq: 7, roots: None, kv: None }).encode(&mut messages);
        compose(&header, &messages)
    }

    // Rule F1.
    #[test]
    fn encrypted_datagram_matches_golden_bytes() {
        let keyring = Keyring::of(key());
        let plain = ack();
        assert_eq!(key().id().0, 0x1d09_fc9b);

        let sealed = keyring.seal(&plain, 9);
        assert_eq!(hex(&wire::nonce(&sealed)), "020000000000000000000000");
        let golden = "010100009bfc091dd70077739d4b921e0100000000000000050000000000000000000000ffffffffffffffff0200000000\
            0000000200000001000000 4f3a9372e00ec00088ce8962795fbd 9cb709713d667a1948b3befbc64869b1";
        assert_eq!(hex(&sealed), golden.replace(' ', ""));
        assert_eq!(keyring.open(&sealed), Ok(plain));
    }

    // Rule F2.
    #[test]
    fn encrypted_datagram_with_a_flipped_bit_or_truncation_is_rejected() {
        let keyring = Keyring::of(key());
        let sealed = keyring.seal(&ack(), 9);

        for bit in 0..8 * sealed.len() {
            let mut forged = sealed.clone();
            forged[bit / 8] ^= 1 << (bit % 8);
            assert!(keyring.open(&forged).is_err() || forged[1] == 0, "bit {bit}");
        }

        for len in 0..sealed.len() {
            assert!(keyring.open(&sealed[..len]).is_err(), "{len} bytes");
        }
    }
}
