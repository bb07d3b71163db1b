//! Writes the registers' log slot with one flush, because every commit waits for that write.
//!
//! Replacing a file atomically takes two flushes and a rename. Instead, each version of `registers-log.slot` is
//! appended to a write-ahead log (WAL), which is flushed. The slot's file is then overwritten in place, without a
//! flush. A crash can leave that file torn or stale, so the next start repairs it from the WAL.
//!
//! ```text
//! registers-log.wal:  length u32, state file;  length u32, state file;  …      (little-endian)
//! ```
//!
//! The first record is the version that was last written atomically. A stale file therefore equals one of the
//! records, and any other valid file supersedes the WAL. The WAL is removed when the member stops.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use bruit_core::{NodeId, Slot, state_file};

use super::file::{self, SpaceBudget, check_space};
use super::{StateDir, StateError, io_error};
use crate::lock::private_file;

const SLOT: Slot = Slot::RegistersLog;
const WAL_FILE: &str = "registers-log.wal";
/// The size at which a new WAL is started. That takes five flushes, and a full table needs about 35 kB per commit.
const WAL_BYTES_MAX: usize = 4 << 20;
/// The size of the magic number, the format and the slot number, with which each state file starts.
const SIGNATURE_BYTES: usize = 12;

/// The writer of the registers' log slot.
#[derive(Debug, Default)]
pub(crate) struct RegisterWal {
    /// The size of the WAL, if it exists and its last record equals the slot's file.
    len: Option<usize>,
}

impl RegisterWal {
    /// Writes the slot durably through the WAL. Returns `false` if the caller must [`restart`](Self::restart).
    pub(crate) fn try_append(&mut self, dir: &StateDir, content: &[u8]) -> bool {
        let path = dir.path.join(WAL_FILE);
        let bytes = state_file::encode(dir.owner, SLOT, content);
        let record = encode_record(&bytes);

        let Some(len) = self.len.map(|len| len + record.len()) else { return false };
        if len > WAL_BYTES_MAX || check_space(&path, record.len() as u64, SpaceBudget::KeepReserve).is_err() {
            return false;
        }

        // After a failed flush the content of a file is undefined, so any error ends this WAL.
        let written = append_flushed(&path, &record).and_then(|()| overwrite_slot(&dir.path, &bytes));
        self.len = written.is_ok().then_some(len);
        self.len.is_some()
    }

    /// Replaces the slot's file atomically, and starts a new WAL if the disk allows it.
    pub(crate) fn restart(&mut self, dir: &StateDir, content: &[u8]) -> Result<(), StateError> {
        // Free the space first, because the disk may be full.
        self.close(dir);
        dir.write(SLOT, content)?;

        let path = dir.path.join(WAL_FILE);
        let _ = fs::remove_file(&path);
        let record = encode_record(&state_file::encode(dir.owner, SLOT, content));
        let created = file::replace(&path, |temp| file::write_flushed(temp, &record))
            .and_then(|()| file::flush_dir(&dir.path));
        self.len = created.is_ok().then_some(record.len());
        Ok(())
    }

    /// Makes the slot's file durable by itself. That file is not modified in place afterwards.
    pub(crate) fn close(&mut self, dir: &StateDir) {
        if self.len.take().is_some() {
            flush_slot_and_remove_wal(&dir.path);
        }
    }
}

/// Whether the log slot's file is known to contain the last confirmed write, provided that it is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogFreshness {
    Current,
    /// The WAL is damaged, and may have contained later writes.
    MayBeStale,
}

/// Repairs the log slot's file from the WAL that a crash has left in `dir`, if any.
pub(super) fn replay(dir: &Path) -> Result<LogFreshness, StateError> {
    let wal_path = dir.join(WAL_FILE);
    let slot_path = dir.join(SLOT.file_name());
    let Some(wal) = read_if_present(&wal_path)? else { return Ok(LogFreshness::Current) };
    let Some(stored) = read_if_present(&slot_path)? else {
        // No crash removes the slot's file, so an operator has wiped this replica.
        let _ = fs::remove_file(&wal_path);
        return Ok(LogFreshness::Current);
    };

    let (records, rest) = decode_records(&wal);
    match records.last().filter(|_| is_at_most_one_record(rest)) {
        Some(latest) => {
            let is_torn_or_stale =
                !is_valid(&stored) || records.contains(&stored.as_slice()) && stored != *latest;
            if is_torn_or_stale {
                overwrite_slot(dir, latest).map_err(|source| io_error("repair", &slot_path, source))?;
            }
        }
        None if wal.ends_with(&stored) => {}
        None => return Ok(LogFreshness::MayBeStale),
    }

    flush_slot_and_remove_wal(dir);
    Ok(LogFreshness::Current)
}

fn encode_record(state_file: &[u8]) -> Vec<u8> {
    let len = u32::try_from(state_file.len()).expect("the node limits its log to a few megabytes");
    [&len.to_le_bytes(), state_file].concat()
}

/// Returns the valid state files at the start of a WAL, and the remaining bytes.
fn decode_records(mut wal: &[u8]) -> (Vec<&[u8]>, &[u8]) {
    let mut records = Vec::new();
    while let Some((len, body)) = wal.split_first_chunk()
        && let Some((record, rest)) = body.split_at_checked(u32::from_le_bytes(*len) as usize)
        && is_valid(record)
    {
        records.push(record);
        wal = rest;
    }
    (records, wal)
}

