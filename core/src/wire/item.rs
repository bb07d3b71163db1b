//! The encoded content of a broadcast: flags, topic, payload and an optional checksum. An item is cached,
//! relayed and served exactly as received, including any fields that a newer release has appended (rule G5).

use alloc::vec::Vec;

use super::codec::Put;
use super::error::DecodeError;
use super::sizes::CONTENT_BYTES_MIN;
use crate::base::id::hash64;
use crate::base::limits::{FRAGMENT_BYTES, TOPIC_BYTES_MAX};

/// The flag of an item whose payload is followed by a hash of all preceding bytes.
const HAS_CHECKSUM: u8 = 1;
const CHECKSUM_BYTES: usize = 8;

/// The validated content of a broadcast, with its original bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Item<'a> {
    bytes: &'a [u8],
    topic: &'a str,
    payload: &'a [u8],
}

impl<'a> Item<'a> {
    /// Validates an encoded item.
    ///
    /// # Errors
    /// Fails if the bytes are truncated, or if the topic is too long or not UTF-8.
    pub fn read(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let ([_, len], rest) = bytes.split_first_chunk().ok_or(DecodeError::Truncated)?;
        let len = usize::from(*len);
        if len > TOPIC_BYTES_MAX {
            return Err(DecodeError::Invalid("topic"));
        }

        let (topic, rest) = rest.split_at_checked(len).ok_or(DecodeError::Truncated)?;
        // This fast path matters because most topics are empty, and an item is parsed each time it is sent.
        let topic = if topic.is_empty() { Ok("") } else { core::str::from_utf8(topic) };
        let topic = topic.map_err(|_| DecodeError::Invalid("topic"))?;

        let (len, rest) = rest.split_first_chunk().ok_or(DecodeError::Truncated)?;
        let len = usize::try_from(u32::from_le_bytes(*len)).map_err(|_| DecodeError::Truncated)?;
        let payload = rest.get(..len).ok_or(DecodeError::Truncated)?;
        Ok(Self { bytes, topic, payload })
    }

    /// Validates an item that was reassembled from fragments, including its checksum if it has one.
    pub(crate) fn read_reassembled(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let item = Self::read(bytes)?;
        let (content, rest) = bytes.split_at(CONTENT_BYTES_MIN + item.topic.len() + item.payload.len());

        if bytes[0] & HAS_CHECKSUM != 0 && !rest.starts_with(&hash64(content).to_le_bytes()) {
            return Err(DecodeError::Invalid("checksum"));
        }
        Ok(item)
    }

    /// Returns the topic.
    #[must_use]
    pub const fn topic(self) -> &'a str {
        self.topic
    }

    /// Returns the payload.
    #[must_use]
    pub const fn payload(self) -> &'a [u8] {
        self.payload
    }

    /// Returns the encoded item, including any fields from newer releases.
    #[must_use]
    pub const fn bytes(self) -> &'a [u8] {
        self.bytes
    }
}

/// Encodes an item. The caller has checked the lengths of topic and payload.
pub(crate) fn encode_item(topic: &str, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(CONTENT_BYTES_MIN + topic.len() + payload.len());
    bytes.put_u8(0);
    bytes.put_u8(u8::try_from(topic.len()).expect("the caller checked the topic length"));
    bytes.put(topic.as_bytes());
    bytes.put_u32(u32::try_from(payload.len()).expect("the caller checked the payload length"));
    bytes.put(payload);
    bytes
}

/// Encodes the item of an application's broadcast, with a checksum if it is sent in fragments.
///
/// A process that resumes from a snapshot repeats its message ids, so a receiver can get fragments of two
/// items with one id (rule C8).
pub(crate) fn encode_broadcast_item(topic: &str, payload: &[u8]) -> Vec<u8> {
    let mut bytes = encode_item(topic, payload);
    if bytes.len() > FRAGMENT_BYTES {
        bytes[0] |= HAS_CHECKSUM;
        let checksum = hash64(&bytes);
        bytes.reserve_exact(CHECKSUM_BYTES);
        bytes.put_u64(checksum);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    // Rule C8.
    #[test]
    fn fragments_of_two_broadcasts_do_not_form_an_item() {
        let [first, second] = [1, 2].map(|byte| encode_broadcast_item("t", &[byte; 3_000]));
        assert_eq!(Item::read_reassembled(&first).map(Item::payload), Ok(&[1; 3_000][..]));

        let mut mixed = first;
        let middle = FRAGMENT_BYTES..2 * FRAGMENT_BYTES;
        mixed[middle.clone()].copy_from_slice(&second[middle]);
        assert_eq!(Item::read_reassembled(&mixed), Err(DecodeError::Invalid("checksum")));
    }

    #[test]
    fn item_of_an_earlier_release_needs_no_checksum() {
        assert!(Item::read_reassembled(&encode_item("t", &[1; 3_000])).is_ok());
    }
}
