//! Performs the node's writes, and rewrites the files that are deleted while the member is running.
//!
//! Without its files, a restarted member would forget its promises as a voter and would accept the next
//! roster and map from any cluster. An unlinked file keeps its contents while it is open, so each file stays open.
//! This needs no copy in memory.
//!
//! An append changes its file in place, but only a file that this process has created, and whose flushes have all
//! succeeded. Any other file is copied first.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};

use bruit_core::sorted::SortedMap;
use bruit_core::state_file::{self, LogFile};
use bruit_core::{Destination, Slot, SlotWrite};

use super::file::{self, SpaceBudget};
use super::file_system::{HeldFile, OpenFile};
use super::{StateDir, StateError, io_error};

/// Closing the last handle of a larger file takes milliseconds, for which no commit should wait.
const QUICK_CLOSE_BYTES_MAX: u64 = 8 << 20;

#[derive(Debug, Default)]
struct WrittenFile {
    /// A file is kept open only on Unix, because other platforms cannot replace an open file.
    handle: Option<Box<dyn HeldFile>>,
    /// The write position, while the file may be changed in place.
    log: Option<LogFile>,
    /// Whether a draft has the name of its slot, although that may not be durable.
    is_renamed: bool,
}

impl WrittenFile {
    fn open(dir: &StateDir, path: &Path) -> Self {
        Self { handle: cfg!(unix).then(|| dir.fs.hold(path).ok()).flatten(), ..Self::default() }
    }

    fn create_log(dir: &StateDir, path: &Path, slot: Slot, content: &[u8]) -> Result<Self, StateError> {
        let (log, head, tail) = LogFile::frame(dir.owner, slot, RandomState::new().hash_one(path), content);
        dir.replace_with_parts(path, &[&head, content, &tail], SpaceBudget::KeepReserve)?;
        Ok(Self { log: Some(log), ..Self::open(dir, path) })
    }

    /// Returns the readable content, even if the file was deleted.
    fn read(&mut self, dir: &StateDir, path: &Path, slot: Slot) -> Result<Vec<u8>, StateError> {
        let bytes = match &mut self.handle {
            Some(handle) => handle.read_all().map_err(|source| io_error("read", path, source))?,
            None if self.is_renamed => dir.read(&dir.file(slot))?.unwrap_or_default(),
            None => dir.read(path)?.unwrap_or_default(),
        };
        Ok(dir.decode(path, slot, bytes)?.content)
    }

    fn append(
        &mut self,
        dir: &StateDir,
        path: &Path,
        offset: usize,
        write: &SlotWrite,
    ) -> Result<(), StateError> {
        let failed = |source| io_error("write", path, source);
        if let Some(mut log) = self.log.clone().filter(|log| log.content_len() == offset)
            && let Some(file) = open_in_place(dir, path, &log).map_err(failed)?
        {
            let size = log.size();
            let changes = log.append(&write.bytes);
            if log.size() > size {
                file::check_space(path, (log.size() - size) as u64, SpaceBudget::KeepReserve)
                    .map_err(failed)?;
            }

            // After a failed flush, the file's end is undefined.
            self.log = None;
            change(file, &changes).map_err(failed)?;
            self.log = Some(log);
            return Ok(());
        }

        let mut content = match (offset > 0).then(|| self.read(dir, path, write.slot)) {
            None | Some(Err(StateError::Corrupt { .. })) => Vec::new(),
            Some(content) => content?,
        };
        if content.len() < offset {
            return Err(failed(io::Error::other("its confirmed content is unreadable; restart this member")));
        }
        content.truncate(offset);
        content.extend_from_slice(&write.bytes);
        *self = Self::create_log(dir, path, write.slot, &content)?;
        Ok(())
    }

    fn seal(&mut self, dir: &StateDir, path: &Path) -> Result<(), StateError> {
        let Some(mut log) = self.log.take() else { return Ok(()) };
        let file = open_in_place(dir, path, &log).and_then(|file| file.ok_or(io::ErrorKind::NotFound.into()));
        file.and_then(|file| change(file, &[log.seal()]))
            .map_err(|source| io_error("write", path, source))?;
        self.log = Some(log);
        Ok(())
    }

    fn close(self) {
        if self.handle.as_ref().is_some_and(|handle| handle.len() > QUICK_CLOSE_BYTES_MAX) {
            // Without a thread, the file is closed here.
            let _ = std::thread::Builder::new().name("bruit-close".to_owned()).spawn(move || drop(self));
        }
    }
}

