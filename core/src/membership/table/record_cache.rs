//! Cache of encoded records, so that gossip can forward them without re-encoding.
//!
//! An update is forwarded a few times soon after it arrives, and its record is kept as bytes until then.

use alloc::vec::Vec;

use crate::wire::{MESSAGE_BYTES, record_message};

/// The most bytes that are kept. Then all are given up: what is missing is written from its parts.
const BYTES_MAX: usize = 1 << 15;
/// The fingerprint of a record, which stands before its message.
const LEAF_BYTES: usize = 8;
/// What stands before a record.
const FRONT_BYTES: usize = LEAF_BYTES + MESSAGE_BYTES;

/// Encoded messages in order of arrival.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordCache {
    bytes: Vec<u8>,
    /// The number of the first byte, among all that were ever kept.
    first: u64,
}

/// The offset of a message's first byte plus one, or 0 for no message.
pub(super) type Number = u64;

impl RecordCache {
    /// Keeps the message of a record with this fingerprint.
    #[inline]
    pub(super) fn keep(&mut self, leaf: u64, record: &[u8]) -> Number {
        if self.bytes.len() + FRONT_BYTES + record.len() > BYTES_MAX {
            self.clear();
        }
        let number = self.first + self.bytes.len() as u64 + 1;
        let mut front = [0; FRONT_BYTES];
        front[..LEAF_BYTES].copy_from_slice(&leaf.to_le_bytes());
        front[LEAF_BYTES..].copy_from_slice(&record_message(record.len()));
        self.bytes.extend_from_slice(&front);
        self.bytes.extend_from_slice(record);
        number
    }

    /// The message with this number, if it is kept and the record still has this fingerprint.
    pub(super) fn get(&self, number: Number, leaf: u64) -> Option<&[u8]> {
        let start = usize::try_from(number.checked_sub(self.first + 1)?).ok()?;
        let (held, message) = self.bytes.get(start..)?.split_first_chunk::<LEAF_BYTES>()?;
        let [_, low, high] = *message.first_chunk::<MESSAGE_BYTES>()?;
        let len = MESSAGE_BYTES + usize::from(u16::from_le_bytes([low, high]));
        message.get(..len).filter(|_| u64::from_le_bytes(*held) == leaf)
    }

    pub(super) fn clear(&mut self) {
        self.first += self.bytes.len() as u64;
        self.bytes.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_found_until_its_record_changes_or_room_is_needed() {
        let mut came = RecordCache::default();
        let numbers = [came.keep(7, b"one"), came.keep(8, b"three")];
        assert_eq!(came.get(numbers[0], 7), Some(&[6, 3, 0, b'o', b'n', b'e'][..]));
        assert_eq!(came.get(numbers[1], 8).map(<[u8]>::len), Some(MESSAGE_BYTES + 5));
        assert_eq!([came.get(numbers[1], 7), came.get(0, 7)], [None, None], "another record, and none");
        let full = came.keep(9, &[0; BYTES_MAX - 20]);
        assert_eq!((came.get(numbers[0], 7), came.get(full, 9).is_some()), (None, true));
        came.clear();
        assert_eq!(came.get(full, 9), None);
    }
}
