//! The lock files that a member holds. It never releases one while it runs, because the next process to lock that
//! file would declare it ended.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{MutexGuard, PoisonError};

use super::archive_names::read_generations;
use super::file_system::FileSystem;
use super::predecessor::{self, Predecessor};
use super::{StateDir, StateError, io_error};
use crate::disk::directory::{DirLock, LOCK_FILE, create_private_dir, is_locked_by, try_lock};
use bruit_core::Slot;

/// What the node and the writer threads share about the note. No mutex guards it, because the node must never wait
/// for a thread that does I/O.
#[derive(Debug, Default)]
pub(super) struct NoteStatus {
    /// The current boot number of the node.
    boot: AtomicU64,
    /// The last boot that has saved a voter's state during its leave, or zero.
    saved_boot: AtomicU64,
    must_withdraw: AtomicBool,
    /// Whether no lock file names this process, and none will before it has left.
    is_withdrawn: AtomicBool,
}

#[derive(Debug)]
struct HeldLock {
    lock: DirLock,
    /// Whether the file may contain a note of this process.
    has_note: bool,
}

#[derive(Debug)]
pub(super) struct HeldLocks {
    /// The locks of all directories that have been at the path. Even a deleted file stays open, because a new file
    /// could otherwise get its inode.
    files: Vec<HeldLock>,
    /// The boot number in their notes.
    noted_boot: Option<u64>,
}

impl HeldLocks {
    pub(super) fn new(lock: DirLock) -> Self {
        Self { files: vec![HeldLock { lock, has_note: false }], noted_boot: None }
    }

    /// Notes a running process. A failure only makes its successor wait longer.
    fn note(&mut self, fs: &dyn FileSystem, boot: u64) {
        self.noted_boot = Some(boot);
        for file in &mut self.files {
            if let Some(note) = predecessor::start_note(&file.lock, boot) {
                file.has_note |= fs.write_note(&file.lock, &note).is_ok();
            }
        }
    }

    /// Removes the notes durably, because a volume can lose its cache while the kernel keeps running.
    fn withdraw(&mut self, fs: &dyn FileSystem) -> io::Result<()> {
        self.noted_boot = None;
        for file in self.files.iter_mut().filter(|file| file.has_note) {
            fs.write_note(&file.lock, "")?;
            file.lock.sync()?;
            file.has_note = false;
        }
        Ok(())
    }

    fn protect(&self, dir: &Path) -> bool {
        self.files.iter().any(|file| is_locked_by(dir, &file.lock))
    }
}

impl StateDir {
    fn held_locks(&self) -> MutexGuard<'_, HeldLocks> {
        self.locks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes this process's boot number in the lock file, and returns the process that was noted before. The caller
    /// must keep the directory open until its node has stopped.
    pub(crate) fn succeed_predecessor(&self, boot: u64) -> Option<Predecessor> {
        let mut held = self.held_locks();
        let predecessor = predecessor::read(&self.path, &held.files.last()?.lock);

        self.set_boot(boot);
        held.note(&*self.fs, boot);
        predecessor
    }

    /// Makes the next [`ensure_locked`](Self::ensure_locked) note another boot number. This does no I/O.
    pub(crate) fn set_boot(&self, boot: u64) {
        self.note.boot.store(boot, Ordering::Relaxed);
    }

