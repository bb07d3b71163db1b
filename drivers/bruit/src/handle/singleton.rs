//! The runtime-independent part of a singleton: a task that runs while this member holds a lock.
//!
//! A driver repeats these steps: [`poll`](SingletonUse::poll) until there is a turn, run the task, and
//! [`end_turn`](SingletonUse::end_turn).

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use bruit_core::limits::KEY_BYTES_MAX;
use bruit_core::locks::stop_grace;
use bruit_core::shards::retry_delay;
use bruit_core::text::quoted;
use bruit_core::{Field, Rejected, Time};

use crate::base::waiters::Topic;
use crate::driver::{Driver, Heartbeat, IfBlocked, Supervised, finish_time};
use crate::handle::lock::{LockUse, expiry_check_interval};
use crate::handle::registers::RegisterClient;
use crate::handle::shared::{Shared, WakeUp};
use crate::handle::tasks::TaskEnd;
use crate::monitoring::log::NO_VOTERS_HINT;

/// After this many leases in which the node has rejected the lock request, the reason is logged. A new
/// cluster rejects it for a few seconds.
const WARNING_LEASES: u32 = 6;

/// A singleton. Its state is locked after the driver, never before.
#[derive(Debug)]
pub(crate) struct SingletonUse<W: WakeUp> {
    shared: Arc<Shared<W>>,
    name: String,
    lease: Duration,
    ttl: Duration,
    yielding: Yielding,
    /// The wall clock at the creation.
    started_at: Duration,
    state: Mutex<State>,
}

/// How a singleton reacts if the leader asks it to yield its lock, because this member has a bad link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Yielding {
    /// The turn ends, as it does at a stop.
    EndsTurn,
    /// The task decides. A schedule returns between two runs, so that no job is interrupted.
    WhenIdle,
}

#[derive(Debug, Default)]
struct State {
    /// The local user of the lock, while the lock is held or requested.
    user: Option<u64>,
    /// The time by which the task must have ended, once the application has stopped the singleton.
    stop_by: Option<Time>,
    failures: u8,
    /// The earliest time of the next lock request.
    retry_at: Time,
    /// The time at which a rejection of the lock request is logged.
    warn_at: Time,
}

impl<W: WakeUp> SingletonUse<W> {
    /// Creates a singleton, which requests its lock when it is first polled.
    ///
    /// # Errors
    /// The name is empty or too long, or the node is leaving or has stopped.
    pub(crate) fn new(shared: &Arc<Shared<W>>, name: String) -> Result<Arc<Self>, Rejected> {
        Self::with_yielding(shared, name, Yielding::EndsTurn)
    }

    /// Like [`new`](Self::new), for the task of a schedule. A request to yield does not end its turn.
    ///
    /// # Errors
    /// Fails like [`new`](Self::new).
    pub(crate) fn for_schedule(shared: &Arc<Shared<W>>, name: String) -> Result<Arc<Self>, Rejected> {
        Self::with_yielding(shared, name, Yielding::WhenIdle)
    }

    fn with_yielding(
        shared: &Arc<Shared<W>>,
        name: String,
        yielding: Yielding,
    ) -> Result<Arc<Self>, Rejected> {
        if !(1..=KEY_BYTES_MAX).contains(&name.len()) {
            return Err(Rejected::Oversized { what: Field::Name, len: name.len(), max: KEY_BYTES_MAX });
        }

        let started_at = shared.lock().read_wall_clock();
        let driver = shared.lock();
        if driver.is_stopped() || driver.is_leaving() {
            return Err(if driver.is_stopped() { Rejected::Stopped } else { Rejected::Leaving });
        }
        let election = &driver.node().config().election;
        let warn_at = driver.clock().now() + election.lease * WARNING_LEASES;
        Ok(Arc::new(Self {
            shared: Arc::clone(shared),
            name,
            lease: election.lease,
            ttl: election.lock_ttl(),
            yielding,
            started_at,
            state: Mutex::new(State { warn_at, ..State::default() }),
        }))
    }

