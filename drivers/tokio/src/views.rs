//! The views of a node, one after the other.

use std::sync::Arc;

use bruit_driver::View;
use bruit_driver::udp::{Shared, Status};
use tokio::sync::watch::Receiver;

use crate::wake::TaskWakeUp;

/// A subscription to the membership view: yields the current view, then the latest view after each change.
///
/// Changes are coalesced while the reader is busy, so a slow reader skips intermediate views but always sees
/// the latest one. A subscription does not keep the node running.
#[derive(Debug)]
pub struct Views {
    shared: Arc<Shared<TaskWakeUp>>,
    status: Receiver<Status>,
    /// The version of the view that was read last.
    seen: Option<u64>,
}

impl Views {
    pub(crate) fn new(shared: Arc<Shared<TaskWakeUp>>) -> Self {
        let status = shared.wake_up().subscribe();
        Self { shared, status, seen: None }
    }

    /// Waits for a new view. Returns `None` once the node has stopped and the last view is read. This method
    /// is cancel safe.
    pub async fn next(&mut self) -> Option<Arc<View>> {
        loop {
            // The status changes with every change of a member, and with the stop.
            let stopped = self.status.borrow_and_update().stopped;
            let view = self.shared.lock().view_after(self.seen);
            if let Some(view) = view {
                self.seen = Some(view.version());
                return Some(view);
            }
            if stopped {
                return None;
            }
            self.status.changed().await.ok()?;
        }
    }
}
