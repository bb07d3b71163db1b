//! An async subscription to a node's notices.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_core::Stream;

use crate::subscriptions::notices::DriverNotice;
use crate::tokio::wake::with_budget;

/// A subscription to a node's notices. Await them one at a time, or use this type as a [`Stream`].
///
/// The queue is bounded, so a slow reader never blocks the node. The oldest notices are dropped first, and
/// [`DriverNotice::Lagged`] counts them. The subscription ends when the node stops, and does not keep the
/// node running.
#[derive(Debug)]
pub struct Notices {
    inner: crate::subscriptions::notices::Notices,
}

impl From<crate::subscriptions::notices::Notices> for Notices {
    fn from(inner: crate::subscriptions::notices::Notices) -> Self {
        Self { inner }
    }
}

impl Notices {
    /// Waits for the next notice. Returns `None` once the node has stopped and all notices are read. This
    /// method is cancel safe.
    pub async fn recv(&mut self) -> Option<DriverNotice> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the next notice if one is queued, without waiting.
    pub fn try_recv(&mut self) -> Option<DriverNotice> {
        self.inner.try_recv()
    }
}

impl Stream for Notices {
    type Item = DriverNotice;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<DriverNotice>> {
        with_budget(cx, |cx| self.inner.poll_recv(cx))
    }
}
