//! The content of [`Slot::Kv`](crate::Slot::Kv) and [`Slot::Map`](crate::Slot::Map): a snapshot, and then one record
//! for each later write (rules D7 and D14).

use alloc::vec;
use alloc::vec::Vec;

use super::codec::{Put as _, Reader};
use super::error::DecodeError;

/// These bytes start neither KV entries nor a segment, which are the whole slot before 0.3.
const PREFIX: [u8; 4] = [0, 0, 0, 2];

/// Returns the records of a slot, oldest first.
///
/// # Errors
/// Fails if a record is truncated.
pub fn slot_records(content: &[u8]) -> Result<Vec<&[u8]>, DecodeError> {
    let Some(framed) = content.strip_prefix(&PREFIX) else { return Ok(vec![content]) };

    let mut reader = Reader::new(framed);
    let mut records = Vec::new();
    while reader.remaining() > 0 {
        let len = usize::try_from(reader.varint()?).map_err(|_| DecodeError::Truncated)?;
        records.push(reader.bytes(len)?);
    }
    Ok(records)
}

/// Returns the bytes that put a record at this offset of a slot.
pub(crate) fn frame_slot_record(offset: usize, record: &[u8]) -> Vec<u8> {
    let mut bytes = if offset == 0 { PREFIX.to_vec() } else { Vec::new() };
    bytes.put_varint(record.len() as u64);
    bytes.put(record);
    bytes
}
