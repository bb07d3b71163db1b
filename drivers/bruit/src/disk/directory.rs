//! Creates, flushes and locks directories. If two processes shared a state directory, each could restore the
//! other's election promises.

use std::fs::{File, OpenOptions};
use std::io::{self, Seek as _, Write as _};
use std::path::Path;

/// The mode of a file that only its owner can read.
#[cfg(unix)]
const PRIVATE_MODE: u32 = 0o600;

/// The name of the lock file. The file is never removed, so its existence does not mean that it is locked.
pub(crate) const LOCK_FILE: &str = "lock";

/// The lock of a directory. Dropping it releases the lock.
#[derive(Debug)]
pub(crate) struct DirLock {
    file: File,
    #[cfg_attr(not(unix), expect(dead_code, reason = "only Unix processes fork"))]
    process: u32,
}

impl DirLock {
    fn new(file: File) -> Self {
        Self { file, process: std::process::id() }
    }

    /// Returns false in a forked child, which shares the lock with its parent.
    #[cfg(unix)]
    fn belongs_to_this_process(&self) -> bool {
        self.process == std::process::id()
    }

    /// Returns the device and the inode of the locked file.
    #[cfg(unix)]
    pub(crate) fn identity(&self) -> Option<(u64, u64)> {
        use std::os::unix::fs::MetadataExt;
        self.file.metadata().ok().map(|held| (held.dev(), held.ino()))
    }

    #[cfg(not(unix))]
    #[expect(clippy::unused_self, reason = "the signature is the same on all platforms")]
    pub(crate) const fn identity(&self) -> Option<(u64, u64)> {
        None
    }

