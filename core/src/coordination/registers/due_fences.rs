//! The fences that the leader must raise, because their locks have new holders (rule I9).
//!
//! A grant does not wait for its fence. Until that is committed, the leader checks requests against this table.

use alloc::vec::Vec;

use serde::Serialize;

use super::env::Env;
use super::table::Table;
use crate::api::register::Fence;
use crate::base::limits::FENCES_MAX;
use crate::base::sorted::SortedMap;

/// At this size, only the locks with a fence in the local copy remain, which frees most of the room.
const DUE_FENCES_MAX: usize = 4 * FENCES_MAX;

/// The token of the latest holder of each lock whose stored fence may be lower.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct DueFences(SortedMap<u64, u64>);

impl DueFences {
    /// Records a new holder. During a takeover, `table` may lack its fence.
    pub(super) fn insert(&mut self, holder: Fence, table: &Table) {
        if self.0.len() >= DUE_FENCES_MAX {
            self.0.retain(|lock, _| table.fence(*lock).is_some());
        }

        let token = self.0.entry(holder.lock).or_default();
        *token = holder.token.max(*token);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the latest holder that this leader knows for the lock of a request, if it has a higher token.
    pub(super) fn later_holder(&self, fence: Fence, env: &Env<'_>) -> Option<Fence> {
        let present =
            if fence.lock == Fence::LEADER { env.lease() } else { env.directory.holder_token(fence.lock) };
        let token = present.max(self.0.get(&fence.lock).copied())?;
        (token > fence.token).then_some(Fence { token, ..fence })
    }

    /// Returns up to `count` fences that exceed those of the table, and forgets the other ones on the way. A
    /// returned fence stays due until its round has succeeded: the table is committed up to the index `committed`.
    pub(super) fn next(&mut self, count: usize, table: &Table, committed: u64) -> Vec<Fence> {
        let mut due = Vec::new();
        let mut done = Vec::new();
        for (&lock, &token) in &self.0 {
            if due.len() == count {
                break;
            }
            if table.fence(lock).is_some_and(|stored| stored < token) {
                due.push(Fence { lock, token });
            } else if !table.has_used_fence_after(lock, committed) {
                done.push(lock);
            }
        }

        for lock in done {
            self.0.remove(&lock);
        }
        due
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordination::registers::message::{Change, Entry};

    #[test]
    fn long_outage_keeps_only_the_holders_of_locks_with_a_fence() {
        let mut table = Table::default();
        let changes = vec![Change::Fence(Fence { lock: 1, token: 1 })];
        table.apply(Entry { previous: table.stamp, stamp: table.stamp, changes });

        let mut due = DueFences::default();
        for lock in 1..=DUE_FENCES_MAX as u64 + 1 {
            due.insert(Fence { lock, token: 2 }, &table);
        }

        assert_eq!(due.0.len(), 2);
        assert_eq!(due.next(usize::MAX, &table, 0), [Fence { lock: 1, token: 2 }]);
    }
}
