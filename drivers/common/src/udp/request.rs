//! A request that has reached the task of a shard.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bruit_core::limits::QUERY_BYTES_MAX;
use bruit_core::{Command, MessageId, Reply};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::driver::{Incoming, failure_reply};
use crate::error::{RequestError, ValueError};
use crate::oneshot::Call;
use crate::udp::shared::{Shared, WakeUp};

/// How long a request waits by default. That covers a hand-over, but not always the crash of an owner.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A request to the owner of a shard that has started.
pub type RequestCall = Call<Vec<u8>, RequestError>;

/// Hides the driver's type from [`Request`].
trait Responder: Send + Sync {
    fn reply(&self, query: MessageId, response: Reply);
}

impl<W: WakeUp> Responder for Shared<W> {
    fn reply(&self, query: MessageId, response: Reply) {
        // An error means that the requester no longer waits, and has reported an unknown outcome.
        let _ = self.command(Command::Respond { query, response });
    }
}

/// A request for a key of a shard that this member owns. No other task receives the same request.
///
/// If you drop it without a response, the requester gets [`RequestError::Unknown`].
#[must_use = "the requester waits for a response"]
pub struct Request {
    incoming: Incoming,
    /// The node, until the request has its response.
    responder: Option<Arc<dyn Responder>>,
}

impl Request {
    pub(super) fn new<W: WakeUp>(incoming: Incoming, shared: &Arc<Shared<W>>) -> Self {
        Self { incoming, responder: Some(Arc::<Shared<W>>::clone(shared)) }
    }

    /// Returns the key by which the request was routed.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.incoming.key
    }

    /// Returns the payload.
    #[must_use]
    pub fn payload(&self) -> &[u8] {
        &self.incoming.payload
    }

    /// Deserialises the payload from JSON.
    ///
    /// # Errors
    ///
    /// Fails if the payload is not valid JSON for `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, ValueError> {
        crate::from_json(self.payload())
    }

    /// Sends the response. If it exceeds 1,024 bytes, the requester gets [`RequestError::Failed`] instead.
    pub fn respond(mut self, response: impl Into<Vec<u8>>) {
        let response = response.into();
        if response.len() > QUERY_BYTES_MAX {
            let len = response.len();
            return self.fail(format!("response too long: {len} bytes, maximum {QUERY_BYTES_MAX}"));
        }
        self.reply(Reply::This(response));
    }

    /// Sends a value as JSON. If it cannot be serialised, the requester gets [`RequestError::Failed`].
    pub fn respond_json(self, response: &impl Serialize) {
        match crate::to_json(response) {
            Ok(bytes) => self.respond(bytes),
            Err(error) => self.fail(error),
        }
    }

    /// Reports a failure, which the requester gets as [`RequestError::Failed`].
    pub fn fail(mut self, reason: impl fmt::Display) {
        self.reply(failure_reply(&reason.to_string()));
    }

    fn reply(&mut self, reply: Reply) {
        if let Some(responder) = self.responder.take() {
            responder.reply(self.incoming.id, reply);
        }
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.reply(Reply::Failed("the task has dropped the request".to_owned()));
    }
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Request({})", self.incoming.id)
    }
}
