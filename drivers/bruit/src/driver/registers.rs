//! Routes the result of each register request to its caller, and queues the requests that exceed the node's
//! limit. Results bypass the notice queues, which can drop notices.

use std::sync::Arc;
use std::time::Duration;

use bruit_core::election::Leadership::{Following, Leading};
use bruit_core::registers::{
    Dequeued, RegisterError as ErrorKind, RegisterRequest, RegisterResponse, RegisterState, RequestId,
    RequestQueue,
};
use bruit_core::{Command, Event, Notice, Outbox, Rejected, Time};

use super::Driver;
use super::callers::Issuer;
use super::register_callers::{CallKind, Caller, Recipient};
use super::update_batch::{Application, ProgressCall, UpdateId};
use super::update_turns::{Offer, Timeouts, TurnRequest, Turns};
use crate::error::lock_wait::LockWait;
use crate::error::register::{RegisterCall, RegisterError, RegisterResult};
use crate::platform::simulator::Simulator;
use crate::subscriptions::notices::DriverNotice;

/// A leader does not count as silent for the default timeout divided by this after a result.
const SERVED_RECENTLY_DIVISOR: u32 = 4;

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

        for key in self.callers.registers.updates.keys_changed_by(&request) {
            self.change_turns(&key, out, |turns, _| turns.close_abandoned());
        }

        let (sender, call) = RegisterCall::channel();
        self.queue_new_register_request(request, timeout, Recipient::Call(sender));
        self.submit_queued_register_requests(out);
        call
    }

    pub(crate) const fn next_update_id(&mut self) -> UpdateId {
        self.callers.registers.updates.next_id()
    }

    /// Lets an update wait for its turn.
    pub(crate) fn apply_for_turn(
        &mut self,
        key: &Arc<str>,
        application: Application,
        out: &mut Outbox,
    ) -> ProgressCall {
        if self.is_stopped() {
            return ProgressCall::failed(ErrorKind::Rejected(Rejected::Stopped).into());
        }

        let left = application.deadline.map(|deadline| deadline.since(self.clock.now()));
        let timeout = left.unwrap_or_else(|| self.register_timeout());
        self.change_turns(key, out, |turns, now| turns.apply(application, timeout, now))
    }

    pub(crate) fn update_offer(&self, key: &str, id: UpdateId) -> Option<Offer> {
        self.callers.registers.updates.get(key)?.offer(id)
    }

    pub(crate) fn propose_update(
        &mut self,
        key: &Arc<str>,
        caller: Application,
        offer: &Offer,
        value: Option<&[u8]>,
        out: &mut Outbox,
    ) -> Option<ProgressCall> {
        self.change_turns(key, out, |turns, now| turns.propose(caller, offer, value, now))
    }

    pub(crate) fn leave_turns(&mut self, key: &Arc<str>, id: UpdateId, out: &mut Outbox) {
        self.change_turns(key, out, |turns, _| turns.leave(id));
    }

    fn change_turns<R>(
        &mut self,
        key: &Arc<str>,
        out: &mut Outbox,
        input: impl FnOnce(&mut Turns, Time) -> R,
    ) -> R {
        let now = self.clock.now();
        let result = self.callers.registers.updates.change(key, now, |turns| input(turns, now));
        self.submit_queued_register_requests(out);
        result
    }

    pub(crate) fn register_timeout(&self) -> Duration {
        self.node.config().registers.effective_timeout(self.node.config())
    }

    fn queue_new_register_request(
        &mut self,
        request: RegisterRequest,
        timeout: Option<Duration>,
        recipient: Recipient,
    ) {
        let kind = match request.fence {
            _ if request.is_write() => CallKind::Write,
            Some(_) => CallKind::FencedRead(request.clone()),
            None => CallKind::Read,
        };
        let waits_until = timeout.map(|timeout| self.clock.now() + timeout.min(self.register_timeout()));
        self.queue_register_request(request, Caller { kind, waits_until, recipient });
    }

    fn queue_register_request(&mut self, request: RegisterRequest, caller: Caller) {
        let now = self.clock.now();
        let delay = self.environment.simulator().and_then(Simulator::request_delay).unwrap_or_default();
        if delay.is_zero() && self.callers.registers.delayed.is_empty() {
            self.enter_queue(request, caller, now);
        } else {
            self.callers.registers.delayed.push_back((now + delay, request, caller));
        }
    }

    fn enter_queue(&mut self, request: RegisterRequest, caller: Caller, now: Time) {
        let within = caller.waits_until.map(|until| until.since(now));
        let callers = &mut self.callers.registers;
        let queue = callers.unsettled.queue_for(&request).unwrap_or(&mut callers.queue);
        queue.push((request, caller), within, now);
    }

    fn release_delayed_requests(&mut self) {
        while let Some((_, request, caller)) =
            self.callers.registers.delayed.pop_front_if(|(until, ..)| *until <= self.clock.now())
        {
            self.enter_queue(request, caller, self.clock.now());
        }
    }

    fn has_room_for_register_request(&self) -> bool {
        self.node.registers().pending() < self.node.registers().capacity()
    }

    pub(super) fn next_register_deadline(&self) -> Option<Time> {
        let callers = &self.callers.registers;
        let delayed = callers.delayed.front().map(|(until, ..)| *until);
        let queued = [callers.queue.next_deadline(), callers.unsettled.next_deadline()];
        [delayed, callers.updates.next_deadline()].into_iter().chain(queued).flatten().min()
    }

    /// Fails the queued requests that have timed out, and submits those that the node has capacity for.
    pub(super) fn submit_queued_register_requests(&mut self, out: &mut Outbox) {
        if self.callers.registers.is_submitting {
            return;
        }

        self.release_delayed_requests();
        while let Some((_, caller)) = self.callers.registers.unsettled.pop_expired(self.clock.now()) {
            self.finish_register_request(caller, Err(self.timeout_error(RegisterState::KeyBacklog)));
        }
        self.announce_retries(out);

        while !(self.callers.registers.queue.is_empty() && self.callers.registers.updates.is_quiet()) {
            self.continue_updates();

            let now = self.clock.now();
            let has_room = self.has_room_for_register_request();
            match self.callers.registers.queue.pop(has_room, now) {
                Some(Dequeued::Ready((request, caller))) if !self.callers.registers.is_abandoned(&caller) => {
                    let command = match caller.waits_until {
                        Some(until) => Command::RegisterWithin { request, within: until.since(now) },
                        None => Command::Register(request),
                    };
                    self.submit_register_command(command, caller, out);
                }
                Some(Dequeued::Ready((_, caller)) | Dequeued::Expired((_, caller))) => {
                    self.finish_register_request(
                        caller,
                        Err(self.timeout_error(RegisterState::MemberBacklog)),
                    );
                }
                None => return,
            }
        }
    }

    fn announce_retries(&mut self, out: &mut Outbox) {
        self.callers.registers.is_submitting = true;
        while let Some((key, after)) = self.callers.registers.retries.pop_front() {
            self.step(Event::Command(Command::AnnounceRetry { key: key.to_string(), after }), out);
        }
        self.callers.registers.is_submitting = false;
    }

    /// Handles the deadlines of the updates, and queues their requests.
    fn continue_updates(&mut self) {
        let now = self.clock.now();
        while let Some(key) = self.callers.registers.updates.due_key(now) {
            let errors = Timeouts {
                before_turn: self.timeout_error(RegisterState::KeyBacklog),
                in_turn: self.unavailable_error(self.stalled_register_state()),
            };
            if self.callers.registers.updates.change(&key, now, |turns| turns.expire(&errors, now)) {
                let reads = RequestQueue::new(self.register_timeout());
                self.callers.registers.unsettled.insert(key, reads);
            }
        }

        while let Some((key, TurnRequest { request, deadline })) =
            self.callers.registers.updates.pop_request()
        {
            let within = deadline.map(|deadline| deadline.since(now));
            self.queue_new_register_request(request, within, Recipient::Turn(key));
        }
    }

    /// Returns the error of a request whose time has ended in `queue`. It names the leader only if that holds the
    /// queue up.
    fn timeout_error(&self, queue: RegisterState) -> RegisterError {
        let now = self.clock.now();
        let recently = now - self.register_timeout() / SERVED_RECENTLY_DIVISOR;
        let is_served = self.callers.registers.served_at.is_some_and(|served_at| served_at >= recently);

        let mut state = self.stalled_register_state();
        if is_served && let RegisterState::LeaderSilent(leader) = state {
            state = if self.node.registers().is_leader_full(now) {
                RegisterState::Overloaded(leader)
            } else {
                queue
            };
        }
        self.unavailable_error(state)
    }

    fn unavailable_error(&self, state: RegisterState) -> RegisterError {
        RegisterError::with_member_names(ErrorKind::Unavailable(state), &self.node)
    }

    /// Returns the most likely reason why a register request has no result yet.
    pub(crate) fn stalled_register_state(&self) -> RegisterState {
        let reported = self.node.registers().state();
        let obstacle =
            reported.filter(|state| !matches!(state, RegisterState::Serving | RegisterState::Unused));
        match (obstacle, self.node.election().elected()) {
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
            let error = RegisterError::with_member_names(rejected.into(), &self.node);
            self.finish_register_request(caller, Err(error));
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

        if matches!(
            result,
            Ok(_) | Err(ErrorKind::Conflict { .. } | ErrorKind::Unavailable(RegisterState::Overloaded(_)))
        ) {
            self.callers.registers.served_at = Some(self.node.now());
        }

        match (result, caller) {
            (
                Err(ErrorKind::Unknown),
                Caller { kind: CallKind::FencedRead(request), waits_until, recipient },
            ) => {
                let caller = Caller { kind: CallKind::RepeatedFencedRead, waits_until, recipient };
                self.queue_register_request(request, caller);
            }
            (result, caller) => {
                let result = result.map_err(|kind| {
                    RegisterError::of_request(kind, id, &self.node).with_wait(|| {
                        LockWait::for_leader(&self.node, &self.monitoring.voters, self.clock.now())
                    })
                });
                self.finish_register_request(caller, result);
            }
        }
    }

    fn finish_register_request(&mut self, caller: Caller, result: RegisterResult) {
        let result = result.map_err(|error| caller.qualify(error));
        match caller.recipient {
            Recipient::Call(sender) => sender.send(result),
            Recipient::Turn(key) => {
                // The delay is reproducible in a simulation.
                let environment = &self.environment;
                let jitter = |max: Duration| {
                    environment.seed().map_or(max, |[byte, ..]| max * u32::from(byte) / u32::from(u8::MAX))
                };
                let now = self.clock.now();
                let callers = &mut self.callers.registers;
                let pause = callers.updates.change(&key, now, |turns| turns.on_result(result, jitter, now));
                callers.retries.extend(pause.map(|pause| (Arc::clone(&key), pause)));

                for (read, caller) in callers.unsettled.settle(&key) {
                    self.enter_queue(read, caller, now);
                }
            }
        }
    }

    /// Fails a request that the node may have sent before it stopped.
    pub(super) fn fail_submitted_register_request(&mut self, caller: Caller) {
        let is_read = matches!(caller.kind, CallKind::Read);
        let kind = if is_read { ErrorKind::Rejected(Rejected::Stopped) } else { ErrorKind::Unknown };
        self.finish_register_request(caller, Err(kind.into()));
    }

    /// Fails all requests, because the node handles no further events.
    pub(super) fn fail_all_register_requests(&mut self) {
        for caller in std::mem::take(&mut self.callers.registers.in_flight).into_values() {
            self.fail_submitted_register_request(caller);
        }

        let stopped = RegisterError::from(ErrorKind::Rejected(Rejected::Stopped));
        let delayed =
            std::mem::take(&mut self.callers.registers.delayed).into_iter().map(|(.., caller)| caller);
        let queued = self.callers.registers.unsettled.drain().chain(self.callers.registers.queue.drain());
        for caller in queued.map(|(_, caller)| caller).chain(delayed) {
            self.finish_register_request(caller, Err(stopped.clone()));
        }
        self.callers.registers.updates.fail_all(&stopped);
    }
}
