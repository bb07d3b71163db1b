//! The format of state files: the bytes of a [`Slot`], with their owner and a checksum.
//!
//! A node trusts the bytes that it restores, and replicates them to other members. Without a checksum, one
//! flipped bit on one disk can change a value on all members. A custom event loop should therefore write
//! [`encode`]d files, and load them with [`Boot::restore_file`]. bruit's drivers use the same format, so
//! either can open a state directory of the other. After the crash of a driver, the registers are in its
//! write-ahead log, which only that driver reads.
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

use alloc::vec::Vec;

use crate::api::boot::Boot;
use crate::api::error::ConfigError;
use crate::base::id::{NodeId, Slot};
use crate::wire::{crc32c, extend_crc32c};

pub use crate::api::error::Damage;

const MAGIC: &[u8; 8] = b"bruitslt";
const FORMAT: u16 = 1;
const HEADER_BYTES: usize = 8 + 2 + 2 + 8 + 4;
const CRC_BYTES: usize = 4;

/// Returns the file that stores `content`, the bytes of an [`Action::Store`](crate::Action::Store), for the
/// member `owner`.
#[must_use]
pub fn encode(owner: NodeId, slot: Slot, content: &[u8]) -> Vec<u8> {
    let (header, checksum) = frame(owner, slot, content);
    [&header[..], content, &checksum].concat()
}

/// Returns the bytes that [`encode`] puts before and after `content`. Use it to write a large slot without a copy.
#[must_use]
pub fn frame(owner: NodeId, slot: Slot, content: &[u8]) -> (Vec<u8>, [u8; CRC_BYTES]) {
    let mut header = Vec::with_capacity(HEADER_BYTES);
    header.extend_from_slice(MAGIC);
    header.extend_from_slice(&FORMAT.to_le_bytes());
    header.extend_from_slice(&slot_number(slot).to_le_bytes());
    header.extend_from_slice(&owner.0.to_le_bytes());
    header.extend_from_slice(&length_field(content));

    let checksum = extend_crc32c(crc32c(&header), content);
    (header, checksum.to_le_bytes())
}

/// Verifies the file of a slot, and returns its owner and its content.
///
/// # Errors
/// Fails if the file is damaged, contains a different slot, or has the format of a later release.
pub fn decode(slot: Slot, file: &[u8]) -> Result<(NodeId, &[u8]), Damage> {
    let (body, crc) = file.split_last_chunk::<CRC_BYTES>().ok_or(Damage::TooShort)?;
    let (header, content) = body.split_first_chunk::<HEADER_BYTES>().ok_or(Damage::TooShort)?;
    let [m0, m1, m2, m3, m4, m5, m6, m7, f0, f1, n0, n1, owner @ .., l0, l1, l2, l3] = *header;

    if [m0, m1, m2, m3, m4, m5, m6, m7] != *MAGIC {
        return Err(Damage::NotAStateFile);
    }
    if crc32c(body) != u32::from_le_bytes(*crc) {
        return Err(Damage::Checksum);
    }

    if u16::from_le_bytes([f0, f1]) != FORMAT {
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

/// Returns whether a file is the marker that a driver leaves while a write-ahead log has the slot's content.
fn is_wal_marker(slot: Slot, file: &[u8]) -> bool {
    slot == Slot::RegistersLog
        && decode(slot, file) == Err(Damage::OtherFormat)
        && file[HEADER_BYTES..].starts_with(b"bruitwal")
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

impl Boot {
    /// Verifies and loads the [state file](crate::state_file) of a slot. Pass `None` if the file does not
    /// exist.
    ///
    /// Call this once for each slot in [`Slot::ALL`]. The first call tells the node that it has a disk, which must
    /// store every slot. Treat a file that exists but cannot be read as an
    /// error, and not as a missing file: a voter that forgets its ballot can repeat fencing tokens.
    ///
    /// ```
    /// use bruit_core::{Boot, NodeId, Slot};
    ///
    /// let dir = std::env::temp_dir().join("a-member-without-state");
    /// let mut boot = Boot::new(NodeId(1), "one", "192.0.2.1:7946".parse()?, 1, [7; 32]);
    /// for &slot in Slot::ALL {
    ///     let path = dir.join(slot.file_name());
    ///     let file = path.try_exists()?.then(|| std::fs::read(&path)).transpose()?;
    ///     boot.restore_file(slot, file.as_deref())?;
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// Fails if the file is damaged, if a member with a different id wrote it, or if its content is in a driver's
    /// [write-ahead log](ConfigError::WriteAheadLog).
    pub fn restore_file(&mut self, slot: Slot, file: Option<&[u8]>) -> Result<(), ConfigError> {
        if file.is_some_and(|file| is_wal_marker(slot, file)) {
            return Err(ConfigError::WriteAheadLog);
        }

        let decoded = file.map(|file| decode(slot, file)).transpose();
        let decoded = decoded.map_err(|damage| ConfigError::DamagedFile { slot, damage })?;
        if let Some((owner, _)) = decoded.filter(|(owner, _)| *owner != self.id) {
            return Err(ConfigError::OtherOwner { slot, owner });
        }

        self.set_slot(slot, decoded.map(|(_, content)| content.to_vec()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::lan::boot;

    #[test]
    fn state_file_with_a_flipped_bit_or_truncation_is_rejected() {
        let file = encode(NodeId(1), Slot::Kv, b"limit=1000");
        for bit in 0..file.len() * 8 {
            let mut flipped = file.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let error = boot(1, 1).restore_file(Slot::Kv, Some(&flipped));
            core::assert_matches!(error, Err(ConfigError::DamagedFile { slot: Slot::Kv, .. }), "bit {bit}");
        }

        assert!((0..file.len()).all(|len| decode(Slot::Kv, &file[..len]).is_err()));
    }

    #[test]
    fn state_file_of_another_slot_or_member_is_rejected() {
        let file = encode(NodeId(1), Slot::Ballot, &[0; 8]);
        assert_eq!(decode(Slot::Epoch, &file), Err(Damage::OtherSlot));
        let error = boot(2, 1).restore_file(Slot::Ballot, Some(&file));
        assert_eq!(error, Err(ConfigError::OtherOwner { slot: Slot::Ballot, owner: NodeId(1) }));
    }

    #[test]
    fn restoring_a_state_file_yields_its_original_content() {
        let content = |slot| (slot == Slot::Epoch).then(|| vec![9; 8]);
        let mut from_files = boot(1, 1);
        let mut from_contents = boot(1, 1);

        from_contents.restore(content);
        for &slot in Slot::ALL {
            let file = content(slot).map(|content| encode(NodeId(1), slot, &content));
            from_files.restore_file(slot, file.as_deref()).expect("the file is intact");
        }

        assert_eq!(from_files, from_contents);
    }
}
