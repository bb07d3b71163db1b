//! The delivered broadcasts of one topic, for a reader that needs no other notices.

use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bruit_core::{MessageId, NodeId, Notice};

use crate::subscriptions::notices::{DriverNotice, Notices};

/// A broadcast that was delivered to this member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The member that sent the message.
    pub origin: NodeId,
    /// The unique id of the message.
    pub id: MessageId,
    /// The payload.
    pub payload: Vec<u8>,
    /// The number of messages that were dropped immediately before this message because the reader fell
    /// behind.
    pub missed: u64,
}

/// The broadcasts of one topic, in delivery order.
///
/// Read them as a blocking iterator, with a timeout, or by polling.
///
/// If the reader falls behind, the oldest messages are dropped, and [`Message::missed`] counts them. The
/// subscription ends when the node stops, and does not keep the node running.
#[derive(Debug)]
pub struct Messages {
    notices: Notices,
    missed: u64,
}

impl Messages {
    /// Creates a reader that yields the delivered broadcasts in `notices`.
    #[must_use]
    pub const fn new(notices: Notices) -> Self {
        Self { notices, missed: 0 }
    }

    /// Waits up to `within` for the next message. Returns `None` on timeout, or if the node has stopped.
    pub fn next_within(&mut self, within: Duration) -> Option<Message> {
        let started = Instant::now();
        loop {
            let remaining = within.saturating_sub(started.elapsed());
            let notice = self.notices.recv_timeout(remaining).ok()?;
            if let Some(message) = self.on_notice(notice) {
                return Some(message);
            }
        }
    }

    /// Polls for the next message, and registers the task for wakeup. Returns `Ready(None)` once the node has
    /// stopped and all messages are read.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Message>> {
        loop {
            let Some(notice) = ready!(self.notices.poll_recv(cx)) else { return Poll::Ready(None) };
            if let Some(message) = self.on_notice(notice) {
                return Poll::Ready(Some(message));
            }
        }
    }

    /// Converts a delivery notice to a message, and counts dropped notices.
    fn on_notice(&mut self, notice: DriverNotice) -> Option<Message> {
        match notice {
            DriverNotice::Node(Notice::Delivered { id, payload, .. }) => Some(Message {
                origin: id.origin,
                id,
                payload: payload.into_owned(),
                missed: std::mem::take(&mut self.missed),
            }),
            DriverNotice::Lagged { missed } => {
                self.missed += missed;
                None
            }
            DriverNotice::Node(_) | DriverNotice::Trouble(_) => None,
        }
    }
}

impl Iterator for Messages {
    type Item = Message;

    fn next(&mut self) -> Option<Message> {
        self.next_within(Duration::MAX)
    }
}
