//! The queue of one writer thread. Each slot has at most one pending write, which a newer write replaces.
//!
//! The slots that other members wait for have priority: a voter cannot vote until its ballot is on disk.
//! Every other slot is delayed by a bounded number of writes.

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bruit_core::{Life, Slot};

/// The initial delay before a failed write is retried.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum retry delay. Only the member map and the KV store back off, because they are large and nothing
/// waits for them.
pub(super) const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);
/// The state files that are written first, in this order, because other members may be waiting for the
/// writes. These files are small and rarely written.
const URGENT_SLOTS: [Slot; 7] =
    [Slot::Ballot, Slot::Life, Slot::RegisterUse, Slot::Founders, Slot::Roster, Slot::Lease, Slot::Epoch];
/// The number of writes that may overtake a non-urgent write or a retry.
pub(super) const OVERTAKES_MAX: u64 = 8;

/// A queued write of one slot.
#[derive(Debug)]
struct PendingWrite {
    serial: u64,
    bytes: Vec<u8>,
    /// The position in the queue. The lowest position is written first.
    position: u64,
}

/// The retry state of a slot whose last write failed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backoff {
    at: Instant,
    delay: Duration,
    /// The size of the failed write.
    len: usize,
}

impl Backoff {
    /// Returns the earliest time at which a write of `len` bytes may be attempted.
    fn next_attempt_at(&self, len: usize) -> Instant {
        // A smaller write may fit on the disk, so it waits only for the initial delay.
        self.at + if len < self.len { RETRY_DELAY } else { self.delay }
    }
}

/// The backups of the register files. A write that was queued before the request still belongs to the old
/// table, so a backup becomes due only when the next write is queued.
#[derive(Debug, Default)]
pub(super) struct Backup {
    pub(super) is_requested: bool,
    pub(super) is_due: bool,
}

#[derive(Debug, Default)]
pub(super) struct PendingWrites {
    slots: BTreeMap<Slot, PendingWrite>,
    pub(super) failed: BTreeMap<Slot, Backoff>,
    /// The number of writes dequeued so far.
    dequeued: u64,
    /// The slot that the thread is writing.
    in_progress: Option<Slot>,
    /// The generations whose files must be archived before the next write.
    pub(super) to_archive: Vec<Life>,
    pub(super) backup: Backup,
    needs_file_check: bool,
    pub(super) closed: bool,
    /// Whether the thread has released the directory.
    pub(super) has_ended: bool,
}

impl PendingWrites {
    /// Queues a write. If it replaces a queued write of the same slot, it keeps that write's position, so
    /// that a slot that changes constantly is not starved.
    pub(super) fn add(&mut self, slot: Slot, serial: u64, bytes: Vec<u8>) {
        self.backup.is_due |= std::mem::take(&mut self.backup.is_requested);

        let overtakes = if URGENT_SLOTS.contains(&slot) { 0 } else { OVERTAKES_MAX };
        let position = self.slots.get(&slot).map_or(self.dequeued + overtakes, |older| older.position);
        self.slots.insert(slot, PendingWrite { serial, bytes, position });
    }

    /// Returns the time at which a write may be attempted, if its slot is backing off.
    fn retry_at(&self, slot: Slot, write: &PendingWrite) -> Option<Instant> {
        self.failed.get(&slot).map(|backoff| backoff.next_attempt_at(write.bytes.len()))
    }

    /// Dequeues the next write that is not backing off.
    pub(super) fn take(&mut self, now: Instant) -> Option<(Slot, u64, Vec<u8>)> {
        let may_be_written = |slot, write| {
            // Closing the queue cancels the backoff.
            self.closed || self.retry_at(slot, write).is_none_or(|end| end <= now)
        };
        let ready = self.slots.iter().filter(|(slot, write)| may_be_written(**slot, write));
        let urgency =
            |slot| URGENT_SLOTS.iter().position(|urgent| *urgent == slot).unwrap_or(URGENT_SLOTS.len());
        let (.., slot) = ready.map(|(slot, write)| (write.position, urgency(*slot), *slot)).min()?;

        self.dequeued += 1;
        self.in_progress = Some(slot);
        self.slots.remove(&slot).map(|write| (slot, write.serial, write.bytes))
    }

    /// Queues a failed write for a retry, behind the other writes. A newer queued write of the same file is
    /// retried in its place.
    ///
    /// Does nothing once the queue is closed, so that a full disk cannot prevent the process from exiting.
    pub(super) fn requeue(&mut self, slot: Slot, serial: u64, bytes: Vec<u8>, now: Instant) {
        if self.closed {
            return;
        }

        let delay = match self.failed.get(&slot) {
            Some(before) if matches!(slot, Slot::Map | Slot::Kv) => RETRY_DELAY_MAX.min(before.delay * 2),
            _ => RETRY_DELAY,
        };
        self.failed.insert(slot, Backoff { at: now, delay, len: bytes.len() });

        let position = self.dequeued + OVERTAKES_MAX;
        let failed = PendingWrite { serial, bytes, position };
        self.slots.entry(slot).or_insert(failed).position = position;
    }

    /// Returns the time of the earliest retry.
    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.slots.iter().filter_map(|(slot, write)| self.retry_at(*slot, write)).min()
    }
}

/// The next job of the writer thread.
pub(super) enum Job {
    Write(Slot, u64, Vec<u8>),
    /// Checks for deleted files.
    CheckFiles,
    Exit,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    pending: Mutex<PendingWrites>,
    pub(super) changed: Condvar,
}

impl Queue {
    pub(super) fn lock(&self) -> MutexGuard<'_, PendingWrites> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the next write, or until `check_at`. Returns [`Job::Exit`] once the queue is closed and
    /// empty.
    pub(super) fn next(&self, check_at: Instant) -> Job {
        let mut pending = self.lock();
        pending.in_progress = None;
        loop {
            let now = Instant::now();
            if let Some((slot, serial, bytes)) = pending.take(now) {
                // Signal progress to `Store::close`, which gives up only if the writes stall.
                if pending.closed {
                    self.changed.notify_all();
                }
                return Job::Write(slot, serial, bytes);
            }
            if pending.closed {
                return Job::Exit;
            }
            if std::mem::take(&mut pending.needs_file_check) || check_at <= now {
                return Job::CheckFiles;
            }

            let end = pending.next_retry().map_or(check_at, |retry| retry.min(check_at));
            let waited = self.changed.wait_timeout(pending, end.saturating_duration_since(now));
            pending = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    pub(super) fn request_file_check(&self) {
        self.lock().needs_file_check = true;
        self.changed.notify_all();
    }

    /// Waits until the thread has exited. Returns `false` if one write takes longer than `stall_max`.
    pub(super) fn wait_for_end(&self, stall_max: Duration) -> bool {
        let mut pending = self.lock();
        while !pending.has_ended {
            let dequeued = pending.dequeued;
            let is_stalled = |pending: &mut PendingWrites| !pending.has_ended && pending.dequeued == dequeued;
            let waited = self.changed.wait_timeout_while(pending, stall_max, is_stalled);
            pending = waited.unwrap_or_else(PoisonError::into_inner).0;
            if is_stalled(&mut pending) {
                return false;
            }
        }
        true
    }

    /// Returns the slots that are queued, or that the thread may still be writing.
    pub(super) fn unfinished(&self) -> Vec<Slot> {
        let pending = self.lock();
        pending.slots.keys().copied().chain(pending.in_progress.filter(|_| !pending.has_ended)).collect()
    }
}
