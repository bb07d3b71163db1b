//! The runtime-independent parts of the handles of shard sets and shards.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use bruit_core::registers::Fence;
use bruit_core::requests::ShardRequest;
use bruit_core::shards::{ShardSet, ShardsState, View};
use bruit_core::text::quoted;
use bruit_core::{Command, Member, MemberState, Rejected};

use crate::base::waiters::Topic;
use crate::driver::{Driver, Heartbeat, IfBlocked, Supervised};
use crate::handle::registers::RegisterClient;
use crate::handle::request::{CancelOnDrop, Request, RequestCall};
use crate::handle::shared::{Shared, WakeUp};
use crate::handle::tasks::TaskEnd;
use crate::monitoring::metrics::gauges::unowned;

/// An open shard set. Dropping it drains and closes the set.
#[derive(Debug)]
pub(crate) struct ShardsUse<W: WakeUp> {
    shared: Arc<Shared<W>>,
    /// The settings with which the shard set was opened.
    options: ShardSet,
    handle: u64,
}

impl<W: WakeUp> ShardsUse<W> {
    /// Opens a set.
    ///
    /// # Errors
    /// The set is already open, or the node rejects it or has stopped.
    pub(crate) fn open(shared: Arc<Shared<W>>, options: ShardSet) -> Result<Self, Rejected> {
        let handle = shared.change(|driver, out| driver.open_shards(options.clone(), out))?;
        Ok(Self { shared, options, handle })
    }

    /// Returns the state that the driver shares with the handles.
    #[must_use]
    pub(crate) const fn shared(&self) -> &Arc<Shared<W>> {
        &self.shared
    }

    /// Returns the settings with which the set was opened.
    #[must_use]
    pub(crate) const fn options(&self) -> &ShardSet {
        &self.options
    }

