//! Writes state slots on dedicated threads, because an fsync takes milliseconds. The registers have a thread
//! of their own, so that a commit never waits for the writes of other data.
//!
//! A failed write is retried, because the node requests it only once and may be waiting for it. Other slots
//! are written in the meantime.
//!
//! The threads also rewrite deleted files. They check for them before each write, and every few seconds.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::ThreadId;
use std::time::{Duration, Instant};
use std::{io, thread};

use bruit_core::sorted::SortedSet;
use bruit_core::{ArchiveTag, Slot, SlotWrite};

use crate::base::trouble::Trouble;
use crate::disk::state::{REGISTER_SLOTS, RegisterWriter, StateDir, StateError, WrittenFiles};
use queue::{Job, PendingWrites, Queue};

pub(crate) mod queue;

/// The serial number that marks a write as the driver's own. The node is not told when such a write
/// completes.
const INTERNAL_SERIAL: u64 = 0;
/// The maximum time that a stopping driver waits for one disk write.
pub(crate) const STALL_MAX: Duration = Duration::from_secs(10);

/// The slots whose latest write has failed. This set outlives the [`Store`], so it also includes failures
/// during shutdown.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unwritten(Arc<Mutex<Failures>>);

#[derive(Debug, Default)]
struct Failures {
    slots: BTreeSet<Slot>,
    /// The threads for which the whole directory has failed: another process has locked it, or deleted files
    /// cannot be rewritten. This is reported as a failed write of [`Slot::Generations`].
    directory: SortedSet<Lane>,
}

impl Unwritten {
    fn lock(&self) -> MutexGuard<'_, Failures> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn slots(&self) -> BTreeSet<Slot> {
        let failures = self.lock();
        failures.slots.iter().copied().chain(failures.directory.first().map(|_| Slot::Generations)).collect()
    }
}

/// The group of slots that one thread writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    General,
    Registers,
}

impl Lane {
    fn of(slot: Slot) -> Self {
        if REGISTER_SLOTS.contains(&slot) { Self::Registers } else { Self::General }
    }

    fn open_files(self, dir: &StateDir) -> WrittenFiles {
        WrittenFiles::open(dir, Slot::ALL.iter().copied().filter(|slot| Self::of(*slot) == self))
    }
}

#[derive(Debug, Default)]
struct Queues([Arc<Queue>; 2]);

impl Queues {
    const fn of(&self, lane: Lane) -> &Arc<Queue> {
        &self.0[lane as usize]
    }

    fn request_file_check(&self) {
        for queue in &self.0 {
            queue.request_file_check();
        }
    }
}

type OnResult = dyn FnMut(Slot, u64, Result<(), StateError>) + Send;

/// The state of one writer thread.
struct Writer {
    lane: Lane,
    dir: Arc<StateDir>,
    written: WrittenFiles,
    /// Present only in the registers' lane.
    registers: Option<RegisterWriter>,
    /// The slots whose current failure has been reported.
    reported: BTreeSet<Slot>,
    queues: Arc<Queues>,
    unwritten: Unwritten,
    on_result: Arc<Mutex<OnResult>>,
}

impl Writer {
    fn run(mut self) {
        if self.lane == Lane::General {
            self.dir.find_kv_archives();
        }

        loop {
            let job = self.queues.of(self.lane).next();
            self.check_files();

            match job {
                Job::Write(write) => {
                    let result = self.write(&write);
                    self.finish_write(write, result);
                }
                Job::CheckFiles => {}
                Job::Exit => break,
            }
        }

        if self.dir.ensure_locked().is_ok() {
            self.written.seal(&self.dir);
        }

        // The last thread closes the directory, so that a hung disk cannot block the thread that stops the node.
        if let Some(dir) = Arc::into_inner(self.dir) {
            dir.close();
        }
    }

