//! The users of named locks in one process. A member has one request for each name, so several users of a
//! name wait in a local queue.
//!
//! A new request ends the member's reservation at the leader. After a loss, the next user therefore waits
//! until the former holder has stopped its work, or until its grace period has expired.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bruit_core::locks::{LockState, stop_grace};
use bruit_core::sorted::{SortedMap, SortedSet};
use bruit_core::{Command, Event, Outbox, Phase, Rejected, Time};

use super::Driver;
use crate::base::waiters::Topic;

/// The time that the node gives the ordinary leave at the end of a permanent one.
const FINAL_LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the part of a grace period in which a task may finish. The rest is for its cancellation.
pub(crate) fn finish_time(grace: Duration) -> Duration {
    grace / 3 * 2
}

#[derive(Clone, Copy, Debug)]
struct User {
    number: u64,
    terms: Terms,
    /// Whether the user has given up its token, and keeps the lock reserved only for its time to stop.
    is_abandoned: bool,
}

impl User {
    const fn new(number: u64, terms: Terms) -> Self {
        Self { number, terms, is_abandoned: false }
    }
}

/// How a user requests its lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Terms {
    Ttl(Duration),
    /// As a standby, with the default TTL.
    Singleton,
}

#[derive(Debug, Default)]
pub(super) struct LockUsers {
    /// The queue of local users (lock handles) for each lock name. The member requests the lock on behalf of
    /// the first user in the queue.
    queues: SortedMap<String, VecDeque<User>>,
    /// The numbers of the users in all queues.
    queued: SortedSet<u64>,
    /// For each lost lock, the end of the grace period in which its former holder must stop its work.
    stopping: BTreeMap<String, Time>,
    /// The released locks whose confirmation a caller waits for. The node reports that without a notice.
    unlocking: SortedSet<String>,
    last_user: u64,
    leave: Option<LeaveGrace>,
}

/// The time that a leave gives the holders of locks to finish their work.
#[derive(Debug)]
pub(super) struct LeaveGrace {
    /// The locks that were held when the leave began. The leave ends their tokens, but keeps them reserved.
    held: SortedSet<String>,
    until: Time,
}

impl Driver {
    /// Queues a new local user of a lock, such as a thread or a task. Returns a number that identifies the user.
    pub(crate) fn begin_lock_for(
        &mut self,
        name: &str,
        ttl: Duration,
        out: &mut Outbox,
    ) -> Result<u64, Rejected> {
        // Validate the TTL now, because the node sees it only when the user reaches the front of the queue.
        let config = self.node.config();
        let (min, max) = config.lock_ttl_range().into_inner();
        if ttl != max && !(min..max).contains(&ttl) {
            return Err(Rejected::LockTtl { ttl, min: min.min(max), max });
        }

        self.add_user(name, Terms::Ttl(ttl), out)
    }

    pub(crate) fn begin_singleton_lock(&mut self, name: &str, out: &mut Outbox) -> Result<u64, Rejected> {
        self.add_user(name, Terms::Singleton, out)
    }

    fn add_user(&mut self, name: &str, terms: Terms, out: &mut Outbox) -> Result<u64, Rejected> {
        self.lock_users.last_user += 1;
        let number = self.lock_users.last_user;
        self.enqueue(name, User::new(number, terms), out).map(|()| number)
    }

    fn enqueue(&mut self, name: &str, user: User, out: &mut Outbox) -> Result<(), Rejected> {
        if self.is_stopped() {
            return Err(Rejected::Stopped);
        }

        if !self.lock_users.queues.contains_key(name) {
            self.request_lock(name, user.terms, out)?;
        }
        self.lock_users.queues.entry(name.to_owned()).or_default().push_back(user);
        self.lock_users.queued.insert(user.number);
        Ok(())
    }

    /// Releases a lock or cancels the request. After a release, the next local user queues behind the other members.
    pub(crate) fn end_lock(&mut self, name: &str, user: u64, out: &mut Outbox) {
        let was_waiting = matches!(self.lock_state(name, user), Some(LockState::Waiting { .. }))
            && !self.lock_users.stopping.contains_key(name);
        let Some(queue) = self.lock_users.queues.get_mut(name) else { return };
        let first = queue.front().copied().filter(|first| first.number == user);
        if let Some(index) = queue.iter().position(|other| other.number == user) {
            queue.remove(index);
            self.lock_users.queued.remove(&user);
        }

        let next = queue.front().copied();
        if next.is_none() {
            self.lock_users.queues.remove(name);
        }

        // The next user inherits a request that still waits. If each user started afresh, a queue of users that give
        // up would restart the request faster than the leader can grant it.
        let is_inherited = was_waiting && next.map(|next| next.terms) == first.map(|first| first.terms);

        // If the node rejects the next user's request, that user retries in `request_lock_again`.
        if first.is_some()
            && !is_inherited
            && next.is_none_or(|next| self.request_lock(name, next.terms, out).is_err())
        {
            self.unlock(name, out);
        }

        self.waiters.wake(&Topic::LockUser(user));
        self.wake_lock_users(name);
    }

