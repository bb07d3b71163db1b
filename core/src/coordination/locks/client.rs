//! Client side of a lock: the state of one request, and the pure rules by which responses change it.

use core::time::Duration;

use serde::Serialize;

use super::LockState;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::wire::{LockEntry, LockOp, LockTerms};

/// This process's request for one named lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct LockRequest {
    /// The time at which the application requested the lock.
    requested_at: Time,
    pub(super) ttl: Duration,
    /// Whether a shard set has made the request. The application is then not notified of it.
    pub(super) is_internal: bool,
    pub(super) is_standby: bool,
    /// When the leader first asked this holder to yield the lock (rule E36).
    pub(super) asked_to_yield_at: Option<Time>,
    /// Whether the request is queued in the pacer.
    pub(super) is_queued: bool,
    /// `None` after an unlock, until the leader has confirmed the unlock.
    pub(super) state: Option<LockState>,
    /// The end of the current state: the expiry of a held lock, of a grace period, or of the unlock retries.
    pub(super) until: Time,
    /// The time of the latest transmission to the current leader.
    pub(super) last_sent: Option<Time>,
    /// The send time of the latest transmission that the leader has answered.
    pub(super) last_answered: Option<Time>,
    /// A lock that the application has released. This request keeps reporting the lock as held until the
    /// leader acknowledges that report.
    pub(super) released: Option<ReleasedLock>,
}

/// A released lock that the process reports to the leader as held once more, before it sends the unlock.
///
/// A new leader inherits only counts of the held locks, and decrements a count when a holder reports its
/// lock. It cannot do so for an unlock, because the previous leader may have subtracted that unlock already
/// (rule E24).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct ReleasedLock {
    requested_at: Time,
    ttl: Duration,
    token: u64,
    /// The expiry time of the lock. After this time, the process must not claim to hold it.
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
    /// No change needs to be reported.
    Nothing,
    /// The application must be notified of this new state.
    Changed(LockState),
    /// The lock is lost, and the request must be removed.
    Lost(LockState),
    /// The leader has confirmed the unlock.
    Unlocked,
    /// The leader has confirmed that this process held the released lock. The unlock or the next request must
    /// now be sent.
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
            is_standby: false,
            asked_to_yield_at: None,
            is_queued: false,
            state,
            until: Time::MAX,
            last_sent: None,
            last_answered: None,
            released: None,
        }
    }

    /// Returns the lock, if any, that must be reported to the leader as held before this request can end.
    pub(super) fn lock_to_confirm(self, now: Time) -> Option<ReleasedLock> {
        let Self { requested_at, ttl, until, .. } = self;
        self.token(now).map(|token| ReleasedLock { requested_at, ttl, token, until }).or(self.released)
    }

    /// Turns the request into an unlock, which is retransmitted until `until`.
    pub(super) const fn unlock(&mut self, until: Time) {
        self.state = None;
        self.until = until;
        self.mark_due();
    }

    /// Makes the request due immediately.
    pub(super) const fn mark_due(&mut self) {
        self.last_sent = None;
        self.last_answered = None;
    }

    /// Returns the TTL of the lock that the next [`entry`](Self::entry) refers to.
    pub(super) fn entry_ttl(&self) -> Duration {
        self.released.map_or(self.ttl, |released| released.ttl)
    }

    /// Returns the terms of the next [`entry`](Self::entry).
    pub(super) fn terms(&self, now: Time) -> LockTerms {
        let is_released = self.released.is_some_and(|released| now < released.until);
        LockTerms { ttl: self.entry_ttl(), is_standby: self.is_standby, is_released }
    }

    /// Returns the next transmission time: a sixth of the TTL after a response, or sooner without a response.
    /// With `Urgency::Soon`, returns the time from which the request may be batched with others.
    pub(super) fn due(&self, urgency: Urgency, ttl_max: Duration) -> Time {
        let period = self.entry_ttl().min(ttl_max) / if urgency == Urgency::Soon { 2 } else { 1 };
        let after = |time: Option<Time>, wait| time.map_or(Time::ZERO, |time| time + wait);
        if self.is_stopping() || self.is_queued {
            Time::MAX
        } else {
            after(self.last_answered, period / 6).max(after(self.last_sent, period / 15))
        }
    }

    /// Returns the time of the latest transmission if the leader has not responded to it.
    pub(super) fn unanswered_since(&self) -> Option<Time> {
        if self.last_sent > self.last_answered { self.last_sent } else { None }
    }

    /// Returns the time at which the state changes if no response arrives.
    pub(super) fn deadline(&self) -> Time {
        self.released.map_or(self.until, |released| released.until.min(self.until))
    }

    /// Marks the lock as lost without releasing it, so that the application can stop its work by `until`.
    pub(super) const fn stop(&mut self, token: u64, until: Time) {
        self.state = Some(LockState::Lost { token });
        self.until = until;
    }

    /// Whether the next [`entry`](Self::entry) asks for the lock.
    pub(super) const fn awaits_grant(&self) -> bool {
        matches!(self.state, Some(LockState::Waiting { .. })) && self.released.is_none()
    }

    pub(super) const fn is_stopping(&self) -> bool {
        matches!(self.state, Some(LockState::Lost { .. }))
    }

    /// Returns the fencing token if the process holds the lock at `now`.
    pub(super) fn token(&self, now: Time) -> Option<u64> {
        match self.state {
            Some(LockState::Held { token }) if now < self.until => Some(token),
            _ => None,
        }
    }

    /// Whether the next [`entry`](Self::entry) renews a lock of the application.
    pub(super) fn is_renewal(&self, now: Time) -> bool {
        !self.is_internal && self.token(now).is_some()
    }

    /// Notes the leader's request to yield the lock with this token. A delayed one may concern an earlier grant.
    pub(super) fn on_yield_request(&mut self, token: u64, now: Time) {
        if self.token(now) == Some(token) {
            self.asked_to_yield_at.get_or_insert(now);
        }
    }

    /// Returns the entry to send to the leader.
    pub(super) fn entry<'a>(&self, name: &'a str, now: Time) -> LockEntry<'a> {
        if let Some(ReleasedLock { requested_at, token, .. }) =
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

        let (op, number) = match (self.token(now), self.state) {
            (Some(token), _) => (LockOp::Holds, token),
            (None, Some(LockState::Waiting { .. })) => (LockOp::Waits, 0),
            (None, _) => (LockOp::Nothing, 0),
        };
        LockEntry { says: op, wish: self.requested_at.as_nanos(), number, age: 0, name }
    }

    /// Handles the leader's response to a request sent at `sent`. Responses to earlier lock requests are
    /// ignored (rule E20). The lock's TTL starts at `sent` (rule E19).
    pub(super) fn on_response(
        &mut self,
        entry: LockEntry<'_>,
        sent: Time,
        granted_ttl: Duration,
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

        let is_first = self.last_answered.is_none();
        self.last_answered = self.last_answered.max(Some(sent));

        // Never hold the lock beyond the requested TTL, whatever the response says. The next leader reserves
        // the lock only for the TTL that this member reports to it.
        let until = sent + granted_ttl.min(self.ttl);
        let token = entry.number;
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
            (None, LockOp::Nothing) => return ResponseOutcome::Unlocked,
            _ => return ResponseOutcome::Nothing,
        };

        // A leader that names no holder is still waiting for the locks of its predecessor. Report that once.
        let must_report = is_first && state == LockState::Waiting { holder: None };
        if self.state.replace(state) != Some(state) || must_report {
            ResponseOutcome::Changed(state)
        } else {
            ResponseOutcome::Nothing
        }
    }
}
