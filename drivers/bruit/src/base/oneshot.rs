//! The one-shot channel that carries the result of a request to a thread or a task.

use std::pin::Pin;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Has its own mutex, so that a woken caller does not contend for the driver.
#[derive(Debug)]
struct Channel<R> {
    state: Mutex<ChannelState<R>>,
    completed: Condvar,
}

#[derive(Debug)]
struct ChannelState<R> {
    result: Option<R>,
    task: Option<Waker>,
}

impl<R> Channel<R> {
    fn lock(&self) -> MutexGuard<'_, ChannelState<R>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The driver's end of a [`Call`].
#[derive(Debug)]
pub(crate) struct ResultSender<T, E>(Arc<Channel<Result<T, E>>>);

impl<T, E> ResultSender<T, E> {
    pub(crate) fn send(self, result: Result<T, E>) {
        self.send_and_wake(result, Waker::wake);
    }

    /// Returns whether the call has been dropped.
    pub(crate) fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    /// Like [`send`](Self::send), but passes the waker of a waiting task to `wake`.
    pub(crate) fn send_and_wake(self, result: Result<T, E>, wake: impl FnOnce(Waker)) {
        let mut state = self.0.lock();
        state.result = Some(result);
        let task = state.task.take();
        drop(state);

        match task {
            Some(task) => wake(task),
            None => self.0.completed.notify_one(),
        }
    }
}

/// A request that has started. Either await it or block on it.
#[derive(Debug)]
#[must_use = "the request can fail"]
pub struct Call<T, E>(Arc<Channel<Result<T, E>>>);

impl<T, E> Call<T, E> {
    pub(crate) fn channel() -> (ResultSender<T, E>, Self) {
        let state = Mutex::new(ChannelState { result: None, task: None });
        let channel = Arc::new(Channel { state, completed: Condvar::new() });
        (ResultSender(Arc::clone(&channel)), Self(channel))
    }

    pub(crate) fn failed(error: E) -> Self {
        let (sender, call) = Self::channel();
        sender.send(Err(error));
        call
    }

    /// Blocks until the request has completed.
    ///
    /// # Errors
    /// The request has failed.
    pub fn wait(self) -> Result<T, E> {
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
    pub fn wait_timeout(self, timeout: Duration) -> Option<Result<T, E>> {
        self.take_within(timeout)
    }

    pub(crate) fn take_within(&self, timeout: Duration) -> Option<Result<T, E>> {
        let waited =
            self.0.completed.wait_timeout_while(self.0.lock(), timeout, |state| state.result.is_none());
        waited.unwrap_or_else(PoisonError::into_inner).0.result.take()
    }
}

impl<T, E> Future for Call<T, E> {
    type Output = Result<T, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.0.lock();
        if let Some(result) = state.result.take() {
            return Poll::Ready(result);
        }
        state.task = Some(cx.waker().clone());
        Poll::Pending
    }
}