    /// Wakes the callers for which a change of the lock matters. The users behind the first one keep waiting.
    pub(super) fn wake_lock_users(&self, name: &str) {
        self.waiters.wake(&Topic::Lock(name.to_owned()));
        if let Some(first) = self.first_user(name) {
            self.waiters.wake(&Topic::LockUser(first.number));
        }
    }

    /// Wakes the waiters of this lock's topic once the leader has confirmed its release.
    pub(crate) fn await_unlock(&mut self, name: &str) {
        self.lock_users.unlocking.insert(name.to_owned());
    }

    pub(super) fn wake_unlockers(&mut self) {
        self.lock_users.unlocking.retain(|name| {
            let is_unlocking = self.node.locks().is_unlocking(name);
            if !is_unlocking {
                self.waiters.wake(&Topic::Lock(name.clone()));
            }
            is_unlocking
        });
    }

    /// Sends the releases that still wait for the leader's confirmation of their lock. Call this before
    /// [`stop`](Self::stop), and send the datagrams. Otherwise those locks stay reserved until they expire.
    pub(crate) fn flush_unlocks(&mut self, out: &mut Outbox) {
        for name in self.node.locks().releasing().map(str::to_owned).collect::<Vec<_>>() {
            self.unlock(&name, out);
        }
    }

    /// Returns whether this user must request the lock again, because it has lost the lock or the node has
    /// rejected its request.
    pub(crate) fn needs_lock_request(&self, name: &str, user: u64) -> bool {
        if self.is_first_user(name, user) {
            let is_waiting = matches!(self.lock_state(name, user), Some(LockState::Waiting { .. }));
            return !is_waiting && self.lock_token(name, user).is_none();
        }
        !self.is_lock_user(name, user)
    }

    /// Returns whether this user holds the lock, waits for it, or keeps it reserved after a loss.
    pub(crate) fn is_lock_user(&self, name: &str, user: u64) -> bool {
        self.lock_users.queues.contains_key(name) && self.lock_users.queued.contains(&user)
    }

    /// Queues a user for the lock again [if necessary](Self::needs_lock_request). The user must have stopped
    /// any work that it did under the lock.
    pub(crate) fn request_lock_again(
        &mut self,
        name: &str,
        user: u64,
        ttl: Duration,
        out: &mut Outbox,
    ) -> Result<(), Rejected> {
        if !self.needs_lock_request(name, user) {
            return Ok(());
        }
        self.end_lock(name, user, out);
        self.enqueue(name, User::new(user, Terms::Ttl(ttl)), out)
    }

    /// Starts the grace period of a lost lock. The former holder has a third of the TTL to stop its work.
    pub(super) fn on_lock_lost(&mut self, name: &str) {
        if let Some(user) = self.first_user(name) {
            let deadline = self.clock.now() + self.time_to_stop(self.requested_ttl(user));
            self.lock_users.stopping.insert(name.to_owned(), deadline);
        }
    }

    /// Returns the time for which the leader still reserves a lost lock that was requested with this TTL.
    pub(crate) fn time_to_stop(&self, requested: Duration) -> Duration {
        stop_grace(self.node.locks().granted_ttl(requested))
    }

    fn requested_ttl(&self, user: User) -> Duration {
        match user.terms {
            Terms::Ttl(ttl) => ttl,
            Terms::Singleton => self.node.config().election.lock_ttl(),
        }
    }

    /// Ends a user whose work may still be running. Its token ends now, and its lock after the time to stop.
    pub(crate) fn abandon_lock(&mut self, name: &str, user: u64, out: &mut Outbox) {
        let is_waiting = matches!(self.node.locks().state(name), Some(LockState::Waiting { .. }));
        let Some(first) = self.first_user(name).filter(|first| first.number == user && !is_waiting) else {
            return self.end_lock(name, user, out);
        };

        let deadline = self.clock.now() + stop_grace(self.requested_ttl(first));
        self.lock_users.stopping.entry(name.to_owned()).or_insert(deadline);
        if let Some(first) = self.lock_users.queues.get_mut(name).and_then(VecDeque::front_mut) {
            first.is_abandoned = true;
        }
        self.wake_lock_users(name);
    }

    /// Abandons the lock of a singleton, and withdraws its requests.
    pub(super) fn abandon_singleton(&mut self, name: &str, out: &mut Outbox) {
        let users = self.lock_users.queues.get(name).into_iter().flatten();
        let singletons = users.filter(|user| user.terms == Terms::Singleton);

        // The last user goes first, so that none is promoted to a request on the way.
        for user in singletons.map(|user| user.number).rev().collect::<Vec<_>>() {
            self.abandon_lock(name, user, out);
        }
    }

    /// Returns the earliest deadline by which the former holder of a lost lock must stop its work.
    pub(super) fn locks_due(&self) -> Option<Time> {
        self.lock_users.stopping.values().copied().min()
    }

