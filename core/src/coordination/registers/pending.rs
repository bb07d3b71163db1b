//! One request of this member that has no result yet.

use core::time::Duration;

use serde::Serialize;

use super::env::{Env, WatchResult};
use super::message::{Ballot, Message, Reader, Span};
use super::queue::OVERLOAD_WAIT_DIVISOR;
use crate::api::register::{RegisterError, RegisterRequest, RegisterResponse};
use crate::api::register_snapshot::RegisterSnapshot;
use crate::api::rows::Rows;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::coordination::requests::RegisterLane;
use crate::membership::swim::Attempt;

/// Retries are urgent for the last half of a request's timeout, so that several can still be forwarded.
const URGENT_DIVISOR: u32 = 2;

/// When a request ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeout {
    pub(super) deadline: Time,
    /// How long before the deadline the caller stops waiting, if it has chosen a timeout of its own.
    pub(super) shortened_by: Option<Duration>,
}

impl Timeout {
    pub(super) fn new(now: Time, default: Duration, within: Option<Duration>) -> Self {
        Self { deadline: now + default, shortened_by: within.map(|within| default.saturating_sub(within)) }
    }
}

/// The term to which a request was sent.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Binding {
    pub(super) leader: NodeId,
    pub(super) term: Ballot,
    pub(super) sent_at: Time,
    /// Since when the result is awaited. That is later than `sent_at` if the channel has held the request.
    pub(super) waits_since: Time,
    pub(super) is_repeated: bool,
    /// The number of polls before the latest transmission. Only a later poll can show that it was lost.
    pub(super) polls_before: u64,
    /// When to stop waiting for this term. It is `Time::MAX` until a later term serves.
    pub(super) gives_up_at: Time,
    /// Whether the leader has sent a long result, so that the request no longer loads it.
    pub(super) is_in_transit: bool,
}

#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct PendingRequest {
    /// The number by which its caller knows the request.
    pub(super) id: u64,
    /// Its number in the session. A read that runs again gets a new one.
    pub(super) seq: u64,
    pub(super) request: RegisterRequest,
    pub(super) payload_bytes: usize,
    pub(super) reader: Reader,
    pub(super) deadline: Time,
    /// How long before the deadline the caller stops waiting.
    pub(super) shortened_by: Duration,
    /// Whether the caller has chosen the timeout, which even a download then cannot extend.
    has_own_timeout: bool,
    /// Whether the caller has its result. A sent write stays pending after that, because a later write to its
    /// key could otherwise overtake it.
    pub(super) is_reported: bool,
    pub(super) binding: Option<Binding>,
    /// Set once a read has run, but its long result is missing: the most parts that one download has brought.
    pub(super) transferred_parts: Option<usize>,
    /// What the rows of a watch's result are.
    pub(super) span: Option<Span>,
}

impl PendingRequest {
    pub(super) fn new(seq: u64, request: RegisterRequest, reader: Reader, timeout: Timeout) -> Self {
        Self {
            id: seq,
            seq,
            payload_bytes: request.payload_bytes(),
            request,
            reader,
            deadline: timeout.deadline,
            shortened_by: timeout.shortened_by.unwrap_or_default(),
            has_own_timeout: timeout.shortened_by.is_some(),
            is_reported: false,
            binding: None,
            transferred_parts: None,
            span: None,
        }
    }

    /// Prepares a read to run again.
    pub(super) fn renumbered(self, seq: u64) -> Self {
        Self { seq, binding: None, ..self }
    }

    /// Returns when the caller stops waiting.
    pub(super) fn awaited_until(&self) -> Time {
        self.deadline - self.shortened_by
    }

    /// Returns when half of the caller's time has passed.
    pub(super) fn halfway(&self, env: &Env<'_>) -> Time {
        self.awaited_until() - env.request_timeout.saturating_sub(self.shortened_by) / 2
    }

    /// Returns when an overloaded member gives up sending this request. A request with a short timeout needs most of
    /// it, or the leader would keep its rounds small and refuse it (rule I16).
    pub(super) fn stale_at(&self, env: &Env<'_>) -> Option<Time> {
        let timeout = env.request_timeout.saturating_sub(self.shortened_by);
        (!self.shortened_by.is_zero())
            .then(|| self.awaited_until() - timeout + timeout / OVERLOAD_WAIT_DIVISOR)
    }

