//! The limits on connections that have a thread. Subscriptions have a limit of their own, so that they never
//! crowd out commands. Connections of locks need no thread.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The maximum number of connections for commands.
pub(crate) const CALLERS_MAX: usize = 256;
/// The maximum number of watchers and listeners.
pub(crate) const SUBSCRIPTIONS_MAX: usize = 256;
/// A further connection waits this long for a thread, and is then refused.
const ADMITS_WITHIN: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Capacity {
    used: Mutex<Used>,
    has_room: Condvar,
}

#[derive(Debug, Default)]
struct Used {
    /// Includes the subscriptions.
    connections: usize,
    subscriptions: usize,
}

impl Capacity {
    fn lock(&self) -> MutexGuard<'_, Used> {
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits briefly until another connection fits, and returns whether it does.
    pub(super) fn await_room(&self) -> bool {
        let is_full = |used: &mut Used| used.connections - used.subscriptions >= CALLERS_MAX;
        let waited = self.has_room.wait_timeout_while(self.lock(), ADMITS_WITHIN, is_full);
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }

    pub(super) fn add_connection(&self) {
        self.lock().connections += 1;
    }

    pub(super) fn remove_connection(&self) {
        self.lock().connections -= 1;
        self.has_room.notify_one();
    }

    /// Counts an existing connection as a subscription. Returns `false` if there are too many.
    pub(super) fn try_add_subscription(&self) -> bool {
        let mut used = self.lock();
        if used.subscriptions >= SUBSCRIPTIONS_MAX {
            return false;
        }

        used.subscriptions += 1;
        self.has_room.notify_one();
        true
    }

    pub(super) fn remove_subscription(&self) {
        self.lock().subscriptions -= 1;
    }
}
