//! Generated payloads. Each starts with a header that identifies its origin, so that checks can trace a
//! delivered payload without trusting the message that carried it.

use bruit_core::NodeId;

use crate::base::{hash_bytes, mix};

/// The length of a payload's header: origin, serial number, and a checksum of all other bytes.
#[doc(hidden)]
pub const HEADER_BYTES: usize = 24;

/// Generates a payload of `len` bytes (at least 24): a header, followed by filler bytes derived from the
/// header. Different serial numbers produce different payloads.
#[must_use]
pub fn payload(origin: NodeId, serial: u64, len: usize) -> Vec<u8> {
    let len = len.max(HEADER_BYTES);
    let mut bytes = Vec::with_capacity(len + 8);
    bytes.extend(origin.0.to_le_bytes());
    bytes.extend(serial.to_le_bytes());
    bytes.extend([0; 8]);

    let mut word = mix(origin.0, serial);
    while bytes.len() < len {
        word = mix(word, serial);
        bytes.extend(word.to_le_bytes());
    }
    bytes.truncate(len);

    let digest = digest(&bytes);
    bytes[16..HEADER_BYTES].copy_from_slice(&digest.to_le_bytes());
    bytes
}

/// Returns the origin and serial number from a payload's header, or `None` if the checksum is wrong.
#[must_use]
#[doc(hidden)]
pub fn read_header(payload: &[u8]) -> Option<(NodeId, u64)> {
    let word = |at: usize| Some(u64::from_le_bytes(payload.get(at..at + 8)?.try_into().ok()?));
    let origin = NodeId(word(0)?);
    let serial = word(8)?;
    (word(16)? == digest(payload)).then_some((origin, serial))
}

fn digest(payload: &[u8]) -> u64 {
    mix(hash_bytes(&payload[..16]), hash_bytes(&payload[HEADER_BYTES..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_checksum_detects_modified_payload() {
        for len in [0, 24, 25, 1_000, 65_000] {
            let bytes = payload(NodeId(7), 3, len);
            assert_eq!(bytes.len(), len.max(HEADER_BYTES));
            assert_eq!(read_header(&bytes), Some((NodeId(7), 3)));

            let mut other = bytes.clone();
            other[len / 2] ^= 1;
            assert_eq!(read_header(&other), None, "{len}");
        }
        assert_eq!(read_header(b"short"), None);
        assert_ne!(payload(NodeId(7), 3, 100), payload(NodeId(7), 4, 100));
    }
}
