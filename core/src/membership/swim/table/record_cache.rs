//! Cache of encoded records, so that gossip can forward them without re-encoding.
//!
//! An update is forwarded a few times soon after it arrives, and its record is kept as bytes until then.

use alloc::vec::Vec;

use crate::wire::{MESSAGE_BYTES, alive_header};

/// The cache's capacity in bytes. A full cache is cleared, and evicted records are re-encoded from the table.
const BYTES_MAX: usize = 1 << 15;
/// The length of the fingerprint that precedes each cached message.
const FINGERPRINT_BYTES: usize = 8;
/// The length of the prefix before each record: the fingerprint and the message header.
const PREFIX_BYTES: usize = FINGERPRINT_BYTES + MESSAGE_BYTES;

/// Encoded messages in order of arrival.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordCache {
    bytes: Vec<u8>,
    /// The offset of `bytes[0]` among all bytes that were ever cached.
    base_offset: u64,
}

/// Identifies a cached message by its offset plus one. The value 0 means that no message is cached.
pub(super) type CacheKey = u64;

impl RecordCache {
    /// Caches a record as an encoded message, with its fingerprint `leaf`.
    #[inline]
    pub(super) fn insert(&mut self, leaf: u64, record: &[u8]) -> CacheKey {
        if self.bytes.len() + PREFIX_BYTES + record.len() > BYTES_MAX {
            self.clear();
        }

        let key = self.base_offset + self.bytes.len() as u64 + 1;
        let mut prefix = [0; PREFIX_BYTES];
        prefix[..FINGERPRINT_BYTES].copy_from_slice(&leaf.to_le_bytes());
        prefix[FINGERPRINT_BYTES..].copy_from_slice(&alive_header(record.len()));
        self.bytes.extend_from_slice(&prefix);
        self.bytes.extend_from_slice(record);
        key
    }

    /// Returns a message if it is still cached and its fingerprint equals `leaf`.
    pub(super) fn get(&self, key: CacheKey, leaf: u64) -> Option<&[u8]> {
        let start = usize::try_from(key.checked_sub(self.base_offset + 1)?).ok()?;
        let (stored, message) = self.bytes.get(start..)?.split_first_chunk::<FINGERPRINT_BYTES>()?;
        let [_, low, high] = *message.first_chunk::<MESSAGE_BYTES>()?;
        let len = MESSAGE_BYTES + usize::from(u16::from_le_bytes([low, high]));
        if u64::from_le_bytes(*stored) == leaf { message.get(..len) } else { None }
    }

    pub(super) fn clear(&mut self) {
        self.base_offset += self.bytes.len() as u64;
        self.bytes.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_cached_until_record_changes_or_cache_is_full() {
        let mut cache = RecordCache::default();
        let keys = [cache.insert(7, b"one"), cache.insert(8, b"three")];
        assert_eq!(cache.get(keys[0], 7), Some(&[6, 3, 0, b'o', b'n', b'e'][..]));
        assert_eq!(cache.get(keys[1], 8).map(<[u8]>::len), Some(MESSAGE_BYTES + 5));
        assert_eq!([cache.get(keys[1], 7), cache.get(0, 7)], [None, None], "another record, and none");

        let full = cache.insert(9, &[0; BYTES_MAX - 20]);
        assert_eq!((cache.get(keys[0], 7), cache.get(full, 9).is_some()), (None, true));
        cache.clear();
        assert_eq!(cache.get(full, 9), None);
    }
}
