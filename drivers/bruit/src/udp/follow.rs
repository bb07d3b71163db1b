//! Blocking watches on the member maps and the KV store.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::base::waiters::Waiter;
use crate::handle::shared::Shared;
use crate::subscriptions::follow::{Follower, Follows, KvFollower};
use crate::udp::wake::{CondvarWaker, ThreadWakeUp};

/// A watch on a key prefix in the member maps: yields the current values, then each change.
///
/// The iterator ends when the node stops. A watch does not keep the node running.
#[derive(Debug)]
pub struct Follow<F = Follower> {
    shared: Arc<Shared<ThreadWakeUp>>,
    waiter: Waiter,
    follower: F,
}

/// A watch on a key prefix in the KV store: yields the current values, then each change.
pub type KvWatch = Follow<KvFollower>;

impl<F: Follows> Follow<F> {
    pub(crate) fn new(shared: Arc<Shared<ThreadWakeUp>>, prefix: String) -> Self {
        let waiter = shared.waiter(F::topic_of(&prefix));
        Self { shared, waiter, follower: F::from_prefix(prefix) }
    }

    /// Omits the current values, so that the watch starts with the next change and copies nothing.
    ///
    /// Call it before the first update. A reader that falls too far behind still gets a snapshot.
    #[must_use]
    pub fn changes_only(mut self) -> Self {
        self.follower.skip_to(self.shared.read(F::cursor_of));
        self
    }

    /// Waits up to `within` for the next update. Returns `None` on timeout, or if the node has stopped.
    pub fn next_within(&mut self, within: Duration) -> Option<F::Update> {
        let started = Instant::now();
        let waker = Arc::new(CondvarWaker::default());
        let mut driver = self.shared.lock();

        loop {
            if let Some(cursor) = self.waiter.take_skipped() {
                self.follower.skip_to(cursor);
            }

            let update = self.follower.next_of(driver.node());
            if update.is_some() || driver.has_ended() {
                return update;
            }

            // The watcher stays registered after a timeout, so that it skips other keys until the next call.
            self.waiter.watch(&Arc::clone(&waker).into(), driver.node());
            driver = waker.wait(driver, within.checked_sub(started.elapsed())?);
        }
    }
}

impl<F: Follows> Iterator for Follow<F> {
    type Item = F::Update;

    fn next(&mut self) -> Option<F::Update> {
        self.next_within(Duration::MAX)
    }
}
