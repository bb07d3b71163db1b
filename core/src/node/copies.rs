//! What a node may rely on in a copy of its disk, such as a restored backup.

use alloc::vec::Vec;

use crate::base::id::Slot;
use crate::coordination::registers::LogLoss;
use crate::membership::quorum::RosterSlot;

/// Returns what a slot must contain once it is known to come from a backup or another copy, or `None` if it must be
/// deleted.
///
/// A copy may be outdated. The node therefore waits until the other voters have confirmed its roster and checked its
/// registers, and contacts only its seeds. Store the results before you restore them, so that a second start does not
/// trust the copy.
#[must_use]
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the node already treats the other slots as possibly stale"
)]
pub fn distrust_copy(slot: Slot, content: Vec<u8>) -> Option<Vec<u8>> {
    match slot {
        // Saved votes omit the locks that were granted after the backup, and founders may have lost later rosters.
        Slot::Locks | Slot::Founders => None,
        // Remembered members would connect the test of a backup to the original cluster.
        Slot::Members => None,
        Slot::RegistersLog => Some(LogLoss::Possible.mark(&content)),
        Slot::Roster => {
            // The node refuses a slot that it cannot read.
            let Some(mut roster) = RosterSlot::read(&content) else { return Some(content) };
            roster.is_copy = true;
            Some(roster.encode())
        }
        _ => Some(content),
    }
}
