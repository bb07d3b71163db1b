//! An async subscription to the broadcasts of one topic.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_core::Stream;

use crate::subscriptions::messages::Message;
use crate::tokio::wake::with_budget;

/// The broadcasts of one topic, in delivery order.
///
/// Await them one at a time, or use this type as a [`Stream`].
///
/// If the reader falls behind, the oldest messages are dropped, and [`Message::missed`] counts them. The
/// subscription ends when the node stops, and does not keep the node running.
#[derive(Debug)]
pub struct Messages {
    inner: crate::subscriptions::messages::Messages,
}

impl From<crate::subscriptions::messages::Messages> for Messages {
    fn from(inner: crate::subscriptions::messages::Messages) -> Self {
        Self { inner }
    }
}

impl Messages {
    /// Waits for the next message. Returns `None` once the node has stopped and all messages are read. This
    /// method is cancel safe.
    pub async fn next(&mut self) -> Option<Message> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for Messages {
    type Item = Message;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Message>> {
        with_budget(cx, |cx| self.inner.poll_next(cx))
    }
}
