//! The turns that one member's updates of a register take.
//!
//! ```text
//! Idle ──► Reading ──► Changing ──► Writing ──► Idle
//!                                      └──────► BackingOff, after a conflict
//! ```
//!
//! A turn serves all waiting updates with equal [`Terms`]. Each caller applies its change to the value that the
//! previous one has left, and one compare-and-set stores the last value. If that succeeds, all changes have happened
//! at that instant, in order. Otherwise none has.
//!
//! A change runs in its caller's task, on a copy. The turn accepts it only if no other change was accepted meanwhile,
//! so a caller that is slow, dropped or never polled holds nothing that the others need.

use std::sync::Arc;
use std::time::Duration;

use bruit_core::registers::{Register, RegisterError as ErrorKind, RegisterRequest, RegisterResponse};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Backoff, Expect, Time};

use super::update_batch::{
    Application, Batch, Deadlines, Progress, ProgressCall, ProgressSender, Terms, UpdateId, wake_all,
};
use crate::error::register::{RegisterError, RegisterResult};

/// The longest delays after conflicts. The first is about the duration of a commit.
const CONFLICT_DELAY: Backoff = Backoff::new(Duration::from_millis(4), Duration::from_millis(500));
/// How long a turn waits for the changes of its callers. The time doubles for a caller that has missed a turn.
const CHANGE_TIME_MIN: Duration = Duration::from_millis(20);
/// A turn pauses for at most its timeout divided by this, so that the waiting updates do not expire meanwhile.
const PAUSE_DIVISOR: u32 = 8;

/// The value to which a caller applies its change.
#[derive(Debug)]
pub(crate) struct Offer {
    pub(crate) value: Option<Arc<[u8]>>,
    /// The number of changes that the value contains.
    changes: usize,
    expect: Expect,
    pause_max: Duration,
}

impl Offer {
    /// Returns whether the register has had this value during the caller's update. If not, the value may never be
    /// stored, so the caller must not act on it yet.
    pub(crate) const fn is_confirmed(&self) -> bool {
        self.changes == 0
    }
}

/// The errors of the callers whose time ends.
pub(super) struct Timeouts {
    /// For one that has waited for its turn.
    pub(super) before_turn: RegisterError,
    /// For one that has waited for the leader.
    pub(super) in_turn: RegisterError,
}

/// The read or the write of a turn.
#[derive(Debug)]
pub(super) struct TurnRequest {
    pub(super) request: RegisterRequest,
    pub(super) deadline: Option<Time>,
}

impl TurnRequest {
    fn new(mut request: RegisterRequest, terms: Terms, deadlines: &Deadlines) -> Self {
        request.fence = terms.fence;
        Self { request, deadline: deadlines.latest() }
    }
}

#[derive(Debug)]
struct Waiter {
    application: Application,
    timeout: Duration,
    expires_at: Time,
    sender: ProgressSender,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Reading {
        terms: Terms,
        readers: SortedMap<UpdateId, Waiter>,
        deadlines: Deadlines,
    },
    Changing(Batch),
    Writing(Batch),
    BackingOff {
        until: Time,
    },
}

/// The updates of one key.
#[derive(Debug, Default)]
pub(super) struct Turns {
    stage: Stage,
    /// A change that has outlasted its turn. Without a write of its own, slow callers would displace each other forever.
    late: Option<Batch>,
    waiting: SortedMap<UpdateId, Waiter>,
    /// When each of `waiting` expires.
    expiries: SortedSet<(Time, UpdateId)>,
    /// The number of conflicts since the last successful write.
    conflicts: u32,
}

impl Turns {
    /// Lets a caller wait for a turn, for at most `timeout`.
    pub(super) fn apply(&mut self, application: Application, timeout: Duration, now: Time) -> ProgressCall {
        let (sender, call) = ProgressCall::channel();
        let expires_at = now + timeout;
        self.expiries.insert((expires_at, application.id));
        self.waiting.insert(application.id, Waiter { application, timeout, expires_at, sender });
        call
    }

