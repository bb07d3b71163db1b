//! The queue of updates that are piggybacked on datagrams (SWIM §3.2, infection-style dissemination).
//!
//! The queue holds only rows. The update is read from the table when a datagram is packed, so a newer update
//! automatically replaces an older one. Updates with the fewest transmissions go first.
//!
//! A record is sent only if it has changed. All other updates, including refutations, are verdicts, which
//! take 36 bytes instead of up to 700.

use alloc::vec::Vec;

use serde::Serialize;

use super::entry::Entry;
use super::head::Head;
use super::record_cache::{CacheKey, RecordCache};
use super::rows::Rows;
use crate::base::id::{MemberState, NodeId};
use crate::base::limits::RETRANSMIT_MAX;

/// The kind of update to gossip about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) enum Update {
    /// The member's state and incarnation.
    Verdict,
    /// The member's state and incarnation, plus its record if the member is Alive.
    Record,
}

/// The result of trying to add an update to a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership::swim) enum PackResult {
    /// The update is in the datagram.
    Packed,
    /// The update did not fit, and keeps its queue position.
    TooLong,
    /// This receiver does not need the update, which keeps its queue position.
    NotNeeded,
    /// The member has no update to send.
    Gone,
}

/// The update queue. A member has at most one valid item, whose serial number is in its head. Its earlier
/// items are stale and are skipped.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Queue {
    /// One stack of items for each transmission count.
    levels: Vec<Level>,
    /// The number of valid items.
    len: usize,
    serial: u32,
    /// The number of matching root hashes received since the last update was queued.
    root_hash_matches: u8,
    /// The received bytes of queued records.
    #[serde(skip)]
    record_cache: RecordCache,
    /// Buffers that are reused while a datagram is packed.
    #[serde(skip)]
    buffers: Buffers,
}

type Level = Vec<QueueItem>;

/// Scratch lists for the items that move while a datagram is packed.
#[derive(Clone, Debug, Default)]
struct Buffers {
    /// The items that were sent from the previous level (transmission count), and now move up to the current
    /// one.
    promoted: Level,
    /// The items of the current level (transmission count) that were added to the datagram.
    packed: Level,
    /// The items that were not added to the datagram, and so keep their transmission count.
    skipped: Level,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct QueueItem {
    row: u32,
    serial: u32,
    /// The key of the encoded record in [`RecordCache`].
    #[serde(skip)]
    cache_key: CacheKey,
}

/// The serial number of a stale item.
const STALE: u32 = 0;

/// The value of `Head::sent` if no record needs to be sent. Records have their own transmission count, which
/// queuing a verdict does not reset.
const NO_RECORD: u8 = u8::MAX;

/// A queue longer than this is a backlog (rule G6).
const BACKLOG_THRESHOLD: usize = 64;
/// After this many root hashes from other members match the local one, a long queue drops its records,
/// because those members already have them.
const ROOT_HASH_MATCHES_REQUIRED: u8 = 4;

impl Queue {
    pub(super) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Queues the record in `row`, and caches its received bytes.
    pub(super) fn push_record(&mut self, row: u32, record: &[u8], rows: &mut Rows) {
        let cache_key = self.record_cache.insert(rows.head(row).leaf, record);
        self.add(row, Update::Record, cache_key, rows);
    }

    /// Queues an update for `row`. An already queued record stays queued.
    pub(super) fn push(&mut self, row: u32, update: Update, rows: &mut Rows) {
        self.add(row, update, 0, rows);
    }

    #[inline]
    fn add(&mut self, row: u32, update: Update, cache_key: CacheKey, rows: &mut Rows) {
        self.serial = self.serial.wrapping_add(1).max(1);
        self.root_hash_matches = 0;

        let head = rows.head_mut(row);
        if head.queued == 0 {
            self.len += 1;
            head.sent = NO_RECORD;
        }
        if update == Update::Record {
            head.sent = 0;
        }
        head.queued = self.serial;

        if self.levels.is_empty() {
            self.levels.push(Vec::new());
        }
        self.levels[0].push(QueueItem { row, serial: self.serial, cache_key });
    }

    /// Drops the update of a member.
    pub(super) fn cancel(&mut self, head: &mut Head) {
        self.len -= usize::from(head.queued != 0);
        head.queued = 0;
        self.clear_if_empty();
    }

    /// Drops the verdict about a member. A record that is queued stays.
    pub(super) fn cancel_verdict(&mut self, head: &mut Head) {
        if head.sent == NO_RECORD {
            self.cancel(head);
        }
    }

