//! A bounded log of key changes, from which a watcher can resume at its cursor (rule D8).

use alloc::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::base::limits::CHANGES_MAX;

/// A position in a node's change log. It is valid only for the process that returned it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Cursor {
    /// The random number that identifies the process.
    pub(crate) boot: u64,
    /// The number of changes before this position.
    pub(crate) at: u64,
}

/// The error for a cursor whose changes are no longer available. Read the current state again, and continue
/// from a new cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resync;

impl core::fmt::Display for Resync {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("the changes since this cursor are no longer available; read the current state again")
    }
}

impl core::error::Error for Resync {}

/// The log of recent changes. An entry identifies the changed key but has no value, so readers see the
/// current value.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Changes<T> {
    boot: u64,
    /// The number of changes that were evicted from the log.
    evicted: u64,
    entries: VecDeque<T>,
    /// The number of changes that were reported to the application.
    reported: u64,
}

impl<T> Changes<T> {
    pub(crate) const fn new(boot: u64) -> Self {
        Self { boot, evicted: 0, entries: VecDeque::new(), reported: 0 }
    }

    /// Returns the cursor after the last change.
    pub(crate) fn end(&self) -> Cursor {
        Cursor { boot: self.boot, at: self.evicted + self.entries.len() as u64 }
    }

    /// Returns whether a change has not been reported to the application yet.
    pub(crate) fn has_unreported(&self) -> bool {
        self.reported != self.end().at
    }

    /// Returns whether any change that the application has not been told about satisfies `matches`. Changes
    /// that were evicted from the log cannot be tested, so they count as matches.
    pub(crate) fn may_have_unreported(&self, matches: impl FnMut(&T) -> bool) -> bool {
        self.since(Cursor { boot: self.boot, at: self.reported })
            .map_or(true, |mut unreported| unreported.any(matches))
    }

    /// Marks all changes as reported to the application.
    pub(crate) fn mark_reported(&mut self) {
        self.reported = self.end().at;
    }

    pub(crate) fn push(&mut self, changed: T) {
        if self.entries.len() == CHANGES_MAX {
            self.entries.pop_front();
            self.evicted += 1;
        }
        self.entries.push_back(changed);
    }

    /// Evicts all changes, so that each reader that is behind must read the state again.
    pub(crate) fn evict_all(&mut self) {
        self.evicted = self.end().at;
        self.entries.clear();
    }

    /// Iterates over the changes after the cursor `since`.
    ///
    /// # Errors
    /// Fails if some of these changes were evicted, or if the cursor belongs to a different process.
    pub(crate) fn since(&self, since: Cursor) -> Result<impl DoubleEndedIterator<Item = &T>, Resync> {
        if since.boot != self.boot {
            return Err(Resync);
        }

        let skipped = since.at.checked_sub(self.evicted);
        let skipped = skipped.and_then(|skipped| usize::try_from(skipped).ok());
        let skipped = skipped.filter(|skipped| *skipped <= self.entries.len()).ok_or(Resync)?;
        Ok(self.entries.range(skipped..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watcher_that_lags_by_more_than_the_limit_must_resync() {
        let mut changes = Changes::new(1);
        let start = changes.end();
        for change in 0..CHANGES_MAX {
            changes.push(change);
        }
        assert_eq!(changes.since(start).map(Iterator::count), Ok(CHANGES_MAX));
        assert!(!changes.may_have_unreported(|_| false));

        changes.push(CHANGES_MAX);
        assert!(changes.may_have_unreported(|change| *change == 0));
        assert_eq!(changes.since(start).map(Iterator::count), Err(Resync));
    }
}
