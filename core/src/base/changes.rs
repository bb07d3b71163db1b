//! The latest changes of keys, so that a watcher can go on where it was (rule D8).

use alloc::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::base::limits::CHANGES_MAX;

/// A position in a node's change log. It is valid only for the process that returned it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Cursor {
    /// A random number of the process.
    pub(crate) boot: u64,
    /// The number of changes before it.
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

/// The latest changes. Each names what has changed and not its value: a reader is shown what is there now.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Changes<T> {
    boot: u64,
    /// The number of changes that are not kept any more.
    before: u64,
    kept: VecDeque<T>,
    /// The number of changes of which the application was told.
    told: u64,
}

impl<T> Changes<T> {
    pub(crate) const fn new(boot: u64) -> Self {
        Self { boot, before: 0, kept: VecDeque::new(), told: 0 }
    }

    /// The place behind the last change.
    pub(crate) fn end(&self) -> Cursor {
        Cursor { boot: self.boot, at: self.before + self.kept.len() as u64 }
    }

    /// Whether something has changed of which the application was not told.
    pub(crate) fn has_untold(&self) -> bool {
        self.told != self.end().at
    }

    /// Whether an unreported change matches, or is no longer kept and so may have matched.
    pub(crate) fn may_have_untold(&self, matches: impl FnMut(&T) -> bool) -> bool {
        self.since(Cursor { boot: self.boot, at: self.told }).map_or(true, |mut untold| untold.any(matches))
    }

    /// Notes that the application is told of all changes up to here.
    pub(crate) fn tell(&mut self) {
        self.told = self.end().at;
    }

    pub(crate) fn push(&mut self, changed: T) {
        if self.kept.len() == CHANGES_MAX {
            self.kept.pop_front();
            self.before += 1;
        }
        self.kept.push_back(changed);
    }

    /// The changes behind `since`.
    ///
    /// # Errors
    /// Not all of them are kept, or the place is of another process.
    pub(crate) fn since(&self, since: Cursor) -> Result<impl DoubleEndedIterator<Item = &T>, Resync> {
        let skipped = since.at.checked_sub(self.before).filter(|_| since.boot == self.boot);
        let skipped = skipped.and_then(|skipped| usize::try_from(skipped).ok());
        let skipped = skipped.filter(|skipped| *skipped <= self.kept.len()).ok_or(Resync)?;
        Ok(self.kept.range(skipped..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watcher_that_lags_by_more_than_the_limit_must_resync() {
        let mut changes = Changes::new(1);
        let start = changes.end();
        (0..CHANGES_MAX).for_each(|change| changes.push(change));
        assert_eq!(changes.since(start).map(Iterator::count), Ok(CHANGES_MAX));
        assert!(!changes.may_have_untold(|_| false));

        changes.push(CHANGES_MAX);
        assert!(changes.may_have_untold(|change| *change == 0));
        assert_eq!(changes.since(start).map(Iterator::count), Err(Resync));
    }
}
