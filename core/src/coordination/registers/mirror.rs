//! A member's copy of a watched prefix, and the pure rules by which updates apply to it (rule I18).

use serde::Serialize;

use super::message::{Span, Stamp};
use crate::api::rows::Rows;
use crate::base::id::Version;

/// What an update has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fit {
    /// The copy now has the update's state, or a later one.
    Reached,
    /// The update does not continue the copy, which is unchanged.
    Unrelated,
}

#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Mirror {
    pub(super) rows: Rows,
    pub(super) version: Version,
    /// The committed state that the rows show. Without one, only a list can update them.
    pub(super) stamp: Option<Stamp>,
}

impl Mirror {
    /// Applies the result of a confirmed read, which has started at the state `since`.
    pub(super) fn on_read(&mut self, since: Option<Stamp>, span: Option<Span>, rows: Rows) -> Fit {
        if let Some(span) = span.filter(|span| span.after.is_some()) {
            return self.on_changes(span, &rows);
        }

        // A list is later than the state at its start, even after a recovery. Changes since then may be later still.
        if self.stamp != since {
            let Some((own, span)) = self.stamp.zip(span).filter(|(own, span)| own.shares_term(span.stamp))
            else {
                return Fit::Unrelated;
            };
            if own >= span.stamp {
                return Fit::Reached;
            }
        }

        self.stamp = span.map(|span| span.stamp);
        self.version = self.stamp.map_or_else(|| self.version.max(rows.newest()), Stamp::version);
        self.rows = rows;
        Fit::Reached
    }

    /// Applies the changes of a span. They also fit any state of the same term that lies within it.
    pub(super) fn on_changes(&mut self, span: Span, changes: &Rows) -> Fit {
        let Some((own, after)) = self.stamp.zip(span.after) else { return Fit::Unrelated };
        let shares_term = own.shares_term(span.stamp);
        if shares_term && own >= span.stamp {
            return Fit::Reached;
        }
        if own != after && !(shares_term && after < own) {
            return Fit::Unrelated;
        }

        let mut rows = self.rows.clone();
        for row in changes.iter() {
            if row.register.version == Version::default() {
                rows.remove(&row.key);
            } else {
                rows.insert_shared(row);
            }
        }

        // Every row of the leader is now here too, so a further row is one whose deletion it has forgotten.
        if rows.size().rows != span.count {
            self.stamp = None;
            return Fit::Unrelated;
        }
        *self = Self { rows, version: span.stamp.version(), stamp: Some(span.stamp) };
        Fit::Reached
    }
}
