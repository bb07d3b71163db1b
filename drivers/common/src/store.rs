//! Writes state slots on a dedicated thread, because an fsync takes milliseconds. Each slot has at most one
//! pending write, which a newer write replaces.
//!
//! The slots that other members wait for have priority: a voter cannot vote until its ballot is on disk.
//! The registers come next, so a commit waits for at most one write of other data. Every other slot is delayed
//! by a bounded number of writes.
//!
//! A failed write is retried, because the node requests it only once and may be waiting for it. Other slots
//! are written in the meantime.
//!
//! The thread also rewrites deleted files. It checks for them before each write, and every few seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{io, thread};

use bruit_core::{Life, Slot};

use crate::state::{REGISTER_SLOTS, RegisterWal, StateDir, StateError, WrittenFiles};
use crate::trouble::Trouble;

/// The initial delay before a failed write is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The maximum retry delay. Only the member map and the KV store back off, because they are large and nothing
/// waits for them.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);
/// The state files that are written first, in this order, because other members may be waiting for the
/// writes. These files are small and rarely written.
const URGENT_SLOTS: [Slot; 4] = [Slot::Ballot, Slot::Life, Slot::Roster, Slot::Epoch];
/// The number of writes that may overtake a non-urgent write or a retry.
const OVERTAKES_MAX: u64 = 8;
/// The interval between checks for deleted files.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The serial number that marks a write as the driver's own. The node is not told when such a write
/// completes.
const INTERNAL_SERIAL: u64 = 0;
/// The maximum time that a stopping driver waits for one disk write.
pub(crate) const STALL_MAX: Duration = Duration::from_secs(10);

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
struct Backoff {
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

#[derive(Debug, Default)]
struct PendingWrites {
    slots: BTreeMap<Slot, PendingWrite>,
    failed: BTreeMap<Slot, Backoff>,
    /// The number of writes dequeued so far.
    dequeued: u64,
    last_dequeued: Option<Slot>,
    /// The generations whose files must be archived before the next write.
    to_archive: Vec<Life>,
    /// Whether the register files must be backed up before either of them is written again.
    needs_register_backup: bool,
    closed: bool,
    /// Whether the thread has released the directory.
    has_ended: bool,
}

impl PendingWrites {
    /// Queues a write. If it replaces a queued write of the same slot, it keeps that write's position, so
    /// that a slot that changes constantly is not starved.
    fn add(&mut self, slot: Slot, serial: u64, bytes: Vec<u8>) {
        let is_awaited = URGENT_SLOTS.contains(&slot) || REGISTER_SLOTS.contains(&slot);
        let overtakes = if is_awaited { 0 } else { OVERTAKES_MAX };
        let position = self.slots.get(&slot).map_or(self.dequeued + overtakes, |older| older.position);
        self.slots.insert(slot, PendingWrite { serial, bytes, position });
    }

    /// Returns the time at which a write may be attempted, if its slot is backing off.
    fn retry_at(&self, slot: Slot, write: &PendingWrite) -> Option<Instant> {
        self.failed.get(&slot).map(|backoff| backoff.next_attempt_at(write.bytes.len()))
    }

    /// Dequeues the next write that is not backing off.
    fn take(&mut self, now: Instant) -> Option<(Slot, u64, Vec<u8>)> {
        let may_be_written = |slot, write| {
            // Closing the queue cancels the backoff.
            self.closed || self.retry_at(slot, write).is_none_or(|end| end <= now)
        };
        let ready = self.slots.iter().filter(|(slot, write)| may_be_written(**slot, write));
        let urgency =
            |slot| URGENT_SLOTS.iter().position(|urgent| *urgent == slot).unwrap_or(URGENT_SLOTS.len());
        let mut ready: Vec<_> = ready.map(|(slot, write)| (write.position, urgency(*slot), *slot)).collect();
        ready.sort_unstable();
        let slot = self.choose(&ready.into_iter().map(|(.., slot)| slot).collect::<Vec<_>>())?;

        self.dequeued += 1;
        self.last_dequeued = Some(slot);
        self.slots.remove(&slot).map(|write| (slot, write.serial, write.bytes))
    }

