//! The callers that share one read and one write of a register, and the value that their changes produce.

use std::sync::Arc;
use std::time::Duration;

use bruit_core::registers::{Fence, RegisterError as ErrorKind};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Expect, Time, Version};

use crate::base::oneshot::{Call, ResultSender};
use crate::error::register::RegisterError;

/// Identifies an update. Earlier updates have lower ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UpdateId(pub(super) u64);

/// What updates must have in common to share a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) fence: Option<Fence>,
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
pub(super) type ProgressSender = ResultSender<Progress, RegisterError>;

/// A caller's request for a turn.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Application {
    pub(crate) id: UpdateId,
    pub(crate) terms: Terms,
    /// When the caller stops waiting, if it has chosen a timeout.
    pub(crate) deadline: Option<Time>,
    /// The number of turns that have ended before the caller had applied its change.
    pub(crate) misses: u32,
}

/// The deadlines of the callers that share a request.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    by_time: SortedSet<(Time, UpdateId)>,
    /// Whether a caller has chosen no timeout.
    has_default: bool,
}

impl Deadlines {
    pub(super) fn add(&mut self, caller: Application) {
        self.has_default |= caller.deadline.is_none();
        self.by_time.extend(caller.deadline.map(|deadline| (deadline, caller.id)));
    }

    /// Returns the deadline of the request, which lasts as long as its most patient caller.
    pub(super) fn latest(&self) -> Option<Time> {
        self.by_time.last().filter(|_| !self.has_default).map(|(deadline, _)| *deadline)
    }

    pub(super) fn earliest(&self) -> Option<Time> {
        self.by_time.first().map(|(deadline, _)| *deadline)
    }

    /// Returns when the next caller stops waiting, unless the request ends then too. Its result says more.
    pub(super) fn next_early(&self) -> Option<Time> {
        self.earliest().filter(|earliest| Some(*earliest) != self.latest())
    }

    /// Removes a caller that has stopped waiting before the request has ended.
    pub(super) fn pop_early(&mut self, now: Time) -> Option<UpdateId> {
        self.next_early().filter(|deadline| *deadline <= now)?;
        self.by_time.pop_first().map(|(_, id)| id)
    }
}

/// The callers of one turn, and the value that their changes have produced.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) terms: Terms,
    pub(super) expect: Expect,
    pub(super) value: Option<Arc<[u8]>>,
    /// The callers that have not responded yet.
    pub(super) invited: SortedSet<UpdateId>,
    /// The callers whose changes `value` contains. Some may have been dropped since.
    pub(super) changed: SortedMap<UpdateId, Change>,
    /// The callers whose changes have failed on an unconfirmed value.
    pub(super) failed: SortedMap<UpdateId, ProgressSender>,
    /// The deadlines of `changed` and `failed`.
    pub(super) deadlines: Deadlines,
    /// Whether `value` contains the change of a caller whose deadline has passed.
    has_expired_change: bool,
    pub(super) closes_at: Time,
    pub(super) pause_max: Duration,
}

#[derive(Debug)]
pub(super) struct Change {
    pub(super) sender: ProgressSender,
    /// Whether the change has made the value longer, and so may exceed the quota.
    has_grown: bool,
}

impl Batch {
    pub(super) fn new(terms: Terms, expect: Expect, value: Option<Arc<[u8]>>, pause_max: Duration) -> Self {
        Self {
            terms,
            expect,
            value,
            invited: SortedSet::new(),
            changed: SortedMap::new(),
            failed: SortedMap::new(),
            deadlines: Deadlines::default(),
            has_expired_change: false,
            closes_at: Time::ZERO,
            pause_max,
        }
    }

    /// Adds a caller's new value, or `None` if its change has failed.
    pub(super) fn accept(&mut self, caller: Application, value: Option<&[u8]>, now: Time) -> ProgressCall {
        // The write gets at least half of the time that the caller has left.
        if let Some(deadline) = caller.deadline {
            self.closes_at = self.closes_at.min(now + deadline.since(now) / 2);
        }
        self.deadlines.add(caller);

        let (sender, call) = ProgressCall::channel();
        match value {
            Some(value) => {
                let previous = self.value.replace(value.into());
                let has_grown = previous.is_none_or(|previous| previous.len() < value.len());
                self.changed.insert(caller.id, Change { sender, has_grown });
            }
            None => drop(self.failed.insert(caller.id, sender)),
        }
        call
    }

    /// Fails the callers that stop waiting during the write. Returns whether the outcome of one is unknown.
    pub(super) fn expire(&mut self, unavailable: &RegisterError, now: Time) -> bool {
        while let Some(id) = self.deadlines.pop_early(now) {
            if let Some(change) = self.changed.remove(&id) {
                change.sender.send(Err(ErrorKind::Unknown.into()));
                self.has_expired_change = true;
            }
            wake_all(self.failed.remove(&id), &Err(unavailable.clone()));
        }
        self.has_expired_change
    }

    pub(super) fn on_write_failed(self, error: &RegisterError) {
        // Conflicts count for those without a change too, so that their attempts end in time.
        let is_conflict = matches!(error.kind(), ErrorKind::Conflict { .. });
        wake_all(
            self.failed.into_values(),
            &if is_conflict { Err(error.clone()) } else { Ok(Progress::Retry) },
        );

        // One change may have exceeded the quota, which the others fit.
        let has_other_growth = self.changed.len() > 1 && self.changed.values().any(|change| change.has_grown);
        let may_be_anothers_fault =
            matches!(error.kind(), ErrorKind::Rejected(_)) && (has_other_growth || self.has_expired_change);
        for Change { sender, has_grown } in self.changed.into_values() {
            let retry = if has_grown { Progress::RetryAlone } else { Progress::Retry };
            sender.send(if may_be_anothers_fault { Ok(retry) } else { Err(error.clone()) });
        }
    }

    pub(super) fn wake_all(self, result: &Result<Progress, RegisterError>) {
        wake_all(
            self.changed.into_values().map(|change| change.sender).chain(self.failed.into_values()),
            result,
        );
    }
}

pub(super) fn wake_all(
    senders: impl IntoIterator<Item = ProgressSender>,
    result: &Result<Progress, RegisterError>,
) {
    for sender in senders {
        sender.send(result.clone());
    }
}