    /// Records a matching root hash, which shows that its sender already has all queued records.
    #[inline]
    pub(super) fn note_root_hash_match(&mut self, local_id: NodeId, rows: &mut Rows) {
        if self.len > BACKLOG_THRESHOLD {
            self.root_hash_matches = self.root_hash_matches.saturating_add(1);
            if self.root_hash_matches == ROOT_HASH_MATCHES_REQUIRED {
                self.drop_backlog(local_id, rows);
            }
        }
    }

    /// Drops the updates that the root hash covers. Suspicions and refutations stay queued, because they do
    /// not affect the hash.
    #[cold]
    fn drop_backlog(&mut self, local_id: NodeId, rows: &mut Rows) {
        for level in &mut self.levels {
            level.retain(|queued| {
                let head = rows.head_mut(queued.row);
                let is_covered_by_root =
                    head.state == MemberState::Alive && head.incarnation().refutations() == 0;
                if head.queued == queued.serial
                    && head.sent != NO_RECORD
                    && is_covered_by_root
                    && head.id != local_id
                {
                    head.queued = 0;
                    self.len -= 1;
                }
                head.queued == queued.serial
            });
        }

        self.clear_if_empty();
    }

    /// Returns the rows in the order in which they will be offered, including stale items.
    pub(super) fn next(&self) -> impl Iterator<Item = u32> {
        self.levels.iter().flat_map(|level| level.iter().rev()).map(|queued| queued.row)
    }

    /// Clears the stale items and the record cache once no valid item remains.
    fn clear_if_empty(&mut self) {
        if self.len == 0 {
            for level in &mut self.levels {
                level.clear();
            }
            self.record_cache.clear();
        }
    }

    /// Offers each update to `pack` once, with its cached record if there is one.
    ///
    /// Updates with fewer transmissions come first, and among those the newest. The offers stop after three
    /// updates did not fit. An update leaves the queue after `limit` transmissions.
    pub(super) fn pack(
        &mut self,
        limit: u32,
        rows: &mut Rows,
        mut pack: impl FnMut(Entry<'_>, Update, Option<&[u8]>) -> PackResult,
    ) {
        let limit = u8::try_from(limit).unwrap_or(u8::MAX).min(RETRANSMIT_MAX);
        let mut misses_left = 3;
        let Buffers { mut promoted, mut packed, mut skipped } = core::mem::take(&mut self.buffers);

        for (transmissions, level) in (1..).zip(&mut self.levels) {
            if promoted.is_empty() && (level.is_empty() || misses_left == 0) {
                continue;
            }

            let mut unvisited = level.len();
            let mut has_gaps = false;
            for queued in level.iter_mut().rev() {
                if misses_left == 0 {
                    break;
                }
                unvisited -= 1;
                let head = rows.head(queued.row);
                if head.queued != queued.serial {
                    queued.serial = STALE;
                    has_gaps = true;
                    continue;
                }

                let update = if head.sent < limit { Update::Record } else { Update::Verdict };
                let result =
                    pack(Entry { head, rows }, update, self.record_cache.get(queued.cache_key, head.leaf));
                match result {
                    PackResult::Packed if transmissions < limit => {
                        if update == Update::Record {
                            rows.head_mut(queued.row).sent += 1;
                        }
                        continue;
                    }
                    PackResult::Packed | PackResult::Gone => {
                        rows.head_mut(queued.row).queued = 0;
                        self.len -= 1;
                    }
                    PackResult::NotNeeded | PackResult::TooLong => {
                        misses_left -= u8::from(result == PackResult::TooLong);
                        skipped.push(*queued);
                    }
                }
                queued.serial = STALE;
                has_gaps = true;
            }

            // Of the visited items, keep only the packed ones.
            if has_gaps {
                let mut kept = unvisited;
                for at in unvisited..level.len() {
                    if level[at].serial != STALE {
                        level[kept] = level[at];
                        kept += 1;
                    }
                }
                level.truncate(kept);
            }

            // Each sent item moves up one level, because its transmission count has increased. The order of
            // the items is preserved.
            if unvisited == 0 && skipped.is_empty() {
                core::mem::swap(level, &mut promoted);
            } else {
                packed.extend_from_slice(&level[unvisited..]);
                level.truncate(unvisited);
                level.extend(skipped.drain(..).rev());
                level.append(&mut promoted);
                core::mem::swap(&mut promoted, &mut packed);
            }
        }

        if !promoted.is_empty() {
            self.levels.push(core::mem::take(&mut promoted));
        }
        self.clear_if_empty();
        self.buffers = Buffers { promoted, packed, skipped };
    }
}