    /// Registers the supervisor of this singleton's task.
    ///
    /// # Errors
    /// The name belongs to a shard set, or this member has too many singletons.
    pub(crate) fn supervise(&self, if_blocked: IfBlocked) -> Result<Heartbeat, Rejected> {
        self.shared.change(|driver, _| driver.supervise(Supervised::Singleton(self.name.clone()), if_blocked))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the state that the driver shares with the handles.
    #[must_use]
    pub(crate) const fn shared(&self) -> &Arc<Shared<W>> {
        &self.shared
    }

    /// Returns the name of the lock.
    #[must_use]
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the name of this member.
    #[must_use]
    pub(crate) fn member_name(&self) -> String {
        self.shared.lock().monitoring.name.clone()
    }

    /// Returns the host's wall clock, as the time since 1970. In a simulation, it is virtual.
    #[must_use]
    pub(crate) fn wall_clock(&self) -> Duration {
        self.shared.lock().read_wall_clock()
    }

    /// Returns the wall clock at the creation of this singleton.
    #[must_use]
    pub(crate) const fn started_at(&self) -> Duration {
        self.started_at
    }

    /// Returns for how long no run of this singleton's schedule can have started.
    #[must_use]
    pub(crate) fn uncontested_for(&self) -> Duration {
        let driver = self.shared.lock();
        driver
            .uncontested_standbys()
            .find(|(name, _)| *name == self.name)
            .map_or(Duration::ZERO, |(_, time)| time)
    }

    /// Logs a routine event of the task.
    pub(crate) fn log(&self, event: &str, text: &str) {
        let node = self.member_name();
        tracing::info!(target: "bruit::tasks", node, event, "{event}: {text}");
    }

    /// Returns the topic of this singleton's changes.
    #[must_use]
    pub(crate) fn topic(&self) -> Topic {
        Topic::Lock(self.name.clone())
    }

    /// Returns how often a caller that waits must read the clock. A lock expires even if the node handles no
    /// events.
    #[must_use]
    pub(crate) fn check_interval(&self) -> Duration {
        expiry_check_interval(self.ttl)
    }

    /// Returns whether the singleton must not run any more.
    #[must_use]
    pub(crate) fn is_finished(&self, driver: &Driver) -> bool {
        driver.is_stopped() || driver.is_leaving() || self.state().stop_by.is_some()
    }

    /// Returns the fencing token if this singleton holds its lock.
    #[must_use]
    pub(crate) fn token(&self, driver: &Driver) -> Option<u64> {
        driver.lock_token(&self.name, self.state().user?)
    }

    /// Returns whether the leader has asked this singleton to yield its lock to a healthy member.
    #[must_use]
    pub(crate) fn is_asked_to_yield(&self, driver: &Driver) -> bool {
        driver.node().locks().asked_to_yield_at(&self.name).is_some()
    }

    /// Returns the time by which the task must have ended, if a request to yield has ended its turn.
    fn yield_by(&self, driver: &Driver) -> Option<Time> {
        let asked_at = driver.node().locks().asked_to_yield_at(&self.name)?;
        (self.yielding == Yielding::EndsTurn).then(|| asked_at + finish_time(stop_grace(self.ttl)))
    }

    /// Returns whether [`poll`](Self::poll) is ready.
    #[must_use]
    pub(crate) fn is_ready(&self, driver: &Driver) -> bool {
        !driver.is_stopped() && (self.is_finished(driver) || self.token(driver).is_some())
    }

    /// Returns whether the singleton has released its lock, or withdrawn its request.
    #[must_use]
    pub(crate) fn has_released(&self, driver: &Driver) -> bool {
        driver.is_stopped() || self.state().user.is_none_or(|user| !driver.is_lock_user(&self.name, user))
    }

    /// Requests the lock if that is due, and keeps the request in `lock`. Returns the next turn once the lock
    /// is held, or `None` once the singleton is finished.
    pub(crate) fn poll(self: &Arc<Self>, lock: &mut Option<LockUse<W>>) -> Poll<Option<SingletonTurn<W>>> {
        let driver = self.shared.lock();
        let now = driver.clock().now();
        if self.is_finished(&driver) {
            return Poll::Ready(None);
        }
        if let Some(token) = self.token(&driver) {
            return Poll::Ready(Some(SingletonTurn { singleton: Arc::clone(self), token, started: now }));
        }
        let State { user, retry_at, .. } = *self.state();
        let is_due = retry_at <= now && user.is_none_or(|user| driver.needs_lock_request(&self.name, user));
        drop(driver);

        if is_due {
            *lock = None;
            *lock = self.request(now);
        }
        Poll::Pending
    }

    fn request(&self, now: Time) -> Option<LockUse<W>> {
        let result = LockUse::begin_singleton(Arc::clone(&self.shared), self.name.clone(), self.ttl);
        let mut state = self.state();
        state.user = result.as_ref().ok().map(LockUse::user);

        if let Err(rejected) = &result
            && state.warn_at <= now
        {
            state.warn_at = Time::MAX;
            drop(state);
            let name = quoted(&self.name);
            let lacks_voters =
                matches!(rejected, Rejected::NoRoster) && self.shared.lock().monitoring.voters.is_empty();
            let hint = if lacks_voters { format!(". {NO_VOTERS_HINT}") } else { String::new() };
            tracing::warn!(target: "bruit::tasks", "the singleton {name} cannot request its lock: {rejected}{hint}");
        }
        result.ok()
    }

    /// Reports the end of a task, which must precede the release of the lock. After a failure, the next request
    /// backs off, so that other members get the lock first.
    pub(crate) fn end_turn(&self, turn: &SingletonTurn<W>, end: TaskEnd) {
        let driver = self.shared.lock();
        let yields = self.is_asked_to_yield(&driver);
        let is_owned = turn.token(&driver).is_some() && !yields;
        drop(driver);

        let subject = format!("the singleton {}", quoted(&self.name));
        if yields {
            self.log(
                "task-yielded",
                &format!("{subject} moves to another member, because this one has a bad link"),
            );
        }
        let has_failed = end.report(&self.shared, &subject, is_owned);

        let now = self.shared.clock().now();
        let mut state = self.state();
        if has_failed {
            state.retry_at = now + retry_delay(&mut state.failures, now.since(turn.started), self.lease);
        }
    }

    /// Tells the task to finish. The lock is released in time even if the task never ends.
    pub(crate) fn stop(&self) {
        self.shared.change(|driver, _| {
            let mut state = self.state();
            let now = driver.clock().now();
            let grace = stop_grace(self.ttl);
            state.stop_by.get_or_insert(now + finish_time(grace));
            if let Some(user) = state.user {
                driver.release_lock_by(&self.name, user, now + grace);
            }
            driver.waiters.wake(&self.topic());
        });
    }
}

/// One period in which a singleton holds its lock.
#[derive(Debug)]
pub(crate) struct SingletonTurn<W: WakeUp> {
    singleton: Arc<SingletonUse<W>>,
    token: u64,
    started: Time,
}

impl<W: WakeUp> Clone for SingletonTurn<W> {
    fn clone(&self) -> Self {
        Self { singleton: Arc::clone(&self.singleton), ..*self }
    }
}

impl<W: WakeUp> SingletonTurn<W> {
    /// Returns the singleton.
    #[must_use]
    pub(crate) fn singleton(&self) -> &SingletonUse<W> {
        &self.singleton
    }

