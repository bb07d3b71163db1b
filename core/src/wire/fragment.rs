//! Splits items that do not fit in a datagram into fragments (rule C8).
//!
//! The fragment size is a protocol constant, so that any relay can serve any fragment regardless of its MTU.

use alloc::vec::Vec;

use super::codec::{Put, Reader};
use super::error::DecodeError;
use crate::base::limits::{FRAGMENT_BYTES, FRAGMENTS_MAX};

/// One fragment of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fragment<'a> {
    /// The index of the fragment, starting at 0.
    pub index: u8,
    /// The number of fragments that the item has, at most [`FRAGMENTS_MAX`].
    pub count: u8,
    /// The fragment's data: exactly [`FRAGMENT_BYTES`], except that the last fragment may be shorter but not
    /// empty.
    pub bytes: &'a [u8],
}

impl<'a> Fragment<'a> {
    pub(crate) fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let index = reader.u8()?;
        let count = reader.u8()?;
        let bytes = reader.rest();

        let is_last = index.checked_add(1) == Some(count);
        let has_valid_len = if is_last {
            !bytes.is_empty() && bytes.len() <= FRAGMENT_BYTES
        } else {
            bytes.len() == FRAGMENT_BYTES
        };
        if index >= count || usize::from(count) > FRAGMENTS_MAX || !has_valid_len {
            return Err(DecodeError::Invalid("fragment"));
        }
        Ok(Self { index, count, bytes })
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put(&[self.index, self.count]);
        out.put(self.bytes);
    }
}

/// Splits an item into fragments. Returns `None` if the item is empty or needs more than [`FRAGMENTS_MAX`].
pub fn fragments(bytes: &[u8]) -> Option<impl Iterator<Item = Fragment<'_>>> {
    fragments_from(bytes, 0)
}

/// Like [`fragments`], but starts at the index `first` without visiting the earlier ones.
pub(crate) fn fragments_from(bytes: &[u8], first: usize) -> Option<impl Iterator<Item = Fragment<'_>>> {
    let count = u8::try_from(bytes.len().div_ceil(FRAGMENT_BYTES)).ok()?;
    if count == 0 || usize::from(count) > FRAGMENTS_MAX {
        return None;
    }

    let chunks = bytes.chunks(FRAGMENT_BYTES).skip(first);
    Some((0..count).skip(first).zip(chunks).map(move |(index, bytes)| Fragment { index, count, bytes }))
}