    /// Chooses the next of the `ready` slots, which are in queue order.
    ///
    /// While a register commit waits, other data gets a turn only directly after the previous commit. Several
    /// overdue snapshots would otherwise be written in a row.
    fn choose(&self, ready: &[Slot]) -> Option<Slot> {
        let first_of = |slots: &[Slot]| ready.iter().copied().find(|slot| slots.contains(slot));
        let first = ready.first().copied();
        let Some(commit) = first_of(&REGISTER_SLOTS) else { return first };

        match self.last_dequeued {
            Some(Slot::RegistersLog) => first,
            Some(last) if URGENT_SLOTS.contains(&last) => {
                first_of(&[&URGENT_SLOTS[..], &REGISTER_SLOTS].concat())
            }
            Some(_) | None => first_of(&URGENT_SLOTS).or(Some(commit)),
        }
    }

    /// Queues a failed write for a retry, behind the other writes. A newer queued write of the same file is
    /// retried in its place.
    ///
    /// Does nothing once the queue is closed, so that a full disk cannot prevent the process from exiting.
    fn requeue(&mut self, slot: Slot, serial: u64, bytes: Vec<u8>, now: Instant) {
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
    fn next_retry(&self) -> Option<Instant> {
        self.slots.iter().filter_map(|(slot, write)| self.retry_at(*slot, write)).min()
    }
}

/// The slots whose latest write has failed. This set outlives the [`Store`], so it also includes failures
/// during shutdown.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unwritten(Arc<Mutex<Failures>>);

#[derive(Debug, Default)]
struct Failures {
    slots: BTreeSet<Slot>,
    /// Whether the whole directory has failed: another process has locked it, or deleted files cannot be
    /// rewritten. This is reported as a failed write of [`Slot::Life`].
    directory: bool,
}

impl Unwritten {
    fn lock(&self) -> MutexGuard<'_, Failures> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn slots(&self) -> BTreeSet<Slot> {
        let failures = self.lock();
        failures.slots.iter().copied().chain(failures.directory.then_some(Slot::Life)).collect()
    }
}

/// The next job of the writer thread.
enum Job {
    Write(Slot, u64, Vec<u8>),
    /// Checks for deleted files.
    CheckFiles,
    Exit,
}

#[derive(Debug, Default)]
struct Queue {
    pending: Mutex<PendingWrites>,
    changed: Condvar,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, PendingWrites> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the next write, or until `check_at`. Returns [`Job::Exit`] once the queue is closed and
    /// empty.
    fn next(&self, check_at: Instant) -> Job {
        let mut pending = self.lock();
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
            if check_at <= now {
                return Job::CheckFiles;
            }

            let end = pending.next_retry().map_or(check_at, |retry| retry.min(check_at));
            let waited = self.changed.wait_timeout(pending, end.saturating_duration_since(now));
            pending = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

/// The state directory, and open handles to its latest files.
struct Files {
    dir: StateDir,
    written: WrittenFiles,
    register_wal: RegisterWal,
    /// Whether a requested backup of the register files has not succeeded yet.
    needs_register_backup: bool,
    /// Whether the current failure to rewrite deleted files has already been reported.
    is_reported: bool,
}

impl Files {
    fn new(dir: StateDir) -> Self {
        Self {
            written: WrittenFiles::all(&dir),
            dir,
            register_wal: RegisterWal::default(),
            needs_register_backup: false,
            is_reported: false,
        }
    }

    /// Leaves only self-contained state files behind, unless another process has taken over the directory.
    fn close(mut self) {
        if self.dir.ensure_locked().is_ok() {
            self.register_wal.close(&self.dir);
        }
    }

    /// Writes a slot, unless another process has taken over the directory.
    fn write(&mut self, slot: Slot, bytes: &[u8]) -> Result<(), StateError> {
        self.dir.ensure_locked()?;
        if self.needs_register_backup && REGISTER_SLOTS.contains(&slot) {
            self.register_wal.close(&self.dir);
            self.dir.back_up_registers()?;
            self.needs_register_backup = false;
        }

        if slot != Slot::RegistersLog {
            self.dir.write(slot, bytes)?;
        } else if self.register_wal.try_append(&self.dir, bytes) {
            return Ok(());
        } else {
            self.register_wal.restart(&self.dir, bytes)?;
        }
        self.written.reopen(&self.dir, slot);
        Ok(())
    }

    /// Rewrites deleted files. If the rewrite keeps failing, only the first call returns the error.
    fn repair(&mut self) -> Result<(), StateError> {
        match self.dir.ensure_locked().and_then(|()| self.dir.rewrite_missing(&mut self.written)) {
            Err(error) if !matches!(error, StateError::Removed { .. }) => {
                if std::mem::replace(&mut self.is_reported, true) { Ok(()) } else { Err(error) }
            }
            result => {
                self.is_reported = false;
                result
            }
        }
    }
}

/// The sending end of the queue. Dropping it waits until the queued slots are written and the directory is
/// released.
#[derive(Debug)]
pub(crate) struct Store {
    queue: Arc<Queue>,
    thread: Option<JoinHandle<()>>,
    pub(crate) unwritten: Unwritten,
}

impl Store {
    /// Starts the thread. It calls `on_result` after each successful write of a slot, and after the first of
    /// several failed writes in a row.
    pub(crate) fn start(
        mut dir: StateDir,
        mut on_result: impl FnMut(Slot, u64, Result<(), StateError>) + Send + 'static,
    ) -> io::Result<Self> {
        let queue = Arc::new(Queue::default());
        let pending = Arc::clone(&queue);

        let mut failed = BTreeSet::new();
        for (slot, bytes) in dir.take_unwritten() {
            failed.insert(slot);
            queue.lock().requeue(slot, INTERNAL_SERIAL, bytes, Instant::now());
        }
        let unwritten = Unwritten::default();
        unwritten.lock().slots.clone_from(&failed);
        let failures = unwritten.clone();

        let work = move || {
            let mut files = Files::new(dir);
            let mut check_at = Instant::now() + FILE_CHECK_INTERVAL;
            loop {
                let next = pending.next(check_at);

                let result = files.repair();
                failures.lock().directory = files.is_reported;
                if let Err(error) = result {
                    on_result(Slot::Life, INTERNAL_SERIAL, Err(error));
                }
                check_at = Instant::now() + FILE_CHECK_INTERVAL;

                let (slot, serial, bytes) = match next {
                    Job::Write(slot, serial, bytes) => (slot, serial, bytes),
                    Job::CheckFiles => continue,
                    Job::Exit => return files.close(),
                };

                let to_archive = std::mem::take(&mut pending.lock().to_archive);
                let copied = to_archive
                    .into_iter()
                    .try_for_each(|generation| files.dir.archive_generation(generation));
                if let Err(error) = copied {
                    on_result(slot, INTERNAL_SERIAL, Err(error));
                }

                files.needs_register_backup |= std::mem::take(&mut pending.lock().needs_register_backup);
                match files.write(slot, &bytes) {
                    Ok(()) => {
                        failed.remove(&slot);
                        failures.lock().slots.remove(&slot);
                        pending.lock().failed.remove(&slot);
                        if serial != INTERNAL_SERIAL {
                            on_result(slot, serial, Ok(()));
                        }
                    }
                    Err(error) => {
                        failures.lock().slots.insert(slot);
                        let is_transient = matches!(error, StateError::Io { .. } | StateError::Locked(_));
                        // `Files::repair` has already reported a locked directory.
                        let is_reported = matches!(error, StateError::Locked(_));
                        if !is_reported && failed.insert(slot) {
                            on_result(slot, serial, Err(error));
                        }
                        if is_transient {
                            pending.lock().requeue(slot, serial, bytes, Instant::now());
                        }
                    }
                }
            }
        };

        let end = WriterExitGuard(Arc::clone(&queue));
        let thread = thread::Builder::new().name("bruit-store".to_owned()).spawn(move || {
            work();
            drop(end);
        })?;
        Ok(Self { queue, thread: Some(thread), unwritten })
    }

    /// Archives the files of this generation before the next write can overwrite them.
    pub(crate) fn archive_generation(&self, generation: Life) {
        self.queue.lock().to_archive.push(generation);
    }

    /// Backs up the register files. They are not overwritten until that has succeeded.
    pub(crate) fn back_up_registers(&self) {
        self.queue.lock().needs_register_backup = true;
    }

    pub(crate) fn write(&self, slot: Slot, serial: u64, bytes: &[u8]) {
        self.queue.lock().add(slot, serial, bytes.to_vec());
        self.queue.changed.notify_one();
    }

    /// Waits until the queued writes have completed. Gives up and returns `false` if one write takes longer
    /// than `stall_max`. The directory then stays locked, because the stalled write could otherwise overwrite
    /// the files of a restarted member.
    pub(crate) fn close(&mut self, stall_max: Duration) -> bool {
        let mut pending = self.queue.lock();
        pending.closed = true;
        self.queue.changed.notify_one();

        // The writer thread must not wait for itself. It runs this code if its callback drops the last
        // handle.
        if self.thread.take().is_none_or(|thread| thread.thread().id() == thread::current().id()) {
            return true;
        }

        while !pending.has_ended {
            let dequeued = pending.dequeued;
            let is_stalled = |pending: &mut PendingWrites| !pending.has_ended && pending.dequeued == dequeued;
            let waited = self.queue.changed.wait_timeout_while(pending, stall_max, is_stalled);
            pending = waited.unwrap_or_else(PoisonError::into_inner).0;
            if is_stalled(&mut pending) {
                self.unwritten.lock().slots.extend(pending.slots.keys().chain(&pending.last_dequeued));
                return false;
            }
        }
        true
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if !self.close(STALL_MAX) {
            tracing::warn!(target: "bruit::driver", "{}", Trouble::DiskHung { waited: STALL_MAX });
        }
    }
}

/// Signals the exit of the writer thread when dropped, even after a panic.
struct WriterExitGuard(Arc<Queue>);

impl Drop for WriterExitGuard {
    fn drop(&mut self) {
        self.0.lock().has_ended = true;
        self.0.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_core::NodeId;
    use std::sync::mpsc::channel;

    /// Dequeues the next write, and returns its slot.
    fn next(pending: &mut PendingWrites, now: Instant) -> Option<Slot> {
        pending.take(now).map(|(slot, ..)| slot)
    }

    #[test]
    fn urgent_state_files_are_written_first() {
        let now = Instant::now();
        let mut pending = PendingWrites::default();
        for slot in [Slot::Map, Slot::SeenSet, Slot::Epoch, Slot::Roster, Slot::Ballot] {
            pending.add(slot, 1, vec![]);
        }
        let order: Vec<Slot> = std::iter::from_fn(|| next(&mut pending, now)).collect();
        assert_eq!(order, [Slot::Ballot, Slot::Roster, Slot::Epoch, Slot::SeenSet, Slot::Map]);
    }

    #[test]
    fn a_constantly_changing_file_does_not_starve_other_files() {
        let now = Instant::now();
        for busy in [Slot::SeenSet, Slot::Map, Slot::Ballot] {
            let others = [Slot::Epoch, Slot::SeenSet, Slot::Map, Slot::Roster, Slot::Ballot];
            for other in others.into_iter().filter(|other| *other != busy) {
                let mut pending = PendingWrites::default();
                pending.add(busy, 0, vec![]);
                pending.add(other, 0, vec![]);

                let turns = (1..=OVERTAKES_MAX + 2).take_while(|serial| {
                    let dequeued = next(&mut pending, now);
                    pending.add(busy, *serial, vec![]);
                    dequeued != Some(other)
                });
                let passed = turns.count() as u64;
                assert!(passed <= OVERTAKES_MAX + 1, "{other:?} still waits beside {busy:?}");
            }
        }
    }

    #[test]
    fn an_election_ballot_is_written_before_constantly_changing_files() {
        let now = Instant::now();
        let mut pending = PendingWrites::default();
        for serial in 0..100 {
            pending.add(Slot::SeenSet, serial, vec![]);
            pending.add(Slot::Map, serial, vec![]);
            assert!(matches!(next(&mut pending, now), Some(Slot::SeenSet | Slot::Map)));
            pending.add(Slot::Ballot, serial, vec![]);
            assert_eq!(next(&mut pending, now), Some(Slot::Ballot), "ballot {serial}");
        }
    }

    #[test]
    fn register_commits_and_constantly_changing_snapshots_take_turns() {
        let now = Instant::now();
        let snapshots = [Slot::Map, Slot::Kv, Slot::KvRecent, Slot::KvLatest];
        let mut pending = PendingWrites::default();
        let mut order = Vec::new();
        for serial in 0..100 {
            for slot in snapshots.into_iter().chain([Slot::RegistersLog]) {
                pending.add(slot, serial, vec![]);
            }
            order.extend(next(&mut pending, now));
        }

        assert!(order.windows(2).all(|pair| pair.contains(&Slot::RegistersLog)), "a commit waits: {order:?}");
        let bound = usize::try_from(OVERTAKES_MAX).expect("a small number") + 2 * snapshots.len();
        let has_all_snapshots = |writes: &[Slot]| snapshots.iter().all(|slot| writes.contains(slot));
        assert!(order.windows(bound).all(has_all_snapshots), "a snapshot starves: {order:?}");
    }

    #[test]
    fn an_election_ballot_is_written_before_a_register_commit() {
        let now = Instant::now();
        let mut pending = PendingWrites::default();
        for serial in 0..20 {
            pending.add(Slot::RegistersLog, serial, vec![]);
            pending.add(Slot::Ballot, serial, vec![]);
            assert_eq!(next(&mut pending, now), Some(Slot::Ballot));
            assert_eq!(next(&mut pending, now), Some(Slot::RegistersLog));
        }
    }

    #[cfg(unix)]
    #[test]
    fn a_register_commit_is_confirmed_only_after_its_retry_succeeds() {
        let dir = tempfile::tempdir().expect("a directory");
        let (store, results) = store_in(dir.path());
        let obstacle = dir.path().join("registers-log.new");
        std::fs::create_dir(&obstacle).expect("created");

        store.write(Slot::RegistersLog, 1, b"commit");
        assert!(matches!(results.recv(), Ok((Slot::RegistersLog, Err(_)))));
        std::fs::remove_dir(&obstacle).expect("removed");
        assert_eq!(results.recv(), Ok((Slot::RegistersLog, Ok(()))));
        assert!(dir.path().join("registers-log.slot").exists());
    }

    #[cfg(unix)]
    #[test]
    fn register_files_survive_a_new_generation_and_are_backed_up_when_replaced() {
        let dir = tempfile::tempdir().expect("a directory");
        let (store, results) = store_in(dir.path());
        let write = |slots: &[Slot], content: &[u8]| {
            for slot in slots {
                store.write(*slot, 1, content);
                assert_eq!(results.recv(), Ok((*slot, Ok(()))));
            }
        };

        write(&REGISTER_SLOTS, b"old");
        store.archive_generation(Life(1 << 16));
        write(&[Slot::Roster], b"roster");
        store.back_up_registers();
        write(&REGISTER_SLOTS, b"new");

        for slot in REGISTER_SLOTS {
            let backup = std::fs::read(dir.path().join(slot.file_name()).with_extension("replaced-1.slot"));
            assert_eq!(backup.expect("kept"), bruit_core::state_file::encode(NodeId(1), slot, b"old"));
        }
    }

    #[test]
    fn a_failed_write_is_not_retried_before_its_retry_delay() {
        let now = Instant::now();
        let mut pending = PendingWrites::default();
        pending.add(Slot::Ballot, 1, vec![]);
        assert_eq!(next(&mut pending, now), Some(Slot::Ballot));

        pending.requeue(Slot::Ballot, 1, vec![], now);
        assert_eq!(next(&mut pending, now), None, "the slot is backing off");

        pending.add(Slot::Ballot, 2, vec![]);
        assert_eq!(next(&mut pending, now), None, "the backoff also applies to a newer write");

        pending.add(Slot::Map, 1, vec![]);
        let later = now + RETRY_DELAY;
        assert_eq!(next(&mut pending, later), Some(Slot::Ballot), "the backoff has expired");
        assert_eq!(next(&mut pending, later), Some(Slot::Map));
    }

    #[test]
    fn failed_member_map_writes_are_retried_with_backoff() {
        let start = Instant::now();
        let mut pending = PendingWrites::default();
        pending.add(Slot::Map, 1, vec![0; 100]);

        let mut now = start;
        let mut tries = 0;
        while now < start + 10 * RETRY_DELAY_MAX {
            let (slot, serial, bytes) = pending.take(now).expect("the backoff has expired");
            pending.requeue(slot, serial, bytes, now);
            now = pending.next_retry().expect("a retry is scheduled");
            tries += 1;
        }
        assert!((10..20).contains(&tries), "{tries} tries in ten minutes");

        pending.add(Slot::Map, 2, vec![0; 100]);
        let failed_at = now - RETRY_DELAY_MAX;
        assert_eq!(
            next(&mut pending, failed_at + RETRY_DELAY),
            None,
            "a newer write of the same size keeps the backoff"
        );

        pending.add(Slot::Map, 3, vec![0; 99]);
        assert_eq!(next(&mut pending, failed_at + RETRY_DELAY), Some(Slot::Map));
    }

    #[test]
    fn a_failed_write_is_retried_once_at_shutdown() {
        let now = Instant::now();
        let mut pending = PendingWrites::default();
        pending.requeue(Slot::Map, 1, vec![], now);
        assert_eq!(next(&mut pending, now), None);

        pending.closed = true;
        assert_eq!(next(&mut pending, now), Some(Slot::Map), "closing cancels the backoff");
        pending.requeue(Slot::Map, 1, vec![], now);
        assert_eq!(next(&mut pending, now), None, "that was the last try");
    }

    #[test]
    fn a_write_that_failed_at_startup_is_retried_silently() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
        state.write_later(Slot::Epoch, b"epoch");
        let store = Store::start(state, |slot, _, _| assert_eq!(slot, Slot::Ballot)).expect("a thread");
        store.write(Slot::Ballot, 1, b"ballot");

        let path = dir.path().join("epoch.slot");
        let end = Instant::now() + 30 * RETRY_DELAY;
        while !path.exists() && Instant::now() < end {
            thread::sleep(Duration::from_millis(10));
        }
        assert!(path.exists());
    }

    #[test]
    fn a_failing_member_map_write_does_not_block_ballot_writes() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
        std::fs::create_dir(dir.path().join("map.new")).expect("created");
        let (sender, results) = channel();
        let on_result = move |slot, _, written: Result<(), _>| {
            sender.send((slot, written.is_ok())).expect("the test listens");
        };
        let store = Store::start(state, on_result).expect("a thread");

        store.write(Slot::Map, 1, b"map");
        assert_eq!(results.recv(), Ok((Slot::Map, false)), "the failed write is reported");
        store.write(Slot::Map, 2, b"map");
        store.write(Slot::Ballot, 1, b"ballot");
        assert_eq!(results.recv_timeout(30 * RETRY_DELAY), Ok((Slot::Ballot, true)));
    }

    #[test]
    fn dropping_the_store_flushes_the_latest_write() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
        let store = Store::start(state, |_, _, written| written.expect("written")).expect("a thread");
        for serial in 1..=100 {
            store.write(Slot::Ballot, serial, &serial.to_le_bytes());
        }
        drop(store);

        let state = StateDir::open(dir.path(), NodeId(1)).expect("the lock is released");
        assert_eq!(state.restore().expect("readable"), vec![(Slot::Ballot, 100_u64.to_le_bytes().to_vec())]);
    }

