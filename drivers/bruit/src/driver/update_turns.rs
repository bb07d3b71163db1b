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

use bruit_core::registers::{Fence, Register, RegisterError as ErrorKind, RegisterRequest, RegisterResponse};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Backoff, Expect, Time, Version};

use crate::base::oneshot::{Call, ResultSender};
use crate::error::register::{RegisterError, RegisterResult};

/// The longest delays after conflicts. The first is about the duration of a commit.
const CONFLICT_DELAY: Backoff = Backoff::new(Duration::from_millis(4), Duration::from_millis(500));
/// How long a turn waits for the changes of its callers. The time doubles for a caller that has missed a turn.
const CHANGE_TIME_MIN: Duration = Duration::from_millis(20);
/// A turn pauses for at most its timeout divided by this, so that the waiting updates do not expire meanwhile.
const PAUSE_DIVISOR: u32 = 8;

/// Identifies an update. Earlier updates have lower ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UpdateId(pub(super) u64);

/// What updates must have in common to share a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) fence: Option<Fence>,
    /// The timeout of each request, if the caller has chosen one.
    pub(crate) within: Option<Duration>,
    /// Set for an update that shares no write.
    pub(crate) alone: Option<UpdateId>,
}

/// Why a caller is woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The turn has read this version, and waits for the caller's change.
    Invited(Option<Version>),
    /// The register has had the value that the caller saw, and then the caller's change, if there was one.
    Committed,
    /// Nothing has changed, and the caller needs another turn.
    Retry,
    /// The shared write was rejected. Only a write of its own shows whether the caller's change is the cause.
    RetryAlone,
}

pub(crate) type ProgressCall = Call<Progress, RegisterError>;
type ProgressSender = ResultSender<Progress, RegisterError>;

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

/// A caller's request for a turn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Application {
    pub(crate) id: UpdateId,
    pub(crate) terms: Terms,
    /// The number of turns that have ended before the caller had applied its change.
    pub(crate) misses: u32,
}

#[derive(Debug)]
struct Waiter {
    application: Application,
    timeout: Duration,
    expires_at: Time,
    sender: ProgressSender,
}

/// The callers of one turn, and the value that their changes have produced.
#[derive(Debug)]
struct Batch {
    terms: Terms,
    expect: Expect,
    value: Option<Arc<[u8]>>,
    /// The callers that have not responded yet.
    invited: SortedSet<UpdateId>,
    /// The callers whose changes `value` contains. Some may have been dropped since.
    changed: Vec<Change>,
    /// The callers whose changes have failed on an unconfirmed value.
    failed: Vec<ProgressSender>,
    closes_at: Time,
    pause_max: Duration,
}

#[derive(Debug)]
struct Change {
    sender: ProgressSender,
    /// Whether the change has made the value longer, and so may exceed the quota.
    has_grown: bool,
}

impl Batch {
    fn new(terms: Terms, expect: Expect, value: Option<Arc<[u8]>>, pause_max: Duration) -> Self {
        let (changed, failed) = (Vec::new(), Vec::new());
        Self {
            terms,
            expect,
            value,
            invited: SortedSet::new(),
            changed,
            failed,
            closes_at: Time::ZERO,
            pause_max,
        }
    }

    /// Adds a caller's new value, or `None` if its change has failed.
    fn accept(&mut self, value: Option<&[u8]>) -> ProgressCall {
        let (sender, call) = ProgressCall::channel();
        match value {
            Some(value) => {
                let previous = self.value.replace(value.into());
                let has_grown = previous.is_none_or(|previous| previous.len() < value.len());
                self.changed.push(Change { sender, has_grown });
            }
            None => self.failed.push(sender),
        }
        call
    }

    fn wake_all(self, result: &Result<Progress, RegisterError>) {
        wake_all(self.changed.into_iter().map(|change| change.sender).chain(self.failed), result);
    }
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Reading {
        terms: Terms,
        readers: SortedMap<UpdateId, Waiter>,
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
    ) -> Option<ProgressCall> {
        if let Stage::Changing(batch) = &mut self.stage
            && batch.invited.contains(&caller.id)
        {
            let is_current = batch.changed.len() == offer.changes && batch.invited.remove(&caller.id);
            return is_current.then(|| batch.accept(value));
        }

        if !offer.is_confirmed() || value.is_none() || self.late.is_some() {
            return None;
        }
        let late = Batch::new(caller.terms, offer.expect, offer.value.clone(), offer.pause_max);
        Some(self.late.insert(late).accept(value))
    }

