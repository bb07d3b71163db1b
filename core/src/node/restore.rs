//! Loads [state files](crate::state_file) into a [`Boot`].

use crate::api::boot::Boot;
use crate::api::error::{ConfigError, Damage};
use crate::api::state_file::{Condition, Contents, read, wal_marker_owner};
use crate::base::id::Slot;
use crate::coordination::registers::LogLoss;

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
    /// Report the result [`Condition::Torn`] to the operator. The slot is restored without its last appends, and a
    /// voter then counts only once the others have checked its registers.
    ///
    /// # Errors
    /// Fails if the file is damaged, if a member with a different id wrote it, or if its content is in an earlier
    /// driver's [write-ahead log](ConfigError::WriteAheadLog).
    pub fn restore_file(&mut self, slot: Slot, file: Option<&[u8]>) -> Result<Condition, ConfigError> {
        let Some(file) = file else {
            self.set_slot(slot, None);
            return Ok(Condition::Intact);
        };
        if wal_marker_owner(file).is_some() {
            return Err(ConfigError::WriteAheadLog);
        }

        let damaged = |damage| ConfigError::DamagedFile { slot, damage };
        let Contents { owner, content, condition } = read(slot, file.to_vec()).map_err(damaged)?;
        if owner != self.id {
            return Err(ConfigError::OtherOwner { slot, owner });
        }

        let content = match condition {
            Condition::Broken => return Err(damaged(Damage::Checksum)),
            Condition::Torn if slot == Slot::RegistersLog => LogLoss::Possible.mark(&content),
            Condition::Torn | Condition::Intact => content,
        };
        self.set_slot(slot, Some(content));
        Ok(condition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::state_file::{decode, encode};
    use crate::base::id::NodeId;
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
