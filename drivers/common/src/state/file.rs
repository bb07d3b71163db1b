//! Replaces a file of the state directory atomically. [`bruit_core::state_file`] defines its format.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use crate::lock::private_file;

/// Files up to this size are written without a free-space check.
const UNCHECKED_BYTES_MAX: usize = 4 * 1024;
/// The disk space that the journal and the store leave free for essential state. If voters cannot write their
/// ballots, no leader can be elected.
#[cfg(unix)]
const RESERVE_BYTES: u64 = 1024 * 1024;
/// On a small disk, the space reserved for essential state is the disk size divided by this number.
#[cfg(unix)]
const RESERVE_DIVISOR: u64 = 8;

/// How much of the free disk space a new file may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpaceBudget {
    /// All free space.
    All,
    /// All free space except the reserve for essential state.
    KeepReserve,
    /// All free space except twice the reserve for essential state.
    KeepDoubleReserve,
}

/// Replaces a file atomically: `write` fills a temporary file, which is then renamed. On failure, the
/// temporary file is removed.
pub(super) fn replace(path: &Path, write: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let temp = path.with_extension("new");
    let replaced = write(&temp).and_then(|()| fs::rename(&temp, path));
    if replaced.is_err() {
        remove_temp_file(path);
    }
    replaced
}

/// Removes the temporary file of an incomplete write to `path`.
pub(super) fn remove_temp_file(path: &Path) {
    // The file usually does not exist. If it cannot be removed, only the next write is affected, and that
    // write reports the error.
    let _ = fs::remove_file(path.with_extension("new"));
}

/// Writes and fsyncs a file.
pub(super) fn write_flushed(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if bytes.len() > UNCHECKED_BYTES_MAX {
        check_space(path, bytes.len() as u64, SpaceBudget::All)?;
    }
    let mut file = private_file().create(true).truncate(true).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Fails if `len` bytes do not fit in the budget. Without this check, an oversized write would temporarily
/// fill the disk for all other writers.
#[cfg(unix)]
pub(crate) fn check_space(path: &Path, len: u64, budget: SpaceBudget) -> io::Result<()> {
    let Some(Ok(disk)) = path.parent().map(rustix::fs::statvfs) else { return Ok(()) };
    // Skip the check if the file system reports no size, because its free space is then unknown too.
    if disk.f_blocks == 0 {
        return Ok(());
    }

    // `f_bavail` excludes the blocks that are reserved for root.
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    fits(len, budget, bytes(disk.f_bavail), bytes(disk.f_blocks))
}

#[cfg(not(unix))]
pub(crate) fn check_space(_: &Path, _: u64, _: SpaceBudget) -> io::Result<()> {
    Ok(())
}

/// Checks that `len` bytes fit in the budget, on a disk of `size` bytes of which `free` are available.
#[cfg(unix)]
fn fits(len: u64, budget: SpaceBudget, free: u64, size: u64) -> io::Result<()> {
    let reserve = RESERVE_BYTES.min(size / RESERVE_DIVISOR);
    let reserved = match budget {
        SpaceBudget::All => 0,
        SpaceBudget::KeepReserve => reserve,
        SpaceBudget::KeepDoubleReserve => 2 * reserve,
    };
    if free >= len.saturating_add(reserved) {
        return Ok(());
    }

    let hint = if reserved > 0 { format!("; {reserved} must stay free for votes") } else { String::new() };
    let text = format!("no space left on the disk: {len} bytes are needed, and {free} are free{hint}");
    Err(io::Error::new(io::ErrorKind::StorageFull, text))
}

/// Fsyncs a directory, which makes its renames durable.
#[cfg(unix)]
pub(crate) fn flush_dir(path: &Path) -> io::Result<()> {
    fs::File::open(path)?
        .sync_all()
        .or_else(|error| if cannot_flush_dirs(&error) { Ok(()) } else { Err(error) })
}

/// Returns whether the error means that the file system cannot fsync directories. The error is harmless: it
/// comes from network file systems that order directory updates themselves.
#[cfg(unix)]
fn cannot_flush_dirs(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let unsupported = [Errno::INVAL, Errno::NOTSUP, Errno::OPNOTSUPP];
    unsupported.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Does nothing. Non-Unix systems cannot open a directory to fsync it, and rely on the file system's own
/// journaling to order renames.
#[cfg(not(unix))]
pub(crate) fn flush_dir(_: &Path) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_write_leaves_only_the_old_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("map.slot");
        replace(&path, |temp| write_flushed(temp, b"old")).expect("written");

        let full = replace(&path, |temp| {
            fs::write(temp, b"ha")?;
            Err(io::ErrorKind::StorageFull.into())
        });
        assert_eq!(full.expect_err("refused").kind(), io::ErrorKind::StorageFull);

        let files: Vec<_> =
            fs::read_dir(dir.path()).expect("listed").map(|file| file.expect("a file").path()).collect();
        assert_eq!((files, fs::read(&path).expect("readable")), (vec![path], b"old".to_vec()));
    }

    #[cfg(unix)]
    #[test]
    fn space_check_rejects_oversized_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("map.slot");
        check_space(&path, 1, SpaceBudget::All).expect("there is room for a byte");
        let error = check_space(&path, u64::MAX, SpaceBudget::All).expect_err("no disk is so large");
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }

    #[cfg(unix)]
    #[test]
    fn a_write_is_rejected_if_it_needs_reserved_disk_space() {
        const MIB: u64 = 1024 * 1024;
        let fits = |len, budget, free, size| fits(len, budget, free, size).is_ok();
        assert!(fits(MIB, SpaceBudget::KeepReserve, 2 * MIB, 100 * MIB));
        assert!(!fits(MIB + 1, SpaceBudget::KeepReserve, 2 * MIB, 100 * MIB));
        assert!(fits(MIB + 1, SpaceBudget::All, 2 * MIB, 100 * MIB));
        assert!(
            fits(MIB / 2, SpaceBudget::KeepReserve, MIB, 2 * MIB),
            "a small disk can have a journal, too"
        );
        assert!(!fits(MIB, SpaceBudget::KeepReserve, MIB, 2 * MIB));
    }

    #[cfg(unix)]
    #[test]
    fn a_directory_fsync_error_is_ignored_only_if_fsync_is_unsupported() {
        use rustix::io::Errno;
        let is_ignored = |errno: Errno| cannot_flush_dirs(&errno.into());
        assert!([Errno::INVAL, Errno::NOTSUP, Errno::OPNOTSUPP].into_iter().all(is_ignored));
        assert!(![Errno::IO, Errno::NOSPC, Errno::DQUOT, Errno::ROFS].into_iter().any(is_ignored));
    }
}