    /// Removes the former holder of each lost lock from the lock's queue, once its time to stop work is up.
    pub(super) fn end_stopped_locks(&mut self, out: &mut Outbox) {
        let now = self.clock.now();
        let due = self.lock_users.stopping.iter().filter(|(_, deadline)| **deadline <= now);
        for name in due.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.lock_users.stopping.remove(&name);
            if let Some(user) = self.first_user(&name) {
                self.end_lock(&name, user.number, out);
            }
        }
    }

    /// Returns the grace period that begins if this event is a leave, and the node accepts it.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other event starts a leave")]
    pub(super) fn prepare_leave(&self, event: &Event<'_>, now: Time) -> Option<LeaveGrace> {
        let within = match event {
            Event::Command(Command::Leave { within }) => *within,
            Event::Command(Command::LeavePermanently { .. }) => FINAL_LEAVE_TIMEOUT,
            _ => return None,
        };

        // The node waits for a lock during the stop grace, and at least three quarters of the leave. The work
        // must end earlier, so that the release follows it and is still sent.
        let grace = finish_time(self.time_to_stop(self.node.config().election.lock_ttl()).min(within));
        let held = self.lock_users.queues.keys().filter(|name| self.node.locks().token(name, now).is_some());
        Some(LeaveGrace { held: held.cloned().collect(), until: now + grace })
    }

    /// Records a leave that the node has accepted, or forgets it if the node has joined again.
    pub(super) fn record_leave(&mut self, accepted: Option<LeaveGrace>, phase_before: Phase) {
        match (accepted, &mut self.lock_users.leave) {
            (Some(next), Some(current)) => current.until = current.until.min(next.until),
            (Some(first), current) => *current = Some(first),
            (None, current) => {
                if phase_before == Phase::Left && self.node.phase() != Phase::Left {
                    *current = None;
                }
                return;
            }
        }
        self.waiters.wake_all();
    }

    /// Returns whether the application has started a leave.
    pub(crate) const fn is_leaving(&self) -> bool {
        self.lock_users.leave.is_some()
    }

    /// Returns the time by which the work under a lock must end, if the lock was held when a leave began.
    pub(crate) fn leave_deadline(&self, name: &str) -> Option<Time> {
        self.lock_users.leave.as_ref().filter(|leave| leave.held.contains(name)).map(|leave| leave.until)
    }

    /// Releases a user's lock at `deadline`, unless the user has released it by then.
    pub(crate) fn release_lock_by(&mut self, name: &str, user: u64, deadline: Time) {
        if self.is_first_user(name, user) {
            self.lock_users.stopping.entry(name.to_owned()).or_insert(deadline);
        }
    }

    fn request_lock(&mut self, name: &str, terms: Terms, out: &mut Outbox) -> Result<(), Rejected> {
        let command = match terms {
            Terms::Ttl(ttl) => Command::LockFor { name: name.to_owned(), ttl },
            Terms::Singleton => Command::LockAsStandby(name.to_owned()),
        };
        self.run_lock_command(command, name, out)?;

        if matches!(terms, Terms::Singleton) {
            self.standbys.on_requested(name, &self.node);
        }
        Ok(())
    }

    fn unlock(&mut self, name: &str, out: &mut Outbox) {
        // The error can be ignored, because only a stopped node rejects an unlock.
        let _ = self.run_lock_command(Command::Unlock(name.to_owned()), name, out);
    }

    fn run_lock_command(&mut self, command: Command, name: &str, out: &mut Outbox) -> Result<(), Rejected> {
        let answer = self.step(Event::Command(command), out);
        // The command can report that the previous user has lost the lock, which starts a grace period. So
        // clear the grace period only after the command.
        self.lock_users.stopping.remove(name);
        answer.expect("every command returns a result").map(drop)
    }

    /// Returns the fencing token if this user holds the lock now. Expiry is checked against the current time,
    /// even if the node has not handled an event recently. A stopped node holds no lock.
    #[must_use]
    pub(crate) fn lock_token(&self, name: &str, user: u64) -> Option<u64> {
        self.owns_request(name, user).then(|| self.node().locks().token(name, self.clock().now()))?
    }

    /// Returns the state of this user's request; `None` if another local user is ahead, or the lock is lost.
    #[must_use]
    pub(crate) fn lock_state(&self, name: &str, user: u64) -> Option<LockState> {
        self.owns_request(name, user).then(|| self.node().locks().state(name))?
    }

    fn owns_request(&self, name: &str, user: u64) -> bool {
        !self.is_stopped()
            && self.first_user(name).is_some_and(|first| first.number == user && !first.is_abandoned)
    }

    fn is_first_user(&self, name: &str, user: u64) -> bool {
        self.first_user(name).is_some_and(|first| first.number == user)
    }

    fn first_user(&self, name: &str) -> Option<User> {
        self.lock_users.queues.get(name)?.front().copied()
    }
}
