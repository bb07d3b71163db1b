//! A watch on the node's status, for tasks that need only the latest state.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use crate::base::waiters::Topic;
use crate::handle::shared::Shared;
use crate::handle::stats::Status;
use crate::tokio::wake::{TaskWakeUp, until};

/// A subscription to a node's latest [`Status`]. A slow reader skips intermediate states and never blocks the
/// node.
#[derive(Clone, Debug)]
pub struct Watch {
    shared: Arc<Shared<TaskWakeUp>>,
    seen: Status,
}

// A watch is unwind safe, because it only reads the status, and a panic inside the node stops the node.
impl UnwindSafe for Watch {}
impl RefUnwindSafe for Watch {}

impl Watch {
    pub(crate) fn new(shared: Arc<Shared<TaskWakeUp>>) -> Self {
        let seen = shared.wake_up().status();
        Self { shared, seen }
    }

    /// Returns the current status.
    #[must_use]
    pub fn latest(&self) -> Status {
        self.shared.wake_up().status()
    }

    /// Waits until the status has changed since it was last read, and returns it.
    ///
    /// The final status has `stopped` set, and later calls return `None`. This method is cancel safe.
    pub async fn changed(&mut self) -> Option<Status> {
        until(&self.shared, Topic::Status, |_| self.latest() != self.seen).await;
        (!self.seen.stopped).then(|| self.mark_seen())
    }

    /// Waits until the status satisfies `wanted`, starting with the current status. Returns `None` if the
    /// node stops first.
    pub async fn wait_for(&mut self, mut wanted: impl FnMut(&Status) -> bool) -> Option<Status> {
        tokio::task::coop::consume_budget().await;

        let mut status = self.mark_seen();
        while !wanted(&status) {
            status = self.changed().await?;
        }
        Some(status)
    }

    fn mark_seen(&mut self) -> Status {
        self.seen = self.latest();
        self.seen
    }
}