    #[test]
    fn failed_write_is_retried() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
        // A directory at the path of the temporary file makes the write fail.
        let obstacle = dir.path().join("seen-set.new");
        std::fs::create_dir(&obstacle).expect("created");
        let (sender, results) = channel();
        let on_result = move |_, serial, written: Result<(), _>| {
            sender.send((serial, written.is_ok())).expect("the test listens");
        };
        let store = Store::start(state, on_result).expect("a thread");

        store.write(Slot::SeenSet, 1, b"one");
        assert_eq!(results.recv(), Ok((1, false)));

        store.write(Slot::SeenSet, 2, b"two");
        std::fs::remove_dir(&obstacle).expect("removed");
        assert_eq!(results.recv(), Ok((2, true)), "the newer content is written, the older one dropped");

        std::fs::create_dir(&obstacle).expect("created");
        store.write(Slot::SeenSet, 3, b"three");
        assert_eq!(results.recv(), Ok((3, false)));
        drop(store);
        assert!(results.recv().is_err(), "the drop does not wait for the disk");
    }

    /// A slot and the result of writing it.
    #[cfg(unix)]
    type WriteResult = (Slot, Result<(), String>);

    /// Starts a store on a directory with an owner and an epoch. Also returns a receiver of the write
    /// results.
    #[cfg(unix)]
    fn store_in(dir: &std::path::Path) -> (Store, std::sync::mpsc::Receiver<WriteResult>) {
        let state = StateDir::open(dir, NodeId(1)).expect("opens");
        for slot in [Slot::Life, Slot::Epoch] {
            state.write(slot, b"old").expect("written");
        }
        let (sender, results) = channel();
        let on_result = move |slot, _, written: Result<(), StateError>| {
            let _ = sender.send((slot, written.map_err(|error| error.to_string())));
        };
        (Store::start(state, on_result).expect("a thread"), results)
    }

