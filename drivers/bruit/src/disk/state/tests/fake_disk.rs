//! A file system in memory that knows what a power loss may leave, and fails on demand.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, MutexGuard};

use bruit_core::sorted::{SortedMap, SortedSet};

use crate::disk::directory::DirLock;
use crate::disk::state::file_system::{FileStatus, FileSystem, HeldFile, OpenFile};

/// The unit that is written atomically. It is small, so that small records tear too.
pub(super) const SECTOR_BYTES: usize = 64;

/// The content of each file, by name.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// A seeded linear congruential generator.
pub(super) struct Rng(pub(super) u64);

impl Rng {
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % end
    }
}

#[derive(Clone, Debug, Default)]
struct Inode {
    cached: Vec<u8>,
    durable: Vec<u8>,
    dirty_sectors: SortedSet<usize>,
}

impl Inode {
    /// Returns the content on the device if only some of the dirty sectors reach it.
    fn written_back(&self, mut is_written: impl FnMut() -> bool) -> Vec<u8> {
        let mut bytes = self.durable.clone();
        for sector in self.dirty_sectors.iter().filter(|_| is_written()) {
            let range = sector * SECTOR_BYTES..self.cached.len().min((sector + 1) * SECTOR_BYTES);
            bytes.resize(bytes.len().max(range.end), 0);
            bytes[range.clone()].copy_from_slice(&self.cached[range]);
        }
        bytes
    }
}

/// One atomic change of the directory.
#[derive(Clone, Debug)]
struct NameChange {
    removed: Option<String>,
    added: Option<(String, usize)>,
}

impl NameChange {
    fn apply(&self, names: &mut SortedMap<String, usize>) {
        if let Some(name) = &self.removed {
            names.remove(name);
        }
        names.extend(self.added.clone());
    }
}

#[derive(Debug, Default)]
pub(super) struct DiskState {
    inodes: Vec<Inode>,
    names: SortedMap<String, usize>,
    durable_names: SortedMap<String, usize>,
    unflushed: Vec<NameChange>,
    /// The number of operations so far.
    pub(super) operations: usize,
    /// The number of checks whether a file exists, which cannot fail and so are no operations.
    pub(super) lookups: usize,
    /// The operations that fail, and their error.
    pub(super) failure: Option<(Range<usize>, io::ErrorKind)>,
    /// The first operation that the host does not perform.
    pub(super) crash_at: Option<usize>,
    pub(super) is_read_only: bool,
    /// The next write of a lock file hangs until this channel closes.
    pub(super) note_hangs_until: Option<Receiver<()>>,
}

impl DiskState {
    pub(super) fn has_crashed(&self) -> bool {
        self.crash_at.is_some_and(|at| self.operations > at)
    }

    /// Returns the files after a power loss, with a random part of what was not flushed.
    pub(super) fn after_power_loss(&self, rng: &mut Rng) -> Files {
        let mut names = self.durable_names.clone();
        for change in self.unflushed.iter().filter(|_| rng.below(2) == 0) {
            change.apply(&mut names);
        }
        names
            .into_iter()
            .map(|(name, inode)| (name, self.inodes[inode].written_back(|| rng.below(2) == 0)))
            .collect()
    }

    fn begin_operation(&mut self) -> io::Result<()> {
        self.operations += 1;
        match &self.failure {
            _ if self.has_crashed() => Err(io::Error::other("the host has crashed")),
            Some((range, kind)) if range.contains(&(self.operations - 1)) => Err((*kind).into()),
            _ => Ok(()),
        }
    }

    fn inode(&self, path: &Path) -> io::Result<usize> {
        self.names.get(&name(path)).copied().ok_or(io::ErrorKind::NotFound.into())
    }

    fn change(&mut self, removed: Option<&Path>, added: Option<(&Path, usize)>) {
        let change =
            NameChange { removed: removed.map(name), added: added.map(|(path, inode)| (name(path), inode)) };
        change.apply(&mut self.names);
        self.unflushed.push(change);
    }
}

fn name(path: &Path) -> String {
    path.file_name().expect("a file").to_string_lossy().into_owned()
}

