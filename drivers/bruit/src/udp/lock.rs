//! The blocking handle of a distributed lock.

use std::time::{Duration, Instant};

use bruit_core::locks::LockState;

use crate::driver::Driver;
use crate::error::AcquireError;
use crate::handle::lock::LockUse;
use crate::udp::registers::Registers;
use crate::udp::wake::{ThreadWakeUp, wait};

/// A distributed lock that this member holds or is waiting for, returned by
/// [`Bruit::acquire`](super::Bruit::acquire) and [`Bruit::lock`](super::Bruit::lock).
///
/// At most one member holds a lock at a time. Dropping this value releases the lock or cancels the request. A
/// `Lock` does not keep the node running. Drop it before the last [`Bruit`](super::Bruit): a stopped node
/// sends no release, so the next holder must wait until the lock expires.
///
/// A lock does not synchronise the KV store: a new holder may not yet see the previous holder's writes.
/// Keep the data that a lock protects in [registers](Self::registers).
///
/// ```no_run
/// # use std::time::Duration;
/// # use bruit::{Bruit, Config};
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # fn step(token: u64) {}
/// # let (bruit, _notices) = Bruit::bind("127.0.0.1:7000", "web-1", Config::lan("shop"))?;
/// let lock = bruit.acquire("report", Duration::from_secs(60))?;
/// while let Some(token) = lock.token() {
///     step(token); // the storage must reject lower fencing tokens
/// }
/// # Ok(())
/// # }
/// ```
#[doc(alias = "distributed lock", alias = "mutex")]
#[derive(Debug)]
pub struct Lock {
    inner: LockUse<ThreadWakeUp>,
}

impl Lock {
    pub(crate) const fn new(inner: LockUse<ThreadWakeUp>) -> Self {
        Self { inner }
    }

    pub(crate) fn acquired(self, within: Duration) -> Result<Self, AcquireError> {
        if self.wait(within).is_some() { Ok(self) } else { Err(self.inner.failure()) }
    }

    pub(crate) fn attempted(self) -> Result<Option<Self>, AcquireError> {
        let topic = crate::base::waiters::Topic::Lock(self.name().to_owned());
        let has_holder = |driver: &Driver| self.inner.has_holder(driver);
        drop(wait(self.inner.shared(), topic, self.inner.attempt_timeout(), has_holder));
        Ok(self.inner.attempt_result()?.then_some(self))
    }

    /// Returns the time to live (TTL): the lock is lost if no leader has renewed it for this long.
    #[must_use]
    pub const fn ttl(&self) -> Duration {
        self.inner.ttl()
    }

    /// Returns the time within which the work must stop once the lock is [lost](Self::lost).
    ///
    /// It is a third of the TTL, or less if the voters have a shorter `election.lease` than this member. Read it
    /// after the grant.
    #[must_use]
    pub fn time_to_stop(&self) -> Duration {
        self.inner.time_to_stop()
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

    /// Returns a handle to the registers that is fenced with this lock's current token. After its first
    /// request, earlier holders of the lock cannot write.
    ///
    /// The handle keeps that token, so get a new handle when you acquire the lock again. If the lock is not
    /// held now, all requests fail as [`Fenced`](crate::errors::RegisterErrorKind::Fenced), with `by` set to
    /// `u64::MAX`.
    #[must_use]
    pub fn registers(&self) -> Registers {
        Registers::new(self.inner.registers())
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
    ///
    /// **Keep the `Lock` in a variable.** `bruit.lock("job")?.wait(..)` returns a token, but drops and
    /// releases the lock in the same statement. [`Bruit::acquire`](super::Bruit::acquire) prevents this
    /// mistake.
    pub fn wait(&self, within: Duration) -> Option<u64> {
        let started = Instant::now();
        loop {
            let is_requested = self.inner.request_again();
            let remaining = within.saturating_sub(started.elapsed());
            let has_changed = |driver: &Driver| {
                self.inner.token_in(driver).is_some() || is_requested && self.inner.needs_request(driver)
            };
            let timeout = if is_requested { remaining } else { remaining.min(self.inner.check_interval()) };
            let driver = wait(self.inner.shared(), self.inner.topic(), timeout, has_changed);

            let token = self.inner.token_in(&driver);
            if token.is_some() || driver.has_ended() || started.elapsed() >= within {
                return token;
            }
        }
    }

    /// Releases the lock like a drop, and waits until the leader has freed it. Another member's `try_acquire` then
    /// finds it free, unless a waiter has got it.
    ///
    /// Returns false if no leader has confirmed the release within a lease, or half of the TTL if that is less. The
    /// member then keeps trying, and the lock expires at the latest.
    pub fn release(self) -> bool {
        let release = self.inner.release();
        let is_confirmed = |driver: &Driver| release.is_confirmed(driver);
        is_confirmed(&wait(&release.shared, release.topic(), release.timeout, is_confirmed))
    }

    /// Waits until the lock is no longer held. You must then stop the work that the lock protects within
    /// its [time to stop](Self::time_to_stop). By default, that is one lease duration (`election.lease`).
    ///
    /// During that time, no other member and no other local `Lock` can acquire the lock, even if this member
    /// leaves the cluster. Dropping this `Lock` or calling [`wait`](Self::wait) again ends that time early.
    pub fn lost(&self) {
        let is_lost = |driver: &Driver| self.inner.token_in(driver).is_none();
        while !is_lost(&wait(self.inner.shared(), self.inner.topic(), self.inner.check_interval(), is_lost)) {
        }
    }
}
