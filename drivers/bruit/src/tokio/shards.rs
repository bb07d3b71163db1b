//! Async handles of shard sets and shards.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bruit_core::Rejected;
use bruit_core::shards::ShardsState;
use futures_core::Stream;
use tokio::task::coop::{consume_budget, cooperative};

use crate::base::waiters::{Topic, Waiter};
use crate::driver::Driver;
use crate::error::RequestError;
use crate::handle::request::{Request, RequestCall};
use crate::handle::shards::{ShardUse, ShardsUse};
use crate::tokio::registers::Registers;
use crate::tokio::wake::{TaskWakeUp, poll, wait};

/// An open shard set, returned by [`Bruit::shards`](super::Bruit::shards).
///
/// Await the shards that this member gains one at a time, or use this type as a [`Stream`]. Clones refer to
/// the same set, and each shard is yielded to one of them.
///
/// Dropping the last clone drains and closes the set. A `Shards` does not keep the node running.
#[derive(Debug)]
pub struct Shards {
    pub(crate) inner: Arc<ShardsUse<TaskWakeUp>>,
    waiter: Waiter,
}

impl Shards {
    pub(crate) fn new(inner: impl Into<Arc<ShardsUse<TaskWakeUp>>>) -> Self {
        let inner = inner.into();
        Self { waiter: inner.shared().waiter(inner.topic()), inner }
    }

    shard_methods!(@set);
    shard_methods!(@requests async await);

    /// Waits until this member gains a shard. Returns `None` once the set is closed or the node has stopped.
    /// This method is cancel safe.
    pub async fn next(&mut self) -> Option<Shard> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Sets this member's weight to 0, and waits up to `within` until it has handed over all its shards.
    /// Returns whether it has. The set stays open, and [`set_weight`](Self::set_weight) ends the drain.
    ///
    /// # Errors
    ///
    /// Fails if the set is closed, or if the node is leaving or has stopped.
    pub async fn drain(&self, within: Duration) -> Result<bool, Rejected> {
        consume_budget().await;
        self.set_weight(0)?;
        wait(self.inner.shared(), self.inner.topic(), within, |driver| self.inner.has_drained(driver)).await;
        Ok(self.state() == ShardsState::Drained)
    }
}

impl Clone for Shards {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.inner))
    }
}

impl Stream for Shards {
    type Item = Shard;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Shard>> {
        let Self { inner: set, waiter } = self.get_mut();
        let take =
            |driver: &mut Driver| set.is_ready(driver).then(|| set.take(driver).map(|inner| Shard { inner }));
        poll(set.shared(), waiter, cx, take).map(Option::flatten)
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
    pub(crate) inner: ShardUse<TaskWakeUp>,
}

impl Shard {
    shard_methods!(@shard);

    /// Waits for the next [request](super::ShardTasks::request) for a key of this shard. Returns `None` once the
    /// shard must move or is lost. The remaining requests then go to the next owner. This method is cancel safe.
    pub async fn next_request(&self) -> Option<Request> {
        consume_budget().await;

        let is_ready = |driver: &Driver| self.inner.is_request_ready(driver);
        loop {
            if let Poll::Ready(request) = self.inner.poll_request() {
                return request;
            }
            wait(self.inner.shared(), self.inner.request_topic(), self.inner.check_interval(), is_ready)
                .await;
        }
    }

    /// Waits until the shard must move or is lost. You must then finish its work. This method is
    /// cancel safe.
    pub async fn ended(&self) {
        let has_ended = |driver: &Driver| self.inner.token(driver).is_none();
        while !wait(self.inner.shared(), self.inner.topic(), self.inner.check_interval(), has_ended).await {}
    }
}

pub(crate) async fn response(call: RequestCall) -> Result<Vec<u8>, RequestError> {
    cooperative(call).await
}

pub(crate) async fn serving(set: &ShardsUse<TaskWakeUp>, within: Duration) -> bool {
    wait(set.shared(), Topic::Maps, within, |driver| set.is_serving(driver)).await
}
