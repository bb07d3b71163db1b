//! Named locks, for tasks.

use std::time::Duration;

use bruit_core::locks::LockState;
use bruit_driver::udp::LockUse;

use crate::wake::TaskWakeUp;

/// A distributed lock that this member holds or is waiting for, returned by
/// [`Bruit::lock`](crate::Bruit::lock).
///
/// At most one member holds a lock at a time. Dropping this value releases the lock or cancels the request. A
/// `Lock` does not keep the node running.
///
/// A lock does not synchronise the KV store: a new holder may not yet see the previous holder's writes.
#[doc(alias = "distributed lock", alias = "mutex")]
#[derive(Debug)]
pub struct Lock {
    inner: LockUse<TaskWakeUp>,
}

impl Lock {
    pub(crate) const fn new(inner: LockUse<TaskWakeUp>) -> Self {
        Self { inner }
    }

    /// Returns the time to live (TTL): the lock is lost if no leader has renewed it for this long.
    #[must_use]
    pub const fn ttl(&self) -> Duration {
        self.inner.ttl()
    }

    /// Returns the name of the lock.
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// Returns the fencing token if the lock is currently held.
    ///
    /// Call this before each unit of work, and pass the token to the protected resource.
    #[doc(alias = "fencing token")]
    #[must_use]
    pub fn token(&self) -> Option<u64> {
        self.inner.token()
    }

    /// Returns the state of this lock request, as last reported by the leader. Returns `None` if the lock is
    /// lost, or if another `Lock` for the same name on this member is ahead in the queue.
    #[must_use]
    pub fn state(&self) -> Option<LockState> {
        self.inner.state()
    }

    /// Waits up to `within` to acquire the lock, and returns its fencing token. Returns `None` on timeout, or
    /// if the node has stopped.
    ///
    /// If the lock was lost, this method requests it again. **Stop the work that the lost lock protected
    /// before you call this method**, because the new request lets others acquire the lock.
    #[doc(alias = "acquire")]
    pub async fn wait(&self, within: Duration) -> Option<u64> {
        let held = self.until(|| self.inner.request_again().then(|| self.inner.token()).flatten());
        tokio::time::timeout(within, held).await.ok().flatten()
    }

    /// Waits until the lock is no longer held. You must then stop the work that the lock protects within a
    /// third of its [TTL](Self::ttl). By default, that is one lease duration (`election.lease`).
    ///
    /// During that time, no other member and no other local `Lock` can acquire the lock, even if this member
    /// leaves the cluster. Dropping this `Lock` or calling [`wait`](Self::wait) again ends that time early.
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
            let _ = tokio::time::timeout(self.inner.check_interval(), status.changed()).await;
        }
    }
}
