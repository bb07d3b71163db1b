//! Finds the changes of a prefix since an earlier state of the table (rule I18).
//!
//! A put leaves its version in the table, so no number of writes makes it unknown. Only deletions need a record.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use serde::Serialize;

use super::env::Limits;
use super::message::{Change, Entry, Stamp};
use super::table::Table;
use crate::api::register::Register;
use crate::api::rows::Rows;
use crate::base::id::Version;

/// A watch that has missed more terms lists its prefix again.
const TERMS_MAX: usize = 16;

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct ChangeIndex {
    /// The last entry that the table has of each earlier term, oldest first.
    term_ends: VecDeque<Stamp>,
    /// The latest deleted keys with the versions of their deletions, and those before them. A watch notices a
    /// forgotten one by its number of rows.
    deleted: Rows,
    deleted_earlier: Rows,
}

impl ChangeIndex {
    /// Records an entry that is about to be applied to a table.
    pub(super) fn record(&mut self, entry: &Entry, table: &Table, limits: &Limits) {
        if !entry.stamp.shares_term(entry.previous) {
            if self.term_ends.len() == TERMS_MAX {
                self.term_ends.pop_front();
            }
            self.term_ends.push_back(entry.previous);
        }

        let deletes =
            entry.changes.iter().filter(|change| !matches!(change, Change::Row { value: Some(_), .. }));
        for (key, _) in deletes.flat_map(|change| table.replaced_by(change)) {
            self.deleted.insert(key.clone(), Register { value: Vec::new(), version: entry.stamp.version() });
        }

        // The first list of a larger table takes longer, during which more deletions must be remembered.
        if self.deleted.size().bytes > limits.deleted_bytes.max(table.bytes() / 2) {
            self.deleted_earlier = core::mem::take(&mut self.deleted);
        }
    }

    /// Returns whether the table has passed through the state `earlier` on its way to the state `later`.
    pub(super) fn leads_to(&self, earlier: Stamp, later: Stamp) -> bool {
        let contains = |end: &Stamp| end.shares_term(earlier) && earlier.index <= end.index;
        contains(&later) || earlier < later && earlier.era == later.era && self.term_ends.iter().any(contains)
    }

    /// Returns the rows with a prefix that have changed between a state and `rows`, a later state of the table.
    /// Returns `None` if they exceed `bytes_max`.
    pub(super) fn changes(&self, rows: &Rows, prefix: &str, since: Stamp, bytes_max: usize) -> Option<Rows> {
        let version = since.version();
        let mut changes = Rows::default();
        let fits = |changes: &Rows| (changes.size().bytes <= bytes_max).then_some(());

        for row in rows.newer(prefix, version) {
            changes.insert_shared(row);
            fits(&changes)?;
        }

        // A key that is still there was written again, or its deletion is later than `rows`.
        let deleted = self.deleted.newer(prefix, version).chain(self.deleted_earlier.newer(prefix, version));
        for row in deleted.filter(|row| rows.get(&row.key).is_none()) {
            changes.insert(row.key.clone(), Register { value: Vec::new(), version: Version::default() });
            fits(&changes)?;
        }
        Some(changes)
    }
}
