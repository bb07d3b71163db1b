//! A replica's latest entries, from which others catch up (rule I6).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::Serialize;

use super::codec::Codec as _;
use super::env::Limits;
use super::message::{Change, Entry, Gap, Stamp};

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Tail {
    /// The encoded entries, each with the stamp that precedes it.
    entries: VecDeque<(Stamp, Vec<u8>)>,
    bytes: usize,
    /// The size of all entries that this process has applied.
    pub(super) written_bytes: u64,
    /// Whether another replica downloads the table, and will then need all entries since.
    pub(super) is_awaited: bool,
}

impl Tail {
    /// Adds an entry to a table whose snapshot has this size.
    pub(super) fn push(&mut self, previous: Stamp, entry: Vec<u8>, snapshot_bytes: usize, limits: &Limits) {
        // A link that carries the writes transfers a snapshot before they add up to its size.
        let longest = snapshot_bytes.max(limits.tail_bytes);
        let bytes_max = if self.is_awaited { longest } else { longest.min(limits.tail_bytes_max) };

        // Dropping a long tail at once would take too long for one step.
        let bytes_max = bytes_max.max(self.bytes.saturating_sub(limits.tail_bytes));
        self.written_bytes += entry.len() as u64;
        self.bytes += entry.len();
        self.entries.push_back((previous, entry));
        while self.bytes > bytes_max
            && let Some((_, oldest)) = self.entries.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
        self.bytes = 0;
    }

    /// Returns whether an entry after this stamp deletes a prefix.
    pub(super) fn has_deleted_prefix_after(&self, after: Stamp) -> bool {
        let later = self.entries.iter().rev().take_while(|(previous, _)| *previous >= after);
        let mut changes = later.filter_map(|(_, bytes)| Entry::decode(bytes)).flat_map(|entry| entry.changes);
        changes.any(|change| matches!(change, Change::DeletePrefix(_)))
    }

    /// Encodes the first entries after a stamp, or only these `gaps` among them. Returns `None` if they are gone.
    pub(super) fn encode_after(
        &self,
        after: Stamp,
        gaps: Option<&[Gap]>,
        bytes_max: usize,
    ) -> Option<Vec<u8>> {
        let first = self.entries.binary_search_by_key(&after, |(previous, _)| *previous).ok()?;

        let mut bytes = Vec::new();
        for (previous, entry) in self.entries.range(first..) {
            let contains = |gap: &Gap| (gap.first..=gap.last).contains(&(previous.index + 1));
            if gaps.is_none_or(|gaps| gaps.iter().any(contains)) {
                bytes.extend_from_slice(entry);
            }
            if bytes.len() >= bytes_max {
                break;
            }
        }
        Some(bytes)
    }

    pub(super) fn check(&self) {
        let bytes: usize = self.entries.iter().map(|(_, entry)| entry.len()).sum();
        assert_eq!(bytes, self.bytes, "the size of the recent entries is current");
        assert!(bytes <= super::transfer::BLOB_BYTES_MAX, "recent entries are bounded");
    }
}
