//! Replaces a file of the state directory atomically. [`bruit_core::state_file`] defines its format.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use crate::lock::private_file;

/// A file that is longer than this is begun only if the disk has the room for it.
const SHORT_BYTES: usize = 4 * 1024;
/// What a journal and a map leave free on their disk. Promises to others are written there: without room for a
/// ballot nobody leads.
#[cfg(unix)]
const SPARE_BYTES: u64 = 1024 * 1024;
/// On a small disk that is this part of it.
#[cfg(unix)]
const SPARE_PART: u64 = 8;

/// How much of the free disk space a new file may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpaceBudget {
    /// Everything.
    All,
    /// What the promises do not need.
    Spare,
    /// So little that as much again stays free.
    SpareTwice,
}

/// Replaces a file as a whole. `write` writes a second file beside it, which takes its name then. Nothing of
/// a second file that cannot be written stays on the disk.
pub(super) fn replace(path: &Path, write: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let beside = path.with_extension("new");
    let replaced = write(&beside).and_then(|()| fs::rename(&beside, path));
    if replaced.is_err() {
        remove_beside(path);
    }
    replaced
}

/// Removes what a write that did not end has left beside this file.
pub(super) fn remove_beside(path: &Path) {
    // Most often there is nothing. What cannot be removed is in nobody's way but that of the next write,
    // which says so.
    let _ = fs::remove_file(path.with_extension("new"));
}

/// Writes a file, and waits until it is on the disk.
pub(super) fn write_flushed(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if bytes.len() > SHORT_BYTES {
        must_fit(path, bytes.len() as u64, SpaceBudget::All)?;
    }
    let mut file = private_file().create(true).truncate(true).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Refuses these bytes if there is no room for them. Without this check a file would take what is left from
/// others, until it is removed.
#[cfg(unix)]
pub(crate) fn must_fit(path: &Path, len: u64, takes: SpaceBudget) -> io::Result<()> {
    let Some(Ok(disk)) = path.parent().map(rustix::fs::statvfs) else { return Ok(()) };
    // A file system without a number of blocks does not know its free ones.
    if disk.f_blocks == 0 {
        return Ok(());
    }
    // Some free blocks may be kept for the administrator.
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    fits(len, takes, bytes(disk.f_bavail), bytes(disk.f_blocks))
}

#[cfg(not(unix))]
pub(crate) fn must_fit(_: &Path, _: u64, _: SpaceBudget) -> io::Result<()> {
    Ok(())
}

/// Whether a disk of this size with so many free bytes has room for `len` more.
#[cfg(unix)]
fn fits(len: u64, takes: SpaceBudget, free: u64, size: u64) -> io::Result<()> {
    let promises = SPARE_BYTES.min(size / SPARE_PART);
    let spare = match takes {
        SpaceBudget::All => 0,
        SpaceBudget::Spare => promises,
        SpaceBudget::SpareTwice => 2 * promises,
    };
    if free >= len.saturating_add(spare) {
        return Ok(());
    }
    let kept = if spare > 0 { format!("; {spare} must stay free for votes") } else { String::new() };
    let text = format!("no space left on the disk: {len} bytes are needed, and {free} are free{kept}");
    Err(io::Error::new(io::ErrorKind::StorageFull, text))
}

/// Waits until the names in a directory are on the disk.
#[cfg(unix)]
pub(crate) fn flush_dir(path: &Path) -> io::Result<()> {
    fs::File::open(path)?
        .sync_all()
        .or_else(|error| if cannot_flush_dirs(&error) { Ok(()) } else { Err(error) })
}

/// Whether a file system gives this answer because it has no flush for directories, as those of some networks
/// have none. It orders the names by itself.
#[cfg(unix)]
fn cannot_flush_dirs(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let without = [Errno::INVAL, Errno::NOTSUP, Errno::OPNOTSUPP];
    without.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// Does nothing: other systems cannot open a directory, and their file systems order a rename by their own
/// journal.
#[cfg(not(unix))]
pub(crate) fn flush_dir(_: &Path) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_fails_half_way_leaves_the_old_file_and_takes_no_room() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("map.slot");
        replace(&path, |beside| write_flushed(beside, b"old")).expect("written");
        let full = replace(&path, |beside| {
            fs::write(beside, b"ha")?;
            Err(io::ErrorKind::StorageFull.into())
        });
        assert_eq!(full.expect_err("refused").kind(), io::ErrorKind::StorageFull);
        let files: Vec<_> =
            fs::read_dir(dir.path()).expect("listed").map(|file| file.expect("a file").path()).collect();
        assert_eq!((files, fs::read(&path).expect("readable")), (vec![path], b"old".to_vec()));
    }

    #[cfg(unix)]
    #[test]
    fn a_file_that_cannot_fit_is_not_begun() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("map.slot");
        must_fit(&path, 1, SpaceBudget::All).expect("there is room for a byte");
        let error = must_fit(&path, u64::MAX, SpaceBudget::All).expect_err("no disk is so large");
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }

    #[cfg(unix)]
    #[test]
    fn a_journal_and_a_map_leave_room_for_the_promises() {
        const MIB: u64 = 1024 * 1024;
        let fits = |len, takes, free, size| fits(len, takes, free, size).is_ok();
        assert!(fits(MIB, SpaceBudget::Spare, 2 * MIB, 100 * MIB));
        assert!(!fits(MIB + 1, SpaceBudget::Spare, 2 * MIB, 100 * MIB));
        assert!(fits(MIB + 1, SpaceBudget::All, 2 * MIB, 100 * MIB));
        assert!(fits(MIB / 2, SpaceBudget::Spare, MIB, 2 * MIB), "a small disk can have a journal, too");
        assert!(!fits(MIB, SpaceBudget::Spare, MIB, 2 * MIB));
    }

    #[cfg(unix)]
    #[test]
    fn a_file_system_without_a_flush_for_directories_is_no_error_and_a_broken_disk_is_one() {
        use rustix::io::Errno;
        let is_no_error = |errno: Errno| cannot_flush_dirs(&errno.into());
        assert!([Errno::INVAL, Errno::NOTSUP, Errno::OPNOTSUPP].into_iter().all(is_no_error));
        assert!(![Errno::IO, Errno::NOSPC, Errno::DQUOT, Errno::ROFS].into_iter().any(is_no_error));
    }
}
