//! Routes the result of each register request to its caller, and queues the requests that exceed the node's
//! limit. Results bypass the notice queues, which can drop notices.

#![cfg_attr(not(feature = "udp"), allow(dead_code, reason = "only the UDP drivers start requests"))]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bruit_core::election::Leadership::{Following, Leading};
use bruit_core::limits::REGISTER_REQUESTS_MAX;
use bruit_core::registers::{
    Recovery, RegisterError as ErrorKind, RegisterOp, RegisterRequest, RegisterResponse, RegisterState,
    RequestId,
};
use bruit_core::{Command, Event, Field, Notice, Outbox, Rejected, Time};

use super::Driver;
use crate::base::oneshot::ResultSender;
use crate::error::register::{RegisterCall, RegisterError};
use crate::platform::simulator::Simulator;
use crate::subscriptions::notices::DriverNotice;

/// What a request may change, which decides how its failure is handled.
#[derive(Debug)]
enum CallKind {
    Read,
    Write,
    /// The request is kept, because it is repeated once if its outcome is unknown.
    FencedRead(RegisterRequest),
    RepeatedFencedRead,
}

#[derive(Debug)]
struct Caller {
    kind: CallKind,
    /// The end of the timeout, if the caller has chosen one.
    waits_until: Option<Time>,
    sender: ResultSender<RegisterResponse, RegisterError>,
}

