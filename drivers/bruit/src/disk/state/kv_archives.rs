//! Tracks the archived KV stores of earlier generations, which may be the only copy of their keys.

use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bruit_core::Slot;

use super::StateDir;
use super::archive::{Archive, archive_tag, is_generation_archive};
use super::archive_names::archive_path;

/// An archive that has KV keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KvArchive {
    pub(crate) tag: String,
    pub(crate) keys: usize,
}

/// The archives that were found, ordered by tag. The lock is never held during I/O.
#[derive(Debug, Default)]
pub(super) struct KvArchives(Mutex<Vec<KvArchive>>);

impl KvArchives {
    fn lock(&self) -> MutexGuard<'_, Vec<KvArchive>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StateDir {
    /// Returns the directory and its first archive with KV keys. The call does not touch the disk.
    pub(crate) fn first_kv_archive(&self) -> Option<(&Path, KvArchive)> {
        Some((&self.path, self.kv_archives.lock().first()?.clone()))
    }

    /// Reads the archives of earlier generations. Those of other clusters do not count, because a return to such a
    /// cluster restores its keys.
    pub(crate) fn find_kv_archives(&self) {
        let Ok(files) = self.fs.list(&self.path) else { return };
        let mut tags: Vec<String> = files.iter().filter_map(|file| archive_tag(file.to_str()?)).collect();
        tags.retain(|tag| is_generation_archive(tag) && self.has_kv_snapshot(tag));
        tags.sort_unstable();
        tags.dedup();

        let count =
            |tag: String| KvArchive { keys: Archive::read(&*self.fs, &self.path, &tag).kv.len(), tag };
        let found = tags.into_iter().map(count).filter(|archive| archive.keys > 0).collect();
        *self.kv_archives.lock() = found;
    }

    /// Forgets the archives that an operator has moved away. Reads no file.
    pub(crate) fn forget_moved_kv_archives(&self) {
        let mut known = self.kv_archives.lock().clone();
        known.retain(|archive| self.has_kv_snapshot(&archive.tag));
        *self.kv_archives.lock() = known;
    }

    /// The files of later changes have no meaning without their snapshot.
    fn has_kv_snapshot(&self, tag: &str) -> bool {
        self.fs.exists(&archive_path(&self.path, Slot::Kv, tag))
    }
}
