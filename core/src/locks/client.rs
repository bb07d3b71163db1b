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
    /// `None` once it has given the name up, until the leader has confirmed that.
    pub(super) state: Option<LockState>,
    /// Until when it holds the name, has time to stop its work, or repeats its unlock.
    pub(super) until: Time,
    /// When the latest question was sent that was answered.
    pub(super) answered: Time,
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
}

impl LockRequest {
    /// Creates a lock request whose time is after `last`, the latest request time in this process.
    pub(super) fn new(last: &mut Time, now: Time) -> Self {
        *last = now.max(*last + Duration::from_nanos(1));
        let state = Some(LockState::Waiting { holder: None });
        Self { requested_at: *last, state, until: Time::MAX, answered: Time::ZERO }
    }

    /// Gives the name up, and goes on saying so until this time.
    pub(super) const fn give_up(&mut self, until: Time) {
        (self.state, self.until) = (None, until);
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
        if self.requested_at.as_nanos() != entry.wish {
            return ResponseOutcome::Nothing;
        }
        let is_first = self.answered == Time::ZERO;
        self.answered = self.answered.max(sent);
        let (until, token) = (sent + lasts, entry.number);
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