    fn view<'a>(&self, driver: &'a Driver) -> Option<View<'a>> {
        driver.shards_of(&self.options.name, self.handle)
    }

    /// Returns the state of the set.
    #[must_use]
    pub(crate) fn state(&self, driver: &Driver) -> ShardsState {
        self.view(driver).map_or(ShardsState::Closed, View::state)
    }

    /// Returns whether the set is drained or closed.
    #[must_use]
    pub(crate) fn has_drained(&self, driver: &Driver) -> bool {
        matches!(self.state(driver), ShardsState::Drained | ShardsState::Closed)
    }

    /// Returns the member that has published its ownership of a shard.
    #[must_use]
    pub(crate) fn owner_of(&self, shard: u16) -> Option<Member<'static>> {
        let driver = self.shared.lock();
        let mut owner = driver.node().member(self.view(&driver)?.owner_of(shard)?)?.into_owned();

        // Flap damping shows a member as Down, although it gains shards and serves them.
        if !owner.state.is_live() && driver.node().is_live(owner.id) {
            owner.state = MemberState::Alive;
        }
        Some(owner)
    }

    /// Returns this member's token for a shard, if the application should work on it now.
    #[must_use]
    pub(crate) fn token(&self, shard: u16) -> Option<u64> {
        let driver = self.shared.lock();
        self.view(&driver)?.token(shard, driver.clock().now())
    }

    /// Changes this member's weight.
    ///
    /// # Errors
    /// The set is closed, or the node is leaving or has stopped.
    pub(crate) fn set_weight(&self, weight: u16) -> Result<(), Rejected> {
        self.shared.change(|driver, out| {
            self.view(driver).ok_or(Rejected::Stopped)?;
            driver.set_shard_weight(&self.options.name, weight, out)
        })
    }

    /// Returns whether every shard of the set has a live owner.
    #[must_use]
    pub(crate) fn is_serving(&self, driver: &Driver) -> bool {
        let ShardSet { name, count, .. } = &self.options;
        self.view(driver).is_some() && unowned(&driver.node().shard_participants(name), *count).is_empty()
    }

    /// Registers the supervisor of this set's tasks.
    ///
    /// # Errors
    /// Never fails for a shard set.
    pub(crate) fn supervise(&self, if_blocked: IfBlocked) -> Result<Heartbeat, Rejected> {
        let work = Supervised::Shards { set: self.options.name.clone(), handle: self.handle };
        self.shared.change(|driver, _| driver.supervise(work, if_blocked))
    }

    /// Returns whether a caller that waits for a shard can stop, because there is one or the set is closed.
    #[must_use]
    pub(crate) fn is_ready(&self, driver: &Driver) -> bool {
        // Return false once the node has stopped. The caller then keeps waiting until the driver has
        // completed its last disk write.
        !driver.is_stopped() && (self.view(driver).is_none() || driver.has_gained_shard(&self.options.name))
    }

    /// Returns the topic of this set's changes.
    #[must_use]
    pub(crate) fn topic(&self) -> Topic {
        Topic::Shards(self.options.name.clone())
    }

    /// Takes a gained shard, if there is one.
    pub(crate) fn take(&self, driver: &mut Driver) -> Option<ShardUse<W>> {
        let ttl = self.view(driver)?.options().ttl.unwrap_or(driver.node().config().election.lock_ttl());
        let ttl = driver.node().locks().granted_ttl(ttl);
        let (number, token) = driver.take_shard(&self.options.name)?;
        Some(ShardUse {
            shared: Arc::clone(&self.shared),
            set: self.options.name.clone(),
            number,
            token,
            ttl,
            is_owner: true,
            has_task: AtomicBool::new(false),
        })
    }

    /// Starts a request like [`start_request`](Self::start_request), for a caller that may be dropped.
    pub(crate) fn start_cancellable_request(
        &self,
        key: &[u8],
        payload: &[u8],
        within: Duration,
    ) -> (RequestCall, CancelOnDrop<'_, W>) {
        let request = ShardRequest::new(&self.options.name, key, payload).within(within);
        let (call, id) = self.shared.change(|driver, out| driver.start_request(request, out));
        (call, CancelOnDrop { shared: &self.shared, id })
    }

    /// Drains and closes the set, as a drop does.
    pub(crate) fn close(&self) {
        self.shared.change(|driver, out| {
            driver.close_shards(&self.options.name, self.handle, out);
            driver.waiters.wake(&self.topic());
        });
    }

    /// Returns whether the set has finished closing, or has been opened again.
    #[must_use]
    pub(crate) fn has_closed(&self, driver: &Driver) -> bool {
        !driver.is_closing_shards(&self.options.name)
    }
}

impl<W: WakeUp> Drop for ShardsUse<W> {
    fn drop(&mut self) {
        self.close();
    }
}

/// One ownership of a shard. Dropping it releases the shard.
#[derive(Debug)]
pub(crate) struct ShardUse<W: WakeUp> {
    shared: Arc<Shared<W>>,
    set: String,
    number: u16,
    /// The fencing token. It differs if this member loses the shard and later gains it again.
    token: u64,
    ttl: Duration,
    /// Whether a drop releases the shard. It does not for the handle that a task gets.
    is_owner: bool,
    /// Whether a task has begun, and has not been seen to end.
    has_task: AtomicBool,
}

impl<W: WakeUp> ShardUse<W> {
    /// Returns a handle for a task. That handle can neither release the shard nor keep it.
    #[must_use]
    pub(crate) fn lend(&self) -> Self {
        let shared = Arc::clone(&self.shared);
        Self { shared, set: self.set.clone(), is_owner: false, has_task: AtomicBool::new(false), ..*self }
    }

    /// Records the start of this shard's task. If an earlier task of the shard still runs in this process, reports
    /// a failure and returns false instead, so that the set backs off and another member gets the shard.
    #[must_use]
    pub(crate) fn begin_task(&self) -> bool {
        let has_begun = self.shared.lock().begin_shard_task(&self.set, self.number);
        self.has_task.store(has_begun, Ordering::Relaxed);
        if !has_begun {
            self.end_task(TaskEnd::Returned(Err("its previous task still runs in this process".into())));
        }
        has_begun
    }