    /// Returns the current value, if the turn waits for this caller's change.
    pub(super) fn offer(&self, id: UpdateId) -> Option<Offer> {
        let Stage::Changing(batch) = &self.stage else { return None };
        let &Batch { expect, pause_max, .. } = batch;
        let offer = || Offer { value: batch.value.clone(), changes: batch.changed.len(), expect, pause_max };
        batch.invited.contains(&id).then(offer)
    }

    /// Accepts a caller's new value, or `None` if its change has failed. Returns `None` if the offer is outdated.
    ///
    /// An offer of an earlier turn never matches, because a caller is invited again only after a new application.
    pub(super) fn propose(
        &mut self,
        caller: Application,
        offer: &Offer,
        value: Option<&[u8]>,
        now: Time,
    ) -> Option<ProgressCall> {
        if caller.deadline.is_some_and(|deadline| deadline <= now) {
            return None;
        }
        if let Stage::Changing(batch) = &mut self.stage
            && batch.invited.contains(&caller.id)
        {
            let is_current = batch.changed.len() == offer.changes && batch.invited.remove(&caller.id);
            return is_current.then(|| batch.accept(caller, value, now));
        }

        if !offer.is_confirmed() || value.is_none() || self.late.is_some() {
            return None;
        }
        let late = Batch::new(caller.terms, offer.expect, offer.value.clone(), offer.pause_max);
        Some(self.late.insert(late).accept(caller, value, now))
    }

    /// Ends the changes if a dropped caller has made one. A later write of that caller's task must follow it.
    pub(super) fn close_abandoned(&mut self) {
        let is_abandoned = |batch: &Batch| batch.changed.values().any(|change| change.sender.is_abandoned());
        self.late.take_if(|late| is_abandoned(late));
        if let Stage::Changing(batch) = &mut self.stage
            && is_abandoned(batch)
        {
            batch.invited.clear();
        }
    }

    /// Forgets a caller. An accepted change stays, because later changes may depend on it.
    pub(super) fn leave(&mut self, id: UpdateId) {
        self.take_waiter(id);
        match &mut self.stage {
            Stage::Reading { readers, .. } => drop(readers.remove(&id)),
            Stage::Changing(batch) => drop(batch.invited.remove(&id)),
            Stage::Idle | Stage::Writing(_) | Stage::BackingOff { .. } => {}
        }
    }

    fn take_waiter(&mut self, id: UpdateId) -> Option<Waiter> {
        let waiter = self.waiting.remove(&id)?;
        self.expiries.remove(&(waiter.expires_at, id));
        Some(waiter)
    }

    fn take_waiters(&mut self, terms: Terms) -> SortedMap<UpdateId, Waiter> {
        let equal = self.waiting.iter().filter(|(_, waiter)| waiter.application.terms == terms);
        let ids: Vec<UpdateId> = equal.map(|(id, _)| *id).collect();
        ids.into_iter().filter_map(|id| Some((id, self.take_waiter(id)?))).collect()
    }

    /// Fails the callers whose time has ended. Returns whether the turn's write contains the change of one of them.
    pub(super) fn expire(&mut self, errors: &Timeouts, now: Time) -> bool {
        while let Some(&(_, id)) = self.expiries.first().filter(|(expires_at, _)| *expires_at <= now)
            && let Some(waiter) = self.take_waiter(id)
        {
            waiter.sender.send(Err(errors.before_turn.clone()));
        }
        if let Some(late) = self.late.take_if(|late| late.deadlines.earliest().is_some_and(|at| at <= now)) {
            late.wake_all(&Err(errors.before_turn.clone()));
        }

        match &mut self.stage {
            Stage::Reading { readers, deadlines, .. } => {
                let expired =
                    std::iter::from_fn(|| deadlines.pop_early(now)).filter_map(|id| readers.remove(&id));
                wake_all(expired.map(|reader| reader.sender), &Err(errors.in_turn.clone()));
                false
            }
            Stage::Writing(batch) => batch.expire(&errors.in_turn, now),
            Stage::Idle | Stage::Changing(_) | Stage::BackingOff { .. } => false,
        }
    }

