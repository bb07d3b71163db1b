//! Prefetching for large member tables.
//!
//! A datagram refers to about twenty members, and each costs three dependent cache misses: its index cell,
//! its head and its strings. A read-only loop overlaps the misses of all twenty. Prefetching does not affect
//! behaviour.

use core::hint::black_box;

use super::{LARGE, Table};
use crate::base::id::NodeId;

/// About as many members as a datagram has records.
const AHEAD: usize = 24;

impl Table {
    /// Whether the table is so large that it pays to read ahead.
    #[inline]
    pub(super) const fn is_large(&self) -> bool {
        self.line.len() >= LARGE
    }

    /// Fetches into the processor's cache what is needed to find these members, or to add them.
    pub(super) fn fetch(&self, mut ids: impl Iterator<Item = NodeId>) {
        let mut batch = [NodeId::NOBODY; AHEAD];
        loop {
            let len = batch.iter_mut().zip(&mut ids).map(|(slot, id)| *slot = id).count();
            self.fetch_batch(&batch[..len]);
            if len < AHEAD {
                return;
            }
        }
    }

    fn fetch_batch(&self, ids: &[NodeId]) {
        let (mut places, mut known) = ([0; AHEAD], 0);
        let mut seen = ids.iter().fold(0, |seen, id| seen ^ self.line.home(*id));
        for id in ids {
            match self.line.guess(*id) {
                Some(row) => {
                    places[known] = row;
                    known += 1;
                }
                None => seen ^= self.by_id.home(*id),
            }
        }
        self.fetch_rows(&places[..known]);
        black_box(seen);
    }

    /// Fetches the entries whose updates will be sent next.
    pub(super) fn fetch_queued(&self) {
        let mut places = [0; AHEAD];
        let len = places.iter_mut().zip(self.queue.next()).map(|(slot, row)| *slot = row).count();
        self.fetch_rows(&places[..len]);
    }

    fn fetch_rows(&self, places: &[u32]) {
        let heads = || places.iter().map(|row| self.rows.head(*row));
        black_box(heads().fold(0, |seen, head| seen ^ head.text));
        black_box(heads().fold(0, |seen, head| seen ^ self.rows.first_byte(head)));
    }
}
