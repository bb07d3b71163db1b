//! The callers of register requests, and the queue of the requests that exceed the node's limit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bruit_core::registers::{RegisterError as ErrorKind, RegisterRequest, RegisterResponse, RequestId};
use bruit_core::{Notice, Rejected, Time};

use crate::base::oneshot::ResultSender;
use crate::error::register::RegisterError;

/// What a request may change, which decides how its failure is handled.
#[derive(Debug)]
pub(super) enum CallKind {
    Read,
    Write,
    /// The request is kept, because it is repeated once if its outcome is unknown.
    FencedRead(RegisterRequest),
    RepeatedFencedRead,
}

#[derive(Debug)]
pub(super) struct Caller {
    pub(super) kind: CallKind,
    /// The end of the timeout, if the caller has chosen one.
    pub(super) waits_until: Option<Time>,
    pub(super) sender: ResultSender<RegisterResponse, RegisterError>,
}

impl Caller {
    /// Fails a request that the node may have sent before it stopped.
    pub(super) fn on_stopped(self) {
        let is_read = matches!(self.kind, CallKind::Read);
        let kind = if is_read { ErrorKind::Rejected(Rejected::Stopped) } else { ErrorKind::Unknown };
        self.fail(kind.into());
    }

    pub(super) fn fail(self, error: RegisterError) {
        // These errors promise that the request had no effect, but the first attempt may have recorded its
        // token.
        let is_uncertain = matches!(self.kind, CallKind::RepeatedFencedRead)
            && matches!(error.kind(), ErrorKind::Unavailable(_) | ErrorKind::Rejected(_));
        if is_uncertain {
            let message = format!("outcome unknown: the read may have recorded its fencing token; {error}");
            self.sender.send(Err(RegisterError::new(ErrorKind::Unknown, message)));
        } else {
            self.sender.send(Err(error));
        }
    }
}

#[derive(Debug)]
pub(super) struct QueuedRequest {
    pub(super) request: RegisterRequest,
    pub(super) caller: Caller,
    /// When the request fails unless the node has accepted it.
    pub(super) deadline: Time,
    /// The time until which a simulator holds the request back, as if its thread were not scheduled.
    pub(super) delayed_until: Option<Time>,
}

#[derive(Debug, Default)]
pub(super) struct RegisterCallers {
    /// The requests that the node has no capacity for, by their serial numbers.
    pub(super) queue: BTreeMap<u64, QueuedRequest>,
    pub(super) last_serial: u64,
    /// The deadlines and serial numbers of the queued requests with a timeout of their own.
    pub(super) timeouts: BTreeSet<(Time, u64)>,
    pub(super) in_flight: BTreeMap<RequestId, Caller>,
    /// Whether a request is being submitted. The steps that this takes must not submit further requests.
    pub(super) is_submitting: bool,
}

impl RegisterCallers {
    pub(super) fn on_accepted(&mut self, id: RequestId, caller: Caller) {
        self.in_flight.insert(id, caller);
    }

    /// Returns whether a notice has the result of a request that the driver has submitted.
    pub(super) fn awaits(&self, notice: &Notice<'_>) -> bool {
        matches!(notice, Notice::Register { id, .. } if self.in_flight.contains_key(id))
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        let oldest = self.queue.values().next()?;
        let timeout = self.timeouts.first().map_or(Time::MAX, |(deadline, _)| *deadline);
        Some(oldest.delayed_until.unwrap_or(oldest.deadline).min(timeout))
    }

    /// Removes a request that has timed out, or else the oldest one if the node has room for it.
    pub(super) fn pop_due(&mut self, has_room: bool, timeout: Duration, now: Time) -> Option<QueuedRequest> {
        let (&oldest_serial, oldest) = self.queue.iter_mut().next()?;
        if oldest.delayed_until.take_if(|until| *until <= now).is_some()
            && oldest.caller.waits_until.is_none()
        {
            oldest.deadline = now + timeout;
        }
        let is_oldest_due = oldest.delayed_until.is_none() && (has_room || oldest.deadline <= now);

        let timed_out = self.timeouts.first().filter(|(deadline, _)| *deadline <= now);
        let serial = timed_out.map(|(_, serial)| *serial).or(is_oldest_due.then_some(oldest_serial))?;
        let queued = self.queue.remove(&serial)?;
        self.timeouts.remove(&(queued.deadline, serial));
        Some(queued)
    }

    /// Fails all requests, because the node handles no further events.
    pub(super) fn on_stopped(&mut self) {
        for caller in std::mem::take(&mut self.in_flight).into_values() {
            caller.on_stopped();
        }

        self.timeouts.clear();
        for queued in std::mem::take(&mut self.queue).into_values() {
            queued.caller.fail(ErrorKind::Rejected(Rejected::Stopped).into());
        }
    }
}
