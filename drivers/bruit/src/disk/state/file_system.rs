//! The file operations of a state directory. Tests replace them to inject crashes, damage and I/O errors.

use std::ffi::OsString;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::panic::RefUnwindSafe;
use std::path::Path;
use std::time::Duration;
use std::{fmt, fs};

use crate::disk::directory::{DirLock, flush_dir, private_file};

/// A file system. A change of a file's name is durable only after [`flush_dir`](Self::flush_dir).
pub(super) trait FileSystem: fmt::Debug + Send + Sync + RefUnwindSafe {
    fn exists(&self, path: &Path) -> bool;

    /// Returns `None` if the file does not exist.
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>>;

    /// Opens a file for reading. It stays readable after its name is removed.
    fn hold(&self, path: &Path) -> io::Result<Box<dyn HeldFile>>;

    /// Returns `None` if the file does not exist, or the file system has no birth times.
    fn status(&self, path: &Path) -> Option<FileStatus>;

    /// Returns the names of a directory's files.
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>>;

    /// Creates or truncates a file.
    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>>;

    /// Opens an existing file for writing.
    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>>;

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()>;

    fn remove(&self, path: &Path) -> io::Result<()>;

    fn flush_dir(&self, path: &Path) -> io::Result<()>;

    /// Replaces the content of a lock file, without an fsync.
    fn write_note(&self, lock: &DirLock, note: &str) -> io::Result<()>;
}

/// What distinguishes a file from its copies, also after a rename or a reboot. The times are since 1970.
#[derive(Clone, Copy, Debug)]
pub(super) struct FileStatus {
    pub(super) inode: u64,
    pub(super) born: Duration,
    pub(super) modified: Duration,
    /// The last change of the content or the metadata. No program can set it.
    pub(super) changed: Duration,
}

/// A file that is open for writing.
pub(super) trait OpenFile {
    fn write_at(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()>;

    /// Fills `bytes` from the start of a file that was [opened](FileSystem::open).
    fn read_start(&mut self, bytes: &mut [u8]) -> io::Result<()>;

    /// Makes the content durable. After a failure, a second call can succeed without writing anything.
    fn sync(&mut self) -> io::Result<()>;
}

/// A file that is open for reading.
pub(super) trait HeldFile: fmt::Debug + Send {
    fn read_all(&mut self) -> io::Result<Vec<u8>>;

    /// Returns the file's size, or 0 if that is unknown.
    fn len(&self) -> u64 {
        0
    }
}

/// The operating system's file system.
#[derive(Debug)]
pub(super) struct Os;

impl FileSystem for Os {
    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            result => result.map(Some),
        }
    }

    fn hold(&self, path: &Path) -> io::Result<Box<dyn HeldFile>> {
        Ok(Box::new(fs::File::open(path)?))
    }

    /// The standard library calls `statx` only with glibc, and has no birth times with musl.
    #[cfg(target_os = "linux")]
    fn status(&self, path: &Path) -> Option<FileStatus> {
        use rustix::fs::{AtFlags, CWD, StatxFlags, StatxTimestamp, statx};

        let wanted = StatxFlags::INO | StatxFlags::BTIME | StatxFlags::MTIME | StatxFlags::CTIME;
        let status = statx(CWD, path, AtFlags::empty(), wanted).ok()?;
        let time = |time: StatxTimestamp| Duration::new(time.tv_sec.try_into().unwrap_or(0), time.tv_nsec);

        // Some file systems claim a birth time that is always zero.
        let has_birth =
            StatxFlags::from_bits_retain(status.stx_mask).contains(wanted) && status.stx_btime.tv_sec > 0;
        has_birth.then(|| FileStatus {
            inode: status.stx_ino,
            born: time(status.stx_btime),
            modified: time(status.stx_mtime),
            changed: time(status.stx_ctime),
        })
    }

    #[cfg(all(unix, not(target_os = "linux")))]
    fn status(&self, path: &Path) -> Option<FileStatus> {
        use std::os::unix::fs::MetadataExt;

        let metadata = fs::metadata(path).ok()?;
        Some(FileStatus {
            inode: metadata.ino(),
            born: metadata.created().ok()?.duration_since(std::time::UNIX_EPOCH).ok()?,
            modified: metadata.modified().ok()?.duration_since(std::time::UNIX_EPOCH).unwrap_or_default(),
            changed: Duration::new(metadata.ctime().try_into().ok()?, metadata.ctime_nsec().try_into().ok()?),
        })
    }

    /// The standard library has no file ids for Windows.
    #[cfg(not(unix))]
    fn status(&self, _: &Path) -> Option<FileStatus> {
        None
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name())).collect()
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(private_file().create(true).truncate(true).open(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(private_file().read(true).open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn flush_dir(&self, path: &Path) -> io::Result<()> {
        flush_dir(path)
    }

    fn write_note(&self, lock: &DirLock, note: &str) -> io::Result<()> {
        lock.replace_content(note)
    }
}

impl OpenFile for fs::File {
    fn write_at(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        self.seek(SeekFrom::Start(offset as u64))?;
        self.write_all(bytes)
    }

    fn read_start(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        self.rewind()?;
        self.read_exact(bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.sync_data()
    }
}

impl HeldFile for fs::File {
    fn read_all(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.rewind()?;
        self.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn len(&self) -> u64 {
        self.metadata().map_or(0, |metadata| metadata.len())
    }
}
