//! The encoded content of a broadcast: reserved flags, topic and payload. An item is cached, relayed and
//! served exactly as received, including any fields that a newer release has appended (rule G5).

use alloc::vec::Vec;

use super::codec::Put;
use super::error::DecodeError;
use super::sizes::CONTENT_BYTES_MIN;
use crate::base::limits::TOPIC_BYTES_MAX;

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