    /// Ends the changes if a dropped caller has made one. A later write of that caller's task must follow it.
    pub(super) fn close_abandoned(&mut self) {
        let is_abandoned = |batch: &Batch| batch.changed.iter().any(|change| change.sender.is_abandoned());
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

    /// Fails the callers whose turn has not come in time.
    pub(super) fn expire(&mut self, error: &RegisterError, now: Time) {
        while let Some(&(_, id)) = self.expiries.first().filter(|(expires_at, _)| *expires_at <= now)
            && let Some(waiter) = self.take_waiter(id)
        {
            waiter.sender.send(Err(error.clone()));
        }
    }

    /// Moves to the next stage if the current one has ended. Returns the request that this stage needs.
    pub(super) fn advance(&mut self, key: &str, now: Time) -> Option<(RegisterRequest, Terms)> {
        let is_over = self.stage_deadline().is_some_and(|deadline| deadline <= now);
        match std::mem::take(&mut self.stage) {
            Stage::Changing(batch) if is_over || batch.invited.is_empty() => {
                if !batch.changed.is_empty() {
                    return self.write(key, batch);
                }
                wake_all(batch.failed, &Ok(Progress::Retry));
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
        self.stage = Stage::Reading { terms, readers: self.take_waiters(terms) };
        Some((RegisterRequest::get(key), terms))
    }

    fn write(&mut self, key: &str, batch: Batch) -> Option<(RegisterRequest, Terms)> {
        let write = (RegisterRequest::put(key, batch.value.as_deref()?).expect(batch.expect), batch.terms);
        self.stage = Stage::Writing(batch);
        Some(write)
    }

    /// Handles the result of the turn's request. `jitter` returns a random share of a duration.
    pub(super) fn on_result(
        &mut self,
        result: RegisterResult,
        jitter: impl FnOnce(Duration) -> Duration,
        now: Time,
    ) {
        // The kind of response comes from the leader, so a mismatch must not cause a panic.
        let failure = |result: RegisterResult| result.err().unwrap_or_else(|| ErrorKind::Unknown.into());

        match (std::mem::take(&mut self.stage), result) {
            (Stage::Reading { terms, readers }, Ok(RegisterResponse::Value(register))) => {
                self.invite(terms, readers, register, now);
            }
            (Stage::Reading { readers, .. }, result) => {
                wake_all(readers.into_values().map(|reader| reader.sender), &Err(failure(result)));
            }
            (Stage::Writing(batch), Ok(RegisterResponse::Written(_))) => {
                self.conflicts = 0;
                batch.wake_all(&Ok(Progress::Committed));
            }
            (Stage::Writing(batch), result) => self.on_write_failed(batch, failure(result), jitter, now),
            // The node has stopped while it rejected the request, which has ended the turn.
            (stage, _) => self.stage = stage,
        }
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
            batch.pause_max = reader.timeout / PAUSE_DIVISOR;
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
        error: RegisterError,
        jitter: impl FnOnce(Duration) -> Duration,
        now: Time,
    ) {
        let is_conflict = matches!(error.kind(), ErrorKind::Conflict { .. });
        if is_conflict {
            let delay = jitter(CONFLICT_DELAY.nth(self.conflicts).min(batch.pause_max));
            self.stage = Stage::BackingOff { until: now + delay };
            self.conflicts = self.conflicts.saturating_add(1);
        }

        // Conflicts count for those without a change too, so that their attempts end in time.
        wake_all(batch.failed, &if is_conflict { Err(error.clone()) } else { Ok(Progress::Retry) });

        // One change may have exceeded the quota, which the others fit.
        let may_be_anothers_fault = matches!(error.kind(), ErrorKind::Rejected(_))
            && batch.changed.len() > 1
            && batch.changed.iter().any(|change| change.has_grown);
        for Change { sender, has_grown } in batch.changed {
            let retry = if has_grown { Progress::RetryAlone } else { Progress::Retry };
            sender.send(if may_be_anothers_fault { Ok(retry) } else { Err(error.clone()) });
        }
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
        expiry.into_iter().chain(self.stage_deadline()).min()
    }

    /// Returns whether every caller that the turn's request serves has been dropped.
    pub(super) fn is_request_abandoned(&self) -> bool {
        match &self.stage {
            Stage::Reading { readers, .. } => readers.is_empty(),
            Stage::Writing(batch) => batch.changed.iter().all(|change| change.sender.is_abandoned()),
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

fn wake_all(senders: impl IntoIterator<Item = ProgressSender>, result: &Result<Progress, RegisterError>) {
    for sender in senders {
        sender.send(result.clone());
    }
}
