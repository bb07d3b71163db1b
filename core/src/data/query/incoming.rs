//! A received query that is awaiting this node's response.

use core::time::Duration;

use serde::Serialize;

use crate::api::reply::Reply;
use crate::base::backoff::Backoff;
use crate::base::id::MessageId;
use crate::base::time::Time;

/// A query that has been delivered to the application. It is kept until the response has reached the sender
/// or the query times out.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct IncomingQuery {
    pub(super) id: MessageId,
    pub(super) deadline: Time,
    stage: Stage,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
enum Stage {
    /// The application has not responded yet. The response is not sent before `not_before`.
    AwaitingReply { not_before: Time },
    /// The response is retransmitted with exponential backoff, and is next due at `next`. A duplicate query
    /// can bring that time forward to `earliest`.
    Responding { response: Reply, next: Time, earliest: Time, sent: u32 },
}

impl IncomingQuery {
    pub(super) const fn new(id: MessageId, not_before: Time, deadline: Time) -> Self {
        Self { id, deadline, stage: Stage::AwaitingReply { not_before } }
    }

    /// Stores the application's response. Returns false if the application has already responded.
    pub(super) fn respond(&mut self, response: Reply) -> bool {
        let Stage::AwaitingReply { not_before } = self.stage else { return false };
        self.stage = Stage::Responding { response, next: not_before, earliest: not_before, sent: 0 };
        true
    }

    /// Returns the response if it is due, and schedules a retransmission at least `retry_interval` later
    /// (rule C14).
    pub(super) fn poll_response(&mut self, retry_interval: Duration, now: Time) -> Option<&Reply> {
        let Stage::Responding { response, next, earliest, sent } = &mut self.stage else { return None };
        if *next > now {
            return None;
        }

        // The backoff must not skip the rest of the query, in which a broken link may have recovered.
        let longest = (self.deadline.since(now) / 2).max(retry_interval);
        *next = now + Backoff::new(retry_interval, longest).nth((*sent).min(12));
        *earliest = now + retry_interval;
        *sent = sent.saturating_add(1);
        Some(response)
    }

    /// Whether the response was sent at least once.
    pub(super) const fn is_sent(&self) -> bool {
        matches!(self.stage, Stage::Responding { sent: 1.., .. })
    }

    /// Ends the backoff, because the requester still lacks the response. Many copies of one query arrive
    /// together, so the response is sent at most once per round trip.
    pub(super) fn resend(&mut self) {
        if let Stage::Responding { next, earliest, .. } = &mut self.stage {
            *next = *earliest;
        }
    }

    /// Returns the time of the next transmission or of the expiry.
    pub(super) fn next_wake(&self) -> Time {
        match self.stage {
            Stage::AwaitingReply { .. } => self.deadline,
            Stage::Responding { next, .. } => next.min(self.deadline),
        }
    }
}
