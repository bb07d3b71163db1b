//! Writes the journal. Each event takes one write call, so killing the process loses no event. A power
//! failure may lose the last events, and the replay then reports a torn segment.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use bruit_core::{Action, Boot, Config, Event, Node, Time};

use super::error::JournalError;
use super::record::{EventRecord, Head, RunningHash};
use super::{CRATE_VERSION, FORMAT, FRAME_HEADER_BYTES, MAGIC, file_name, segments};
use crate::base::path::anchored;
use crate::disk::directory::{DirLock, create_private_dir, private_file, try_lock};
use crate::disk::state::{self, CRC, SpaceBudget, check_space};

/// The number of bytes after which the writer checks again that the disk has space and the file exists.
const SPACE_CHECK_INTERVAL_BYTES: u64 = 16 * 1024;

/// The location and retention limits of a journal.
#[derive(Clone, Debug)]
pub struct JournalSettings {
    /// The directory, which is created if it is missing.
    pub dir: PathBuf,
    /// The size limit of a segment (one file of the journal), in bytes of events. A new segment begins when
    /// the limit is reached. The minimum is 64 KiB, and the default is 16 MiB.
    pub segment_bytes: u64,
    /// The number of segments to keep, including the segment being written. The minimum is 2, and the default
    /// is 8.
    pub segments_max: usize,
}

impl JournalSettings {
    const SEGMENT_BYTES_MIN: u64 = 64 * 1024;
    const SEGMENTS_MIN: usize = 2;

    /// Creates the settings for a journal in this directory, with the default limits.
    #[must_use]
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into(), segment_bytes: 16 * 1024 * 1024, segments_max: 8 }
    }

    fn validate(&self) -> Result<(), JournalError> {
        let numbers = [
            ("journal.segment_bytes", self.segment_bytes, Self::SEGMENT_BYTES_MIN),
            ("journal.segments_max", self.segments_max as u64, Self::SEGMENTS_MIN as u64),
        ];
        match numbers.into_iter().find(|(_, value, min)| value < min) {
            Some((field, value, min)) => Err(JournalError::Setting { field, value, min }),
            None => Ok(()),
        }
    }
}

/// A journal that is being written.
#[derive(Debug)]
pub struct Journal {
    settings: JournalSettings,
    head: Head,
    file: File,
    path: PathBuf,
    segment: u32,
    event_bytes: u64,
    hash: RunningHash,
    frame: Vec<u8>,
    /// The bytes written since the last free-space check.
    unchecked_bytes: u64,
    /// The free-space check. Tests replace it to simulate a full disk.
    pub(crate) check_space: fn(&Path, u64, SpaceBudget) -> io::Result<()>,
    _lock: DirLock,
}

impl Journal {
    /// Starts a new segment after those in the directory. `node` must not have handled any event yet.
    ///
    /// # Errors
    ///
    /// Fails if a setting is too small, another process is writing to the directory, the directory is a state
    /// directory, or I/O fails.
    pub fn create(
        settings: JournalSettings,
        boot: Boot,
        node: &Node,
        started: Time,
    ) -> Result<Self, JournalError> {
        PendingJournal::new(settings, boot, node, started).begin(node)
    }

    /// Closes the journal, and returns the state from which it can resume.
    pub(crate) fn stop(self) -> PendingJournal {
        PendingJournal {
            settings: self.settings,
            head: Head { hash: self.hash.0, ..self.head },
            has_gap: true,
        }
    }

    /// Prepares the record of an event that the node is about to handle. Call [`finish`](Self::finish)
    /// afterwards.
    pub fn begin(&mut self, event: &Event<'_>, now: Time) {
        self.frame.clear();
        self.frame.resize(FRAME_HEADER_BYTES, 0);
        if postcard::to_extend(&(now, EventRecord::of(event)), &mut self.frame).is_err() {
            self.frame.clear();
        }
    }

    /// Adds the hash of the node's actions to the record and writes it. `node` is the node after the event.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error. The journal must not be used afterwards.
    pub fn finish<'a>(
        &mut self,
        actions: impl Iterator<Item = Action<'a>>,
        node: &Node,
    ) -> Result<(), JournalError> {
        if self.frame.len() <= FRAME_HEADER_BYTES {
            return Err(JournalError::Encode(self.path.clone()));
        }

        self.hash.absorb(actions);
        self.frame.extend_from_slice(&self.hash.0.to_le_bytes());
        close_frame(&mut self.frame);

        let len = self.frame.len() as u64;
        self.check_writable(len)
            .and_then(|()| self.file.write_all(&self.frame))
            .map_err(|error| JournalError::io("write", &self.path, error))?;

        self.event_bytes += len;
        if self.event_bytes > self.settings.segment_bytes { self.rotate(node) } else { Ok(()) }
    }

    /// Fails if the write would use the disk space reserved for essential state, or if the file was deleted.
    fn check_writable(&mut self, len: u64) -> io::Result<()> {
        self.unchecked_bytes += len;
        if self.unchecked_bytes >= SPACE_CHECK_INTERVAL_BYTES {
            fs::metadata(&self.path)?;
            (self.check_space)(&self.path, len, SpaceBudget::KeepReserve)?;
            self.unchecked_bytes = 0;
        }
        Ok(())
    }

    fn rotate(&mut self, node: &Node) -> Result<(), JournalError> {
        self.head.hash = self.hash.0;
        self.segment += 1;
        (self.path, self.file) = open_segment(&self.settings.dir, self.segment, &self.head, node)?;
        self.event_bytes = 0;
        self.prune()
    }

    /// The file that is being written.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Removes the oldest segments until no more than `segments_max` are left.
    fn prune(&self) -> Result<(), JournalError> {
        let dir = &self.settings.dir;
        let numbers = segments(dir).map_err(|error| JournalError::io("list", dir, error))?;
        let excess = numbers.len().saturating_sub(self.settings.segments_max);
        numbers.iter().take(excess).try_for_each(|number| {
            let path = dir.join(file_name(*number));
            fs::remove_file(&path).map_err(|error| JournalError::io("remove", &path, error))
        })
    }
}