    pub(crate) fn replace_content(&self, text: &str) -> io::Result<()> {
        let mut file = &self.file;
        file.set_len(0)?;
        file.rewind()?;
        file.write_all(text.as_bytes())
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    /// Returns whether a change of the locked file shows in the lock file of `dir`. Unlike a comparison of inodes,
    /// this also works after the file system has renumbered them.
    pub(crate) fn is_visible_in(&self, dir: &Path) -> bool {
        let Ok(len) = self.file.metadata().map(|held| held.len()) else { return false };
        let shows = |len| {
            self.file.set_len(len).is_ok()
                && std::fs::metadata(dir.join(LOCK_FILE)).is_ok_and(|file| file.len() == len)
        };

        let shows_growth = shows(len + 1);
        shows(len) && shows_growth
    }
}

impl Drop for DirLock {
    fn drop(&mut self) {
        // Unlock explicitly. If another thread is spawning a child process, the child shares the open file
        // until its `exec`, so closing the file would not release the lock. A child must not release it.
        #[cfg(unix)]
        if self.belongs_to_this_process() {
            let _ = self.file.unlock();
        }
    }
}

/// Takes the lock of `dir`; `Ok(None)` while another process holds it.
#[cfg(unix)]
pub(crate) fn try_lock(dir: &Path) -> io::Result<Option<DirLock>> {
    use std::fs::TryLockError;
    let file = open_lock(dir)?;
    match file.try_lock() {
        Ok(()) => Ok(Some(DirLock::new(file))),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Opens the lock file of `dir`, and makes it private so that other users can neither read nor lock it. In a
/// read-only directory, opens the lock file as it is. If that fails too, opens the directory itself.
#[cfg(unix)]
fn open_lock(dir: &Path) -> io::Result<File> {
    use std::os::unix::fs::PermissionsExt;
    let path = dir.join(LOCK_FILE);
    match private_file().create(true).truncate(false).open(&path) {
        Ok(file) => {
            // This fails if another user owns the file, which then keeps its permissions.
            let _ = file.set_permissions(std::fs::Permissions::from_mode(PRIVATE_MODE));
            Ok(file)
        }
        Err(error) => File::open(&path).or_else(|_| File::open(dir)).map_err(|_| error),
    }
}

/// Returns whether `lock` still protects `dir`, which is false if the lock file or the directory was removed.
#[cfg(unix)]
pub(crate) fn is_locked_by(dir: &Path, lock: &DirLock) -> bool {
    use std::os::unix::fs::MetadataExt;
    let is_held = |path: &Path| {
        std::fs::metadata(path).is_ok_and(|file| Some((file.dev(), file.ino())) == lock.identity())
    };
    is_held(&dir.join(LOCK_FILE)) || is_held(dir)
}

/// Always true: on Windows, the open lock file cannot be removed.
#[cfg(not(unix))]
pub(crate) fn is_locked_by(_: &Path, _: &DirLock) -> bool {
    true
}

/// Takes the lock of `dir` by opening its lock file without sharing; `Ok(None)` while another process holds
/// it.
#[cfg(windows)]
pub(crate) fn try_lock(dir: &Path) -> io::Result<Option<DirLock>> {
    use std::os::windows::fs::OpenOptionsExt;
    const SHARING_VIOLATION: i32 = 32;
    let opened = private_file().create(true).truncate(false).share_mode(0).open(dir.join(LOCK_FILE));
    match opened {
        Ok(file) => Ok(Some(DirLock::new(file))),
        Err(error) if error.raw_os_error() == Some(SHARING_VIOLATION) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Durably creates a directory that only its owner can enter, and its missing parents.
pub(crate) fn create_private_dir(dir: &Path) -> io::Result<()> {
    let absolute = std::path::absolute(Path::new(".").join(dir))?;
    let missing = absolute.ancestors().take_while(|path| !path.exists()).count();

    let mut builder = std::fs::DirBuilder::new();
    builder.recursive(true);
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.create(dir).map_err(|error| {
        if error.kind() == io::ErrorKind::AlreadyExists {
            return io::Error::new(error.kind(), "it is a file, not a directory");
        }
        error
    })?;

    for parent in absolute.ancestors().skip(1).take(missing) {
        match flush_dir(parent) {
            // A user may be allowed to create entries in a directory, but not to open it.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            result => result?,
        }
    }
    Ok(())
}

/// Fsyncs a directory, which makes its new entries and its renames durable.
pub(crate) fn flush_dir(path: &Path) -> io::Result<()> {
    open_dir(path)?.sync_all().or_else(|error| if cannot_flush_dirs(&error) { Ok(()) } else { Err(error) })
}

#[cfg(unix)]
fn open_dir(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Windows opens a directory only with backup semantics, and flushes only a handle with write access.
#[cfg(windows)]
fn open_dir(path: &Path) -> io::Result<File> {
    use std::os::windows::fs::OpenOptionsExt;
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
    OpenOptions::new().write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// Returns whether the error means that the file system cannot fsync directories. The error is harmless: it
/// comes from network file systems that order directory updates themselves.
#[cfg(unix)]
fn cannot_flush_dirs(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let unsupported = [Errno::INVAL, Errno::NOTSUP, Errno::OPNOTSUPP];
    unsupported.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

#[cfg(windows)]
fn cannot_flush_dirs(error: &io::Error) -> bool {
    const INVALID_FUNCTION: i32 = 1;
    const NOT_SUPPORTED: i32 = 50;
    const INVALID_PARAMETER: i32 = 87;
    matches!(error.raw_os_error(), Some(INVALID_FUNCTION | NOT_SUPPORTED | INVALID_PARAMETER))
}

/// Options that create a file which only its owner can read.
pub(crate) fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, PRIVATE_MODE);
    options
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn lock_file_is_private_and_exclusive() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(LOCK_FILE);
        std::fs::write(&path, b"").expect("written");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).expect("changed");

        let lock = try_lock(dir.path()).expect("opened").expect("free");
        let mode = lock.file.metadata().expect("readable").permissions().mode();
        assert_eq!(mode & 0o777, PRIVATE_MODE);
        assert!(try_lock(dir.path()).expect("opened").is_none(), "the lock is held");
        assert!(is_locked_by(dir.path(), &lock) && lock.is_visible_in(dir.path()));

        std::fs::remove_file(&path).expect("removed");
        std::fs::write(&path, b"").expect("written");
        assert!(!is_locked_by(dir.path(), &lock) && !lock.is_visible_in(dir.path()));
    }

    #[test]
    fn forked_child_does_not_release_the_lock_of_its_parent() {
        let dir = tempfile::tempdir().expect("a directory");
        let lock = try_lock(dir.path()).expect("opened").expect("free");

        drop(DirLock { file: lock.file.try_clone().expect("duplicated"), process: lock.process + 1 });
        assert!(try_lock(dir.path()).expect("opened").is_none());
    }

    #[test]
    fn a_dropped_lock_is_released_even_if_its_descriptor_was_inherited() {
        let dir = tempfile::tempdir().expect("a directory");
        let lock = try_lock(dir.path()).expect("opened").expect("free");
        let _inherited = lock.file.try_clone().expect("duplicated");

        drop(lock);
        assert!(try_lock(dir.path()).expect("opened").is_some());
    }

    #[test]
    fn a_directory_fsync_error_is_ignored_only_if_fsync_is_unsupported() {
        use rustix::io::Errno;
        let is_ignored = |errno: Errno| cannot_flush_dirs(&errno.into());
        assert!([Errno::INVAL, Errno::NOTSUP, Errno::OPNOTSUPP].into_iter().all(is_ignored));
        assert!(![Errno::IO, Errno::NOSPC, Errno::DQUOT, Errno::ROFS].into_iter().any(is_ignored));
    }
}
