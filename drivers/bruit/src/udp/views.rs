//! Blocking subscriptions to the membership view.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::base::waiters::Topic;
use crate::driver::live::{LiveFollower, LiveView};
use crate::handle::shared::Shared;
use crate::subscriptions::view::View;
use crate::udp::wake::{ThreadWakeUp, wait};

/// A subscription to the membership view: yields the current view, then the latest view after each change.
///
/// Changes are coalesced while the reader is busy, so a slow reader skips intermediate views but always sees
/// the latest one. The iterator ends when the node has stopped and the last view is read. A subscription does
/// not keep the node running.
#[derive(Debug)]
pub struct Views {
    shared: Arc<Shared<ThreadWakeUp>>,
    /// The version of the view that was read last.
    seen: Option<u64>,
}

impl Views {
    pub(crate) const fn new(shared: Arc<Shared<ThreadWakeUp>>) -> Self {
        Self { shared, seen: None }
    }

    /// Waits up to `within` for a new view. Returns `None` on timeout, or if the node has stopped.
    pub fn next_within(&mut self, within: Duration) -> Option<Arc<View>> {
        let seen = self.seen;
        let mut driver =
            wait(&self.shared, Topic::Members, within, |driver| seen != Some(driver.view_version()));
        let view = driver.view_after(seen)?;
        self.seen = Some(view.version());
        Some(view)
    }
}

impl Iterator for Views {
    type Item = Arc<View>;

    fn next(&mut self) -> Option<Arc<View>> {
        self.next_within(Duration::MAX)
    }
}

/// A subscription to the live members with their maps: yields the current state, then the latest state after
/// each change.
///
/// Changes are coalesced while the reader is busy. A change costs one step per member, and one for each changed
/// key. A changed map is copied only if the reader still holds an earlier snapshot of it.
///
/// The subscription ends when the node has stopped, and does not keep the node running.
#[derive(Debug)]
pub struct LiveViews {
    shared: Arc<Shared<ThreadWakeUp>>,
    follower: LiveFollower,
}

impl LiveViews {
    pub(crate) const fn new(shared: Arc<Shared<ThreadWakeUp>>, prefix: String) -> Self {
        Self { shared, follower: LiveFollower::new(prefix) }
    }

    /// Waits up to `within` for a new snapshot. Returns `None` on timeout, or if the node has stopped.
    pub fn next_within(&mut self, within: Duration) -> Option<Arc<LiveView>> {
        let started = Instant::now();
        loop {
            let remaining = within.saturating_sub(started.elapsed());
            let mut driver =
                wait(&self.shared, Topic::Maps, remaining, |driver| self.follower.is_behind(driver));
            let view = self.follower.next(&mut driver);
            if view.is_some() || driver.has_ended() || started.elapsed() >= within {
                return view;
            }
        }
    }
}

impl Iterator for LiveViews {
    type Item = Arc<LiveView>;

    fn next(&mut self) -> Option<Arc<LiveView>> {
        self.next_within(Duration::MAX)
    }
}
