//! Named locks, for threads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bruit_core::Rejected;
use bruit_core::locks::LockState;
use bruit_driver::Driver;
use bruit_driver::udp::{LockUse, Shared};

use crate::wake::{ThreadWakeUp, wait};

/// The longest time between two looks at the clock, by which a lock ends also if the node does nothing.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// A named lock, or the wait for it: one member at a time holds a name. Dropping it gives the lock up. Keeping it does not keep the node running.
///
/// ```no_run
/// # use std::time::Duration;
/// # use bruit_udp::{Bruit, Config};
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # fn step(token: u64) {}
/// # let (bruit, _notices) = Bruit::bind("0.0.0.0:7000", "web-1", Config::lan("shop"))?;
/// let lock = bruit.lock("shard-17")?;
/// if lock.wait(Duration::from_secs(60)).is_some() {
///     while let Some(token) = lock.token() {
///         step(token); // whatever it writes to refuses smaller tokens
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Lock {
    inner: LockUse<ThreadWakeUp>,
}

impl Lock {
    pub(crate) fn begin(shared: Arc<Shared<ThreadWakeUp>>, name: String) -> Result<Self, Rejected> {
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
    pub fn wait(&self, within: Duration) -> Option<u64> {
        let started = Instant::now();
        loop {
            let is_requested = self.inner.request_again();
            let left = within.saturating_sub(started.elapsed());
            let has_changed = |driver: &Driver| {
                self.inner.token_in(driver).is_some() || is_requested && self.inner.needs_request(driver)
            };
            let pause = if is_requested { left } else { left.min(LOOK_EVERY) };
            let driver = wait(self.inner.shared(), pause, has_changed);
            let token = self.inner.token_in(&driver);
            if token.is_some() || driver.is_stopped() || started.elapsed() >= within {
                return token;
            }
        }
    }

    /// Waits until the lock is not held. Stop the work within one lease (`election.lease`) from then.
    ///
    /// Other members and other handles of this name get the lock only after that time, or once this handle
    /// is dropped or [waited for](Self::wait) again. The same holds when this member leaves.
    pub fn lost(&self) {
        let is_lost = |driver: &Driver| self.inner.token_in(driver).is_none();
        while !is_lost(&wait(self.inner.shared(), LOOK_EVERY, is_lost)) {}
    }
}