impl Caller {
    fn fail(self, error: RegisterError) {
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
struct QueuedRequest {
    request: RegisterRequest,
    caller: Caller,
    /// When the request fails unless the node has accepted it.
    deadline: Time,
    /// The time until which a simulator holds the request back, as if its thread were not scheduled.
    delayed_until: Option<Time>,
}

#[derive(Debug, Default)]
pub(super) struct RegisterCallers {
    /// The requests that the node has no capacity for, by their serial numbers.
    queue: BTreeMap<u64, QueuedRequest>,
    last_serial: u64,
    /// The deadlines and serial numbers of the queued requests with a timeout of their own.
    timeouts: BTreeSet<(Time, u64)>,
    /// The caller of the command that the node is handling. The id and the result can arrive in that same
    /// step.
    awaiting_id: Option<Caller>,
    in_flight: BTreeMap<RequestId, Caller>,
    /// Whether a request is being submitted. The steps that this takes must not submit further requests.
    is_submitting: bool,
}

impl RegisterCallers {
    pub(super) fn on_accepted(&mut self, id: RequestId) {
        if let Some(caller) = self.awaiting_id.take() {
            self.in_flight.insert(id, caller);
        }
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
    fn pop_due(&mut self, has_room: bool, timeout: Duration, now: Time) -> Option<QueuedRequest> {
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
        let stopped = || ErrorKind::Rejected(Rejected::Stopped);

        for caller in std::mem::take(&mut self.in_flight).into_values().chain(self.awaiting_id.take()) {
            let kind = if matches!(caller.kind, CallKind::Read) { stopped() } else { ErrorKind::Unknown };
            caller.fail(kind.into());
        }
        self.timeouts.clear();
        for queued in std::mem::take(&mut self.queue).into_values() {
            queued.caller.fail(stopped().into());
        }
    }
}

impl Driver {
    /// Submits a register request, or queues it if too many are in flight.
    pub(crate) fn start_register_request(
        &mut self,
        request: RegisterRequest,
        out: &mut Outbox,
    ) -> RegisterCall {
        self.start_register_request_within(request, None, out)
    }

    pub(crate) fn start_register_request_within(
        &mut self,
        request: RegisterRequest,
        timeout: Option<Duration>,
        out: &mut Outbox,
    ) -> RegisterCall {
        let checked = if self.is_stopped() { Err(Rejected::Stopped) } else { request.validate() };
        if let Err(rejected) = checked {
            return RegisterCall::failed(ErrorKind::Rejected(rejected).into());
        }

        let kind = match (&request.op, request.fence) {
            (RegisterOp::Get | RegisterOp::List, None) => CallKind::Read,
            (RegisterOp::Get | RegisterOp::List, Some(_)) => CallKind::FencedRead(request.clone()),
            _ => CallKind::Write,
        };
        let (sender, call) = RegisterCall::channel();
        let waits_until = timeout.map(|timeout| self.clock.now() + timeout.min(self.register_timeout()));
        self.queue_register_request(request, Caller { kind, waits_until, sender });
        self.submit_queued_register_requests(out);
        call
    }

    /// Starts a recovery. It bypasses the queue, whose requests may be waiting for this recovery.
    pub(crate) fn start_register_recovery(&mut self, source: Recovery, out: &mut Outbox) -> RegisterCall {
        let (sender, call) = RegisterCall::channel();
        let caller = Caller { kind: CallKind::Write, waits_until: None, sender };
        self.submit_register_command(Command::RecoverRegisters(source), caller, out);
        self.submit_queued_register_requests(out);
        call
    }

    /// Returns a random duration of at most `max`. It is reproducible in a simulation.
    pub(crate) fn random_delay(&self, max: Duration) -> Duration {
        self.environment.seed().map_or(max, |[byte, ..]| max * u32::from(byte) / u32::from(u8::MAX))
    }

    pub(crate) fn register_timeout(&self) -> Duration {
        self.node.extended_config().registers.effective_timeout(self.node.config())
    }

    fn queue_register_request(&mut self, request: RegisterRequest, caller: Caller) {
        let now = self.clock.now();
        let delayed_until =
            self.environment.simulator().and_then(Simulator::request_delay).map(|delay| now + delay);

        // Half of a caller's time is kept for the node, or an overloaded queue would submit only hopeless
        // requests.
        let halfway = caller.waits_until.map(|until| now + until.since(now) / 2);
        let deadline = halfway.unwrap_or(now + self.register_timeout());

        let callers = &mut self.register_callers;
        callers.last_serial += 1;
        callers.timeouts.extend(halfway.map(|deadline| (deadline, callers.last_serial)));
        callers.queue.insert(callers.last_serial, QueuedRequest { request, caller, deadline, delayed_until });
    }

    /// Fails the queued requests that have timed out, and submits those that the node has capacity for.
    pub(super) fn submit_queued_register_requests(&mut self, out: &mut Outbox) {
        if self.register_callers.is_submitting {
            return;
        }

        while !self.register_callers.queue.is_empty() {
            let now = self.clock.now();
            let has_room = self.node.registers().pending() < REGISTER_REQUESTS_MAX;
            let Some(QueuedRequest { request, caller, deadline, .. }) =
                self.register_callers.pop_due(has_room, self.register_timeout(), now)
            else {
                return;
            };

            if deadline <= now {
                caller.fail(self.queue_timeout_error());
                continue;
            }

            let command = match caller.waits_until {
                Some(until) => Command::RegisterWithin { request, within: until.since(now) },
                None => Command::Register(request),
            };
            self.submit_register_command(command, caller, out);
        }
    }

    fn queue_timeout_error(&self) -> RegisterError {
        let registers = self.node.registers();
        if registers.state() != Some(RegisterState::Serving) || registers.pending() < REGISTER_REQUESTS_MAX {
            let state = self.stalled_register_state();
            return RegisterError::with_member_names(ErrorKind::Unavailable(state), &self.node);
        }

        let len = self.node.registers().pending() + self.register_callers.queue.len() + 1;
        let overload = Rejected::TooMany { what: Field::RegisterRequests, len, max: REGISTER_REQUESTS_MAX };
        ErrorKind::Rejected(overload).into()
    }

    /// Returns the most likely reason why a register request has no result yet.
    pub(crate) fn stalled_register_state(&self) -> RegisterState {
        let reported = self.node.registers().state();
        let obstacle =
            reported.filter(|state| !matches!(state, RegisterState::Serving | RegisterState::Unused));
        match (obstacle, self.node.election().leadership()) {
            (Some(state), _) => state,
            (None, Following { leader, .. }) => RegisterState::LeaderSilent(leader),
            (None, Leading { .. }) => RegisterState::LeaderSilent(self.node.id()),
            (None, _) => RegisterState::NoLeader,
        }
    }

    fn submit_register_command(&mut self, command: Command, caller: Caller, out: &mut Outbox) {
        self.register_callers.awaiting_id = Some(caller);
        self.register_callers.is_submitting = true;
        let answer = self.step(Event::Command(command), out);
        self.register_callers.is_submitting = false;

        if let Some(Err(rejected)) = answer
            && let Some(caller) = self.register_callers.awaiting_id.take()
        {
            caller.fail(RegisterError::with_member_names(rejected.into(), &self.node));
        }
    }

    pub(super) fn on_register_result(&mut self, id: RequestId, result: Result<RegisterResponse, ErrorKind>) {
        let Some(caller) = self.register_callers.in_flight.remove(&id) else {
            // The application has submitted the command itself, and expects the notice.
            return self.push(DriverNotice::Node(Notice::Register { id, result }));
        };

        if let (Ok(RegisterResponse::Value(Some(register))), CallKind::FencedRead(request)) =
            (&result, &caller.kind)
        {
            self.record_schedule(&request.key, &register.value);
        }

        match (result, caller) {
            (Ok(response), caller) => caller.sender.send(Ok(response)),
            (
                Err(ErrorKind::Unknown),
                Caller { kind: CallKind::FencedRead(request), waits_until, sender },
            ) => {
                self.queue_register_request(
                    request,
                    Caller { kind: CallKind::RepeatedFencedRead, waits_until, sender },
                );
            }
            (Err(kind), caller) => caller.fail(RegisterError::with_member_names(kind, &self.node)),
        }
    }
}
