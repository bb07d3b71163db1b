//! Blocking handles of shard sets and shards.

use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bruit_core::Rejected;
use bruit_core::shards::ShardsState;

use crate::base::waiters::Topic;
use crate::driver::Driver;
use crate::error::RequestError;
use crate::handle::request::{Request, RequestCall};
use crate::handle::shards::{ShardUse, ShardsUse};
use crate::udp::registers::Registers;
use crate::udp::wake::{ThreadWakeUp, wait};

/// An open shard set, returned by [`Bruit::shards`](super::Bruit::shards).
///
/// As an iterator, it blocks until this member gains a shard, and ends when the set is closed or the node
/// stops. Clones refer to the same set, and each shard is yielded to one of them.
///
/// Dropping the last clone drains and closes the set. A `Shards` does not keep the node running.
#[derive(Clone, Debug)]
pub struct Shards {
    pub(crate) inner: Arc<ShardsUse<ThreadWakeUp>>,
}

impl Shards {
    pub(crate) fn new(inner: ShardsUse<ThreadWakeUp>) -> Self {
        Self { inner: Arc::new(inner) }
    }

    shard_methods!(@set);
    shard_methods!(@requests);

    /// Waits up to `within` until this member gains a shard. Returns `None` on timeout, or if the set is
    /// closed.
    #[must_use = "dropping the shard hands it over"]
    pub fn next_within(&self, within: Duration) -> Option<Shard> {
        let mut driver =
            wait(self.inner.shared(), self.inner.topic(), within, |driver| self.inner.is_ready(driver));
        let inner = self.inner.take(&mut driver)?;
        Some(Shard { inner })
    }

    /// Sets this member's weight to 0, and waits up to `within` until it has handed over all its shards.
    /// Returns whether it has. The set stays open, and [`set_weight`](Self::set_weight) ends the drain.
    ///
    /// # Errors
    ///
    /// Fails if the set is closed, or if the node is leaving or has stopped.
    pub fn drain(&self, within: Duration) -> Result<bool, Rejected> {
        self.set_weight(0)?;
        let driver =
            wait(self.inner.shared(), self.inner.topic(), within, |driver| self.inner.has_drained(driver));
        Ok(self.inner.state(&driver) == ShardsState::Drained)
    }
}

impl Iterator for Shards {
    type Item = Shard;

    fn next(&mut self) -> Option<Shard> {
        self.next_within(Duration::MAX)
    }
}

impl Iterator for &Shards {
    type Item = Shard;

    fn next(&mut self) -> Option<Shard> {
        self.next_within(Duration::MAX)
    }
}

/// A shard that this member has gained.
///
/// In a task of [`spawn_shards`](super::Bruit::spawn_shards), the end of the task hands the shard over.
/// Otherwise, drop it when its work has stopped.
///
/// Once [`token`](Self::token) has returned `None`, it always does. If this member gains the shard again,
/// [`Shards`] yields a new `Shard`.
#[derive(Debug)]
pub struct Shard {
    pub(crate) inner: ShardUse<ThreadWakeUp>,
}

impl Shard {
    shard_methods!(@shard);

    /// Waits for the next [request](super::ShardTasks::request) for a key of this shard. Returns `None` once the
    /// shard must move or is lost. The remaining requests then go to the next owner.
    pub fn next_request(&self) -> Option<Request> {
        let is_ready = |driver: &Driver| self.inner.is_request_ready(driver);
        loop {
            if let Poll::Ready(request) = self.inner.poll_request() {
                return request;
            }
            drop(wait(
                self.inner.shared(),
                self.inner.request_topic(),
                self.inner.check_interval(),
                is_ready,
            ));
        }
    }

    /// Waits until the shard must move or is lost. You must then finish its work.
    pub fn ended(&self) {
        self.ended_within(Duration::MAX);
    }

    /// Waits up to `within` like [`ended`](Self::ended), and returns whether the shard has ended. Use it
    /// instead of sleeping between units of work, so that a hand-over is not delayed.
    pub fn ended_within(&self, within: Duration) -> bool {
        let started = Instant::now();
        let has_ended = |driver: &Driver| self.inner.token(driver).is_none();
        loop {
            let timeout = within.saturating_sub(started.elapsed()).min(self.inner.check_interval());
            let has_ended = has_ended(&wait(self.inner.shared(), self.inner.topic(), timeout, has_ended));
            if has_ended || started.elapsed() >= within {
                return has_ended;
            }
        }
    }
}

pub(crate) fn response(call: RequestCall) -> Result<Vec<u8>, RequestError> {
    call.wait()
}

pub(crate) fn serving(set: &ShardsUse<ThreadWakeUp>, within: Duration) -> bool {
    set.is_serving(&wait(set.shared(), Topic::Maps, within, |driver| set.is_serving(driver)))
}
