//! Passes the result of each request to its caller, and each taken request to its task. Both bypass the notice
//! queues, which can drop notices.

use bruit_core::requests::{RequestFailure, RequestId, ShardRequest, TakenRequest};
use bruit_core::{Answer, Command, Event, Notice, Outbox, Rejected};

use super::Driver;
use super::callers::Issuer;
use crate::base::oneshot::Call;
use crate::base::waiters::Topic;
use crate::error::RequestError;

/// Returns whether an event concerns only requests, and so cannot change the member's status.
pub(super) const fn is_request_command(event: &Event<'_>) -> bool {
    use Command::{AnswerRequest, CancelRequest, Request, TakeRequest};
    matches!(event, Event::Command(Request(_) | CancelRequest(_) | TakeRequest { .. } | AnswerRequest { .. }))
}

fn error_for(failure: RequestFailure) -> RequestError {
    match failure {
        RequestFailure::Unavailable => RequestError::Unavailable,
        RequestFailure::Overloaded => RequestError::Overloaded,
        // A handle outlives its set only if the set or the node was stopped.
        RequestFailure::Rejected(Rejected::ShardsClosed) => RequestError::Rejected(Rejected::Stopped),
        RequestFailure::Rejected(rejected) => RequestError::Rejected(rejected),
        RequestFailure::Failed(reason) => RequestError::Failed(reason),
        RequestFailure::Unknown | _ => RequestError::Unknown,
    }
}

impl Driver {
    /// Starts a request to the owner of a key. Returns its id unless the node has rejected it.
    pub(crate) fn start_request(
        &mut self,
        request: ShardRequest,
        out: &mut Outbox,
    ) -> (Call<Vec<u8>, RequestError>, Option<RequestId>) {
        let (caller, call) = Call::channel();
        let event = Event::Command(Command::Request(request));

        match self.step_for(&mut Issuer::Request(caller), event, out).answer {
            Some(Ok(Answer::RequestStarted(id))) => (call, Some(id)),
            Some(Err(rejected)) => (Call::failed(error_for(RequestFailure::Rejected(rejected))), None),
            Some(Ok(_)) | None => unreachable!("a request is answered with its id"),
        }
    }

    /// Gives up a request whose caller no longer waits.
    pub(crate) fn cancel_request(&mut self, id: RequestId, out: &mut Outbox) {
        if self.callers.requests.remove(&id).is_some() {
            self.step(Event::Command(Command::CancelRequest(id)), out);
        }
    }

    /// Takes the next request for an ownership. From now on, no other task can get that request.
    pub(crate) fn take_request(
        &mut self,
        set: &str,
        shard: u16,
        token: u64,
        out: &mut Outbox,
    ) -> Option<TakenRequest> {
        let take = Command::TakeRequest { set: set.to_owned(), shard, token };
        self.step_for(&mut Issuer::ShardTask, Event::Command(take), out).taken
    }

    /// Consumes a notice about a request of a handle. Returns any other notice, including those that concern the
    /// application's own commands.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other notice concerns requests")]
    pub(super) fn consume_request_notice(&mut self, notice: Notice<'static>) -> Option<Notice<'static>> {
        match notice {
            Notice::RequestWaiting { set, shard } if self.shard_users.has_handle(&set) => {
                self.waiters.wake(&Topic::Requests(set.into_owned(), shard));
            }
            Notice::RequestCancelled { id, ref set, .. } => {
                // A request can outlive the handle of its set.
                self.waiters.wake(&Topic::Cancellation(id));
                return (!self.shard_users.has_handle(set)).then_some(notice);
            }
            Notice::RequestEnded { id, result } => match self.callers.requests.remove(&id) {
                Some(caller) => {
                    caller.send_and_wake(result.map_err(error_for), |task| self.waiters.wake_tasks([task]));
                }
                None => return Some(Notice::RequestEnded { id, result }),
            },
            other => return Some(other),
        }
        None
    }
}
