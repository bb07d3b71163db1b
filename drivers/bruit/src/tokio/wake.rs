//! Wakes the loop's task, and lets other tasks wait for the node.

use std::future::poll_fn;
use std::io;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::coop::poll_proceed;

use crate::base::waiters::{Topic, Waiter};
use crate::driver::{Driver, FLUSH_WAIT, FlushTarget, IfBlocked};
use crate::handle::shared::{Shared, WakeUp};
use crate::handle::stats::Status;

/// The runtime that runs the node's task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Executor {
    Application,
    Dedicated,
}

/// Wakes the event loop through a [`Notify`], and publishes the node's status.
#[derive(Debug)]
pub(crate) struct TaskWakeUp {
    woken: Notify,
    executor: Executor,
    /// What happens if the application's runtime stops running the tasks of shards and singletons.
    pub(crate) if_blocked: IfBlocked,
    /// A copy of the status, so that a watch can be read while the driver is locked.
    status: Mutex<Status>,
}

impl TaskWakeUp {
    pub(crate) fn new(executor: Executor, if_blocked: IfBlocked, status: Status) -> Self {
        // A node on the application's runtime is blocked with it, so its locks expire anyway.
        let if_blocked = if executor == Executor::Dedicated { if_blocked } else { IfBlocked::Ignore };
        Self { woken: Notify::new(), executor, if_blocked, status: Mutex::new(status) }
    }

    pub(crate) fn status(&self) -> Status {
        *self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the loop is woken. A wake-up that came before the call is not lost.
    pub(crate) async fn woken(&self) {
        self.woken.notified().await;
    }
}

impl WakeUp for TaskWakeUp {
    fn wake_loop(&self) {
        self.woken.notify_one();
    }

    fn wake_callers(&self, driver: &Driver) {
        // Report a stop only after the last disk write, because the application may exit as soon as it sees
        // the stop.
        let mut status = Status::of(driver);
        status.stopped = driver.has_ended();
        *self.status.lock().unwrap_or_else(PoisonError::into_inner) = status;
    }

    fn shares_runtime(&self) -> bool {
        self.executor == Executor::Application
    }
}

/// Polls `read` for a value. If there is none, the task is woken at the next change. If there is none and the
/// node has ended, returns `Ready(None)`.
pub(crate) fn poll<T>(
    shared: &Shared<TaskWakeUp>,
    waiter: &Waiter,
    cx: &mut Context<'_>,
    read: impl FnOnce(&mut Driver) -> Option<T>,
) -> Poll<Option<T>> {
    with_budget(cx, |cx| {
        let mut driver = shared.lock();
        let value = read(&mut driver);
        if value.is_some() || driver.has_ended() {
            return Poll::Ready(value);
        }

        waiter.register(cx.waker());
        Poll::Pending
    })
}

/// Polls within the task's cooperative budget. A source that is always ready would otherwise starve the other
/// tasks of the thread, and its timers.
pub(crate) fn with_budget<T>(
    cx: &mut Context<'_>,
    poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
) -> Poll<T> {
    let budget = ready!(poll_proceed(cx));
    let result = poll(cx);
    if result.is_ready() {
        budget.made_progress();
    }
    result
}

/// Waits until `done` is true or the node has ended, and returns the last result of `done`.
pub(crate) async fn until(shared: &Shared<TaskWakeUp>, topic: Topic, done: impl Fn(&Driver) -> bool) -> bool {
    let waiter = shared.waiter(topic);
    poll_fn(|cx| poll(shared, &waiter, cx, |driver| done(driver).then_some(()))).await.is_some()
}

/// Waits like [`until`], for at most `timeout`.
pub(crate) async fn wait(
    shared: &Shared<TaskWakeUp>,
    topic: Topic,
    timeout: Duration,
    done: impl Fn(&Driver) -> bool,
) -> bool {
    tokio::time::timeout(timeout, until(shared, topic, done)).await.unwrap_or(false)
}

/// Stores the changes of the KV store or the local map, and waits for the disk.
pub(super) async fn flush(shared: &Shared<TaskWakeUp>, target: FlushTarget) -> io::Result<()> {
    let flush = shared.start_flush(target)?;
    wait(shared, Topic::DataStored, FLUSH_WAIT, |driver| driver.has_flush_ended(flush)).await;
    shared.lock().flush_result(flush)
}
