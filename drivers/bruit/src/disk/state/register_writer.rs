//! Writes the register slots. Every commit waits for the log slot, so that write takes only one small flush.
//!
//! Replacing a file atomically takes two flushes. Instead, the change of the log slot is written to a
//! write-ahead log (WAL), and the slot's file is only a marker. A checkpoint moves the content back when the
//! member stops. Each step is durable before the next one starts:
//!
//! ```text
//! registers-log.slot:  log ─► log ─► marker ─► marker            ─► new log           ─► new log
//! registers-log.wal:          log    log       log, increments      log, increments
//! ```

use bruit_core::Slot;

use super::archive_names::{WAL_FILE, replaced_tag};
use super::file::SpaceBudget;
use super::register_repair::Repair;
use super::wal::{self, Cursor};
use super::{StateDir, StateError, io_error};

/// Where the last confirmed log is stored.
#[derive(Debug, Default)]
enum Location {
    Slot,
    Wal(Cursor),
    /// Nothing was written yet, or a write has failed. After a failed flush, a file's content is undefined.
    #[default]
    Unknown,
}

/// The writer of both register slots.
#[derive(Debug)]
pub(crate) struct RegisterWriter {
    /// The rest of the repair that began at startup.
    repair: Repair,
    /// The last log that this writer has confirmed.
    log: Option<Vec<u8>>,
    location: Location,
    needs_backup: bool,
    /// The first number to try for a backup. Commits wait for a backup, so it must skip the earlier ones.
    backup_number: u32,
}

impl RegisterWriter {
    pub(crate) fn new(dir: &mut StateDir) -> Self {
        dir.find_register_archive();
        Self {
            repair: std::mem::take(&mut dir.register_repair),
            log: None,
            location: Location::Unknown,
            needs_backup: false,
            backup_number: dir.last_register_copy(replaced_tag),
        }
    }

    /// Keeps the current files as `registers[-log].replaced-N.slot`. Writes fail until that has succeeded.
    pub(crate) const fn back_up_before_next_write(&mut self) {
        self.needs_backup = true;
    }

    /// Writes one of the register slots durably.
    pub(crate) fn write(&mut self, dir: &StateDir, slot: Slot, content: &[u8]) -> Result<(), StateError> {
        self.repair.apply(dir)?;
        if self.needs_backup {
            self.checkpoint(dir)?;
            self.backup_number = dir.keep_registers(replaced_tag, self.backup_number)? + 1;
            self.needs_backup = false;
            dir.find_register_archive();
        }

        if slot == Slot::RegistersLog {
            return self.write_log(dir, content);
        }

        // A voter that is added during a term writes a snapshot first. An empty log precedes it, so that a
        // snapshot without a log always shows a loss. The node treats an empty log like a missing one.
        if self.log.is_none() && dir.has_no_register_file() {
            dir.write_log_without_wal(&[])?;
        }

        match dir.write(slot, content) {
            // The next log write waits for this snapshot, so nothing else would free the WAL's space.
            Err(error) if error.is_full_disk() && self.checkpoint(dir).is_ok() => dir.write(slot, content),
            result => result,
        }
    }

    fn write_log(&mut self, dir: &StateDir, content: &[u8]) -> Result<(), StateError> {
        let previous = self.log.as_deref().unwrap_or_default();
        let cursor = match std::mem::take(&mut self.location) {
            Location::Slot => start_wal(dir, previous).ok(),
            Location::Wal(cursor) => Some(cursor),
            Location::Unknown => None,
        };

        // The WAL only saves time. If it fails, write the slot's file, which reports any lasting error.
        self.location = match cursor.and_then(|cursor| append(dir, cursor, previous, content).ok()) {
            Some(cursor) => Location::Wal(cursor),
            None => dir.write_log_without_wal(content).map(|()| Location::Slot)?,
        };
        content.clone_into(self.log.get_or_insert_default());
        Ok(())
    }

    /// Leaves only self-contained state files, which every release can read.
    pub(crate) fn checkpoint(&mut self, dir: &StateDir) -> Result<(), StateError> {
        if let Some(log) = &self.log
            && !matches!(self.location, Location::Slot)
        {
            self.location = Location::Unknown;
            dir.write_log_without_wal(log)?;
            self.location = Location::Slot;
        }
        Ok(())
    }

    /// Rewrites the log if one of its files was deleted, and then returns [`StateError::Removed`].
    pub(crate) fn rewrite_missing(&mut self, dir: &StateDir) -> Result<(), StateError> {
        let Some(log) = &self.log else { return Ok(()) };
        let mut files = vec![Slot::RegistersLog.file_name()];
        files.extend(matches!(self.location, Location::Wal(_)).then_some(WAL_FILE));
        files.retain(|name| !dir.fs.exists(&dir.path.join(name)));
        if files.is_empty() {
            return Ok(());
        }

        self.location = Location::Unknown;
        dir.write_log_without_wal(log)?;
        self.location = Location::Slot;
        Err(StateError::Removed { dir: dir.path.clone(), files })
    }
}

/// Moves the log from the slot's file into a new WAL.
fn start_wal(dir: &StateDir, log: &[u8]) -> Result<Cursor, StateError> {
    let cursor = replace_wal(dir, log)?;
    dir.replace(&dir.file(Slot::RegistersLog), &wal::marker(dir.owner), SpaceBudget::All)?;
    Ok(cursor)
}

fn replace_wal(dir: &StateDir, log: &[u8]) -> Result<Cursor, StateError> {
    let (cursor, bytes) = Cursor::create(dir.owner, log);
    dir.replace(&dir.path.join(WAL_FILE), &bytes, SpaceBudget::KeepReserve)?;
    Ok(cursor)
}

fn append(dir: &StateDir, mut cursor: Cursor, previous: &[u8], log: &[u8]) -> Result<Cursor, StateError> {
    let Some((offset, record)) = cursor.append(previous, log) else { return replace_wal(dir, log) };

    // Open the file each time, so that a write to a deleted file cannot be confirmed.
    let path = dir.path.join(WAL_FILE);
    let written = dir.fs.open(&path).and_then(|mut file| {
        file.write_at(offset, &record)?;
        file.sync()
    });
    written.map(|()| cursor).map_err(|source| io_error("write", &path, source))
}
