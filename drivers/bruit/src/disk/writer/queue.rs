//! The queue of one writer thread. Each file has at most one pending write, into which a newer write is merged.
//!
//! The slots that other members wait for have priority: a voter cannot vote until its ballot is on disk.
//! Every other slot is delayed by a bounded number of writes.

use std::fmt::Debug;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use bruit_core::sorted::SortedMap;
use bruit_core::{ArchiveTag, Backoff, Slot, SlotWrite};

/// The initial delay before a failed write is retried.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum retry delay. Only the member map and the KV store back off, because they are large and nothing
/// waits for them.
pub(super) const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);
/// The state files that are written first, in this order, because other members may be waiting for the
/// writes. These files are small and rarely written.
const URGENT_SLOTS: [Slot; 7] = [
    Slot::Ballot,
    Slot::Generations,
    Slot::RegisterUse,
    Slot::Founders,
    Slot::Roster,
    Slot::Lease,
    Slot::Epoch,
];
/// The number of writes that may overtake a non-urgent write or a retry.
pub(crate) const OVERTAKES_MAX: u64 = 8;

/// The interval between checks for deleted files.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Identifies a state file, or a file of the application.
pub(crate) trait FileId: Clone + Debug + Ord + Send + 'static {
    type Write: Debug + Send;

    /// Returns the file of a write, and the number of its bytes.
    fn of(write: &Self::Write) -> (Self, usize);

    /// Adds the next write of a file to one that has not succeeded yet.
    fn merge(write: &mut Self::Write, next: Self::Write);

    /// Returns the number of later writes that may overtake a write of this file.
    fn overtakes_max(&self) -> u64;

    /// Orders the writes that share a position in the queue. `arrival` counts the writes that were queued.
    fn rank(&self, arrival: u64) -> u64;

    /// Returns the delays after failed writes.
    fn backoff(&self) -> Backoff;
}

impl FileId for Slot {
    type Write = SlotWrite;

    fn of(write: &SlotWrite) -> (Self, usize) {
        (write.slot, write.bytes.len())
    }

    fn merge(write: &mut SlotWrite, next: SlotWrite) {
        write.merge(next);
    }

    fn overtakes_max(&self) -> u64 {
        if URGENT_SLOTS.contains(self) { 0 } else { OVERTAKES_MAX }
    }

    fn rank(&self, _: u64) -> u64 {
        URGENT_SLOTS.iter().position(|urgent| urgent == self).unwrap_or(URGENT_SLOTS.len()) as u64
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(
            RETRY_DELAY,
            if matches!(self, Self::Map | Self::Kv) { RETRY_DELAY_MAX } else { RETRY_DELAY },
        )
    }
}

/// A queued write of one file.
#[derive(Debug)]
struct PendingWrite<F: FileId> {
    write: F::Write,
    /// The position in the queue, and the rank. The lowest is written first.
    position: (u64, u64),
}

/// The retry state of a file whose last write failed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailedWrite {
    at: Instant,
    delay: Duration,
    /// The size of the failed write.
    len: usize,
}

/// The backups of the register files. A write that was queued before the request still belongs to the old
/// table, so a backup becomes due only when the next write is queued.
#[derive(Debug, Default)]
pub(super) struct Backup {
    pub(super) is_requested: bool,
    pub(super) is_due: bool,
}

#[derive(Debug)]
pub(crate) struct PendingWrites<F: FileId = Slot> {
    files: SortedMap<F, PendingWrite<F>>,
    pub(crate) failed: SortedMap<F, FailedWrite>,
    /// The number of writes queued so far.
    arrivals: u64,
    /// The number of writes dequeued so far.
    dequeued: u64,
    /// The file that the thread is writing.
    in_progress: Option<F>,
    /// The archives that must exist before the next write of one of their slots.
    pub(super) to_archive: Vec<ArchiveTag>,
    pub(super) backup: Backup,
    needs_file_check: bool,
    pub(super) closed: bool,
    /// Whether the thread has released the directory.
    has_ended: bool,
}

impl<F: FileId> Default for PendingWrites<F> {
    fn default() -> Self {
        Self {
            files: SortedMap::new(),
            failed: SortedMap::new(),
            arrivals: 0,
            dequeued: 0,
            in_progress: None,
            to_archive: Vec::new(),
            backup: Backup::default(),
            needs_file_check: false,
            closed: false,
            has_ended: false,
        }
    }
}

impl<F: FileId> PendingWrites<F> {
    /// Queues a write. If it joins a queued write of the same file, it keeps that write's position, so
    /// that a file that changes constantly is not starved.
    pub(super) fn add(&mut self, write: F::Write) {
        self.backup.is_due |= std::mem::take(&mut self.backup.is_requested);
        self.arrivals += 1;

        let (file, _) = F::of(&write);
        if let Some(older) = self.files.get_mut(&file) {
            return F::merge(&mut older.write, write);
        }
        let position = (self.dequeued + file.overtakes_max(), file.rank(self.arrivals));
        self.files.insert(file, PendingWrite { write, position });
    }

