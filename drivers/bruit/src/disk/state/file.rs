//! Replaces a file of the state directory atomically. [`bruit_core::state_file`] defines its format.

use std::io;
use std::path::Path;

use bruit_core::Slot;

use super::file_system::FileSystem;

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

impl SpaceBudget {
    /// The application's data must leave disk space for the other files, which hold essential state such as election
    /// promises.
    pub(super) fn of(slot: Slot) -> Self {
        let is_data = slot.is_log() || slot.is_retired() || slot == Slot::Registers;
        if is_data { Self::KeepReserve } else { Self::All }
    }
}

/// Replaces a file atomically, by renaming a temporary file. On failure, the temporary file is removed.
pub(super) fn replace(
    fs: &dyn FileSystem,
    path: &Path,
    parts: &[&[u8]],
    budget: SpaceBudget,
) -> io::Result<()> {
    let temp = path.with_extension("new");
    let replaced = write_flushed(fs, &temp, parts, budget).and_then(|()| fs.rename(&temp, path));
    if replaced.is_err() {
        remove_temp_file(fs, path);
    }
    replaced
}

/// Removes the temporary file of an incomplete write to `path`.
pub(super) fn remove_temp_file(fs: &dyn FileSystem, path: &Path) {
    // If the file cannot be removed, only the next write is affected, and that write reports the error.
    let temp = path.with_extension("new");
    if fs.exists(&temp) {
        let _ = fs.remove(&temp);
    }
}

/// Writes and fsyncs a file.
fn write_flushed(fs: &dyn FileSystem, path: &Path, parts: &[&[u8]], budget: SpaceBudget) -> io::Result<()> {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    if len > UNCHECKED_BYTES_MAX || budget != SpaceBudget::All {
        check_space(path, len as u64, budget)?;
    }

    let mut file = fs.create(path)?;
    let mut offset = 0;
    for part in parts {
        file.write_at(offset, part)?;
        offset += part.len();
    }

    // Another thread may have counted on the same free space.
    if len > UNCHECKED_BYTES_MAX {
        check_space(path, 0, budget)?;
    }
    file.sync()
}

/// Copies a file, unless it is missing or the copy exists. Prefers a hard link, which needs no disk space.
pub(super) fn link_or_copy(fs: &dyn FileSystem, from: &Path, to: &Path) -> io::Result<()> {
    if fs.exists(to) || fs.hard_link(from, to).is_ok() {
        return Ok(());
    }
    fs.read(from)?.map_or(Ok(()), |bytes| replace(fs, to, &[&bytes], SpaceBudget::All))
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

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn space_check_rejects_oversized_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("map.slot");
        check_space(&path, 1, SpaceBudget::All).expect("there is room for a byte");
        let error = check_space(&path, u64::MAX, SpaceBudget::All).expect_err("no disk is so large");
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }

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
}
