//! Wakes the loop's task, and tells waiting tasks that something has changed.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bruit_driver::Driver;
use bruit_driver::udp::{Status, WakeUp};
use tokio::sync::{Notify, watch};

/// Wakes the loop by a permit, and callers by a channel that holds the latest status.
#[derive(Debug)]
pub(crate) struct TaskWakeUp {
    woken: Notify,
    status: watch::Sender<Status>,
}

impl TaskWakeUp {
    pub(crate) fn new(status: Status) -> Self {
        Self { woken: Notify::new(), status: watch::Sender::new(status) }
    }

    /// Waits until the loop is woken. A wake-up that came before the call is not lost.
    pub(crate) async fn woken(&self) {
        self.woken.notified().await;
    }

    /// Subscribes to changes of the status. It changes with everything that a caller may wait for, because
    /// each of these is told by a notice, and the status counts the notices.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Status> {
        self.status.subscribe()
    }
}

impl WakeUp for TaskWakeUp {
    fn wake_loop(&self) {
        self.woken.notify_one();
    }

    fn wake_callers(&self, driver: &Driver) {
        let now = Status::of(driver);
        self.status.send_if_modified(|status| std::mem::replace(status, now) != now);
    }
}

/// Lets a stream wait for the next change of the status.
pub(crate) struct StatusChanges {
    status: watch::Receiver<Status>,
    /// The wait in progress. It returns false if the status can no longer change.
    waiting: Option<Pin<Box<dyn Future<Output = bool> + Send + Sync>>>,
}

impl StatusChanges {
    pub(crate) fn new(wake_up: &TaskWakeUp) -> Self {
        Self { status: wake_up.subscribe(), waiting: None }
    }

    /// Calls `read` after each change until it returns a value. Returns `Ready(None)` if it returns none and
    /// the node has stopped.
    pub(crate) fn poll<T>(
        &mut self,
        cx: &mut Context<'_>,
        mut read: impl FnMut() -> Option<T>,
    ) -> Poll<Option<T>> {
        loop {
            if let Some(waiting) = &mut self.waiting {
                let has_changed = ready!(waiting.as_mut().poll(cx));
                self.waiting = None;
                if !has_changed {
                    return Poll::Ready(None);
                }
            }
            let stopped = self.status.borrow_and_update().stopped;
            let value = read();
            if value.is_some() || stopped {
                return Poll::Ready(value);
            }
            let mut status = self.status.clone();
            self.waiting = Some(Box::pin(async move { status.changed().await.is_ok() }));
        }
    }
}

impl fmt::Debug for StatusChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StatusChanges").field("status", &self.status).finish_non_exhaustive()
    }
}