    /// Returns the fencing token while the task should work.
    #[must_use]
    pub(crate) fn token(&self, driver: &Driver) -> Option<u64> {
        let must_finish = self.singleton.is_finished(driver) || self.singleton.yield_by(driver).is_some();
        self.singleton.token(driver).filter(|token| *token == self.token && !must_finish)
    }

    /// Returns a client of the registers that is fenced with the token of this turn.
    #[must_use]
    pub(crate) fn registers(&self) -> RegisterClient<W> {
        RegisterClient::for_lock(&self.singleton.shared, &self.singleton.name, Some(self.token))
    }

    /// Returns the time by which the task must have ended.
    #[must_use]
    pub(crate) fn deadline(&self, driver: &Driver) -> Time {
        let stop_by = self.singleton.state().stop_by.unwrap_or(Time::MAX);
        let stop_by = stop_by.min(self.singleton.yield_by(driver).unwrap_or(Time::MAX));
        match driver.leave_deadline(&self.singleton.name) {
            _ if driver.is_stopped() => Time::ZERO,
            // A leave ends the token, but the lock stays reserved for the last writes.
            Some(deadline) => deadline.min(stop_by),
            None if self.singleton.token(driver) == Some(self.token) => stop_by,
            None => Time::ZERO,
        }
    }
}

/// Defines the non-blocking methods of a driver's `Singleton`, whose field `inner` must hold a `SingletonTurn`.
macro_rules! singleton_methods {
    () => {
        /// Returns the name of the lock.
        #[must_use]
        pub fn name(&self) -> &str {
            self.inner.singleton().name()
        }

        /// Returns the fencing token while the task should work. Returns `None` once the task must finish or
        /// the lock is lost, even directly after a pause of the process.
        ///
        /// Call this before each unit of work, and pass the token to the protected resource.
        #[doc(alias = "fencing token")]
        #[must_use]
        pub fn token(&self) -> Option<u64> {
            self.inner.token(&self.inner.singleton().shared().lock())
        }

        /// Returns a handle to the registers that is fenced with this task's token.
        ///
        /// Read the checkpoint through it first: from then on, earlier holders cannot write. The handle keeps
        /// working while the task finishes, until the lock has a later holder.
        #[must_use]
        pub fn registers(&self) -> Registers {
            Registers::new(self.inner.registers())
        }
    };
}
