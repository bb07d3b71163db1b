//! The limits on connections that have a thread. Subscriptions have a limit of their own, so that they never
//! crowd out commands. Connections of locks need no thread.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The maximum number of connections for commands.
pub(crate) const CALLERS_MAX: usize = 256;
/// The maximum number of streaming connections, such as those of `bruit watch` and `bruit listen`.
pub(crate) const SUBSCRIPTIONS_MAX: usize = 256;
/// How long a new connection waits for a free slot when the connection limit is reached. It is then refused.
const ADMISSION_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Capacity {
    used: Mutex<Usage>,
    slot_freed: Condvar,
}

#[derive(Debug, Default)]
struct Usage {
    /// The number of open connections, including subscriptions.
    connections: usize,
    subscriptions: usize,
    /// Whether a connection has waited in vain, and none has been admitted since.
    is_saturated: bool,
}

impl Capacity {
    fn lock(&self) -> MutexGuard<'_, Usage> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits briefly for a free connection slot. Returns whether one is free.
    pub(super) fn await_free_slot(&self) -> bool {
        let is_full = |used: &mut Usage| used.connections - used.subscriptions >= CALLERS_MAX;

        // Connections are accepted one at a time, so those behind a refused one have waited already.
        let used = self.lock();
        let timeout = if used.is_saturated { Duration::ZERO } else { ADMISSION_TIMEOUT };
        let waited = self.slot_freed.wait_timeout_while(used, timeout, is_full);

        let (mut used, _) = waited.unwrap_or_else(PoisonError::into_inner);
        used.is_saturated = is_full(&mut used);
        !used.is_saturated
    }

    pub(super) fn add_connection(&self) {
        self.lock().connections += 1;
    }

    pub(super) fn remove_connection(&self) {
        self.lock().connections -= 1;
        self.slot_freed.notify_one();
    }

    /// Counts an existing connection as a subscription. Returns `false` if there are too many.
    pub(super) fn try_add_subscription(&self) -> bool {
        let mut used = self.lock();
        if used.subscriptions >= SUBSCRIPTIONS_MAX {
            return false;
        }

        used.subscriptions += 1;
        self.slot_freed.notify_one();
        true
    }

    pub(super) fn remove_subscription(&self) {
        self.lock().subscriptions -= 1;
    }
}
