//! Async watches on the member maps and the KV store.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;

use crate::base::waiters::Waiter;
use crate::handle::shared::Shared;
use crate::subscriptions::follow::{Follower, Follows, KvFollower};
use crate::tokio::wake::{TaskWakeUp, with_budget};

/// A watch on a key prefix in the member maps: yields the current values, then each change.
///
/// A watch does not keep the node running.
///
/// Await the items one at a time, or use this type as a [`Stream`].
#[derive(Debug)]
pub struct Follow<F = Follower> {
    shared: Arc<Shared<TaskWakeUp>>,
    waiter: Waiter,
    follower: F,
}

/// A watch on a key prefix in the KV store: yields the current values, then each change.
pub type KvWatch = Follow<KvFollower>;

impl<F: Follows> Follow<F> {
    pub(crate) fn new(shared: Arc<Shared<TaskWakeUp>>, prefix: String) -> Self {
        let waiter = shared.waiter(F::topic_of(&prefix));
        Self { shared, waiter, follower: F::from_prefix(prefix) }
    }

    /// Omits the current values, so that the watch starts with the next change and copies nothing.
    ///
    /// Call it before the first update. A reader that falls too far behind still gets a snapshot.
    #[must_use]
    pub fn changes_only(mut self) -> Self {
        self.follower.skip_to(self.shared.read(F::cursor_of));
        self
    }

    /// Waits for the next update. Returns `None` if the node has stopped. This method is cancel safe.
    pub async fn next(&mut self) -> Option<F::Update> {
        poll_fn(|cx| self.poll_update(cx)).await
    }

    fn poll_update(&mut self, cx: &mut Context<'_>) -> Poll<Option<F::Update>> {
        with_budget(cx, |cx| {
            let driver = self.shared.lock();
            if let Some(cursor) = self.waiter.take_skipped() {
                self.follower.skip_to(cursor);
            }

            let update = self.follower.next_of(driver.node());
            if update.is_some() || driver.has_ended() {
                return Poll::Ready(update);
            }

            self.waiter.watch(cx.waker(), driver.node());
            Poll::Pending
        })
    }
}

impl<F: Follows + Unpin> Stream for Follow<F> {
    type Item = F::Update;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<F::Update>> {
        self.poll_update(cx)
    }
}
