//! The application's files: their durable contents, and the thread that writes them.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bruit_core::Backoff;
use bruit_core::sorted::SortedMap;

use super::outlet::Outlet;
use crate::base::trouble::Trouble;
use crate::disk::state::{StateDir, StateError};
use crate::disk::writer::STALL_MAX;
use crate::disk::writer::queue::{FileId, Job, OVERTAKES_MAX, Queue};
use crate::error::StartError;

const RETRY_DELAY: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));

/// The application's files are all equal, so their writes and retries run in the order in which they are queued.
impl FileId for String {
    type Write = FileWrite;

    fn of(write: &FileWrite) -> (Self, usize) {
        (write.name.clone(), write.bytes.len())
    }

    fn merge(write: &mut FileWrite, next: FileWrite) {
        *write = next;
    }

    fn overtakes_max(&self) -> u64 {
        OVERTAKES_MAX
    }

    fn rank(&self, arrival: u64) -> u64 {
        arrival
    }

    /// The whole thread backs off instead, so that a full disk costs one attempt, however many files wait.
    fn backoff(&self) -> Backoff {
        Backoff::new(Duration::ZERO, Duration::ZERO)
    }
}

#[derive(Debug, Default)]
struct File {
    durable: Option<Vec<u8>>,
    /// The number of the application's writes.
    requested: u64,
    /// How many of those are durable, or replaced by a durable one.
    completed: u64,
}

#[derive(Debug)]
pub(crate) struct FileWrite {
    name: String,
    serial: u64,
    bytes: Vec<u8>,
}

#[derive(Clone, Debug, Default)]
struct Results(Arc<Mutex<VecDeque<Result<FileWrite, StateError>>>>);

impl Results {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Result<FileWrite, StateError>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The files of one application. Dropping this value waits for the pending writes.
#[derive(Debug)]
pub(super) struct Files {
    by_name: SortedMap<String, File>,
    queue: Arc<Queue<String>>,
    results: Results,
}

impl Files {
    pub(super) fn open(dir: Arc<StateDir>, outlet: Arc<Outlet>) -> Result<Self, StartError> {
        let stored = |(name, bytes)| (name, File { durable: Some(bytes), ..File::default() });
        let by_name = dir.read_app_files()?.into_iter().map(stored).collect();
        let queue = Arc::new(Queue::default());
        let results = Results::default();

        // The thread releases the directory before it ends, so the node's own writer is the last user.
        let sink = results.clone();
        queue
            .spawn("bruit-app-files", move |queue| write_until_closed(queue, &dir, &sink, &outlet))
            .map_err(|source| StartError::system("start a thread", source))?;
        Ok(Self { by_name, queue, results })
    }

    pub(super) fn read(&self, name: &str) -> Option<&[u8]> {
        self.by_name.get(name)?.durable.as_deref()
    }

    pub(super) fn write(&mut self, name: String, bytes: Vec<u8>) {
        let file = self.by_name.entry(name.clone()).or_default();
        file.requested += 1;
        self.queue.add(FileWrite { name, serial: file.requested, bytes });
    }

    pub(super) fn has_results(&self) -> bool {
        !self.results.lock().is_empty()
    }

    /// Takes the oldest result. A success has the file's name, and the number of writes that it completes.
    pub(super) fn take_result(&mut self) -> Option<Result<(String, u64), StateError>> {
        let result = self.results.lock().pop_front()?;
        Some(result.map(|FileWrite { name, serial, bytes }| {
            let file = self.by_name.entry(name.clone()).or_default();
            let count = serial - file.completed;
            file.completed = serial;
            file.durable = Some(bytes);
            (name, count)
        }))
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        self.queue.close();
        let has_ended = self.queue.wait_for_end(STALL_MAX);

        for error in self.results.lock().iter().filter_map(|result| result.as_ref().err()) {
            tracing::warn!(target: "bruit::driver", "{error}");
        }
        if !has_ended {
            tracing::warn!(target: "bruit::driver", "{}", Trouble::DiskHung { waited: STALL_MAX });
        }
    }
}

fn write_until_closed(queue: &Queue<String>, dir: &StateDir, results: &Results, outlet: &Outlet) {
    let mut delay = Duration::ZERO;
    loop {
        let write = match queue.next() {
            Job::Write(write) => write,
            Job::CheckFiles => continue,
            Job::Exit => return,
        };

        if let Err(error) = dir.write_app_file(&write.name, &write.bytes) {
            queue.lock().requeue(write, Instant::now());
            results.lock().push_back(Err(error));
            delay = RETRY_DELAY.after(delay);
        } else {
            queue.lock().failed.remove(&write.name);
            results.lock().push_back(Ok(write));
            delay = Duration::ZERO;
        }

        outlet.wake();
        queue.pause(delay);
    }
}
