//! The runtime-independent part of a lock handle.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bruit_core::Rejected;
use bruit_core::locks::LockState;

use crate::base::waiters::Topic;
use crate::driver::Driver;
use crate::error::AcquireError;
use crate::error::lock_wait::LockWait;
use crate::handle::registers::RegisterClient;
use crate::handle::shared::{Shared, WakeUp};

/// Returns how often a waiting caller must read the clock to notice that a lock with this TTL has expired.
pub(crate) fn expiry_check_interval(ttl: Duration) -> Duration {
    Duration::from_millis(500).min(ttl / 12)
}

/// A held or requested lock. Dropping it releases the lock or cancels the request.
#[derive(Debug)]
pub(crate) struct LockUse<W: WakeUp> {
    shared: Arc<Shared<W>>,
    name: String,
    user: u64,
    ttl: Duration,
    /// Whether a task has begun under the lock, and has not been seen to end.
    has_task: AtomicBool,
}

impl<W: WakeUp> LockUse<W> {
    /// Queues for the lock with the default time to live (TTL).
    ///
    /// # Errors
    /// The node rejects the request, or has stopped.
    pub(crate) fn begin(shared: Arc<Shared<W>>, name: String) -> Result<Self, Rejected> {
        let ttl = shared.lock().node().config().election.lock_ttl();
        Self::begin_for(shared, name, ttl)
    }

    /// Queues for the lock with this time to live (TTL).
    ///
    /// # Errors
    /// The TTL is out of range, or the node rejects the request or has stopped.
    pub(crate) fn begin_for(shared: Arc<Shared<W>>, name: String, ttl: Duration) -> Result<Self, Rejected> {
        let user = shared.change(|driver, out| driver.begin_lock_for(&name, ttl, out))?;
        Ok(Self { shared, name, user, ttl, has_task: AtomicBool::new(false) })
    }

    /// Queues for the lock as a standby. `ttl` must be the default TTL.
    ///
    /// # Errors
    /// The node rejects the request, or has stopped.
    pub(crate) fn begin_singleton(
        shared: Arc<Shared<W>>,
        name: String,
        ttl: Duration,
    ) -> Result<Self, Rejected> {
        let user = shared.change(|driver, out| driver.begin_singleton_lock(&name, out))?;
        Ok(Self { shared, name, user, ttl, has_task: AtomicBool::new(false) })
    }

    /// Records whether a task runs under the lock. A drop during a task keeps the lock for the time to stop,
    /// because a cancellation does not stop what the task has started on other threads.
    pub(crate) fn set_has_task(&self, has_task: bool) {
        self.has_task.store(has_task, Ordering::Relaxed);
    }

    pub(crate) const fn user(&self) -> u64 {
        self.user
    }

    /// Returns the lock's time to live (TTL).
    #[must_use]
    pub(crate) const fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Returns the time within which the work must stop after a loss.
    #[must_use]
    pub(crate) fn time_to_stop(&self) -> Duration {
        self.shared.lock().time_to_stop(self.ttl)
    }

    /// Returns how often a caller that waits must read the clock. A lock expires even if the node handles no
    /// events.
    #[must_use]
    pub(crate) fn check_interval(&self) -> Duration {
        expiry_check_interval(self.ttl)
    }

    /// Returns the state that the driver shares with the handles.
    #[must_use]
    pub(crate) const fn shared(&self) -> &Arc<Shared<W>> {
        &self.shared
    }

    /// Returns the name of the lock.
    #[must_use]
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the topic of this lock's changes.
    #[must_use]
    pub(crate) const fn topic(&self) -> Topic {
        Topic::LockUser(self.user)
    }

    /// Returns why a wait has ended without the lock.
    #[must_use]
    pub(crate) fn failure(&self) -> AcquireError {
        let driver = self.shared.lock();
        if driver.is_stopped() {
            return Rejected::Stopped.into();
        }

        let state = driver.lock_state(&self.name, self.user);
        let voters = &driver.monitoring.voters;
        AcquireError::TimedOut(LockWait::of(driver.node(), voters, &self.name, state, driver.clock().now()))
    }