/// Opens the file of `log`, unless it was deleted or replaced. A write to it could then not be read again.
fn open_in_place(dir: &StateDir, path: &Path, log: &LogFile) -> io::Result<Option<Box<dyn OpenFile>>> {
    let mut start = [0; LogFile::START_BYTES];
    match dir.fs.open(path).and_then(|mut file| file.read_start(&mut start).map(|()| file)) {
        Ok(file) => Ok(log.is_file(&start).then_some(file)),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

fn change(mut file: Box<dyn OpenFile>, changes: &[(usize, Vec<u8>)]) -> io::Result<()> {
    for (offset, bytes) in changes {
        file.write_at(*offset, bytes)?;
        file.sync()?;
    }
    Ok(())
}

/// The most recently written files of a state directory.
#[derive(Debug, Default)]
pub(crate) struct WrittenFiles {
    slots: SortedMap<Slot, WrittenFile>,
    drafts: SortedMap<Slot, WrittenFile>,
}

impl WrittenFiles {
    /// Opens the existing files of these slots.
    pub(crate) fn open(dir: &StateDir, slots: impl Iterator<Item = Slot>) -> Self {
        // A file that still awaits its repair must not be rewritten.
        let slots = slots.filter(|slot| !dir.register_repair.changes(*slot));
        let slots = slots.map(|slot| (slot, WrittenFile::open(dir, &dir.file(slot)))).collect();
        Self { slots, drafts: SortedMap::new() }
    }

    fn keep(&mut self, slot: Slot, file: WrittenFile) {
        if let Some(replaced) = self.slots.insert(slot, file) {
            replaced.close();
        }
    }

    /// Performs a write durably. After a failure, it can be repeated.
    pub(crate) fn write(&mut self, dir: &StateDir, write: &SlotWrite) -> Result<(), StateError> {
        let slot = write.slot;
        let Some((to, offset)) = write.append else { return self.replace(dir, slot, &write.bytes) };
        if to == Destination::Slot {
            return self.slots.entry(slot).or_default().append(dir, &dir.file(slot), offset, write);
        }

        let path = dir.draft(slot);
        let draft = self.drafts.entry(slot).or_default();
        draft.append(dir, &path, offset, write)?;
        if to == Destination::CompleteDraft {
            draft.seal(dir, &path)?;
            dir.fs.rename(&path, &dir.file(slot)).map_err(|source| io_error("rename", &path, source))?;
            draft.is_renamed = true;
            dir.flush()?;

            let complete = self.drafts.remove(&slot).unwrap_or_default();
            self.keep(slot, complete);
        }
        Ok(())
    }

    fn replace(&mut self, dir: &StateDir, slot: Slot, content: &[u8]) -> Result<(), StateError> {
        let path = dir.file(slot);
        if let Some(abandoned) = self.drafts.remove(&slot) {
            // The next start removes a draft that stays.
            let _ = dir.fs.remove(&dir.draft(slot));
            abandoned.close();
        }

        // After a failure, the name may belong to either file.
        self.stop_appending(&[slot]);
        let file = if slot.is_retired() && content.is_empty() {
            dir.remove(&path).map(|()| WrittenFile::default())?
        } else if slot.is_log() && !content.is_empty() {
            WrittenFile::create_log(dir, &path, slot, content)?
        } else {
            dir.write(slot, content).map(|()| WrittenFile::open(dir, &path))?
        };
        self.keep(slot, file);
        Ok(())
    }

    /// Leaves the files of these slots unchanged from now on, because an archive may be a hard link.
    pub(crate) fn stop_appending(&mut self, slots: &[Slot]) {
        for (_, file) in self.slots.iter_mut().filter(|(slot, _)| slots.contains(slot)) {
            file.log = None;
        }
    }

    /// Marks all appends as durable, before a stop. A failure loses nothing.
    pub(crate) fn seal(&mut self, dir: &StateDir) {
        for (slot, file) in &mut self.slots {
            let _ = file.seal(dir, &dir.file(*slot));
        }
    }

    /// Rewrites the files that were deleted. Returns [`StateError::Removed`] if there were any, or the error
    /// of a failed write.
    pub(crate) fn rewrite_missing(&mut self, dir: &StateDir) -> Result<(), StateError> {
        let is_missing = |slot: &Slot| {
            self.slots.get(slot).is_some_and(|file| file.handle.is_some()) && !dir.fs.exists(&dir.file(*slot))
        };
        // Write the owner record first, because it identifies the cluster that the roster and the map belong
        // to.
        let others = Slot::ALL.iter().copied().filter(|slot| *slot != Slot::Generations);
        let missing: Vec<Slot> =
            std::iter::once(Slot::Generations).chain(others).filter(is_missing).collect();

        // Attempt all writes, so that a file that does not fit does not block the others.
        let written: Vec<_> = missing.iter().map(|slot| self.rewrite(dir, *slot)).collect();
        written.into_iter().collect::<Result<(), _>>()?;

        if missing.is_empty() {
            return Ok(());
        }
        Err(StateError::Removed {
            dir: dir.path.clone(),
            files: missing.into_iter().map(Slot::file_name).collect(),
        })
    }

    fn rewrite(&mut self, dir: &StateDir, slot: Slot) -> Result<(), StateError> {
        let path = dir.file(slot);
        let content = self.slots.entry(slot).or_default().read(dir, &path, slot)?;

        dir.replace(&path, &state_file::encode(dir.owner, slot, &content), SpaceBudget::of(slot))?;
        self.keep(slot, WrittenFile::open(dir, &path));
        Ok(())
    }
}

impl StateDir {
    pub(super) fn draft(&self, slot: Slot) -> PathBuf {
        self.path.join(format!("{}.draft", slot.file_name()))
    }
}
