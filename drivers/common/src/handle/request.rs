//! A request that has reached the task of a shard, and the caller's side of one.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bruit_core::Command;
use bruit_core::requests::{RequestId, RequestReply, ShardRequest, TakenRequest};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::oneshot::Call;
use crate::error::json::{from_json, to_json};
use crate::error::{RequestError, ValueError};
use crate::handle::shared::{Shared, WakeUp};

/// How long a request waits by default. That covers a hand-over, but not always the crash of an owner.
pub const REQUEST_TIMEOUT: Duration = ShardRequest::TIMEOUT;

/// A request to the owner of a shard that has started.
pub type RequestCall = Call<Vec<u8>, RequestError>;

/// Cancels a request if its caller is dropped before the result has arrived.
#[derive(Debug)]
#[must_use = "dropping it cancels the request"]
pub struct CancelOnDrop<'a, W: WakeUp> {
    pub(crate) shared: &'a Shared<W>,
    pub(crate) id: Option<RequestId>,
}

impl<W: WakeUp> CancelOnDrop<'_, W> {
    /// Lets the request run to its end.
    pub fn disarm(mut self) {
        self.id = None;
    }
}

impl<W: WakeUp> Drop for CancelOnDrop<'_, W> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.shared.change(|driver, out| driver.cancel_request(id, out));
        }
    }
}

/// Hides the driver's type from [`Request`].
trait Responder: Send + Sync {
    fn reply(&self, id: RequestId, reply: RequestReply);
}

impl<W: WakeUp> Responder for Shared<W> {
    fn reply(&self, id: RequestId, reply: RequestReply) {
        // An error means that the node has stopped. The requester then reports an unknown outcome.
        let _ = self.command(Command::AnswerRequest { id, reply });
    }
}

/// A request for a key of a shard that this member owns. No other task receives the same request.
///
/// If you drop it without a response, the requester gets [`RequestError::Unknown`].
#[must_use = "the requester waits for a response"]
pub struct Request {
    taken: TakenRequest,
    /// The node, until the request has its response.
    responder: Option<Arc<dyn Responder>>,
}

impl Request {
    pub(crate) fn new<W: WakeUp>(taken: TakenRequest, shared: &Arc<Shared<W>>) -> Self {
        Self { taken, responder: Some(Arc::<Shared<W>>::clone(shared)) }
    }

    /// Returns the key by which the request was routed.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.taken.key
    }

    /// Returns the payload.
    #[must_use]
    pub fn payload(&self) -> &[u8] {
        &self.taken.payload
    }

    /// Deserialises the payload from JSON.
    ///
    /// # Errors
    ///
    /// Fails if the payload is not valid JSON for `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, ValueError> {
        from_json(self.payload())
    }

    /// Sends the response. If it exceeds 64 KiB, the requester gets [`RequestError::Failed`] instead.
    pub fn respond(mut self, response: impl Into<Vec<u8>>) {
        self.reply(RequestReply::Response(response.into()));
    }

    /// Sends a value as JSON. If it cannot be serialised, the requester gets [`RequestError::Failed`].
    pub fn respond_json(self, response: &impl Serialize) {
        match to_json(response) {
            Ok(bytes) => self.respond(bytes),
            Err(error) => self.fail(error),
        }
    }

    /// Reports a failure, which the requester gets as [`RequestError::Failed`].
    pub fn fail(mut self, reason: impl fmt::Display) {
        self.reply(RequestReply::Failed(reason.to_string()));
    }

    fn reply(&mut self, reply: RequestReply) {
        if let Some(responder) = self.responder.take() {
            responder.reply(self.taken.id, reply);
        }
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.reply(RequestReply::Dropped);
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Request({})", self.taken.id)
    }
}
