//! Blocking watches on the member maps and the KV store.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bruit_driver::udp::Shared;
use bruit_driver::{Follower, Follows, KvFollower};

use crate::wake::{ThreadWakeUp, wait};

/// A watch on a key prefix in the member maps: yields the current values, then each change.
///
/// The iterator ends when the node stops. A watch does not keep the node running.
#[derive(Debug)]
pub struct Follow<F = Follower> {
    shared: Arc<Shared<ThreadWakeUp>>,
    follower: F,
}

/// A watch on a key prefix in the KV store: yields the current values, then each change.
pub type KvWatch = Follow<KvFollower>;

impl<F: Follows> Follow<F> {
    pub(crate) fn new(shared: Arc<Shared<ThreadWakeUp>>, prefix: String) -> Self {
        Self { shared, follower: F::from_prefix(prefix) }
    }

    /// Waits up to `within` for the next update. Returns `None` on timeout, or if the node has stopped.
    pub fn next_within(&mut self, within: Duration) -> Option<F::Update> {
        let started = Instant::now();
        loop {
            let driver = self.shared.lock();
            if let Some(update) = self.follower.next_of(driver.node()) {
                return Some(update);
            }
            if driver.has_ended() {
                return None;
            }

            let seen = F::cursor_of(driver.node());
            drop(driver);
            let remaining = within.checked_sub(started.elapsed())?;
            drop(wait(&self.shared, F::TOPIC, remaining, |driver| F::cursor_of(driver.node()) != seen));
        }
    }
}

impl<F: Follows> Iterator for Follow<F> {
    type Item = F::Update;

    fn next(&mut self) -> Option<F::Update> {
        self.next_within(Duration::MAX)
    }
}