/// One directory. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct FakeDisk(Arc<Mutex<DiskState>>);

impl FakeDisk {
    pub(super) fn with(files: Files) -> Self {
        let mut state = DiskState::default();
        for (name, bytes) in files {
            state.names.insert(name, state.inodes.len());
            state.inodes.push(Inode { cached: bytes.clone(), durable: bytes, ..Inode::default() });
        }
        state.durable_names = state.names.clone();
        Self(Arc::new(Mutex::new(state)))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, DiskState> {
        self.0.lock().expect("no operation panics")
    }

    fn begin_write(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        let mut state = self.state();
        state.begin_operation()?;
        if state.is_read_only { Err(io::ErrorKind::ReadOnlyFilesystem.into()) } else { Ok(state) }
    }
}

impl FileSystem for FakeDisk {
    fn exists(&self, path: &Path) -> bool {
        let mut state = self.state();
        state.lookups += 1;
        state.inode(path).is_ok()
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        let mut state = self.state();
        let Ok(inode) = state.inode(path) else { return Ok(None) };
        state.begin_operation()?;
        Ok(Some(state.inodes[inode].cached.clone()))
    }

    fn hold(&self, path: &Path) -> io::Result<Box<dyn HeldFile>> {
        Ok(Box::new(FakeFile { disk: self.clone(), inode: self.state().inode(path)? }))
    }

    fn status(&self, _: &Path) -> Option<FileStatus> {
        None
    }

    fn list(&self, _: &Path) -> io::Result<Vec<OsString>> {
        Ok(self.state().names.keys().map(OsString::from).collect())
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        let mut state = self.begin_write()?;
        let inode = state.inode(path).unwrap_or(state.inodes.len());
        state.inodes.push(Inode::default());
        state.inodes[inode] = Inode::default();
        state.change(None, Some((path, inode)));
        Ok(Box::new(FakeFile { disk: self.clone(), inode }))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(FakeFile { disk: self.clone(), inode: self.begin_write()?.inode(path)? }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.begin_write()?;
        state.inode(from).map(|inode| state.change(Some(from), Some((to, inode))))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.begin_write()?;
        state.inode(from).map(|inode| state.change(None, Some((to, inode))))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.begin_write()?;
        state.inode(path).map(|_| state.change(Some(path), None))
    }

    fn flush_dir(&self, _: &Path) -> io::Result<()> {
        let mut state = self.begin_write()?;
        state.durable_names = state.names.clone();
        state.unflushed.clear();
        Ok(())
    }

    fn write_note(&self, lock: &DirLock, note: &str) -> io::Result<()> {
        let hang = self.begin_write()?.note_hangs_until.take();
        if let Some(end) = hang {
            let _ = end.recv();
        }
        lock.replace_content(note)
    }
}

#[derive(Debug)]
struct FakeFile {
    disk: FakeDisk,
    inode: usize,
}

impl HeldFile for FakeFile {
    fn read_all(&mut self) -> io::Result<Vec<u8>> {
        let mut state = self.disk.state();
        state.begin_operation()?;
        Ok(state.inodes[self.inode].cached.clone())
    }
}

impl OpenFile for FakeFile {
    fn write_at(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.disk.state();
        let result = state.begin_operation();
        let bytes = if result.is_ok() { bytes } else { &bytes[..bytes.len() / 2] };

        let inode = &mut state.inodes[self.inode];
        let end = offset + bytes.len();
        inode.cached.resize(inode.cached.len().max(end), 0);
        inode.cached[offset..end].copy_from_slice(bytes);
        inode.dirty_sectors.extend(offset / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES));
        result
    }

    fn read_start(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        io::Read::read_exact(&mut &self.disk.state().inodes[self.inode].cached[..], bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        let mut state = self.disk.state();
        let result = state.begin_operation();

        // Like Linux, mark the sectors clean even if they could not be written.
        if !state.has_crashed() {
            let inode = &mut state.inodes[self.inode];
            inode.durable = inode.written_back(|| result.is_ok());
            inode.dirty_sectors.clear();
        }
        result
    }
}
