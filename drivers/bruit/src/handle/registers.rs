//! The runtime-independent part of the handle to the registers.

use std::sync::Arc;
use std::time::Duration;

use bruit_core::registers::{
    Fence, RegisterError as ErrorKind, RegisterRequest, RegisterSnapshot, RegisterState,
};
use bruit_core::text::quoted;

use crate::base::waiters::Topic;
use crate::driver::{Driver, Terms, WatchItem};
use crate::error::register::{RegisterCall, RegisterError, RegisterResult};
use crate::handle::shared::{Shared, WakeUp};
use crate::handle::update::Update;

/// How long a query of the registers' state waits for its test read.
pub(crate) const REGISTER_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
enum Fencing {
    Off,
    On(Fence),
    /// The lock with this name had no token when the handle was created.
    LockNotHeld(String),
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

    fn fence(&self) -> Result<Option<Fence>, RegisterError> {
        match &self.fencing {
            Fencing::Off => Ok(None),
            Fencing::On(fence) => Ok(Some(*fence)),
            Fencing::LockNotHeld(name) => {
                let message = format!(
                    "fenced: the lock {} was not held when `registers` was called; acquire it first",
                    quoted(name)
                );
                Err(RegisterError::new(ErrorKind::Fenced { by: u64::MAX }, message))
            }
        }
    }

    /// Starts a request, with this client's fence if it has one.
    pub(crate) fn start(&self, mut request: RegisterRequest) -> RegisterCall {
        match self.fence() {
            Ok(fence) => request.fence = fence.or(request.fence),
            Err(error) => return RegisterCall::failed(error),
        }
        self.shared.change(|driver, out| driver.start_register_request_within(request, self.timeout, out))
    }

    /// Prepares an update with this client's fence and timeout.
    ///
    /// # Errors
    /// The key is too long, or the client's lock was not held.
    pub(crate) fn update(&self, key: &str) -> Result<Update<'_, W>, RegisterError> {
        let terms = Terms { fence: self.fence()?, alone: None };
        RegisterRequest::get(key).validate().map_err(ErrorKind::Rejected)?;
        Ok(Update::new(&self.shared, key, terms, self.timeout))
    }

    pub(crate) fn watch(&self, prefix: String) -> (WatchUse<W>, WatchCursor) {
        let seen = self.shared.change(|driver, out| driver.begin_register_watch(&prefix, out));
        let cursor = WatchCursor { prefix: prefix.clone(), seen, last: None, is_stale: false };
        (WatchUse { shared: Arc::clone(&self.shared), prefix }, cursor)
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
}

/// One reader's share in a watch. Dropping the last one ends the watch.
#[derive(Debug)]
pub(crate) struct WatchUse<W: WakeUp> {
    pub(crate) shared: Arc<Shared<W>>,
    prefix: String,
}

impl<W: WakeUp> WatchUse<W> {
    pub(crate) fn topic(&self) -> Topic {
        Topic::Registers(self.prefix.clone())
    }
}

impl<W: WakeUp> Drop for WatchUse<W> {
    fn drop(&mut self) {
        self.shared.change(|driver, out| driver.end_register_watch(&self.prefix, out));
    }
}

/// What one reader has seen of a watch.
#[derive(Debug)]
pub(crate) struct WatchCursor {
    prefix: String,
    seen: u64,
    last: Option<RegisterSnapshot>,
    /// Whether the latest item was an error.
    is_stale: bool,
}

impl WatchCursor {
    pub(crate) fn is_behind(&self, driver: &Driver) -> bool {
        driver.register_watch_item(&self.prefix, self.seen).is_some()
    }

    /// Returns the next item. One that the node has repeated for a new reader is skipped.
    pub(crate) fn next(&mut self, driver: &Driver) -> Option<WatchItem> {
        let (serial, item) = driver.register_watch_item(&self.prefix, self.seen)?;
        self.seen = serial;

        let was_stale = std::mem::replace(&mut self.is_stale, item.is_err());
        let snapshot = match item {
            Ok(snapshot) => snapshot.since(self.last.as_ref()),
            Err(error) => return (!was_stale).then(|| Err(error.clone())),
        };
        let is_new = self.last.is_none() || was_stale || snapshot.changed().next().is_some();
        self.last = Some(snapshot.since(None));
        is_new.then_some(Ok(snapshot))
    }
}
