//! Routes the result of each register request to its caller, and queues the requests that exceed the node's
//! limit. Results bypass the notice queues, which can drop notices.

use std::time::Duration;

use bruit_core::election::Leadership::{Following, Leading};
use bruit_core::registers::{
    RegisterError as ErrorKind, RegisterOp, RegisterRequest, RegisterResponse, RegisterState, RequestId,
};
use bruit_core::{Command, Event, Field, Notice, Outbox, Rejected};

use super::Driver;
use super::callers::Issuer;
use super::register_callers::{CallKind, Caller, QueuedRequest};
use crate::error::register::{RegisterCall, RegisterError};
use crate::platform::simulator::Simulator;
use crate::subscriptions::notices::DriverNotice;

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

    /// Returns a random duration of at most `max`. It is reproducible in a simulation.
    pub(crate) fn random_delay(&self, max: Duration) -> Duration {
        self.environment.seed().map_or(max, |[byte, ..]| max * u32::from(byte) / u32::from(u8::MAX))
    }

    pub(crate) fn register_timeout(&self) -> Duration {
        self.node.config().registers.effective_timeout(self.node.config())
    }

    fn queue_register_request(&mut self, request: RegisterRequest, caller: Caller) {
        let now = self.clock.now();
        let delayed_until =
            self.environment.simulator().and_then(Simulator::request_delay).map(|delay| now + delay);

        // Half of a caller's time is kept for the node, or an overloaded queue would submit only hopeless
        // requests.
        let halfway = caller.waits_until.map(|until| now + until.since(now) / 2);
        let deadline = halfway.unwrap_or(now + self.register_timeout());

        let callers = &mut self.callers.registers;
        callers.last_serial += 1;
        callers.timeouts.extend(halfway.map(|deadline| (deadline, callers.last_serial)));
        callers.queue.insert(callers.last_serial, QueuedRequest { request, caller, deadline, delayed_until });
    }

    /// Fails the queued requests that have timed out, and submits those that the node has capacity for.
    pub(super) fn submit_queued_register_requests(&mut self, out: &mut Outbox) {
        if self.callers.registers.is_submitting {
            return;
        }

        while !self.callers.registers.queue.is_empty() {
            let now = self.clock.now();
            let has_room = self.node.registers().pending() < self.node.registers().capacity();
            let Some(QueuedRequest { request, caller, deadline, .. }) =
                self.callers.registers.pop_due(has_room, self.register_timeout(), now)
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
        if registers.state() != Some(RegisterState::Serving) || registers.pending() < registers.capacity() {
            let state = self.stalled_register_state();
            return RegisterError::with_member_names(ErrorKind::Unavailable(state), &self.node);
        }

        let len = self.node.registers().pending() + self.callers.registers.queue.len() + 1;
        let overload = Rejected::TooMany { what: Field::RegisterRequests, len, max: registers.capacity() };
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
        let mut issuer = Issuer::Register(caller);
        self.callers.registers.is_submitting = true;
        let answer = self.step_for(&mut issuer, Event::Command(command), out).answer;
        self.callers.registers.is_submitting = false;

        if let Some(Err(rejected)) = answer
            && let Issuer::Register(caller) = issuer
        {
            caller.fail(RegisterError::with_member_names(rejected.into(), &self.node));
        }
    }

    pub(super) fn on_register_result(&mut self, id: RequestId, result: Result<RegisterResponse, ErrorKind>) {
        let Some(caller) = self.callers.registers.in_flight.remove(&id) else {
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
