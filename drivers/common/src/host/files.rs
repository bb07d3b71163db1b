//! The application's files: their durable contents, and the thread that writes them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use super::outlet::Outlet;
use crate::base::trouble::Trouble;
use crate::disk::state::{StateDir, StateError};
use crate::disk::writer::STALL_MAX;
use crate::error::StartError;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Write {
    file: String,
    bytes: Vec<u8>,
    /// The number of the application's writes that this one completes.
    count: u64,
}

#[derive(Debug, Default)]
struct State {
    /// At most one write for each file, so that a slow disk cannot make the queue grow.
    pending: VecDeque<Write>,
    results: VecDeque<Result<Write, StateError>>,
    is_closed: bool,
    has_exited: bool,
}

#[derive(Debug, Default)]
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

/// The files of one application. Dropping this value waits for the pending writes.
#[derive(Debug)]
pub(super) struct Files {
    durable: BTreeMap<String, Vec<u8>>,
    queue: Arc<Queue>,
}

impl Files {
    pub(super) fn open(dir: Arc<StateDir>, outlet: Arc<Outlet>) -> Result<Self, StartError> {
        let durable = dir.read_app_files()?;
        let queue = Arc::new(Queue::default());

        let writer = Arc::clone(&queue);
        let run = move || {
            writer.write_until_closed(&dir, &outlet);
            // Release the directory first, because the node's own writer must be its last user.
            drop(dir);
            writer.lock().has_exited = true;
            writer.changed.notify_all();
        };
        let spawned = thread::Builder::new().name("bruit-app-files".to_owned()).spawn(run);
        spawned.map_err(|source| StartError::system("start a thread", source))?;
        Ok(Self { durable, queue })
    }

    pub(super) fn read(&self, file: &str) -> Option<&[u8]> {
        self.durable.get(file).map(Vec::as_slice)
    }

    pub(super) fn write(&self, file: String, bytes: Vec<u8>) {
        let mut state = self.queue.lock();
        if let Some(earlier) = state.pending.iter_mut().find(|write| write.file == file) {
            earlier.bytes = bytes;
            earlier.count += 1;
        } else {
            state.pending.push_back(Write { file, bytes, count: 1 });
        }
        self.queue.changed.notify_all();
    }

    pub(super) fn has_results(&self) -> bool {
        !self.queue.lock().results.is_empty()
    }

    /// Takes the oldest result. A success has the file's name, and the number of writes that it completes.
    pub(super) fn take_result(&mut self) -> Option<Result<(String, u64), StateError>> {
        let result = self.queue.lock().results.pop_front()?;
        Some(result.map(|Write { file, bytes, count }| {
            self.durable.insert(file.clone(), bytes);
            (file, count)
        }))
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        let mut state = self.queue.lock();
        state.is_closed = true;
        self.queue.changed.notify_all();

        let waited = self.queue.changed.wait_timeout_while(state, STALL_MAX, |state| !state.has_exited);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        for error in state.results.iter().filter_map(|result| result.as_ref().err()) {
            tracing::warn!(target: "bruit::driver", "{error}");
        }
        if !state.has_exited {
            tracing::warn!(target: "bruit::driver", "{}", Trouble::DiskHung { waited: STALL_MAX });
        }
    }
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn write_until_closed(&self, dir: &StateDir, outlet: &Outlet) {
        let mut backoff = BACKOFF_MIN;
        while let Some(write) = self.next_write() {
            match dir.write_app_file(&write.file, &write.bytes) {
                Ok(()) => {
                    backoff = BACKOFF_MIN;
                    self.lock().results.push_back(Ok(write));
                    outlet.wake();
                }
                Err(error) => {
                    self.lock().on_failed(write, error);
                    outlet.wake();
                    drop(self.changed.wait_timeout_while(self.lock(), backoff, |state| !state.is_closed));
                    backoff = (backoff * 2).min(BACKOFF_MAX);
                }
            }
        }
    }

    /// Waits for a write. Returns `None` once the queue is closed and empty.
    fn next_write(&self) -> Option<Write> {
        let waited =
            self.changed.wait_while(self.lock(), |state| state.pending.is_empty() && !state.is_closed);
        waited.unwrap_or_else(PoisonError::into_inner).pending.pop_front()
    }
}

impl State {
    /// Queues a failed write again, unless a later one replaces it or the host is stopping.
    fn on_failed(&mut self, write: Write, error: StateError) {
        self.results.push_back(Err(error));
        if let Some(later) = self.pending.iter_mut().find(|later| later.file == write.file) {
            later.count += write.count;
        } else if !self.is_closed {
            self.pending.push_back(write);
        }
    }
}
