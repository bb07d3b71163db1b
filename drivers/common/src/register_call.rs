//! The result of a register request, and the one-shot channel that carries it to its caller.

#![cfg_attr(not(feature = "udp"), allow(dead_code, unreachable_pub, reason = "only the UDP drivers wait"))]

use std::error::Error;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bruit_core::Node;
use bruit_core::registers::{RegisterError as RegisterErrorKind, RegisterResponse};

use crate::text::harmless;

/// The error of a register request. Its message names the members concerned.
///
/// Match on [`kind`](Self::kind) to handle it. A value can have changed only if the kind is
/// [`Unknown`](RegisterErrorKind::Unknown).
#[derive(Clone, PartialEq, Eq)]
pub struct RegisterError {
    kind: RegisterErrorKind,
    message: String,
}

impl RegisterError {
    pub(crate) const fn new(kind: RegisterErrorKind, message: String) -> Self {
        Self { kind, message }
    }

    pub(crate) fn with_member_names(kind: RegisterErrorKind, node: &Node) -> Self {
        Self { message: harmless(&node.explain_register_error(&kind)), kind }
    }

    /// Returns the reason why the request failed.
    #[must_use]
    pub const fn kind(&self) -> &RegisterErrorKind {
        &self.kind
    }
}

impl From<RegisterErrorKind> for RegisterError {
    fn from(kind: RegisterErrorKind) -> Self {
        Self { message: kind.to_string(), kind }
    }
}

impl fmt::Display for RegisterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Prints the message, because an application shows this form when its `main` returns the error.
impl fmt::Debug for RegisterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RegisterError: {self}")
    }
}

impl Error for RegisterError {}

pub(crate) type RegisterResult = Result<RegisterResponse, RegisterError>;

/// Has its own mutex, so that a woken caller does not contend for the driver.
#[derive(Debug, Default)]
struct Channel {
    state: Mutex<ChannelState>,
    completed: Condvar,
}

#[derive(Debug, Default)]
struct ChannelState {
    result: Option<RegisterResult>,
    task: Option<Waker>,
}

impl Channel {
    fn lock(&self) -> MutexGuard<'_, ChannelState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The driver's end of a [`RegisterCall`].
#[derive(Debug)]
pub(crate) struct ResultSender(Arc<Channel>);

impl ResultSender {
    pub(crate) fn send(self, result: RegisterResult) {
        let mut state = self.0.lock();
        state.result = Some(result);
        let task = state.task.take();
        drop(state);

        match task {
            Some(task) => task.wake(),
            None => self.0.completed.notify_one(),
        }
    }
}

/// A register request that has started. Either await it or block on it. Dropping it cancels nothing.
#[derive(Debug)]
#[must_use = "the request can fail"]
pub struct RegisterCall(Arc<Channel>);

impl RegisterCall {
    pub(crate) fn channel() -> (ResultSender, Self) {
        let channel = Arc::new(Channel::default());
        (ResultSender(Arc::clone(&channel)), Self(channel))
    }

    pub(crate) fn failed(error: RegisterError) -> Self {
        let (sender, call) = Self::channel();
        sender.send(Err(error));
        call
    }

    /// Blocks until the request has completed.
    ///
    /// # Errors
    /// The request has failed.
    pub fn wait(self) -> RegisterResult {
        let mut state = self.0.lock();
        loop {
            if let Some(result) = state.result.take() {
                return result;
            }
            state = self.0.completed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Blocks like [`wait`](Self::wait). Returns `None` if the timeout elapses first.
    #[must_use]
    pub fn wait_timeout(self, timeout: Duration) -> Option<RegisterResult> {
        let waited =
            self.0.completed.wait_timeout_while(self.0.lock(), timeout, |state| state.result.is_none());
        waited.unwrap_or_else(PoisonError::into_inner).0.result.take()
    }
}

impl Future for RegisterCall {
    type Output = RegisterResult;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<RegisterResult> {
        let mut state = self.0.lock();
        if let Some(result) = state.result.take() {
            return Poll::Ready(result);
        }

        state.task = Some(cx.waker().clone());
        Poll::Pending
    }
}