    /// Reports the end of this shard's task, which must precede the release.
    pub(crate) fn end_task(&self, end: TaskEnd) {
        let mut driver = self.shared.lock();
        let is_owned = self.token(&driver).is_some();
        if !matches!(end, TaskEnd::Cancelled) && self.has_task.swap(false, Ordering::Relaxed) {
            driver.end_shard_task(&self.set, self.number);
        }
        drop(driver);

        end.report(&self.shared, &format!("shard {} of {}", self.number, quoted(&self.set)), is_owned);
    }

    /// Returns whether [`poll_request`](Self::poll_request) is ready.
    #[must_use]
    pub(crate) fn is_request_ready(&self, driver: &Driver) -> bool {
        driver.node().requests().has_request(&self.set, self.number) || self.token(driver).is_none()
    }

    /// Takes the next request for this shard. Returns `None` once the shard must move or is lost.
    pub(crate) fn poll_request(&self) -> Poll<Option<Request>> {
        let driver = self.shared.lock();
        if self.token(&driver).is_none() {
            return Poll::Ready(None);
        }
        if !driver.node().requests().has_request(&self.set, self.number) {
            return Poll::Pending;
        }

        let taken = self.shared.change_locked(driver, |driver, out| {
            driver.take_request(&self.set, self.number, self.token, out)
        });
        taken.map_or(Poll::Pending, |taken| Poll::Ready(Some(Request::new(taken, &self.shared))))
    }

    /// Returns the topic for [`is_request_ready`](Self::is_request_ready).
    #[must_use]
    pub(crate) fn request_topic(&self) -> Topic {
        Topic::Requests(self.set.clone(), self.number)
    }

    /// Returns the state that the driver shares with the handles.
    #[must_use]
    pub(crate) const fn shared(&self) -> &Arc<Shared<W>> {
        &self.shared
    }

    /// Returns the topic of this shard's changes.
    #[must_use]
    pub(crate) fn topic(&self) -> Topic {
        Topic::Shard(self.set.clone(), self.number)
    }

    /// Returns the number of the shard.
    #[must_use]
    pub(crate) const fn number(&self) -> u16 {
        self.number
    }

    /// Returns how often a caller that waits must read the clock. A lock expires even if the node handles no
    /// events.
    #[must_use]
    pub(crate) fn check_interval(&self) -> Duration {
        self.ttl / 12
    }

    /// Returns a client of the registers that is fenced with the token of this ownership.
    #[must_use]
    pub(crate) fn registers(&self) -> RegisterClient<W> {
        RegisterClient::new(&self.shared).fenced(Fence::shard(&self.set, self.number, self.token))
    }

    /// Returns the token if the application should work on the shard now.
    #[must_use]
    pub(crate) fn token(&self, driver: &Driver) -> Option<u64> {
        let token = driver.running_shards(&self.set)?.token(self.number, driver.clock().now());
        token.filter(|token| *token == self.token)
    }

    /// Returns the token if it is valid now, even if the shard must move.
    #[must_use]
    pub(crate) fn final_token(&self, driver: &Driver) -> Option<u64> {
        let token = driver.running_shards(&self.set)?.final_token(self.number, driver.clock().now());
        token.filter(|token| *token == self.token)
    }
}

impl<W: WakeUp> Drop for ShardUse<W> {
    fn drop(&mut self) {
        if !self.is_owner {
            return;
        }

        let Self { shared, set, number: shard, token, has_task, .. } = self;
        let was_cancelled = *has_task.get_mut();
        shared.change(|driver, out| {
            // A cancellation does not stop what the task has started on other threads, or in child processes.
            if was_cancelled {
                driver.end_shard_task(set, *shard);
                return driver.abandon_shard(set, *shard, *token, "its task was cancelled", out);
            }

            // The error can be ignored, because only a stopped node rejects a release.
            let release = Command::ReleaseShard { set: std::mem::take(set), shard: *shard, token: *token };
            let _ = driver.run_shard_command(release, out);
        });
    }
}