    /// Returns whether the request's message needs the channel.
    pub(super) const fn is_long(&self, env: &Env<'_>) -> bool {
        !self.is_reported && self.payload_bytes > env.limits.inline_bytes
    }

    /// Returns whether the request loads the leader, and so counts towards the window.
    pub(super) fn is_at_leader(&self) -> bool {
        self.binding.is_some_and(|binding| !binding.is_in_transit)
    }

    /// Returns whether the channel may still be delivering the request.
    pub(super) fn may_be_in_channel(&self, env: &Env<'_>) -> bool {
        self.payload_bytes > env.limits.inline_bytes
            && self.binding.is_some_and(|binding| env.may_be_in_channel(binding.leader, binding.sent_at))
    }

    /// Restarts the default timeout of a list, if its download has come further than any earlier one.
    pub(super) fn on_downloaded(&mut self, parts: usize, env: &Env<'_>) {
        if Some(parts) > self.transferred_parts {
            self.transferred_parts = Some(parts);
            if !self.has_own_timeout {
                self.deadline = env.now + env.request_timeout;
            }
        }
    }

    pub(super) fn report(&mut self, result: Result<RegisterResponse, RegisterError>, env: &mut Env<'_>) {
        if core::mem::replace(&mut self.is_reported, true) {
            return;
        }

        match self.reader {
            Reader::Application | Reader::Snapshot => env.complete(self.id, result),
            Reader::Watch { .. } => {
                env.out.watch_results.push(WatchResult { id: self.id, span: self.span, result })
            }
        }
    }

    pub(super) fn report_rows(&mut self, rows: Rows, env: &mut Env<'_>) {
        let response = if self.reader == Reader::Application {
            RegisterResponse::List(rows.to_vec())
        } else {
            RegisterResponse::Snapshot(RegisterSnapshot {
                version: rows.newest(),
                rows,
                previous: Rows::default(),
            })
        };
        self.report(Ok(response), env);
    }

    /// Reports an error that promises no effect, unless a fenced read has already recorded its token.
    pub(super) fn fail(&mut self, error: RegisterError, env: &mut Env<'_>) {
        let has_had_effect = self.transferred_parts.is_some() && self.request.has_effect();
        self.report(Err(if has_had_effect { RegisterError::Unknown } else { error }), env);
    }

    /// Binds this request to a term, and sends it. `send` passes a message that fits a datagram.
    pub(super) fn send(
        &mut self,
        (leader, term): (NodeId, Ballot),
        floor: u64,
        polls_before: u64,
        send: &dyn Fn(&mut Env<'_>, Message),
        env: &mut Env<'_>,
    ) {
        self.binding = Some(Binding {
            leader,
            term,
            sent_at: env.now,
            waits_since: env.now,
            is_repeated: self.binding.is_some(),
            polls_before,
            gives_up_at: Time::MAX,
            is_in_transit: false,
        });

        let message = self.message(leader, term, floor, env);
        if self.is_long(env) {
            env.send_long(leader, RegisterLane::Values, message, self.awaited_until());
        } else {
            send(env, message);
        }
    }

    fn message(&self, leader: NodeId, term: Ballot, floor: u64, env: &Env<'_>) -> Message {
        let time_left = self.awaited_until().since(env.now + env.response_timeout);
        let time_left = u32::try_from(time_left.as_millis()).unwrap_or(u32::MAX);
        let (boot, seq) = (env.boot, self.seq);

        if let Reader::Watch { since } = self.reader
            && env.has_channel(leader)
        {
            return Message::WatchRead {
                boot,
                seq,
                floor,
                term,
                prefix: self.request.key.clone(),
                since,
                time_left,
            };
        }

        // A write that nobody awaits is repeated only to settle its outcome. A short read under its number
        // does that too.
        let request = if self.is_reported { RegisterRequest::get("") } else { self.request.clone() };
        Message::Request { boot, seq, floor, term, request, time_left }
    }

    /// Makes a retry urgent in the second half of this request's time. Late acks throttle the forwarding of
    /// other retries, so that none might pass a broken link before the deadline (rule B27).
    pub(super) fn escalate(&self, attempt: Attempt, env: &Env<'_>) -> Attempt {
        let is_late = self.deadline.since(env.now) <= env.request_timeout / URGENT_DIVISOR;
        if attempt == Attempt::Retry && is_late { Attempt::Urgent } else { attempt }
    }
}
