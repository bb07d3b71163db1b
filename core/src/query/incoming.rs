//! A received query that is awaiting this node's response.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::reply::Reply;
use crate::base::id::MessageId;
use crate::base::time::Time;

/// A query that has been delivered to the application. It is kept until the response has reached the sender
/// or the query times out.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct IncomingQuery {
    pub(super) id: MessageId,
    pub(super) ends: Time,
    stage: Stage,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Stage {
    /// The application has not responded yet. The response is not sent before `first`.
    Waits { first: Time },
    /// The response is sent at `next`, with exponential backoff. A duplicate query can advance that to `earliest`.
    Responds { response: Reply, next: Time, earliest: Time, sent: u32 },
}

impl IncomingQuery {
    pub(super) const fn new(id: MessageId, first: Time, ends: Time) -> Self {
        Self { id, ends, stage: Stage::Waits { first } }
    }

    /// Takes the response of the application; returns false if it has responded before.
    pub(super) fn respond(&mut self, response: Reply) -> bool {
        let Stage::Waits { first } = self.stage else { return false };
        self.stage = Stage::Responds { response, next: first, earliest: first, sent: 0 };
        true
    }

    /// The response, if it must be sent now. The next time lies `pause` or more ahead (rule C14).
    pub(super) fn due(&mut self, pause: Duration, now: Time) -> Option<&Reply> {
        let Stage::Responds { response, next, earliest, sent } = &mut self.stage else { return None };
        if *next > now {
            return None;
        }
        *next = now + pause.saturating_mul(1 << (*sent).min(12));
        *earliest = now + pause;
        *sent = sent.saturating_add(1);
        Some(response)
    }

    /// Whether the response was sent at least once.
    pub(super) const fn is_sent(&self) -> bool {
        matches!(self.stage, Stage::Responds { sent: 1.., .. })
    }

    /// Ends the backoff, because the requester still lacks the response. Many copies of one query arrive together,
    /// so the response is sent at most once per round trip.
    pub(super) fn resend(&mut self) {
        if let Stage::Responds { next, earliest, .. } = &mut self.stage {
            *next = *earliest;
        }
    }

    /// When there is something to do for it.
    pub(super) fn next_wake(&self) -> Time {
        match self.stage {
            Stage::Waits { .. } => self.ends,
            Stage::Responds { next, .. } => next.min(self.ends),
        }
    }
}