    fn pending(&self) -> MutexGuard<'_, PendingWrites> {
        self.queues.of(self.lane).lock()
    }

    fn report(&self, slot: Slot, serial: u64, result: Result<(), StateError>) {
        self.on_result.lock().unwrap_or_else(PoisonError::into_inner)(slot, serial, result);
    }

    /// Updates the lock file, and rewrites deleted files. If that keeps failing, only the first error is reported.
    fn check_files(&mut self) {
        // An operator ends the health warning by moving the archive away.
        if self.lane == Lane::General && self.dir.has_register_archive() {
            self.dir.find_register_archive();
        }
        if self.lane == Lane::General {
            self.dir.forget_moved_kv_archives();
        }

        let withdrawal = self.dir.withdraw_note_if_due();
        let result = self.dir.ensure_locked().and_then(|()| self.written.rewrite_missing(&self.dir));
        // Two lanes would share the temporary file.
        let result = result
            .and_then(|()| if self.lane == Lane::General { self.dir.ensure_identity() } else { Ok(()) });
        let result = result.and(withdrawal);

        let were_removed = matches!(result, Err(StateError::Removed { .. }));
        let mut failures = self.unwritten.lock();
        let is_new = were_removed || failures.directory.is_empty();
        if result.is_ok() || were_removed {
            failures.directory.remove(&self.lane);
        } else {
            failures.directory.insert(self.lane);
        }
        drop(failures);

        // The files of the other thread have probably been deleted too.
        if were_removed {
            self.queues.request_file_check();
        }
        if result.is_err() && is_new {
            self.report(Slot::Generations, INTERNAL_SERIAL, result);
        }
    }

    /// Writes a slot, unless another process has taken over the directory.
    fn write(&mut self, write: &SlotWrite) -> Result<(), StateError> {
        self.dir.ensure_locked()?;
        self.archive_before(write.slot)?;

        let needs_backup = std::mem::take(&mut self.pending().backup.is_due);
        let Some(registers) = &mut self.registers else { return self.written.write(&self.dir, write) };
        if needs_backup {
            registers.back_up_before_next_write();
        }
        registers.write(&self.dir, &mut self.written, write)
    }

    /// Creates the requested archives that contain this slot. After a failure, the slot's retry tries again.
    fn archive_before(&mut self, slot: Slot) -> Result<(), StateError> {
        let requested = self.pending().to_archive.clone();
        for tag in requested.into_iter().filter(|tag| tag.slots().contains(&slot)) {
            self.written.stop_appending(tag.slots());
            self.dir.archive_slots(tag)?;
            self.dir.find_kv_archives();
            self.pending().to_archive.retain(|other| *other != tag);
        }
        Ok(())
    }

    /// Reports the result of a write, and queues its retry if it has failed.
    fn finish_write(&mut self, write: SlotWrite, result: Result<(), StateError>) {
        let SlotWrite { slot, serial, .. } = write;
        let Err(error) = result else {
            self.reported.remove(&slot);
            self.unwritten.lock().slots.remove(&slot);
            self.pending().failed.remove(&slot);
            if serial != INTERNAL_SERIAL {
                self.report(slot, serial, Ok(()));
            }
            return;
        };

        self.unwritten.lock().slots.insert(slot);
        let is_transient = matches!(error, StateError::Io { .. } | StateError::Locked(_));
        // `check_files` has already reported a locked directory.
        if !matches!(error, StateError::Locked(_)) && self.reported.insert(slot) {
            self.report(slot, serial, Err(error));
        }
        if is_transient {
            self.pending().requeue(write, Instant::now());
        }
    }
}

/// The sending end of the queues. Dropping it waits until the queued slots are written and the directory is
/// released.
#[derive(Debug, Default)]
pub(crate) struct Store {
    queues: Arc<Queues>,
    threads: Vec<(Lane, ThreadId)>,
    pub(crate) unwritten: Unwritten,
    /// Keeps the directory locked while the node runs, even if the threads have panicked.
    pub(crate) dir: Option<Arc<StateDir>>,
}