    /// Returns the time at which a write may be attempted, if its file is backing off.
    fn retry_at(&self, file: &F, pending: &PendingWrite<F>) -> Option<Instant> {
        let failed = self.failed.get(file)?;
        // A smaller write may fit on the disk, so it waits only for the initial delay.
        let (_, len) = F::of(&pending.write);
        Some(failed.at + if len < failed.len { file.backoff().first } else { failed.delay })
    }

    /// Dequeues the next write that is not backing off.
    pub(super) fn take(&mut self, now: Instant) -> Option<F::Write> {
        let ready = self.files.iter().filter(|(file, write)| {
            // Closing the queue cancels the backoff.
            self.closed || self.retry_at(file, write).is_none_or(|end| end <= now)
        });
        let file = ready.min_by_key(|(_, write)| write.position)?.0.clone();

        self.dequeued += 1;
        self.in_progress = Some(file.clone());
        self.files.remove(&file).map(|pending| pending.write)
    }

    /// Queues a failed write for a retry, behind the other writes. A newer queued write of the same file joins it.
    ///
    /// There is no retry once the queue is closed, so that a full disk cannot prevent the process from exiting.
    pub(crate) fn requeue(&mut self, mut write: F::Write, now: Instant) {
        let (file, len) = F::of(&write);
        if let Some(newer) = self.files.remove(&file) {
            F::merge(&mut write, newer.write);
        } else if self.closed {
            return;
        }

        let delay =
            file.backoff().after(self.failed.get(&file).map_or(Duration::ZERO, |before| before.delay));
        self.failed.insert(file.clone(), FailedWrite { at: now, delay, len });

        self.arrivals += 1;
        let position = (self.dequeued + OVERTAKES_MAX, file.rank(self.arrivals));
        self.files.insert(file, PendingWrite { write, position });
    }

    /// Returns the time of the earliest retry.
    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.files.iter().filter_map(|(file, write)| self.retry_at(file, write)).min()
    }
}

/// The next job of the writer thread.
pub(crate) enum Job<F: FileId> {
    Write(F::Write),
    /// Checks for deleted files.
    CheckFiles,
    Exit,
}

#[derive(Debug)]
pub(crate) struct Queue<F: FileId = Slot> {
    pending: Mutex<PendingWrites<F>>,
    changed: Condvar,
}

impl<F: FileId> Default for Queue<F> {
    fn default() -> Self {
        Self { pending: Mutex::default(), changed: Condvar::new() }
    }
}

/// Signals the exit of a writer thread when dropped, even after a panic.
struct ExitGuard<F: FileId>(Arc<Queue<F>>);

impl<F: FileId> Drop for ExitGuard<F> {
    fn drop(&mut self) {
        self.0.lock().has_ended = true;
        self.0.changed.notify_all();
    }
}

impl<F: FileId> Queue<F> {
    /// Starts the queue's thread. Whatever `run` owns is dropped before the thread counts as ended.
    pub(crate) fn spawn(
        self: &Arc<Self>,
        name: &str,
        run: impl FnOnce(&Self) + Send + 'static,
    ) -> io::Result<ThreadId> {
        let guard = ExitGuard(Arc::clone(self));
        let thread = thread::Builder::new().name(name.to_owned()).spawn(move || {
            run(&guard.0);
            drop(guard);
        })?;
        Ok(thread.thread().id())
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, PendingWrites<F>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add(&self, write: F::Write) {
        self.lock().add(write);
        self.changed.notify_one();
    }

    /// Tells the thread to exit after one more attempt of each queued write.
    pub(crate) fn close(&self) {
        self.lock().closed = true;
        self.changed.notify_one();
    }

    /// Blocks for this time, or until the queue is closed.
    pub(crate) fn pause(&self, time: Duration) {
        drop(self.changed.wait_timeout_while(self.lock(), time, |pending| !pending.closed));
    }

    /// Waits for the next job. Returns [`Job::Exit`] once the queue is closed and empty.
    pub(crate) fn next(&self) -> Job<F> {
        let check_at = Instant::now() + FILE_CHECK_INTERVAL;
        let mut pending = self.lock();
        pending.in_progress = None;
        loop {
            let now = Instant::now();
            if let Some(write) = pending.take(now) {
                // Signal progress to `Store::close`, which gives up only if the writes stall.
                if pending.closed {
                    self.changed.notify_all();
                }
                return Job::Write(write);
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
    pub(crate) fn wait_for_end(&self, stall_max: Duration) -> bool {
        let mut pending = self.lock();
        while !pending.has_ended {
            let dequeued = pending.dequeued;
            let is_stalled =
                |pending: &mut PendingWrites<F>| !pending.has_ended && pending.dequeued == dequeued;
            let waited = self.changed.wait_timeout_while(pending, stall_max, is_stalled);
            pending = waited.unwrap_or_else(PoisonError::into_inner).0;
            if is_stalled(&mut pending) {
                return false;
            }
        }
        true
    }

    /// Returns the files that are queued, or that the thread may still be writing.
    pub(super) fn unfinished(&self) -> Vec<F> {
        let pending = self.lock();
        pending
            .files
            .keys()
            .chain(pending.in_progress.as_ref().filter(|_| !pending.has_ended))
            .cloned()
            .collect()
    }
}