    #[cfg(unix)]
    #[test]
    fn deleted_files_are_rewritten() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("state");
        let (store, results) = store_in(&path);
        store.write(Slot::Ballot, 1, b"ballot");
        assert_eq!(results.recv(), Ok((Slot::Ballot, Ok(()))));

        std::fs::remove_dir_all(&path).expect("removed");
        store.write(Slot::Roster, 1, b"roster");
        let (_, result) = results.recv().expect("a report");
        let error = result.expect_err("files were lost");
        assert!(error.contains("lost life.slot, epoch.slot, ballot.slot while"), "{error}");
        assert_eq!(results.recv(), Ok((Slot::Roster, Ok(()))));
        assert!(StateDir::open(&path, NodeId(1)).is_err(), "the directory is locked again");

        drop(store);
        assert!(results.recv().is_err(), "reported only once");
        let slots = StateDir::open(&path, NodeId(1)).and_then(|state| state.restore()).expect("readable");
        let slots: Vec<_> = slots.iter().map(|(slot, bytes)| (*slot, bytes.as_slice())).collect();
        let expected: [(_, &[u8]); 4] = [
            (Slot::Epoch, b"old"),
            (Slot::Roster, b"roster"),
            (Slot::Ballot, b"ballot"),
            (Slot::Life, b"old"),
        ];
        assert_eq!(slots, expected);
    }

    #[cfg(unix)]
    #[test]
    fn directory_taken_over_by_another_process_is_not_written() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("state");
        let (store, results) = store_in(&path);

        std::fs::remove_dir_all(&path).expect("removed");
        let other = StateDir::open(&path, NodeId(1)).expect("the lock is free");
        store.write(Slot::Ballot, 1, b"ballot");
        let (_, result) = results.recv().expect("a report");
        assert!(result.expect_err("refused").contains("in use by another process"));
        assert_eq!(other.restore().expect("readable"), vec![]);

        drop(other);
        let other = StateDir::open(&path, NodeId(2)).expect("the lock is free");
        other.write(Slot::Life, &bruit_core::Lives::default().bytes()).expect("written");
        drop(other);
        drop(store);
        assert!(results.recv().is_err(), "reported only once");
        let slots = StateDir::open(&path, NodeId(2)).and_then(|state| state.restore()).expect("readable");
        assert_eq!(slots.len(), 1, "the other member's directory is unchanged");
    }

    #[test]
    fn the_previous_generations_files_are_archived_before_being_overwritten() {
        let dir = tempfile::tempdir().expect("a directory");
        let state = StateDir::open(dir.path(), NodeId(1)).expect("opens");
        state.write(Slot::Roster, b"old").expect("written");
        let (on_result, written) = channel();
        let store = Store::start(state, move |slot, serial, result| {
            on_result.send((slot, serial, result.is_ok())).expect("the test waits");
        });
        let store = store.expect("a thread");

        let generation = Life(0xABCD << 16);
        store.archive_generation(generation);
        store.write(Slot::Roster, 1, b"new");
        assert_eq!(written.recv(), Ok((Slot::Roster, 1, true)));

        store.archive_generation(generation);
        store.write(Slot::Roster, 2, b"newer");
        assert_eq!(written.recv(), Ok((Slot::Roster, 2, true)));
        drop(store);

        let archive = std::fs::read(dir.path().join("roster.life-00000000abcd0000.slot")).expect("kept");
        assert!(archive.windows(3).any(|bytes| bytes == b"old"), "the first copy stays");
    }

    #[test]
    fn a_hung_write_keeps_the_state_directory_locked() {
        let dir = tempfile::tempdir().expect("a directory");
        let open = || StateDir::open(dir.path(), NodeId(1));
        let (_release, hung) = channel::<()>();
        let mut store = Store::start(open().expect("the lock is free"), move |_, _, _| _ = hung.recv())
            .expect("a thread");
        store.write(Slot::Kv, 1, b"value");

        assert!(!store.close(Duration::from_millis(50)));
        assert!(matches!(open(), Err(StateError::Locked(_))));
    }
}
