//! Named locks, for tasks.

use std::sync::Arc;
use std::time::Duration;

use bruit_core::Rejected;
use bruit_core::locks::LockState;
use bruit_driver::udp::{LockUse, Shared};

use crate::wake::TaskWakeUp;

/// The longest time between two looks at the clock, by which a lock ends also if the node does nothing.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// A named lock, or the wait for it: one member at a time holds a name. Dropping it gives the lock up. Keeping it does not keep the node running.
#[derive(Debug)]
pub struct Lock {
    inner: LockUse<TaskWakeUp>,
}

impl Lock {
    pub(crate) fn begin(shared: Arc<Shared<TaskWakeUp>>, name: String) -> Result<Self, Rejected> {
        Ok(Self { inner: LockUse::begin(shared, name)? })
    }

    /// The name of the lock.
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// The fencing token, if the lock is held now. Ask before each step of the work, and pass the token on.
    #[must_use]
    pub fn token(&self) -> Option<u64> {
        self.inner.token()
    }

    /// What the leader has said of the lock; `None` if another user of this member is before this one, or the lock is lost.
    #[must_use]
    pub fn state(&self) -> Option<LockState> {
        self.inner.state()
    }

    /// Waits at most `within` until the lock is held, and returns its fencing token. Returns `None` after the
    /// timeout, or if the node has stopped.
    ///
    /// If the lock was lost, this requests it again, and thereby **declares that the former work has stopped**.
    pub async fn wait(&self, within: Duration) -> Option<u64> {
        let held = self.until(|| self.inner.request_again().then(|| self.inner.token()).flatten());
        tokio::time::timeout(within, held).await.ok().flatten()
    }

    /// Waits until the lock is not held. Stop the work within one lease (`election.lease`) from then.
    ///
    /// Other members and other handles of this name get the lock only after that time, or once this handle
    /// is dropped or [waited for](Self::wait) again. The same holds when this member leaves.
    pub async fn lost(&self) {
        self.until(|| self.inner.token().is_none().then_some(())).await;
    }

    /// Waits until `check` returns a value. Returns `None` if the node stops first.
    async fn until<T>(&self, check: impl Fn() -> Option<T>) -> Option<T> {
        let mut status = self.inner.shared().wake_up().subscribe();
        loop {
            let is_stopped = status.borrow_and_update().stopped;
            let value = check();
            if value.is_some() || is_stopped {
                return value;
            }
            let _ = tokio::time::timeout(LOOK_EVERY, status.changed()).await;
        }
    }
}
