//! The callers of register requests, and the queue of the requests that exceed the node's limit.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bruit_core::Time;
use bruit_core::registers::{
    RegisterError as ErrorKind, RegisterRequest, RegisterResponse, RequestId, RequestQueue,
};
use bruit_core::sorted::SortedMap;

use super::unsettled_writes::UnsettledWrites;
use super::update_turns::Turns;
use super::updates::Updates;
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

/// Who gets the result of a request.
#[derive(Debug)]
pub(super) enum Recipient {
    Call(ResultSender<RegisterResponse, RegisterError>),
    /// The current turn of the updates of this key.
    Turn(Arc<str>),
}

#[derive(Debug)]
pub(super) struct Caller {
    pub(super) kind: CallKind,
    /// The end of the timeout, if the caller has chosen one.
    pub(super) waits_until: Option<Time>,
    pub(super) recipient: Recipient,
}

impl Caller {
    /// Returns the error that the caller may be given in place of this one.
    pub(super) fn qualify(&self, error: RegisterError) -> RegisterError {
        // These errors promise that the request had no effect, but the first attempt may have recorded its
        // token.
        let is_uncertain = matches!(self.kind, CallKind::RepeatedFencedRead)
            && matches!(error.kind(), ErrorKind::Unavailable(_) | ErrorKind::Rejected(_));
        if !is_uncertain {
            return error;
        }

        let message = format!("outcome unknown: the read may have recorded its fencing token; {error}");
        RegisterError::new(ErrorKind::Unknown, message)
    }
}

#[derive(Debug)]
pub(super) struct RegisterCallers {
    pub(super) queue: RequestQueue<(RegisterRequest, Caller)>,
    /// The requests that a simulator holds back as if their threads were not scheduled, each with the end of its
    /// delay. They enter the queue in order, and its timeout starts only then.
    pub(super) delayed: VecDeque<(Time, RegisterRequest, Caller)>,
    pub(super) in_flight: SortedMap<RequestId, Caller>,
    pub(super) updates: Updates,
    pub(super) unsettled: UnsettledWrites<(RegisterRequest, Caller)>,
    /// The retries that the node must still be told of: each key, and the pause.
    pub(super) retries: VecDeque<(Arc<str>, Duration)>,
    /// When the leader last finished a request of this member.
    pub(super) served_at: Option<Time>,
    /// Whether a request is being submitted. The steps that this takes must not submit further requests.
    pub(super) is_submitting: bool,
}

impl RegisterCallers {
    pub(super) fn new(default_timeout: Duration) -> Self {
        Self {
            queue: RequestQueue::new(default_timeout),
            delayed: VecDeque::new(),
            in_flight: SortedMap::new(),
            updates: Updates::default(),
            unsettled: UnsettledWrites::new(),
            retries: VecDeque::new(),
            served_at: None,
            is_submitting: false,
        }
    }

    pub(super) fn on_accepted(&mut self, id: RequestId, caller: Caller) {
        self.in_flight.insert(id, caller);
    }

    /// Returns whether nobody waits for the result of a caller's request any longer.
    pub(super) fn is_abandoned(&self, caller: &Caller) -> bool {
        match &caller.recipient {
            Recipient::Call(sender) => sender.is_abandoned(),
            Recipient::Turn(key) => self.updates.get(key).is_none_or(Turns::is_request_abandoned),
        }
    }
}
