//! Passes the result of each administrative request to its caller, past the notice queues, which can drop
//! notices.

use bruit_core::admin::{AdminError, AdminRequest, AdminResponse};
use bruit_core::requests::RequestId;
use bruit_core::{Answer, Command, Event, Notice, Outbox};

use super::Driver;
use super::callers::Issuer;
use crate::base::oneshot::Call;
use crate::subscriptions::notices::DriverNotice;

impl Driver {
    /// Starts a request, and also returns its id unless it is rejected.
    pub(crate) fn start_admin_request(
        &mut self,
        request: AdminRequest,
        out: &mut Outbox,
    ) -> (Call<AdminResponse, AdminError>, Option<RequestId>) {
        let (caller, call) = Call::channel();
        let event = Event::Command(Command::Administer(request));

        match self.step_for(&mut Issuer::Admin(caller), event, out).answer {
            Some(Ok(Answer::RequestStarted(id))) => (call, Some(id)),
            Some(Err(rejected)) => (Call::failed(self.node.refusal(rejected)), None),
            Some(Ok(_)) | None => (call, None),
        }
    }

    /// Ends a request, which may already have reached the member that runs it.
    pub(crate) fn cancel_admin_request(&mut self, id: RequestId, out: &mut Outbox) {
        if let Some(caller) = self.callers.admin.remove(&id) {
            self.step(Event::Command(Command::CancelRequest(id)), out);
            caller.send(Err(AdminError::Unknown));
        }
    }

    pub(super) fn on_admin_result(&mut self, id: RequestId, result: Result<AdminResponse, AdminError>) {
        match self.callers.admin.remove(&id) {
            Some(caller) => caller.send(result),
            // The application has submitted the command itself, and expects the notice.
            None => self.push(DriverNotice::Node(Notice::Administered { id, result })),
        }
    }
}