impl Store {
    /// Starts the threads. They call `on_result` after each successful write of a slot, and after the first
    /// of several failed writes in a row.
    pub(crate) fn start(
        mut dir: StateDir,
        on_result: impl FnMut(Slot, u64, Result<(), StateError>) + Send + 'static,
    ) -> io::Result<Self> {
        let mut store = Self::default();
        for (slot, bytes) in dir.take_unwritten() {
            store.unwritten.lock().slots.insert(slot);
            let write = SlotWrite::replacing(slot, INTERNAL_SERIAL, bytes);
            store.queues.of(Lane::of(slot)).lock().requeue(write, Instant::now());
        }

        let lanes = [
            (Lane::General, "bruit-store", Lane::General.open_files(&dir), None),
            (
                Lane::Registers,
                "bruit-registers",
                Lane::Registers.open_files(&dir),
                Some(RegisterWriter::new(&mut dir)),
            ),
        ];
        let dir = Arc::new(dir);
        store.dir = Some(Arc::clone(&dir));
        let on_result: Arc<Mutex<OnResult>> = Arc::new(Mutex::new(on_result));

        for (lane, name, written, registers) in lanes {
            let writer = Writer {
                lane,
                dir: Arc::clone(&dir),
                written,
                registers,
                reported: store.unwritten.slots(),
                queues: Arc::clone(&store.queues),
                unwritten: store.unwritten.clone(),
                on_result: Arc::clone(&on_result),
            };

            let thread = store.queues.of(lane).spawn(name, move |_| writer.run())?;
            store.threads.push((lane, thread));
        }
        Ok(store)
    }

    /// Archives the slots of `tag`. Later writes of these slots wait until that has succeeded.
    pub(crate) fn archive(&self, tag: ArchiveTag) {
        if tag == ArchiveTag::ReplacedRegisters {
            // The backup includes the write that is already queued.
            self.queues.of(Lane::Registers).lock().backup.is_requested = true;
        } else {
            self.queues.of(Lane::General).lock().to_archive.push(tag);
        }
    }

    /// Starts to withdraw the note in the lock file, and returns whether that has completed. Each check of the
    /// files retries it.
    pub(crate) fn withdraw_note(&self) -> bool {
        let Some(dir) = &self.dir else { return false };
        if dir.request_withdrawal() {
            self.queues.request_file_check();
        }
        dir.is_note_withdrawn()
    }

    pub(crate) fn write(&self, write: SlotWrite) {
        if let Some(dir) = self.dir.as_ref().filter(|_| write.slot == Slot::Locks) {
            dir.on_votes_saved();
        }

        self.queues.of(Lane::of(write.slot)).add(write);
    }

    /// Waits until the queued writes have completed. Gives up and returns `false` if one write takes longer
    /// than `stall_max`. The directory then stays locked, because the stalled write could otherwise overwrite
    /// the files of a restarted member.
    pub(crate) fn close(&mut self, stall_max: Duration) -> bool {
        // Leave the directory to the threads, before they can exit.
        self.dir = None;
        for queue in &self.queues.0 {
            queue.close();
        }

        // A writer thread must not wait for itself. It runs this code if its callback drops the last handle.
        let threads = std::mem::take(&mut self.threads);
        if threads.iter().any(|(_, id)| *id == thread::current().id())
            || threads.iter().all(|(lane, _)| self.queues.of(*lane).wait_for_end(stall_max))
        {
            return true;
        }

        let unfinished: Vec<Slot> = self.queues.0.iter().flat_map(|queue| queue.unfinished()).collect();
        self.unwritten.lock().slots.extend(unfinished);
        false
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if !self.close(STALL_MAX) {
            tracing::warn!(target: "bruit::driver", "{}", Trouble::DiskHung { waited: STALL_MAX });
        }
    }
}

#[cfg(test)]
mod tests;
