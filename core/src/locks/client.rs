//! Client side of a lock: the state of one request, and the pure rules by which responses change it.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::LockState;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::wire::{LockEntry, LockOp};

/// This process's request for one named lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct LockRequest {
    /// When the program has asked for the name.
    requested_at: Time,
    pub(super) ttl: Duration,
    /// Whether a shard set has made the request. The application is then not notified of it.
    pub(super) is_internal: bool,
    /// Whether the request waits for its turn to be sent.
    pub(super) is_queued: bool,
    /// `None` once it has given the name up, until the leader has confirmed that.
    pub(super) state: Option<LockState>,
    /// Until when it holds the name, has time to stop its work, or repeats its unlock.
    pub(super) until: Time,
    /// When the request was last sent to the current leader, and when the latest one was sent that it answered.
    pub(super) asked: Option<Time>,
    pub(super) answered: Option<Time>,
    /// The lock that the application has released. Until it is confirmed, the leader hears of nothing else.
    pub(super) released: Option<Released>,
}

/// A released lock that the process still claims. If the leader has failed meanwhile, only this claim tells its
/// successor that the name is free. A release cannot, because the old leader may have counted it (rule E24).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Released {
    requested_at: Time,
    ttl: Duration,
    token: u64,
    /// When the lock expires. It must not be claimed afterwards.
    pub(super) until: Time,
}

/// Whether a request must be sent, or may be sent early together with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    Now,
    Soon,
}

/// The effect of a response on a lock request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponseOutcome {
    /// Nothing that the application must know.
    Nothing,
    /// The application is told of this state.
    News(LockState),
    /// The lock is lost, and the process has nothing to do with the name any more.
    Lost(LockState),
    /// The leader knows that the name was given up.
    Over,
    /// The released lock is confirmed, and the release or the next request must be sent.
    Confirmed,
}

impl LockRequest {
    /// Creates a lock request whose time is after `last`, the latest request time in this process.
    pub(super) fn new(last: &mut Time, ttl: Duration, now: Time) -> Self {
        *last = now.max(*last + Duration::from_nanos(1));
        let state = Some(LockState::Waiting { holder: None });
        Self {
            requested_at: *last,
            ttl,
            is_internal: false,
            is_queued: false,
            state,
            until: Time::MAX,
            asked: None,
            answered: None,
            released: None,
        }
    }

    /// Returns the lock that must be confirmed if the application ends this request now.
    pub(super) fn to_confirm(self, now: Time) -> Option<Released> {
        let Self { requested_at, ttl, until, .. } = self;
        self.token(now).map(|token| Released { requested_at, ttl, token, until }).or(self.released)
    }

    /// Gives the name up, and goes on saying so until this time.
    pub(super) const fn give_up(&mut self, until: Time) {
        (self.state, self.until) = (None, until);
        self.ask_again();
    }

    /// Makes the request due immediately.
    pub(super) const fn ask_again(&mut self) {
        (self.asked, self.answered) = (None, None);
    }

    /// The TTL of the lock that the next [`entry`](Self::entry) is about.
    pub(super) fn entry_ttl(&self) -> Duration {
        self.released.map_or(self.ttl, |released| released.ttl)
    }

    /// When the request must be sent next: a sixth of the TTL after a response, or sooner without one. With
    /// `Urgency::Soon`, the time from which it may join other requests.
    pub(super) fn due(&self, urgency: Urgency) -> Time {
        let period = self.entry_ttl() / if urgency == Urgency::Soon { 2 } else { 1 };
        let after = |time: Option<Time>, wait| time.map_or(Time::ZERO, |time| time + wait);
        if self.is_stopping() || self.is_queued {
            Time::MAX
        } else {
            after(self.answered, period / 6).max(after(self.asked, period / 15))
        }
    }

    /// Returns when the request was last sent, if the leader has not responded to that.
    pub(super) fn unanswered(&self) -> Option<Time> {
        if self.asked > self.answered { self.asked } else { None }
    }

    /// When the state next changes without a response.
    pub(super) fn ends(&self) -> Time {
        self.released.map_or(self.until, |released| released.until.min(self.until))
    }

    /// Stops holding the lock without releasing it, so that the work has until this time to stop.
    pub(super) const fn stop(&mut self, token: u64, until: Time) {
        (self.state, self.until) = (Some(LockState::Lost { token }), until);
    }

    pub(super) const fn is_stopping(&self) -> bool {
        matches!(self.state, Some(LockState::Lost { .. }))
    }

    /// The token under which the process holds the name at this time.
    pub(super) fn token(&self, now: Time) -> Option<u64> {
        match self.state {
            Some(LockState::Held { token }) if now < self.until => Some(token),
            _ => None,
        }
    }

    /// What the leader is told.
    pub(super) fn entry<'a>(&self, name: &'a str, now: Time) -> LockEntry<'a> {
        if let Some(Released { requested_at, token, .. }) =
            self.released.filter(|released| now < released.until)
        {
            return LockEntry {
                says: LockOp::Holds,
                wish: requested_at.as_nanos(),
                number: token,
                age: 0,
                name,
            };
        }
        let (says, number) = match (self.token(now), self.state) {
            (Some(token), _) => (LockOp::Holds, token),
            (None, Some(LockState::Waiting { .. })) => (LockOp::Waits, 0),
            (None, _) => (LockOp::Nothing, 0),
        };
        LockEntry { says, wish: self.requested_at.as_nanos(), number, age: 0, name }
    }

    /// Handles the leader's response to a request sent at `sent`. It applies only to the current lock request
    /// (rule E20), and the lock's validity counts from `sent` (rule E19).
    pub(super) fn on_response(
        &mut self,
        entry: LockEntry<'_>,
        sent: Time,
        lasts: Duration,
        now: Time,
    ) -> ResponseOutcome {
        if let Some(released) = self.released {
            if released.requested_at.as_nanos() != entry.wish {
                return ResponseOutcome::Nothing;
            }
            self.released = None;
            return ResponseOutcome::Confirmed;
        }
        if self.requested_at.as_nanos() != entry.wish {
            return ResponseOutcome::Nothing;
        }
        let is_first = self.answered.is_none();
        self.answered = self.answered.max(Some(sent));
        // A leader of an earlier release ignores the TTL, but its successor reserves the lock only for the TTL.
        let (until, token) = (sent + lasts.min(self.ttl), entry.number);
        let state = match (self.state, entry.says) {
            (Some(LockState::Waiting { .. }), LockOp::Waits) => {
                LockState::Waiting { holder: Some(NodeId(token)).filter(|id| *id != NodeId::NOBODY) }
            }
            (Some(LockState::Waiting { .. }), LockOp::Holds) if now < until => {
                self.until = until;
                LockState::Held { token }
            }
            (Some(LockState::Held { token: held }), LockOp::Holds) if held == token => {
                self.until = self.until.max(until);
                return ResponseOutcome::Nothing;
            }
            (Some(LockState::Held { token }), LockOp::Nothing) => {
                return ResponseOutcome::Lost(LockState::Lost { token });
            }
            (None, LockOp::Nothing) => return ResponseOutcome::Over,
            _ => return ResponseOutcome::Nothing,
        };
        // A leader that names no holder is still waiting for the locks of its predecessor. Report that once.
        let is_news = is_first && state == LockState::Waiting { holder: None };
        if self.state.replace(state) != Some(state) || is_news {
            ResponseOutcome::News(state)
        } else {
            ResponseOutcome::Nothing
        }
    }
}
