//! Fans the node's notices out to several readers, such as the log, listeners and clients that await a
//! report.

use std::sync::{Mutex, MutexGuard, PoisonError};

use bruit_driver::{NOTICES_MAX, Readers};
use bruit_udp::{DriverNotice, Notices};

/// The set of notice readers, shared by all threads of the agent.
#[derive(Debug, Default)]
pub(crate) struct NoticeHub {
    readers: Mutex<Readers>,
}

impl NoticeHub {
    fn lock(&self) -> MutexGuard<'_, Readers> {
        self.readers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a reader of the notices that `filter` accepts from now on. The limits on connections bound the
    /// number of readers.
    pub(crate) fn subscribe(
        &self,
        filter: impl Fn(&DriverNotice) -> bool + Send + Sync + 'static,
    ) -> Notices {
        let mut readers = self.lock();
        // Counting removes the dropped readers, which would pile up while no notice arrives.
        readers.count();
        readers.add(NOTICES_MAX, filter)
    }

    /// Copies a notice to every reader whose filter accepts it.
    pub(crate) fn forward(&self, notice: &DriverNotice) {
        self.lock().push(notice.clone());
    }

    /// Closes all readers. They still receive the notices that are already queued.
    pub(crate) fn end(&self) {
        self.lock().end();
    }
}
