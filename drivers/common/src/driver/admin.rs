//! Passes the result of each administrative request to its caller, past the notice queues, which can drop
//! notices.

#![cfg_attr(not(feature = "udp"), allow(dead_code, reason = "only the UDP drivers have handles"))]

use std::collections::BTreeMap;

use bruit_core::admin::{AdminError, AdminRequest, AdminResponse};
use bruit_core::requests::RequestId;
use bruit_core::{Answer, Command, Event, Notice, Outbox};

use super::Driver;
use crate::base::oneshot::{Call, ResultSender};
use crate::subscriptions::notices::DriverNotice;

type Caller = ResultSender<AdminResponse, AdminError>;

#[derive(Debug, Default)]
pub(super) struct AdminCallers {
    /// The caller of the command that the node is handling. The id and the result can arrive in that same
    /// step.
    awaiting_id: Option<Caller>,
    in_flight: BTreeMap<RequestId, Caller>,
}

impl AdminCallers {
    pub(super) fn on_accepted(&mut self, id: RequestId) {
        if let Some(caller) = self.awaiting_id.take() {
            self.in_flight.insert(id, caller);
        }
    }

    /// Fails all requests, because the node handles no further events.
    pub(super) fn on_stopped(&mut self) {
        for caller in std::mem::take(&mut self.in_flight).into_values().chain(self.awaiting_id.take()) {
            caller.send(Err(AdminError::Unknown));
        }
    }
}

impl Driver {
    /// Starts a request, and also returns its id unless it is rejected.
    pub(crate) fn start_admin_request(
        &mut self,
        request: AdminRequest,
        out: &mut Outbox,
    ) -> (Call<AdminResponse, AdminError>, Option<RequestId>) {
        let (caller, call) = Call::channel();
        self.admin_callers.awaiting_id = Some(caller);

        match self.step(Event::Command(Command::Administer(request)), out) {
            Some(Ok(Answer::RequestStarted(id))) => (call, Some(id)),
            Some(Err(rejected)) => {
                self.admin_callers.awaiting_id = None;
                (Call::failed(self.node.refusal(rejected)), None)
            }
            Some(Ok(_)) | None => (call, None),
        }
    }

    /// Ends a request, which may already have reached the member that runs it.
    pub(crate) fn cancel_admin_request(&mut self, id: RequestId, out: &mut Outbox) {
        if let Some(caller) = self.admin_callers.in_flight.remove(&id) {
            self.step(Event::Command(Command::CancelRequest(id)), out);
            caller.send(Err(AdminError::Unknown));
        }
    }

    pub(super) fn on_admin_result(&mut self, id: RequestId, result: Result<AdminResponse, AdminError>) {
        match self.admin_callers.in_flight.remove(&id) {
            Some(caller) => caller.send(result),
            // The application has submitted the command itself, and expects the notice.
            None => self.push(DriverNotice::Node(Notice::Administered { id, result })),
        }
    }
}
