//! Async subscriptions to the membership view.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;

use crate::base::waiters::{Topic, Waiter};
use crate::driver::live::{LiveFollower, LiveView};
use crate::handle::shared::Shared;
use crate::subscriptions::view::View;
use crate::tokio::wake::{TaskWakeUp, poll};

/// A subscription to the membership view: yields the current view, then the latest view after each change.
///
/// Changes are coalesced while the reader is busy, so a slow reader skips intermediate views but always sees
/// the latest one. A subscription does not keep the node running.
///
/// Await the items one at a time, or use this type as a [`Stream`].
#[derive(Debug)]
pub struct Views {
    shared: Arc<Shared<TaskWakeUp>>,
    waiter: Waiter,
    /// The version of the view that was read last.
    seen: Option<u64>,
}

impl Views {
    pub(crate) fn new(shared: Arc<Shared<TaskWakeUp>>) -> Self {
        let waiter = shared.waiter(Topic::Members);
        Self { shared, waiter, seen: None }
    }

    /// Waits for a new view. Returns `None` once the node has stopped and the last view is read. This method
    /// is cancel safe.
    pub async fn next(&mut self) -> Option<Arc<View>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Views {
    type Item = Arc<View>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Arc<View>>> {
        let Self { shared, waiter, seen } = self.get_mut();
        poll(shared, waiter, cx, |driver| {
            driver.view_after(*seen).inspect(|view| *seen = Some(view.version()))
        })
    }
}

/// A subscription to the live members with their maps: yields the current state, then the latest state after
/// each change.
///
/// Changes are coalesced while the reader is busy. A change costs one step per member, and one for each changed
/// key. A changed map is copied only if the reader still holds an earlier snapshot of it.
///
/// The subscription ends when the node has stopped, and does not keep the node running.
///
/// Await the items one at a time, or use this type as a [`Stream`].
#[derive(Debug)]
pub struct LiveViews {
    shared: Arc<Shared<TaskWakeUp>>,
    waiter: Waiter,
    follower: LiveFollower,
}

impl LiveViews {
    pub(crate) fn new(shared: Arc<Shared<TaskWakeUp>>, prefix: String) -> Self {
        let waiter = shared.waiter(Topic::Maps);
        Self { shared, waiter, follower: LiveFollower::new(prefix) }
    }

    /// Waits for a new snapshot. Returns `None` once the node has stopped and the last snapshot is read. This
    /// method is cancel safe.
    pub async fn next(&mut self) -> Option<Arc<LiveView>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for LiveViews {
    type Item = Arc<LiveView>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Arc<LiveView>>> {
        let Self { shared, waiter, follower } = self.get_mut();
        poll(shared, waiter, cx, |driver| follower.next(driver))
    }
}