/// Distinguishes an interrupted append from damage in the middle of a WAL, which further records follow.
fn is_at_most_one_record(bytes: &[u8]) -> bool {
    let empty_file = state_file::encode(NodeId(0), SLOT, &[]);
    let mut later_offsets = bytes.windows(SIGNATURE_BYTES).skip(SIGNATURE_BYTES);
    !later_offsets.any(|window| empty_file.starts_with(window))
}

fn is_valid(bytes: &[u8]) -> bool {
    state_file::decode(SLOT, bytes).is_ok()
}

fn read_if_present(path: &Path) -> Result<Option<Vec<u8>>, StateError> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(io_error("read", path, source)),
    }
}

/// Opens the file for each append, so that a write to a deleted file cannot be confirmed.
fn append_flushed(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = private_file().append(true).open(path)?;
    file.write_all(bytes)?;
    file.sync_data()
}

fn overwrite_slot(dir: &Path, bytes: &[u8]) -> io::Result<()> {
    // Do not truncate first, because ext4 then writes the file to the disk when it is closed.
    let mut file = private_file().open(dir.join(SLOT.file_name()))?;
    file.write_all(bytes)?;
    file.set_len(bytes.len() as u64)
}

/// Errors are harmless here: the WAL stays, and the next start replays it.
fn flush_slot_and_remove_wal(dir: &Path) {
    if private_file().open(dir.join(SLOT.file_name())).and_then(|file| file.sync_all()).is_ok() {
        let _ = fs::remove_file(dir.join(WAL_FILE));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: NodeId = NodeId(1);

    /// Confirms three writes, applies `crash` to the slot's file and the WAL, and returns the restored content.
    fn restored_after(crash: impl Fn(&mut Option<Vec<u8>>, &mut Vec<u8>)) -> Option<String> {
        let temp = tempfile::tempdir().expect("a directory");
        let mut dir = StateDir::open(temp.path(), OWNER).expect("opens");
        let mut writer = RegisterWal::default();
        writer.restart(&dir, b"first").expect("written");
        assert!(writer.try_append(&dir, b"second") && writer.try_append(&dir, b"third"));

        let [slot_path, wal_path] = [SLOT.file_name(), WAL_FILE].map(|name| temp.path().join(name));
        let mut slot = fs::read(&slot_path).ok();
        let mut wal = fs::read(&wal_path).expect("readable");
        assert_eq!(slot, Some(file_with("third")), "the file is current after each write");

        crash(&mut slot, &mut wal);
        fs::write(&wal_path, wal).expect("written");
        slot.map_or_else(|| fs::remove_file(&slot_path), |bytes| fs::write(&slot_path, bytes))
            .expect("changed");

        dir.move_damaged().expect("the directory is usable");
        let (_, content) = dir.restore().expect("readable").pop()?;
        String::from_utf8(content).ok()
    }

    fn file_with(content: &str) -> Vec<u8> {
        state_file::encode(OWNER, SLOT, content.as_bytes())
    }

    #[test]
    fn a_power_failure_loses_no_confirmed_write() {
        let unconfirmed = encode_record(&file_with("fourth"));
        for on_disk in [file_with("first"), file_with("second"), file_with("third"), b"torn".to_vec()] {
            for tail in [&[][..], &unconfirmed[..30], &[0; 40]] {
                let restored = restored_after(|slot, wal| {
                    *slot = Some(on_disk.clone());
                    wal.extend(tail);
                });
                assert_eq!(restored.as_deref(), Some("third"));
            }
        }
    }

    #[test]
    fn a_damaged_wal_does_not_roll_back_a_current_file() {
        for offset in [10, 50, 100] {
            assert_eq!(restored_after(|_, wal| wal[offset] ^= 1).as_deref(), Some("third"));
        }
        assert_eq!(restored_after(|_, wal| wal.truncate(50)).as_deref(), Some("third"));
    }

    #[test]
    fn a_stale_file_with_a_damaged_wal_counts_as_missing() {
        let restored = restored_after(|slot, wal| {
            *slot = Some(file_with("first"));
            wal[50] ^= 1;
        });
        assert_eq!(restored, None);
    }

    #[test]
    fn the_wal_does_not_undo_the_deletion_or_replacement_of_the_file() {
        assert_eq!(restored_after(|slot, _| *slot = None), None);
        assert_eq!(restored_after(|slot, _| *slot = Some(file_with("backup"))).as_deref(), Some("backup"));
    }

    #[test]
    fn a_full_or_deleted_wal_accepts_no_write() {
        let temp = tempfile::tempdir().expect("a directory");
        let dir = StateDir::open(temp.path(), OWNER).expect("opens");
        let mut writer = RegisterWal::default();
        writer.restart(&dir, b"first").expect("written");

        assert!(!RegisterWal { len: Some(WAL_BYTES_MAX) }.try_append(&dir, b"second"));
        fs::remove_file(temp.path().join(WAL_FILE)).expect("removed");
        assert!(!writer.try_append(&dir, b"second"));
    }
}
