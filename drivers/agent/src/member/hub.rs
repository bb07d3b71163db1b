//! Fans the node's notices out to several readers, such as the log, listeners and clients that await a
//! report.

use std::sync::{Mutex, MutexGuard, PoisonError};

use bruit::internal::{QueueLimits, Readers};
use bruit::{DriverNotice, Notices};

/// The set of notice readers, shared by all threads of the agent.
#[derive(Debug)]
pub(crate) struct NoticeHub {
    readers: Mutex<Readers>,
    pub(crate) limits: QueueLimits,
}

impl NoticeHub {
    pub(crate) fn new(limits: QueueLimits) -> Self {
        Self { readers: Mutex::default(), limits }
    }

    fn lock(&self) -> MutexGuard<'_, Readers> {
        self.readers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a reader for all later notices that match `filter`. The number of readers is bounded, because the
    /// number of connections is limited.
    pub(crate) fn subscribe(
        &self,
        filter: impl Fn(&DriverNotice) -> bool + Send + Sync + 'static,
    ) -> Notices {
        let mut readers = self.lock();
        // `count` is called for its side effect: it removes dropped readers, which would otherwise pile up
        // while no notice arrives.
        readers.count();
        readers.add_within(self.limits, filter)
    }

    /// Copies a notice to every reader whose filter accepts it. Returns how many older notices were dropped.
    pub(crate) fn forward(&self, notice: &DriverNotice) -> u64 {
        self.lock().push(notice.clone())
    }

    /// Closes all readers. They still receive the notices that are already queued.
    pub(crate) fn end(&self) {
        self.lock().end();
    }
}
