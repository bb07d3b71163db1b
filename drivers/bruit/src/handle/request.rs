//! A request that has reached the task of a shard, and the caller's side of one.

use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use bruit_core::requests::{RequestId, RequestReply, ShardRequest, TakenRequest};
use bruit_core::{Command, Time};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::oneshot::Call;
use crate::base::waiters::Topic;
use crate::driver::Driver;
use crate::error::json::{from_json, to_json};
use crate::error::{RequestError, ValueError};
use crate::handle::shared::{Shared, WakeUp};

/// How long a request waits by default. That covers a hand-over, but not always the crash of an owner.
pub(crate) const REQUEST_TIMEOUT: Duration = ShardRequest::TIMEOUT;

/// A request to the owner of a shard that has started.
pub(crate) type RequestCall = Call<Vec<u8>, RequestError>;

/// Cancels a request if its caller is dropped before the result has arrived.
#[derive(Debug)]
#[must_use = "dropping it cancels the request"]
pub(crate) struct CancelOnDrop<'a, W: WakeUp> {
    pub(crate) shared: &'a Shared<W>,
    pub(crate) id: Option<RequestId>,
}

impl<W: WakeUp> CancelOnDrop<'_, W> {
    /// Lets the request run to its end.
    pub(crate) fn disarm(mut self) {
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
    fn driver(&self) -> MutexGuard<'_, Driver>;
    fn now(&self) -> Time;
}

impl<W: WakeUp> Responder for Shared<W> {
    fn reply(&self, id: RequestId, reply: RequestReply) {
        // An error means that the node has stopped. The requester then reports an unknown outcome.
        let _ = self.command(Command::AnswerRequest { id, reply });
    }

    fn driver(&self) -> MutexGuard<'_, Driver> {
        self.lock()
    }

    fn now(&self) -> Time {
        self.clock().now()
    }
}

/// Wakes a thread that blocks on a future.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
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

    /// Returns the time that is left for the response. Use it as the timeout of the requests that this one causes.
    #[doc(alias = "deadline")]
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.taken.remaining(self.responder().now())
    }

    /// Returns whether a response would have no effect, because the requester has dropped its future, timed out or
    /// restarted, or because this member has stopped.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.is_cancelled_in(&self.responder().driver())
    }

    /// Waits until the request [is cancelled](Self::is_cancelled). This method is cancel safe, and works on any
    /// runtime. A thread uses [`blocking_cancelled`](Self::blocking_cancelled).
    pub async fn cancelled(&self) {
        let waiter = self.responder().driver().waiters.add(Topic::Cancellation(self.taken.id));
        poll_fn(|cx| {
            let driver = self.responder().driver();
            if self.is_cancelled_in(&driver) {
                return Poll::Ready(());
            }

            waiter.register(cx.waker());
            Poll::Pending
        })
        .await;
    }

    /// Blocks the thread for up to `within` until the request [is cancelled](Self::is_cancelled), and returns
    /// whether it is. An async task must use [`cancelled`](Self::cancelled) instead.
    #[must_use]
    pub fn blocking_cancelled(&self, within: Duration) -> bool {
        let started = Instant::now();
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut cancelled = pin!(self.cancelled());

        while cancelled.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            let Some(left) = within.checked_sub(started.elapsed()) else { return false };
            thread::park_timeout(left);
        }
        true
    }

    fn is_cancelled_in(&self, driver: &Driver) -> bool {
        driver.is_stopped() || !driver.node().requests().awaits_reply(self.taken.id)
    }

    fn responder(&self) -> &dyn Responder {
        self.responder.as_deref().expect("a reply consumes the request")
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
    ///
    /// Only the first 1,024 bytes of the reason are sent.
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