    /// Releases the lock, and returns what is needed to wait for the leader's confirmation.
    pub(crate) fn release(self) -> Release<W> {
        // After one TTL, the node gives the unlock up, which would look like a confirmation.
        let timeout = self.attempt_timeout().min(self.ttl / 2);
        let release = Release { shared: Arc::clone(&self.shared), name: self.name.clone(), timeout };

        drop(self);
        release.shared.lock().await_unlock(&release.name);
        release
    }

    /// Returns the fencing token if the lock is currently held.
    #[must_use]
    pub(crate) fn token(&self) -> Option<u64> {
        self.token_in(&self.shared.lock())
    }

    /// Returns a client of the registers that is fenced with the current token.
    #[must_use]
    pub(crate) fn registers(&self) -> RegisterClient<W> {
        RegisterClient::for_lock(&self.shared, &self.name, self.token())
    }

    /// Like [`token`](Self::token), for a caller that has already locked the driver.
    #[must_use]
    pub(crate) fn token_in(&self, driver: &Driver) -> Option<u64> {
        driver.lock_token(&self.name, self.user)
    }

    /// Requests the lock again if it was lost, which declares that the former work has stopped. Returns
    /// whether the lock is held or requested afterwards.
    #[must_use]
    pub(crate) fn request_again(&self) -> bool {
        let is_needed = self.needs_request(&self.shared.lock());
        !is_needed
            || self
                .shared
                .change(|driver, out| driver.request_lock_again(&self.name, self.user, self.ttl, out))
                .is_ok()
    }

    /// Returns whether the lock is neither held nor requested.
    #[must_use]
    pub(crate) fn needs_request(&self, driver: &Driver) -> bool {
        driver.needs_lock_request(&self.name, self.user)
    }

    /// Returns how long an attempt without a queue waits for the leader's decision.
    pub(crate) fn attempt_timeout(&self) -> Duration {
        self.shared.lock().node().config().election.lease
    }

    /// Returns whether the lock is held, by this user or by anybody else.
    pub(crate) fn has_holder(&self, driver: &Driver) -> bool {
        match driver.node().locks().state(&self.name) {
            Some(LockState::Waiting { holder }) => holder.is_some_and(|holder| holder != driver.node().id()),
            Some(LockState::Held { .. }) => true,
            // A local user that has lost the lock keeps it reserved while it stops its work.
            _ => driver.lock_state(&self.name, self.user).is_none() && !self.needs_request(driver),
        }
    }

    /// Returns whether an attempt has acquired the lock.
    ///
    /// # Errors
    /// Nothing shows whether the lock is free.
    pub(crate) fn attempt_result(&self) -> Result<bool, AcquireError> {
        let driver = self.shared.lock();
        let decided = self.has_holder(&driver).then(|| self.token_in(&driver).is_some());
        drop(driver);
        decided.ok_or_else(|| self.failure())
    }

    /// Returns the state of the request, or `None` if another local user is ahead or the lock is lost.
    #[must_use]
    pub(crate) fn state(&self) -> Option<LockState> {
        self.shared.lock().lock_state(&self.name, self.user)
    }
}

/// A release that the leader may not have confirmed yet.
pub(crate) struct Release<W: WakeUp> {
    pub(crate) shared: Arc<Shared<W>>,
    pub(crate) timeout: Duration,
    name: String,
}

impl<W: WakeUp> Release<W> {
    pub(crate) fn topic(&self) -> Topic {
        Topic::Lock(self.name.clone())
    }

    pub(crate) fn is_confirmed(&self, driver: &Driver) -> bool {
        !driver.is_stopped() && !driver.node().locks().is_unlocking(&self.name)
    }
}

impl<W: WakeUp> Drop for LockUse<W> {
    fn drop(&mut self) {
        let end = if *self.has_task.get_mut() { Driver::abandon_lock } else { Driver::end_lock };
        self.shared.change(|driver, out| end(driver, &self.name, self.user, out));
    }
}
