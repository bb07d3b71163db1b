//! The queue of updates that are piggybacked on datagrams (SWIM §3.2, infection-style dissemination).
//!
//! Only the places of members are queued. The update itself is read from the table when a datagram is packed, so a newer
//! update of a member replaces the older one by itself. Updates with the fewest transmissions go first.
//!
//! The update of a member whose record has changed is the record. All other updates are verdicts, also that of a member
//! that has refuted a suspicion: 36 bytes instead of a record of up to 700.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::entry::Entry;
use super::head::Head;
use super::record_cache::{Number, RecordCache};
use super::rows::Rows;
use crate::base::id::{MemberState, NodeId};
use crate::base::limits::RETRANSMIT_MAX;

/// What others are to learn of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::membership) enum Update {
    /// Its state and incarnation.
    Verdict,
    /// Its record, too, while it is alive.
    Record,
}

/// The result of trying to add an update to a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum PackResult {
    /// The update is in the datagram.
    Packed,
    /// The update did not fit; it keeps its turn.
    TooLong,
    /// The update is of no use to this receiver; it keeps its turn.
    Useless,
    /// The member has no update to send.
    Gone,
}

/// The queue. A member has at most one valid place in it, which its entry names; its earlier places are stale and skipped.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Queue {
    /// The members by the number of their transmissions. New ones are added at the back, and taken from there.
    levels: Vec<Level>,
    /// The number of valid places.
    len: usize,
    serial: u32,
    /// How often a member has shown the same table since the last update was queued.
    agreed: u8,
    /// The records that are queued as they came.
    #[serde(skip)]
    came: RecordCache,
    /// Buffers that are reused while a datagram is packed.
    #[serde(skip)]
    buffers: Buffers,
}

type Level = Vec<Queued>;

/// What leaves a level while a datagram is packed, each in the order of a level.
#[derive(Clone, Debug, Default)]
struct Buffers {
    /// What was packed on the level before.
    below: Level,
    /// What was packed on this one, and what was offered there in vain.
    packed: Level,
    stays: Level,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Queued {
    row: u32,
    serial: u32,
    /// The number of the message in [`RecordCache`].
    #[serde(skip)]
    came: Number,
}

/// The number of a place that is not valid.
const STALE: u32 = 0;

/// The transmission count of a record that need not be sent. Queuing a verdict while the record is queued
/// resets the verdict's count, but not the record's.
const NO_RECORD: u8 = u8::MAX;

/// More updates than these are a backlog, which is given up when members have shown the same table so often (rule G6).
const BACKLOG: usize = 64;
const AGREED: u8 = 4;

impl Queue {
    pub(super) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Queues the record of the member at `place`, which has just come as these bytes.
    pub(super) fn push_record(&mut self, row: u32, record: &[u8], rows: &mut Rows) {
        let came = self.came.keep(rows.head(row).leaf, record);
        self.add(row, Update::Record, came, rows);
    }

    /// Queues an update of the member at `place`. A record that is queued stays so.
    pub(super) fn push(&mut self, row: u32, update: Update, rows: &mut Rows) {
        self.add(row, update, 0, rows);
    }

    #[inline]
    fn add(&mut self, row: u32, update: Update, came: Number, rows: &mut Rows) {
        (self.serial, self.agreed) = (self.serial.wrapping_add(1).max(1), 0);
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
        self.levels[0].push(Queued { row, serial: self.serial, came });
    }

    /// Drops the update of a member.
    pub(super) fn cancel(&mut self, head: &mut Head) {
        self.len -= usize::from(head.queued != 0);
        head.queued = 0;
        self.tidy();
    }

    /// Drops the verdict about a member. A record that is queued stays.
    pub(super) fn cancel_verdict(&mut self, head: &mut Head) {
        if head.sent == NO_RECORD {
            self.cancel(head);
        }
    }

    /// Notes that a member has the same table, so that no queued record is news to it.
    #[inline]
    pub(super) fn note_agreement(&mut self, own: NodeId, rows: &mut Rows) {
        if self.len > BACKLOG {
            self.agreed = self.agreed.saturating_add(1);
            if self.agreed == AGREED {
                self.give_up_records(own, rows);
            }
        }
    }

    /// Drops the updates of which the root tells all: it says nothing of suspicions and refutations.
    #[cold]
    fn give_up_records(&mut self, own: NodeId, rows: &mut Rows) {
        for level in &mut self.levels {
            level.retain(|queued| {
                let head = rows.head_mut(queued.row);
                let is_plain = head.state == MemberState::Alive && head.incarnation().refutations() == 0;
                if head.queued == queued.serial && head.sent != NO_RECORD && is_plain && head.id != own {
                    head.queued = 0;
                    self.len -= 1;
                }
                head.queued == queued.serial
            });
        }
        self.tidy();
    }

    /// The places in the order in which they will be offered, the stale ones among them.
    pub(super) fn next(&self) -> impl Iterator<Item = u32> {
        self.levels.iter().flat_map(|level| level.iter().rev()).map(|queued| queued.row)
    }

    /// Removes the stale places once no other is left.
    fn tidy(&mut self) {
        if self.len == 0 {
            self.levels.iter_mut().for_each(Vec::clear);
            self.came.clear();
        }
    }

    /// Offers each update once to `pack`, with the message that its record has come in, if that is kept: those with the fewest
    /// transmissions first, and of those the newest. The offers end when three updates did not fit. An update that has been packed `limit` times leaves the queue.
    pub(super) fn pack(
        &mut self,
        limit: u32,
        rows: &mut Rows,
        mut pack: impl FnMut(Entry<'_>, Update, Option<&[u8]>) -> PackResult,
    ) {
        let limit = u8::try_from(limit).unwrap_or(u8::MAX).min(RETRANSMIT_MAX);
        let mut refusals = 3;
        let Buffers { mut below, mut packed, mut stays } = core::mem::take(&mut self.buffers);
        for (transmissions, level) in (1..).zip(&mut self.levels) {
            if below.is_empty() && (level.is_empty() || refusals == 0) {
                continue;
            }
            let (mut left, mut has_gaps) = (level.len(), false);
            for queued in level.iter_mut().rev() {
                if refusals == 0 {
                    break;
                }
                left -= 1;
                let head = rows.head(queued.row);
                if head.queued != queued.serial {
                    (queued.serial, has_gaps) = (STALE, true);
                    continue;
                }
                let update = if head.sent < limit { Update::Record } else { Update::Verdict };
                let fate = pack(Entry { head, rows }, update, self.came.get(queued.came, head.leaf));
                match fate {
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
                    PackResult::Useless | PackResult::TooLong => {
                        refusals -= u8::from(fate == PackResult::TooLong);
                        stays.push(*queued);
                    }
                }
                (queued.serial, has_gaps) = (STALE, true);
            }
            // What was packed moves to the next level, in its order, and what was packed on the level before
            // comes here.
            if has_gaps {
                let mut kept = left;
                for at in left..level.len() {
                    if level[at].serial != STALE {
                        level[kept] = level[at];
                        kept += 1;
                    }
                }
                level.truncate(kept);
            }
            if left == 0 && stays.is_empty() {
                core::mem::swap(level, &mut below);
            } else {
                packed.extend_from_slice(&level[left..]);
                level.truncate(left);
                level.extend(stays.drain(..).rev());
                level.append(&mut below);
                core::mem::swap(&mut below, &mut packed);
            }
        }
        if !below.is_empty() {
            self.levels.push(core::mem::take(&mut below));
        }
        self.tidy();
        self.buffers = Buffers { below, packed, stays };
    }
}
