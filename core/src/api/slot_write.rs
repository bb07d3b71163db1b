//! Disk writes as values, for a loop that queues them or keeps its slots in memory.

use alloc::borrow::Cow;
use alloc::vec::Vec;

use crate::api::action::{Action, Destination};
use crate::base::id::Slot;
use crate::base::sorted::SortedMap;

/// An [`Action::Store`] or an [`Action::Append`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SlotWrite {
    /// The slot.
    pub slot: Slot,
    /// The serial number to confirm.
    pub serial: u64,
    /// The destination and the offset of an append. `None` if the bytes replace the slot.
    pub append: Option<(Destination, usize)>,
    /// The bytes.
    pub bytes: Vec<u8>,
}

impl SlotWrite {
    /// Creates a write that replaces a slot.
    #[must_use]
    pub const fn replacing(slot: Slot, serial: u64, bytes: Vec<u8>) -> Self {
        Self { slot, serial, append: None, bytes }
    }

    /// Creates a write that appends.
    #[must_use]
    pub const fn appending(slot: Slot, serial: u64, to: Destination, offset: usize, bytes: Vec<u8>) -> Self {
        Self { slot, serial, append: Some((to, offset)), bytes }
    }

    /// Returns the write that an action requests, if any.
    #[must_use]
    pub fn of(action: &Action<'_>) -> Option<Self> {
        if let Action::Store { slot, serial, bytes } = action {
            Some(Self::replacing(*slot, *serial, bytes.to_vec()))
        } else if let Action::Append { slot, serial, to, offset, bytes } = action {
            Some(Self::appending(*slot, *serial, *to, *offset, bytes.to_vec()))
        } else {
            None
        }
    }

    pub(crate) fn action(&self) -> Action<'_> {
        let (slot, serial, bytes) = (self.slot, self.serial, Cow::Borrowed(&self.bytes[..]));
        match self.append {
            Some((to, offset)) => Action::Append { slot, serial, to, offset, bytes },
            None => Action::Store { slot, serial, bytes },
        }
    }

    /// Returns whether the write changes what a restart restores.
    #[must_use]
    pub const fn changes_slot(&self) -> bool {
        !matches!(self.append, Some((Destination::Draft, _)))
    }

    /// Merges the next write of the same slot into this one, so that a queue needs only one write for each slot.
    pub fn merge(&mut self, next: Self) {
        let Some((to, 1..)) = next.append else { return *self = next };

        if let Some((own @ Destination::Draft, _)) = &mut self.append {
            *own = to;
        }
        self.serial = next.serial;
        self.bytes.extend(next.bytes);
    }
}

/// A disk in memory, for a test or a simulation.
///
/// ```
/// use bruit_core::{Destination, MemorySlots, Slot, SlotWrite};
///
/// let mut disk = MemorySlots::default();
/// disk.write(SlotWrite::replacing(Slot::Kv, 1, b"table".to_vec()));
/// disk.write(SlotWrite::appending(Slot::Kv, 2, Destination::Slot, 5, b", change".to_vec()));
/// assert_eq!(disk.slots[&Slot::Kv], b"table, change");
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemorySlots {
    /// The content of each slot, as [`Boot::restore`](crate::Boot::restore) takes it.
    pub slots: SortedMap<Slot, Vec<u8>>,
    drafts: SortedMap<Slot, Vec<u8>>,
}

impl MemorySlots {
    /// Performs a write.
    ///
    /// # Panics
    /// Panics if an append starts beyond the end of the content, because an earlier write was skipped.
    pub fn write(&mut self, SlotWrite { slot, append, bytes, .. }: SlotWrite) {
        let (to, offset) = append.unwrap_or((Destination::Slot, 0));
        let contents = if to == Destination::Slot { &mut self.slots } else { &mut self.drafts };
        let content = contents.entry(slot).or_default();

        assert!(offset <= content.len(), "an append to {slot:?} follows the earlier writes of its process");
        content.truncate(offset);
        content.extend(bytes);

        if to == Destination::CompleteDraft {
            self.slots.extend(self.drafts.remove(&slot).map(|draft| (slot, draft)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_writes_have_the_effect_of_the_single_ones() {
        let append = |to, offset, bytes: &[u8]| SlotWrite::appending(Slot::Kv, 1, to, offset, bytes.to_vec());
        let writes = [
            SlotWrite::replacing(Slot::Kv, 1, b"a".to_vec()),
            append(Destination::Slot, 1, b"b"),
            append(Destination::Slot, 2, b"c"),
            append(Destination::Draft, 0, b"d"),
            append(Destination::Draft, 1, b"e"),
            append(Destination::CompleteDraft, 2, b"f"),
            append(Destination::Slot, 3, b"g"),
        ];

        for (end, expected) in [(3, "abc"), (6, "def"), (7, "defg")] {
            for first_merged in 0..end {
                let mut queue = writes[..=first_merged].to_vec();
                for next in &writes[first_merged + 1..end] {
                    queue[first_merged].merge(next.clone());
                }

                let mut disk = MemorySlots::default();
                for write in queue {
                    disk.write(write);
                }
                assert_eq!(disk.slots[&Slot::Kv], expected.as_bytes(), "merged from {first_merged} to {end}");
            }
        }
    }
}