    /// Records that the current boot has left, and saves its state as a voter. This does no I/O.
    pub(crate) fn on_votes_saved(&self) {
        self.note.saved_boot.store(self.note.boot.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Requests the withdrawal of the note, and returns whether this is the first request. This does no I/O.
    pub(crate) fn request_withdrawal(&self) -> bool {
        !self.note.must_withdraw.swap(true, Ordering::SeqCst)
    }

    pub(crate) fn is_note_withdrawn(&self) -> bool {
        self.note.is_withdrawn.load(Ordering::SeqCst)
    }

    /// Withdraws the note, if that was requested and has not succeeded yet.
    pub(crate) fn withdraw_note_if_due(&self) -> Result<(), StateError> {
        if self.note.must_withdraw.load(Ordering::SeqCst) && !self.is_note_withdrawn() {
            let withdrawn = self.held_locks().withdraw(&*self.fs);
            withdrawn.map_err(|source| io_error("write", &self.path.join(LOCK_FILE), source))?;
            self.note.is_withdrawn.store(true, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Releases the directory of a node that has handled its last event.
    ///
    /// Only a voter that resumes a saved state uses the time of the stop, so other members note none. That voter
    /// also restores a withdrawn note, because its leave has already had the same effect on its locks.
    pub(crate) fn close(self) {
        // A failure leaves the former identity, which is valid too.
        if self.held_locks().protect(&self.path) {
            let _ = self.renew_outdated_identity();
        }

        let held = self.held_locks();
        let boot = self.note.boot.load(Ordering::Relaxed);
        if boot == 0 || boot != self.note.saved_boot.load(Ordering::Relaxed) {
            return;
        }

        for file in &held.files {
            if let Some(note) = predecessor::stop_note(&file.lock, boot) {
                // A failure only makes the successor wait longer.
                let _ = self.fs.write_note(&file.lock, &note);
            }
        }
    }

    /// Recreates and relocks the directory if it was removed or replaced.
    ///
    /// # Errors
    /// Another process has taken over the directory, or I/O fails.
    pub(crate) fn ensure_locked(&self) -> Result<(), StateError> {
        let mut held = self.held_locks();
        let new_lock = if held.protect(&self.path) { None } else { self.lock_again(&held)? };

        let boot = self.note.boot.load(Ordering::Relaxed);
        let is_outdated = held.noted_boot.is_some_and(|noted| noted != boot || new_lock.is_some());
        held.files.extend(new_lock.map(|lock| HeldLock { lock, has_note: false }));
        if is_outdated {
            held.note(&*self.fs, boot);
        }
        Ok(())
    }

    /// Locks the directory that is now at the path. Returns `None` if the file system has only renumbered a file
    /// that this member holds.
    fn lock_again(&self, held: &HeldLocks) -> Result<Option<DirLock>, StateError> {
        create_private_dir(&self.path)
            .map_err(|source| io_error("create the state directory", &self.path, source))?;
        let lock = try_lock(&self.path)
            .map_err(|source| io_error("lock the state directory", &self.path, source))?;

        // Check the owner again, because another member may have used the directory in the meantime.
        let owner = read_generations(&*self.fs, &self.file(Slot::Generations))?.map(|(owner, _)| owner);
        let is_locked = lock.is_some() || held.files.iter().any(|file| file.lock.is_visible_in(&self.path));
        if !is_locked || owner.is_some_and(|owner| owner != self.owner) {
            return Err(StateError::Locked(self.path.clone()));
        }
        Ok(lock)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::fs;
    use std::time::Duration;

    use bruit_core::NodeId;

    use super::*;

    fn open(path: &Path) -> StateDir {
        StateDir::open(path, NodeId(1)).expect("the lock is free")
    }

    #[test]
    fn successor_learns_the_last_boot_number_and_the_length_of_the_stop() {
        let dir = tempfile::tempdir().expect("a directory");
        let first = open(dir.path());
        assert_eq!(first.succeed_predecessor(1), None);
        first.set_boot(2);
        first.ensure_locked().expect("locked");

        let before_stop = std::time::Instant::now();
        first.on_votes_saved();
        first.close();
        std::thread::sleep(Duration::from_millis(20));

        let predecessor = open(dir.path()).succeed_predecessor(3).expect("a note");
        assert_eq!(predecessor.boot, 2);
        assert!((Duration::from_millis(20)..=before_stop.elapsed()).contains(&predecessor.stopped_for));
    }

    #[test]
    fn running_member_is_declared_ended_neither_from_a_copy_nor_from_its_moved_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let [path, copy, moved] = ["state", "copy", "moved"].map(|name| dir.path().join(name));
        let running = open(&path);
        running.succeed_predecessor(1);

        fs::create_dir(&copy).expect("created");
        fs::copy(path.join(LOCK_FILE), copy.join(LOCK_FILE)).expect("copied");
        assert_eq!(open(&copy).succeed_predecessor(2), None);

        // Another process takes the path first, and gives it up again.
        fs::rename(&path, &moved).expect("moved");
        let other = open(&path);
        std::assert_matches!(running.ensure_locked(), Err(StateError::Locked(_)));
        drop(other);
        running.ensure_locked().expect("locked again");
        std::assert_matches!(StateDir::open(&moved, NodeId(1)), Err(StateError::Locked(_)));

        drop(running);
        for path in [path, moved] {
            assert_eq!(open(&path).succeed_predecessor(3).map(|predecessor| predecessor.boot), Some(1));
        }
    }
}
