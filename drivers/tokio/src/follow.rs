//! The changes of the store, or of the cluster's keys, one after the other.

use std::sync::Arc;

use bruit_driver::udp::{Shared, Status};
use bruit_driver::{Follower, Follows, KvFollower};
use tokio::sync::watch::Receiver;

use crate::wake::TaskWakeUp;

/// A watch on a key prefix in the member maps: yields the current values, then each change.
///
/// A watch does not keep the node running.
#[derive(Debug)]
pub struct Follow<F = Follower> {
    shared: Arc<Shared<TaskWakeUp>>,
    status: Receiver<Status>,
    follower: F,
}

/// A watch on a key prefix in the KV store: yields the current values, then each change.
pub type KvWatch = Follow<KvFollower>;

impl<F: Follows> Follow<F> {
    pub(crate) fn new(shared: Arc<Shared<TaskWakeUp>>, prefix: String) -> Self {
        let status = shared.wake_up().subscribe();
        Self { shared, status, follower: F::from_prefix(prefix) }
    }

    /// Waits for the next update. Returns `None` if the node has stopped. This method is cancel safe.
    pub async fn next(&mut self) -> Option<F::Update> {
        loop {
            // The status changes with every change of the store, and with the stop.
            let stopped = self.status.borrow_and_update().stopped;
            let update = self.follower.next_of(self.shared.lock().node());
            if update.is_some() || stopped {
                return update;
            }
            self.status.changed().await.ok()?;
        }
    }
}
