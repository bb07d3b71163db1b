//! Prefetching for large member tables.
//!
//! A datagram refers to about twenty members, and each costs three dependent cache misses: its index cell,
//! its head and its strings. A read-only loop overlaps the misses of all twenty. Prefetching does not affect
//! behaviour.

use core::hint::black_box;

use super::{LARGE_TABLE_LEN, Table};
use crate::base::id::NodeId;

/// The batch size, which is about the number of records in a datagram.
const BATCH_LEN: usize = 24;

impl Table {
    /// Returns whether the table is large enough to benefit from prefetching.
    #[inline]
    pub(super) const fn is_large(&self) -> bool {
        self.by_position.len() >= LARGE_TABLE_LEN
    }

    /// Loads the memory that is needed to find or insert these members into the CPU cache.
    pub(super) fn fetch(&self, mut ids: impl Iterator<Item = NodeId>) {
        let mut batch = [NodeId::NOBODY; BATCH_LEN];
        loop {
            let len = batch.iter_mut().zip(&mut ids).map(|(slot, id)| *slot = id).count();
            self.fetch_batch(&batch[..len]);
            if len < BATCH_LEN {
                return;
            }
        }
    }

    fn fetch_batch(&self, ids: &[NodeId]) {
        let mut rows = [0; BATCH_LEN];
        let mut known = 0;
        let mut checksum = ids.iter().fold(0, |checksum, id| checksum ^ self.by_position.home(*id));
        for id in ids {
            match self.by_position.guess(*id) {
                Some(row) => {
                    rows[known] = row;
                    known += 1;
                }
                None => checksum ^= self.by_id.home(*id),
            }
        }

        self.fetch_rows(&rows[..known]);
        black_box(checksum);
    }

    /// Fetches the entries whose updates will be sent next.
    pub(super) fn fetch_queued(&self) {
        let mut rows = [0; BATCH_LEN];
        let len = rows.iter_mut().zip(self.queue.next()).map(|(slot, row)| *slot = row).count();
        self.fetch_rows(&rows[..len]);
    }

    fn fetch_rows(&self, rows: &[u32]) {
        let heads = || rows.iter().map(|row| self.rows.head(*row));
        black_box(heads().fold(0, |checksum, head| checksum ^ head.text));
        black_box(heads().fold(0, |checksum, head| checksum ^ self.rows.first_byte(head)));
    }
}
