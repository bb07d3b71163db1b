//! The handle of a running node.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bruit_core::{Command, NodeId, Rejected};
use bruit_driver::udp::{GOODBYE_WITHIN, LEAVE_SLACK, LeftForGood, PING_TIMEOUT, Shared, has_given_up_vote};
use bruit_driver::{Messages, Notices, Responses};

use crate::follow::Follow;
use crate::kv::Kv;
use crate::lock::Lock;
use crate::views::Views;
use crate::wake::{ThreadWakeUp, wait};

/// A running node. Clones are handles of one node. Dropping the last one stops the node without a leave, so
/// the others find out by themselves.
///
/// Only [`joined`](Self::joined), [`leave`](Self::leave), [`leave_for_good`](Self::leave_for_good),
/// [`stop`](Self::stop) and [`ping`](Self::ping) wait.
/// Every other method returns as soon as the other threads have released the node.
#[derive(Clone, Debug)]
pub struct Bruit {
    shared: Arc<Shared<ThreadWakeUp>>,
    thread: Arc<LoopThread>,
}

/// The thread of the loop. It is stopped with the last handle.
#[derive(Debug)]
struct LoopThread {
    shared: Arc<Shared<ThreadWakeUp>>,
    handle: Mutex<Option<JoinHandle<()>>>,
}

impl Bruit {
    pub(crate) fn new(shared: Arc<Shared<ThreadWakeUp>>, handle: JoinHandle<()>) -> Self {
        let thread = LoopThread { shared: Arc::clone(&shared), handle: Mutex::new(Some(handle)) };
        Self { shared, thread: Arc::new(thread) }
    }

    /// Waits until another member has been in contact. Returns false if that did not happen in time.
    pub fn joined(&self, within: Duration) -> bool {
        wait(&self.shared, within, |driver| driver.node().is_joined()).node().is_joined()
    }

    /// Leaves the cluster and stops: tells the others, and waits at most `within` for their acknowledgements.
    /// Returns true if enough members acknowledged it.
    ///
    /// Each held [`Lock`](crate::Lock) is lost first, and is released when it is dropped or after one lease.
    /// If three quarters of `within` pass before that, the member leaves anyway, and the leader keeps the lock
    /// for one more lease (a leader of release 0.1.1 frees it immediately). Drop locks before you leave.
    ///
    /// # Errors
    /// The node has not started, is leaving already, or has stopped. Nothing has changed then.
    pub fn leave(&self, within: Duration) -> Result<bool, Rejected> {
        self.command(Command::Leave { within })?;
        let patience = within.saturating_add(LEAVE_SLACK);
        let departed = wait(&self.shared, patience, |driver| driver.departed().is_some()).departed();
        self.stop();
        Ok(departed.unwrap_or(false))
    }

    /// Leaves the cluster for good: gives up the vote of this node, waits at most `within` until it is gone, and then
    /// [leaves](Self::leave) in any case. With leases the leader takes the vote away, which needs some seconds, as
    /// each change of the voters waits for the one before: give it a minute.
    ///
    /// After a plain `leave` a voter still counts, so that a cluster that is stopped and started again is the same.
    ///
    /// # Errors
    /// No other node votes; no majority of the others runs, so that no leader could do it; or this node has not joined,
    /// has not read the latest roster, is leaving already, or has stopped. Nothing has changed then, and a plain
    /// `leave` may still do.
    pub fn leave_for_good(&self, within: Duration) -> Result<LeftForGood, Rejected> {
        self.command(Command::GiveUpVote)?;
        drop(wait(&self.shared, within, has_given_up_vote));
        let votes = self.read(|node| node.quorum().votes(node.id()));
        Ok(LeftForGood::new(self.leave(GOODBYE_WITHIN)?, votes))
    }

    /// Stops at once, without telling the others. Every handle of the node refuses commands afterwards.
    pub fn stop(&self) {
        self.thread.stop();
    }

    /// Measures the round trip to a node by up to 3 tries, 100 ms apart. Returns `None` if no try was
    /// answered.
    ///
    /// # Errors
    /// The node refuses the ping, or has stopped.
    pub fn ping(&self, id: NodeId, addr: SocketAddr) -> Result<Option<Duration>, Rejected> {
        let ping = self.shared.start_ping(id, addr)?;
        let mut driver = wait(&self.shared, PING_TIMEOUT, |driver| driver.ping_end(ping).is_some());
        Ok(driver.take_ping(ping).flatten())
    }

    bruit_driver::handle_methods!();
    bruit_driver::reader_methods!();
}

impl LoopThread {
    fn stop(&self) {
        self.shared.ask_to_stop();
        let handle = self.handle.lock().unwrap_or_else(PoisonError::into_inner).take();
        // The last handle may be dropped on the loop's own thread, by a tracing function. That thread ends by
        // itself.
        if let Some(handle) = handle.filter(|handle| handle.thread().id() != thread::current().id()) {
            let _ = handle.join();
        }
        drop(self.shared.stop_node());
    }
}

impl Drop for LoopThread {
    fn drop(&mut self) {
        self.stop();
    }
}
