//! The runtime-independent part of the handle to the registers.

use std::sync::Arc;
use std::time::Duration;

use bruit_core::Backoff;
use bruit_core::Time;
use bruit_core::registers::{Fence, RegisterError as ErrorKind, RegisterRequest, RegisterState};
use bruit_core::text::quoted;

use crate::error::register::{RegisterCall, RegisterError, RegisterResult};
use crate::handle::shared::{Shared, WakeUp};

/// How long a query of the registers' state waits for its test read.
pub(crate) const REGISTER_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The longest delays after the conflicts of an update. The first is about the duration of a commit.
const CONFLICT_DELAY: Backoff = Backoff::new(Duration::from_millis(4), Duration::from_millis(500));

#[derive(Clone, Debug)]
enum Fencing {
    Off,
    On(Fence),
    /// The lock with this name had no token when the handle was created.
    LockNotHeld(String),
}

/// The conflicts that one update has had so far.
#[derive(Debug, Default)]
#[non_exhaustive]
pub(crate) struct UpdateConflicts {
    count: u32,
    /// The time from which a conflict ends the update.
    deadline: Option<Time>,
}

/// Starts register requests, with or without a fence.
#[derive(Debug)]
pub(crate) struct RegisterClient<W: WakeUp> {
    shared: Arc<Shared<W>>,
    fencing: Fencing,
    timeout: Option<Duration>,
}

impl<W: WakeUp> RegisterClient<W> {
    /// Creates a client without a fence.
    #[must_use]
    pub(crate) fn new(shared: &Arc<Shared<W>>) -> Self {
        Self { shared: Arc::clone(shared), fencing: Fencing::Off, timeout: None }
    }

    /// Creates a client for the holder of a lock. Without a token, all its requests fail.
    pub(crate) fn for_lock(shared: &Arc<Shared<W>>, name: &str, token: Option<u64>) -> Self {
        let fencing = match token {
            Some(token) => Fencing::On(Fence::lock(name, token)),
            None => Fencing::LockNotHeld(name.to_owned()),
        };
        Self { shared: Arc::clone(shared), fencing, timeout: None }
    }

    /// Creates a client of the same node with this fence.
    #[must_use]
    pub(crate) fn fenced(&self, fence: Fence) -> Self {
        Self { shared: Arc::clone(&self.shared), fencing: Fencing::On(fence), timeout: self.timeout }
    }

    /// Creates a client of the same node whose requests end within `timeout`.
    #[must_use]
    pub(crate) fn within(&self, timeout: Duration) -> Self {
        Self { shared: Arc::clone(&self.shared), fencing: self.fencing.clone(), timeout: Some(timeout) }
    }

    /// Starts a request, with this client's fence if it has one.
    pub(crate) fn start(&self, request: RegisterRequest) -> RegisterCall {
        let request = match &self.fencing {
            Fencing::Off => request,
            Fencing::On(fence) => request.fenced(*fence),
            Fencing::LockNotHeld(name) => {
                let message = format!(
                    "fenced: the lock {} was not held when `registers` was called; acquire it first",
                    quoted(name)
                );
                return RegisterCall::failed(RegisterError::new(ErrorKind::Fenced { by: u64::MAX }, message));
            }
        };
        self.shared.change(|driver, out| driver.start_register_request_within(request, self.timeout, out))
    }

    /// Starts a read that tests whether the registers serve. Returns `None` if they are not in use, because
    /// the read would create them.
    #[must_use]
    pub(crate) fn start_probe(&self) -> Option<RegisterCall> {
        self.shared.change(|driver, out| {
            let is_in_use = driver.node().registers().is_in_use();
            is_in_use.then(|| driver.start_register_request(RegisterRequest::get(""), out))
        })
    }

    /// Returns the state of the registers, given the result of [`start_probe`](Self::start_probe), if any.
    #[must_use]
    pub(crate) fn state_after_probe(&self, result: Option<&RegisterResult>) -> RegisterState {
        let driver = self.shared.lock();
        let registers = driver.node().registers();

        match result {
            Some(Ok(_)) => RegisterState::Serving,
            _ if !registers.is_in_use() => registers.state().unwrap_or_default(),
            _ if driver.is_stopped() => RegisterState::NoLeader,
            _ => driver.stalled_register_state(),
        }
    }

    /// Returns the delay before an update is retried after `error`.
    ///
    /// # Errors
    /// The error is not a conflict, or the update has had conflicts for `registers.timeout`.
    pub(crate) fn retry_delay(
        &self,
        error: RegisterError,
        conflicts: &mut UpdateConflicts,
    ) -> Result<Duration, RegisterError> {
        if !matches!(error.kind(), ErrorKind::Conflict { .. }) {
            return Err(error);
        }

        let delay = self.conflict_delay(conflicts.count);
        conflicts.count = conflicts.count.saturating_add(1);

        // The time counts from the first conflict, so that a preceding failover does not use it up.
        let driver = self.shared.lock();
        let now = driver.clock().now();
        let remaining = conflicts.deadline.get_or_insert(now + driver.register_timeout()).since(now);
        if remaining.is_zero() {
            let message = format!(
                "conflict: other writes intervened in all {} attempts of the update, which changed nothing; \
                 retry later, or update the register under a lock",
                conflicts.count
            );
            return Err(RegisterError::new(error.kind().clone(), message));
        }
        Ok(delay.min(remaining))
    }

    /// Returns the delay after a conflict: exponential backoff with full jitter.
    #[must_use]
    pub(crate) fn conflict_delay(&self, earlier_conflicts: u32) -> Duration {
        self.shared.lock().random_delay(CONFLICT_DELAY.nth(earlier_conflicts))
    }
}