    /// Moves to the next stage if the current one has ended. Returns the request that this stage needs.
    pub(super) fn advance(&mut self, key: &str, now: Time) -> Option<TurnRequest> {
        let is_over = self.stage_deadline().is_some_and(|deadline| deadline <= now);
        match std::mem::take(&mut self.stage) {
            Stage::Changing(batch) if is_over || batch.invited.is_empty() => {
                if !batch.changed.is_empty() {
                    return self.write(key, batch);
                }
                batch.wake_all(&Ok(Progress::Retry));
            }
            Stage::BackingOff { .. } if is_over => {}
            Stage::Idle => {}
            running @ (Stage::Reading { .. }
            | Stage::Changing(_)
            | Stage::Writing(_)
            | Stage::BackingOff { .. }) => {
                self.stage = running;
                return None;
            }
        }

        if let Some(late) = self.late.take() {
            return self.write(key, late);
        }
        let terms = self.waiting.values().next()?.application.terms;
        let (readers, mut deadlines) = (self.take_waiters(terms), Deadlines::default());
        readers.values().for_each(|reader| deadlines.add(reader.application));

        let read = TurnRequest::new(RegisterRequest::get(key), terms, &deadlines);
        self.stage = Stage::Reading { terms, readers, deadlines };
        Some(read)
    }

    fn write(&mut self, key: &str, batch: Batch) -> Option<TurnRequest> {
        let write = RegisterRequest::put(key, batch.value.as_deref()?).expect(batch.expect);
        let write = TurnRequest::new(write, batch.terms, &batch.deadlines);
        self.stage = Stage::Writing(batch);
        Some(write)
    }

    /// Handles the result of the turn's request. `jitter` returns a random share of a duration.
    ///
    /// After a conflict, returns the pause before the next attempt.
    pub(super) fn on_result(
        &mut self,
        result: RegisterResult,
        jitter: impl FnOnce(Duration) -> Duration,
        now: Time,
    ) -> Option<Duration> {
        // The kind of response comes from the leader, so a mismatch must not cause a panic.
        let failure = |result: RegisterResult| result.err().unwrap_or_else(|| ErrorKind::Unknown.into());

        match (std::mem::take(&mut self.stage), result) {
            (Stage::Reading { terms, readers, .. }, Ok(RegisterResponse::Value(register))) => {
                self.invite(terms, readers, register, now);
            }
            (Stage::Reading { readers, .. }, result) => {
                wake_all(readers.into_values().map(|reader| reader.sender), &Err(failure(result)));
            }
            (Stage::Writing(batch), Ok(RegisterResponse::Written(_))) => {
                self.conflicts = 0;
                batch.wake_all(&Ok(Progress::Committed));
            }
            (Stage::Writing(batch), result) => {
                return self.on_write_failed(batch, &failure(result), jitter, now);
            }
            // The node has stopped while it rejected the request, which has ended the turn.
            (stage, _) => self.stage = stage,
        }
        None
    }

    /// Starts the changes. Those who have applied during the read wait for the next one, because this value may be
    /// older than their calls.
    fn invite(
        &mut self,
        terms: Terms,
        readers: SortedMap<UpdateId, Waiter>,
        register: Option<Register>,
        now: Time,
    ) {
        let version = register.as_ref().map(|register| register.version);
        let expect = version.map_or(Expect::Nothing, Expect::Version);
        let mut batch =
            Batch::new(terms, expect, register.map(|register| register.value.into()), Duration::ZERO);

        for (id, reader) in readers {
            batch.pause_max = batch.pause_max.max(reader.timeout / PAUSE_DIVISOR);
            let change_time = Backoff::new(CHANGE_TIME_MIN, batch.pause_max).nth(reader.application.misses);
            batch.closes_at = batch.closes_at.max(now + change_time);

            batch.invited.insert(id);
            reader.sender.send(Ok(Progress::Invited(version)));
        }
        self.stage = Stage::Changing(batch);
    }

