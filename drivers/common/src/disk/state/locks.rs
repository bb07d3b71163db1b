//! The lock files that a member holds. It never releases one while it runs, because the next process to lock that
//! file would declare it ended.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{MutexGuard, PoisonError};

use super::archive_names::read_generations;
use super::predecessor::{self, Predecessor};
use super::{StateDir, StateError, io_error};
use crate::disk::directory::{DirLock, create_private_dir, is_locked_by, try_lock};
use bruit_core::Slot;

#[derive(Debug)]
pub(super) struct HeldLocks {
    /// The locks of all directories that have been at the path. Even a deleted file stays open, because a new file
    /// could otherwise get its inode.
    locks: Vec<DirLock>,
    /// The boot number in their notes.
    noted_boot: Option<u64>,
}

impl HeldLocks {
    pub(super) fn new(lock: DirLock) -> Self {
        Self { locks: vec![lock], noted_boot: None }
    }

    fn note(&mut self, boot: u64) {
        self.noted_boot = Some(boot);
        for lock in &self.locks {
            predecessor::note_start(lock, boot);
        }
    }

    fn protect(&self, dir: &Path) -> bool {
        self.locks.iter().any(|lock| is_locked_by(dir, lock))
    }
}

impl Drop for HeldLocks {
    fn drop(&mut self) {
        let Some(boot) = self.noted_boot else { return };
        for lock in self.locks.iter().filter(|lock| lock.belongs_to_this_process()) {
            predecessor::note_stop(lock, boot);
        }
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
        let predecessor = predecessor::read(&self.path, held.locks.last()?);

        self.set_boot(boot);
        held.note(boot);
        predecessor
    }

    /// Makes the next [`ensure_locked`](Self::ensure_locked) note another boot number. This does no I/O.
    pub(crate) fn set_boot(&self, boot: u64) {
        self.boot.store(boot, Ordering::Relaxed);
    }

    /// Recreates and relocks the directory if it was removed or replaced.
    ///
    /// # Errors
    /// Another process has taken over the directory, or I/O fails.
    pub(crate) fn ensure_locked(&self) -> Result<(), StateError> {
        let mut held = self.held_locks();
        let new_lock = if held.protect(&self.path) { None } else { self.lock_again(&held)? };

        let boot = self.boot.load(Ordering::Relaxed);
        let is_outdated = held.noted_boot.is_some_and(|noted| noted != boot || new_lock.is_some());
        held.locks.extend(new_lock);
        if is_outdated {
            held.note(boot);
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
        let owner = read_generations(&*self.fs, &self.file(Slot::Life))?.map(|(owner, _)| owner);
        let is_locked = lock.is_some() || held.locks.iter().any(|lock| lock.is_visible_in(&self.path));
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
    use crate::disk::directory::LOCK_FILE;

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
        drop(first);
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
        assert!(matches!(running.ensure_locked(), Err(StateError::Locked(_))));
        drop(other);
        running.ensure_locked().expect("locked again");
        assert!(matches!(StateDir::open(&moved, NodeId(1)), Err(StateError::Locked(_))));

        drop(running);
        for path in [path, moved] {
            assert_eq!(open(&path).succeed_predecessor(3).map(|predecessor| predecessor.boot), Some(1));
        }
    }
}
