//! The handle of a running node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bruit_core::{Command, NodeId, PingId, Rejected};
use bruit_driver::Driver;
use bruit_driver::udp::{GOODBYE_WITHIN, LEAVE_SLACK, LeftForGood, PING_TIMEOUT, Shared, has_given_up_vote};
use tokio::sync::watch::Receiver;

use crate::follow::Follow;
use crate::kv::Kv;
use crate::lock::Lock;
use crate::messages::Messages;
use crate::notices::Notices;
use crate::responses::Responses;
use crate::views::Views;
use crate::wake::TaskWakeUp;
use crate::watch::Watch;

/// A running node. Clones are handles of one node. Dropping the last one, or ending the runtime, stops the
/// node without a leave, so the others find out by themselves. Its address is free as soon as the runtime has
/// dropped the loop's task.
///
/// Only [`joined`](Self::joined), [`leave`](Self::leave), [`leave_for_good`](Self::leave_for_good),
/// [`stop`](Self::stop) and [`ping`](Self::ping) wait, and these are asynchronous. Every other method returns
/// as soon as the other threads have released the node, and can be called from anywhere.
#[derive(Clone, Debug)]
pub struct Bruit {
    shared: Arc<Shared<TaskWakeUp>>,
    task: Arc<LoopTask>,
}

/// The task of the loop. It is asked to stop with the last handle.
#[derive(Debug)]
struct LoopTask {
    shared: Arc<Shared<TaskWakeUp>>,
    /// Closed once the task has ended.
    ended: Receiver<()>,
}

impl Bruit {
    pub(crate) fn new(shared: Arc<Shared<TaskWakeUp>>, ended: Receiver<()>) -> Self {
        let task = LoopTask { shared: Arc::clone(&shared), ended };
        Self { shared, task: Arc::new(task) }
    }

    /// Returns a watch of the node's status: the present one, and every later change.
    #[must_use]
    pub fn watch(&self) -> Watch {
        Watch::new(self.shared.wake_up().subscribe())
    }

    /// Waits until another member has been in contact. Returns false if that did not happen in time.
    pub async fn joined(&self, within: Duration) -> bool {
        self.wait(within, |driver| driver.node().is_joined().then_some(())).await.is_some()
    }

    /// Leaves the cluster and stops: tells the others, and waits at most `within` for their acknowledgements.
    /// Returns true if enough members acknowledged it.
    ///
    /// Each held [`Lock`](crate::Lock) is lost first, and is released when it is dropped or after one lease.
    /// If three quarters of `within` pass before that, the member leaves anyway, and the leader keeps the lock
    /// for one more lease (a leader of release 0.1.1 frees it immediately). Drop locks before you leave.
    ///
    /// The leave begins with the first poll and goes on if the wait is cancelled; the node then stops with
    /// its last handle.
    ///
    /// # Errors
    /// The node has not started, is leaving already, or has stopped. Nothing has changed then.
    pub async fn leave(&self, within: Duration) -> Result<bool, Rejected> {
        self.command(Command::Leave { within })?;
        let departed = self.wait(within.saturating_add(LEAVE_SLACK), Driver::departed).await;
        self.stop().await;
        Ok(departed.unwrap_or(false))
    }

    /// Leaves the cluster for good: gives up the vote of this node, waits at most `within` until it is gone, and then
    /// [leaves](Self::leave) in any case. With leases the leader takes the vote away, which needs some seconds, as
    /// each change of the voters waits for the one before: give it a minute.
    ///
    /// After a plain `leave` a voter still counts, so that a cluster that is stopped and started again is the same.
    ///
    /// If the wait is cancelled, the node goes on without its vote, and may [leave](Self::leave).
    ///
    /// # Errors
    /// No other node votes; no majority of the others runs, so that no leader could do it; or this node has not joined,
    /// has not read the latest roster, is leaving already, or has stopped. Nothing has changed then, and a plain
    /// `leave` may still do.
    pub async fn leave_for_good(&self, within: Duration) -> Result<LeftForGood, Rejected> {
        self.command(Command::GiveUpVote)?;
        let _ = self.wait(within, |driver| has_given_up_vote(driver).then_some(())).await;
        let votes = self.read(|node| node.quorum().votes(node.id()));
        Ok(LeftForGood::new(self.leave(GOODBYE_WITHIN).await?, votes))
    }

    /// Stops at once, without telling the others, and waits until the durable slots are written. Every handle
    /// of the node refuses commands afterwards, and the address is free once the last handle is dropped.
    pub async fn stop(&self) {
        self.shared.ask_to_stop();
        let mut ended = self.task.ended.clone();
        while ended.changed().await.is_ok() {}
    }

    /// Measures the round trip to a node by up to 3 tries, 100 ms apart. Returns `None` if no try was
    /// answered.
    ///
    /// # Errors
    /// The node refuses the ping, or has stopped.
    pub async fn ping(&self, id: NodeId, addr: SocketAddr) -> Result<Option<Duration>, Rejected> {
        let ping = self.shared.start_ping(id, addr)?;
        let waiting = AwaitedPing { shared: &self.shared, ping };
        let end = self.wait(PING_TIMEOUT, |driver| driver.ping_end(waiting.ping)).await;
        Ok(end.flatten())
    }

    bruit_driver::handle_methods!();
    bruit_driver::reader_methods!();

    /// Waits until `done` returns a value. Returns `None` if the node stops before that, or the time is over.
    async fn wait<T>(&self, timeout: Duration, done: impl Fn(&Driver) -> Option<T>) -> Option<T> {
        let mut status = self.shared.wake_up().subscribe();
        let waiting = async {
            loop {
                if let Some(stopped_or_done) = self.look(&done) {
                    return stopped_or_done;
                }
                status.changed().await.ok()?;
            }
        };
        tokio::time::timeout(timeout, waiting).await.ok().flatten()
    }

    /// Calls `done` once. Returns `Some(None)` if it has no value and the node has stopped, so that none will
    /// come.
    fn look<T>(&self, done: impl Fn(&Driver) -> Option<T>) -> Option<Option<T>> {
        let driver = self.shared.lock();
        let found = done(&driver);
        (found.is_some() || driver.is_stopped()).then_some(found)
    }
}

impl Drop for LoopTask {
    fn drop(&mut self) {
        self.shared.ask_to_stop();
    }
}

/// A ping that a task waits for. Its end is forgotten when the wait ends or is cancelled.
#[derive(Debug)]
struct AwaitedPing<'a> {
    shared: &'a Shared<TaskWakeUp>,
    ping: PingId,
}

impl Drop for AwaitedPing<'_> {
    fn drop(&mut self) {
        self.shared.lock().take_ping(self.ping);
    }
}
