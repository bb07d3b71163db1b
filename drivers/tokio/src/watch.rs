//! A watch of the node's status, for tasks that need the present state and not the history.

use bruit_driver::udp::Status;
use tokio::sync::watch::Receiver;

/// A subscription to a node's latest [`Status`]. A slow reader skips intermediate states and never blocks the
/// node.
///
/// It wraps a [`tokio::sync::watch`] channel and returns copies, because holding a reference into the channel
/// would block the node.
#[derive(Clone, Debug)]
pub struct Watch {
    receiver: Receiver<Status>,
    /// True once the final status was read, the one with `stopped` set.
    ended: bool,
}

impl Watch {
    pub(crate) fn new(receiver: Receiver<Status>) -> Self {
        let ended = receiver.borrow().stopped;
        Self { receiver, ended }
    }

    /// Returns the current status.
    #[must_use]
    pub fn latest(&self) -> Status {
        *self.receiver.borrow()
    }

    /// Waits until the status has changed since it was last read, and returns it.
    ///
    /// The final status has `stopped` set, and later calls return `None`. This method is cancel safe.
    pub async fn changed(&mut self) -> Option<Status> {
        if self.ended || self.receiver.changed().await.is_err() {
            return None;
        }
        Some(self.see())
    }

    /// Waits until the status satisfies `wanted`, starting with the current status. Returns `None` if the
    /// node stops first.
    pub async fn wait_for(&mut self, mut wanted: impl FnMut(&Status) -> bool) -> Option<Status> {
        let mut status = self.see();
        while !wanted(&status) {
            status = self.changed().await?;
        }
        Some(status)
    }

    fn see(&mut self) -> Status {
        let status = *self.receiver.borrow_and_update();
        self.ended = status.stopped;
        status
    }
}