/// A journal that has not started, or that has stopped after a write error.
#[derive(Debug)]
pub(crate) struct PendingJournal {
    settings: JournalSettings,
    head: Head,
    /// Whether events are missing before the next segment. A segment number is then skipped, so that a replay
    /// can report the gap.
    has_gap: bool,
}

impl PendingJournal {
    pub(crate) fn new(settings: JournalSettings, boot: Boot, node: &Node, started: Time) -> Self {
        let settings = JournalSettings { dir: anchored(&settings.dir), ..settings };
        let config: Config = node.config().clone();
        let head = Head { crate_version: CRATE_VERSION.to_owned(), boot, config, started, hash: 0 };
        Self { settings, head, has_gap: false }
    }

    /// Marks the journal as starting late, so that it lacks the node's first events.
    pub(crate) fn delayed(mut self) -> Self {
        // Avoid the hash 0, or a replay would assume that the segment begins at the start of the boot.
        self.head.hash = self.head.hash.max(1);
        self.has_gap = true;
        self
    }

    /// Returns whether the disk has space to resume the journal. The check includes a margin, so that the
    /// journal does not stop again immediately.
    pub(crate) fn has_space(&self) -> bool {
        check_space(&self.settings.dir.join(file_name(1)), 0, SpaceBudget::KeepDoubleReserve).is_ok()
    }

    /// Starts a segment with a checkpoint of `node`.
    pub(crate) fn begin(&self, node: &Node) -> Result<Journal, JournalError> {
        let Self { settings, head, has_gap } = self;
        settings.validate()?;

        let dir = &settings.dir;
        create_private_dir(dir)
            .map_err(|error| JournalError::io("create the journal directory", dir, error))?;
        if state::exists_in(dir) {
            return Err(JournalError::StateDir(dir.clone()));
        }

        let locked =
            try_lock(dir).map_err(|error| JournalError::io("lock the journal directory", dir, error))?;
        let Some(lock) = locked else { return Err(JournalError::Locked(dir.clone())) };

        let last = segments(dir).map_err(|error| JournalError::io("list", dir, error))?.pop();
        let segment = last.unwrap_or(0) + 1 + u32::from(*has_gap);
        let (path, file) = open_segment(dir, segment, head, node)?;

        let journal = Journal {
            settings: settings.clone(),
            head: head.clone(),
            file,
            path,
            segment,
            event_bytes: 0,
            hash: RunningHash(head.hash),
            frame: Vec::new(),
            unchecked_bytes: 0,
            check_space,
            _lock: lock,
        };
        journal.prune()?;
        Ok(journal)
    }
}

fn open_segment(dir: &Path, segment: u32, head: &Head, node: &Node) -> Result<(PathBuf, File), JournalError> {
    let path = dir.join(file_name(segment));
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&FORMAT.to_le_bytes());
    let head = postcard::to_vec(&head.with_scope()).map_err(|_| JournalError::Encode(path.clone()))?;
    push_frame(&mut bytes, &head);
    push_frame(&mut bytes, &node.to_bytes());

    check_space(&path, bytes.len() as u64, SpaceBudget::KeepReserve)
        .map_err(|error| JournalError::io("create", &path, error))?;

    let create = || -> io::Result<File> {
        let mut file = private_file().create_new(true).open(&path)?;
        file.write_all(&bytes)?;
        Ok(file)
    };
    match create() {
        Ok(file) => Ok((path, file)),
        Err(error) => {
            // A partial segment cannot be replayed, and wastes space on a full disk. Never remove a file that
            // existed before.
            if error.kind() != io::ErrorKind::AlreadyExists {
                let _ = fs::remove_file(&path);
            }
            Err(JournalError::io("create", &path, error))
        }
    }
}

fn push_frame(bytes: &mut Vec<u8>, payload: &[u8]) {
    let start = bytes.len();
    bytes.extend([0; FRAME_HEADER_BYTES]);
    bytes.extend(payload);
    close_frame(&mut bytes[start..]);
}

/// Fills in the length and the checksum in front of the payload.
fn close_frame(frame: &mut [u8]) {
    let (header, payload) = frame.split_at_mut(FRAME_HEADER_BYTES);
    let len = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    header[..4].copy_from_slice(&len.to_le_bytes());
    header[4..].copy_from_slice(&CRC.checksum(payload).to_le_bytes());
}