    fn on_write_failed(
        &mut self,
        batch: Batch,
        error: &RegisterError,
        jitter: impl FnOnce(Duration) -> Duration,
        now: Time,
    ) -> Option<Duration> {
        let pause_max = batch.pause_max;
        batch.on_write_failed(error);
        let ErrorKind::Conflict { .. } = error.kind() else { return None };

        let pause = jitter(CONFLICT_DELAY.nth(self.conflicts).min(pause_max));
        self.stage = Stage::BackingOff { until: now + pause };
        self.conflicts = self.conflicts.saturating_add(1);
        Some(pause)
    }

    fn stage_deadline(&self) -> Option<Time> {
        match &self.stage {
            // A slow caller may take any time while it delays nobody.
            Stage::Changing(batch) => {
                let has_responses = !(batch.changed.is_empty() && batch.failed.is_empty());
                let delays_others = has_responses || !self.waiting.is_empty() || self.late.is_some();
                delays_others.then_some(batch.closes_at)
            }
            Stage::BackingOff { until } => Some(*until),
            Stage::Idle | Stage::Reading { .. } | Stage::Writing(_) => None,
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        let expiry = self.expiries.first().map(|(expires_at, _)| *expires_at);
        let late = self.late.as_ref().and_then(|late| late.deadlines.earliest());
        let in_turn = match &self.stage {
            Stage::Reading { deadlines, .. } | Stage::Writing(Batch { deadlines, .. }) => {
                deadlines.next_early()
            }
            Stage::Idle | Stage::Changing(_) | Stage::BackingOff { .. } => self.stage_deadline(),
        };
        [expiry, late, in_turn].into_iter().flatten().min()
    }

    /// Returns whether every caller that the turn's request serves has been dropped.
    pub(super) fn is_request_abandoned(&self) -> bool {
        match &self.stage {
            Stage::Reading { readers, .. } => readers.is_empty(),
            Stage::Writing(batch) => batch.changed.values().all(|change| change.sender.is_abandoned()),
            Stage::Idle | Stage::Changing(_) | Stage::BackingOff { .. } => true,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.stage, Stage::Idle) && self.waiting.is_empty()
    }

    pub(super) fn fail_all(self, error: &RegisterError) {
        let error = Err(error.clone());
        wake_all(self.waiting.into_values().map(|waiter| waiter.sender), &error);
        if let Some(late) = self.late {
            late.wake_all(&error);
        }
        match self.stage {
            Stage::Reading { readers, .. } => {
                wake_all(readers.into_values().map(|reader| reader.sender), &error)
            }
            Stage::Changing(batch) | Stage::Writing(batch) => batch.wake_all(&error),
            Stage::Idle | Stage::BackingOff { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use bruit_core::Version;
    use bruit_core::registers::RegisterState;

    use super::*;

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    // Rule I15.
    #[test]
    fn shared_write_outlasts_its_hurried_caller() {
        let terms = Terms { fence: None, alone: None };
        let callers =
            [1, 5].map(|id| Application { id: UpdateId(id), terms, deadline: Some(at(id)), misses: 0 });
        let mut turns = Turns::default();
        let _invitations = callers.map(|caller| turns.apply(caller, Duration::from_secs(caller.id.0), at(0)));
        assert_eq!(turns.advance("k", at(0)).expect("a read").deadline, Some(at(5)));
        turns.on_result(Ok(RegisterResponse::Value(None)), |max| max, at(0));

        let [hurried, patient] = callers.map(|caller| {
            let offer = turns.offer(caller.id).expect("invited");
            turns.propose(caller, &offer, Some(b"new"), at(0)).expect("accepted")
        });
        assert_eq!(turns.advance("k", at(0)).expect("a write").deadline, Some(at(5)));
        assert_eq!(turns.next_deadline(), Some(at(1)));

        let error = RegisterError::from(ErrorKind::Unavailable(RegisterState::KeyBacklog));
        assert!(turns.expire(&Timeouts { before_turn: error.clone(), in_turn: error }, at(1)));
        assert_eq!(hurried.wait().expect_err("too late").kind(), &ErrorKind::Unknown);

        turns.on_result(Ok(RegisterResponse::Written(Version::default())), |max| max, at(2));
        assert_eq!(patient.wait().expect("in time"), Progress::Committed);
    }
}
