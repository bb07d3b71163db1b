//! The format of state files: the bytes of a [`Slot`], with their owner and a checksum.
//!
//! A node trusts the bytes that it restores, and replicates them to other members. Without a checksum, one
//! flipped bit on one disk can change a value on all members. A custom event loop should therefore write
//! [`encode`]d files, and load them with [`Boot::restore_file`](crate::Boot::restore_file). bruit's drivers use the same format, so
//! either can open a state directory of the other. A file that is appended to is a [`LogFile`].
//!
//! ```text
//! "bruitslt"  format u16  slot u16  owner u64  length u32  content …  crc-32c u32      (little-endian)
//! ```
//!
//! ```
//! use bruit_core::{NodeId, Slot, state_file};
//!
//! let mut file = state_file::encode(NodeId(1), Slot::Kv, b"limit=1000");
//! assert_eq!(state_file::decode(Slot::Kv, &file), Ok((NodeId(1), &b"limit=1000"[..])));
//! file[30] ^= 2;
//! assert_eq!(state_file::decode(Slot::Kv, &file), Err(state_file::Damage::Checksum));
//! ```

mod log_file;

use alloc::vec::Vec;

use crate::base::id::{NodeId, Slot};
use crate::wire::crc32c;

pub use crate::api::error::Damage;
pub use log_file::{Condition, LogFile};

const MAGIC: &[u8; 8] = b"bruitslt";
const FORMAT: u16 = 1;
/// The epoch is written at each start, and its format stands for the directory's. A release before 0.3 then refuses
/// the directory, where it would take each [`LogFile`] for damaged and start without its data.
const EPOCH_FORMAT: u16 = 4;
const HEADER_BYTES: usize = 8 + 2 + 2 + 8 + 4;
const CRC_BYTES: usize = 4;
const WAL_MARKER_FORMAT: u16 = 2;
const WAL_MARKER_BYTES: usize = HEADER_BYTES + 8 + CRC_BYTES;

/// What a state file contains.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contents {
    /// The member that has written the file.
    pub owner: NodeId,
    /// The slot's content, up to the first append that is unreadable.
    pub content: Vec<u8>,
    /// Whether appends are missing from it.
    pub condition: Condition,
}

/// Returns the file that stores `content`, the bytes of an [`Action::Store`](crate::Action::Store), for the
/// member `owner`.
#[must_use]
pub fn encode(owner: NodeId, slot: Slot, content: &[u8]) -> Vec<u8> {
    encode_as(if slot == Slot::Epoch { EPOCH_FORMAT } else { FORMAT }, owner, slot, content)
}

fn encode_as(format: u16, owner: NodeId, slot: Slot, content: &[u8]) -> Vec<u8> {
    let mut file = Vec::with_capacity(HEADER_BYTES + content.len() + CRC_BYTES);
    file.extend_from_slice(MAGIC);
    file.extend_from_slice(&format.to_le_bytes());
    file.extend_from_slice(&slot_number(slot).to_le_bytes());
    file.extend_from_slice(&owner.0.to_le_bytes());
    file.extend_from_slice(&length_field(content));
    file.extend_from_slice(content);
    file.extend_from_slice(&crc32c(&file).to_le_bytes());
    file
}

/// Verifies a file of [`encode`], and returns its owner and its content. [`read`] takes a [`LogFile`] too.
///
/// # Errors
/// Fails if the file is damaged, contains a different slot, or has another format.
pub fn decode(slot: Slot, file: &[u8]) -> Result<(NodeId, &[u8]), Damage> {
    match decode_as(FORMAT, slot, file) {
        Err(Damage::OtherFormat) if slot == Slot::Epoch => decode_as(EPOCH_FORMAT, slot, file),
        decoded => decoded,
    }
}

fn decode_as(format: u16, slot: Slot, file: &[u8]) -> Result<(NodeId, &[u8]), Damage> {
    let (body, crc) = file.split_last_chunk::<CRC_BYTES>().ok_or(Damage::TooShort)?;
    let (header, content) = body.split_first_chunk::<HEADER_BYTES>().ok_or(Damage::TooShort)?;
    let [m0, m1, m2, m3, m4, m5, m6, m7, f0, f1, n0, n1, owner @ .., l0, l1, l2, l3] = *header;

    if [m0, m1, m2, m3, m4, m5, m6, m7] != *MAGIC {
        return Err(Damage::NotAStateFile);
    }
    if crc32c(body) != u32::from_le_bytes(*crc) {
        return Err(Damage::Checksum);
    }

    if u16::from_le_bytes([f0, f1]) != format {
        return Err(Damage::OtherFormat);
    }
    if u16::from_le_bytes([n0, n1]) != slot_number(slot) {
        return Err(Damage::OtherSlot);
    }
    if [l0, l1, l2, l3] != length_field(content) {
        return Err(Damage::Length);
    }

    Ok((NodeId(u64::from_le_bytes(owner)), content))
}

/// Verifies the file of a slot in either format. The content reuses the file's memory.
///
/// # Errors
/// Fails if the file is damaged before its first append, contains a different slot, or has the format of a later
/// release.
pub fn read(slot: Slot, mut file: Vec<u8>) -> Result<Contents, Damage> {
    if log_file::has_signature(&file) {
        return log_file::read(slot, file);
    }

    let (owner, _) = decode(slot, &file)?;
    file.truncate(file.len() - CRC_BYTES);
    file.drain(..HEADER_BYTES);
    Ok(Contents { owner, content: file, condition: Condition::Intact })
}

/// Returns all that looks like content in a damaged file. It may be corrupt and have gaps, so never restore it.
#[must_use]
pub fn salvage(file: &[u8]) -> Vec<u8> {
    log_file::salvage(file).unwrap_or_else(|| file.get(HEADER_BYTES..).unwrap_or_default().to_vec())
}

/// Returns the owner of a file that a driver before 0.3 has left while its write-ahead log had the slot's content.
#[doc(hidden)]
#[must_use]
pub fn wal_marker_owner(file: &[u8]) -> Option<NodeId> {
    let (owner, content) =
        decode_as(WAL_MARKER_FORMAT, Slot::RegistersLog, file.get(..WAL_MARKER_BYTES)?).ok()?;
    (content == b"bruitwal" && file.len() == WAL_MARKER_BYTES).then_some(owner)
}

/// Returns the number that identifies a slot in its file, starting at 1.
fn slot_number(slot: Slot) -> u16 {
    let number = (1..).zip(Slot::ALL).find_map(|(number, known)| (*known == slot).then_some(number));
    number.expect("`Slot::ALL` lists every slot")
}

/// Encodes the content length modulo 2³², because a KV store with the largest quota can exceed 4 GiB.
fn length_field(content: &[u8]) -> [u8; 4] {
    let [low @ .., _, _, _, _] = (content.len() as u64).to_le_bytes();
    low
}
