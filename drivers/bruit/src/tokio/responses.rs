//! An async reader of the responses to one query.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use bruit_core::MessageId;
use futures_core::Stream;

use crate::subscriptions::responses::{QueryEnd, Response};
use crate::tokio::wake::with_budget;

/// The responses to one query, in arrival order.
///
/// Await them one at a time, or use this type as a [`Stream`].
///
/// The sequence ends when all queried members have responded, the query times out, or the node stops.
/// [`end`](Self::end) then lists the members that did not respond.
#[derive(Debug)]
pub struct Responses {
    inner: crate::subscriptions::responses::Responses,
}

impl From<crate::subscriptions::responses::Responses> for Responses {
    fn from(inner: crate::subscriptions::responses::Responses) -> Self {
        Self { inner }
    }
}

impl Responses {
    /// Returns the id of the query.
    #[must_use]
    pub const fn query(&self) -> MessageId {
        self.inner.query()
    }

    /// Returns the members that did not respond. Returns `None` until the query has completed and you have
    /// read all responses. Also returns `None` if the node has stopped.
    #[must_use]
    pub const fn end(&self) -> Option<&QueryEnd> {
        self.inner.end()
    }

    /// Waits for the next response. Returns `None` once the query has completed. This method is cancel safe.
    pub async fn next(&mut self) -> Option<Response> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Responses {
    type Item = Response;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Response>> {
        with_budget(cx, |cx| self.inner.poll_next(cx))
    }
}
