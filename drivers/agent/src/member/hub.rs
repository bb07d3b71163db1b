//! Copies the node's notices to several readers: the agent's own output, listeners, and callers that wait for a report.

use std::sync::{Mutex, MutexGuard, PoisonError};

use bruit_driver::{NOTICES_MAX, Readers};
use bruit_udp::{DriverNotice, Notices};

/// The readers, for all threads of the agent.
#[derive(Debug, Default)]
pub(crate) struct Hub {
    readers: Mutex<Readers>,
}

impl Hub {
    fn lock(&self) -> MutexGuard<'_, Readers> {
        self.readers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a reader of the notices that `wants` accepts from now on. The limits on connections bound the
    /// number of readers.
    pub(crate) fn read(&self, wants: impl Fn(&DriverNotice) -> bool + Send + Sync + 'static) -> Notices {
        let mut readers = self.lock();
        // Counting removes the dropped readers, which would pile up while no notice arrives.
        readers.count();
        readers.add(NOTICES_MAX, wants)
    }

    /// Copies a notice to the readers that want it.
    pub(crate) fn pass(&self, notice: &DriverNotice) {
        self.lock().push(notice.clone());
    }

    /// Ends all readers after the notices that they have not read yet.
    pub(crate) fn end(&self) {
        self.lock().end();
    }
}
