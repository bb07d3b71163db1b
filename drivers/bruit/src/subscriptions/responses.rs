//! The reader of the responses to one query.

use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bruit_core::{MessageId, NodeId, Notice, Reply};

use crate::subscriptions::notices::{DriverNotice, Notices};

/// The response of one member to a query.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Response {
    /// The member that responded.
    pub from: NodeId,
    /// The member's reply.
    pub reply: Reply,
}

impl Response {
    /// Returns the payload, or `None` if the member replied without a payload or reported a failure.
    #[must_use]
    pub fn payload(&self) -> Option<&[u8]> {
        self.reply.payload()
    }
}

/// The members that did not respond to a query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueryEnd {
    /// The queried members that did not respond in time, ordered by id.
    pub silent: Vec<NodeId>,
    /// The members whose version does not support this kind of query, ordered by id.
    pub unable: Vec<NodeId>,
}

/// The responses to one query, in arrival order.
///
/// Read them as a blocking iterator, with a timeout, or by polling.
///
/// The sequence ends when all queried members have responded, the query times out, or the node stops.
/// [`end`](Self::end) then lists the members that did not respond.
#[derive(Debug)]
pub struct Responses {
    notices: Notices,
    query: MessageId,
    end: Option<QueryEnd>,
}

impl Responses {
    /// Creates a reader of the responses to `query`. `notices` must have been created before the query was
    /// sent.
    #[must_use]
    pub const fn new(notices: Notices, query: MessageId) -> Self {
        Self { notices, query, end: None }
    }

    /// Returns the id of the query.
    #[must_use]
    pub const fn query(&self) -> MessageId {
        self.query
    }

    /// Returns the members that did not respond. Returns `None` until the query has completed and you have
    /// read all responses. Also returns `None` if the node has stopped.
    #[must_use]
    pub const fn end(&self) -> Option<&QueryEnd> {
        self.end.as_ref()
    }

    /// Waits up to `within` for the next response. Returns `None` on timeout, or if the query has completed.
    pub fn next_within(&mut self, within: Duration) -> Option<Response> {
        let started = Instant::now();
        while self.end.is_none() {
            let remaining = within.saturating_sub(started.elapsed());
            let notice = self.notices.recv_timeout(remaining).ok()?;
            if let Some(response) = self.on_notice(notice) {
                return Some(response);
            }
        }
        None
    }

    /// Polls for the next response, and registers the task for wakeup. Returns `Ready(None)` once the query
    /// has completed.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Response>> {
        while self.end.is_none() {
            let Some(notice) = ready!(self.notices.poll_recv(cx)) else { return Poll::Ready(None) };
            if let Some(response) = self.on_notice(notice) {
                return Poll::Ready(Some(response));
            }
        }
        Poll::Ready(None)
    }

    /// Extracts a response to this query from a notice, or records the query's completion.
    fn on_notice(&mut self, notice: DriverNotice) -> Option<Response> {
        match notice {
            DriverNotice::Node(Notice::Response { query, from, reply }) if query == self.query => {
                Some(Response { from, reply })
            }
            DriverNotice::Node(Notice::QueryEnded { query, silent, unable }) if query == self.query => {
                self.end = Some(QueryEnd { silent, unable });
                None
            }
            DriverNotice::Node(_) | DriverNotice::Trouble(_) | DriverNotice::Lagged { .. } => None,
        }
    }
}

impl Iterator for Responses {
    type Item = Response;

    fn next(&mut self) -> Option<Response> {
        self.next_within(Duration::MAX)
    }
}
