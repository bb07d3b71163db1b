//! The agent's side of `bruit lock`.
//!
//! Each connection that waits for a lock or holds one is a task on one thread. A task never blocks on its
//! client, and is woken by the notices about its lock.
//!
//! Files: `client` (the connection), `wait` (until the grant), `obstacle` (why a client waits), `hold` (from
//! the grant to the release), `groups` (jobs of clients that have no supervisor).

mod client;
mod groups;
mod hold;
mod obstacle;
mod wait;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use std::{future, io, thread};

use bruit::core::locks::stop_grace;
use bruit::core::{MemberState, Notice};
use bruit::{Bruit, DriverNotice};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use crate::member::control::{CALLERS_MAX, Connection, Resume, SUBSCRIPTIONS_MAX};
use crate::member::log::Logger;
use crate::member::service;
use crate::protocol::Response;
use crate::protocol::locks::LockRequest;
use crate::protocol::refusal::{Code, Refusal};
use client::Client;
use groups::Groups;

/// The maximum number of holders and waiters, if there are enough file descriptors.
const CLIENTS_MAX: u64 = 4_096;
/// The file descriptors that are kept for other commands, hooks, HTTP and files.
const SPARE_DESCRIPTORS: u64 = (CALLERS_MAX + SUBSCRIPTIONS_MAX) as u64 + 192;
/// How long a stopping agent waits until its waiting clients have been sent the reason.
const LAST_RESPONSES_TIMEOUT: Duration = Duration::from_secs(2);
/// How long grants wait for the disk write that lets deadlines survive a restart of the agent.
const RESERVATION_TIMEOUT: Duration = Duration::from_secs(1);

/// The locks of the agent's clients.
#[derive(Debug)]
pub(crate) struct Locks {
    bruit: Bruit,
    /// The member names that were passed to `--voters`.
    voters: Vec<String>,
    ttl_max: Duration,
    /// When a client that relies on its deadline first got a lock.
    has_deadlines_since: OnceLock<Instant>,
    logger: Logger,
    runtime: runtime::Handle,
    clients: Arc<Semaphore>,
    clients_max: usize,
    /// For each lock name, a channel that wakes the tasks that hold or await the lock.
    wakers: Mutex<HashMap<String, watch::Sender<()>>>,
    pub(crate) groups: Groups,
    /// For each lock that is kept only because of `--min-hold`, the time at which that minimum hold ends.
    min_holds: Mutex<HashMap<String, Instant>>,
    is_leaving: AtomicBool,
    /// Why the node has stopped, if it did not leave on request.
    failure: OnceLock<String>,
    unfinished: Mutex<Unfinished>,
    finished: Condvar,
}

/// What the agent must wait for before it exits.
#[derive(Debug, Default)]
struct Unfinished {
    /// The granted locks under which a client's command may still be running.
    grants: usize,
    /// The requests that have not had their last response, which explains why the agent stops.
    requests: usize,
}

/// One request for a lock, from its arrival to its last response.
struct Task<'a> {
    locks: &'a Locks,
    request: LockRequest,
    client: Client,
}

fn lock_mutex<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Locks {
    /// Starts the thread that runs the lock tasks.
    pub(crate) fn start(bruit: Bruit, voters: Vec<String>, logger: Logger) -> io::Result<Arc<Self>> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let clients_max = reserve_descriptors();
        let locks = Self {
            ttl_max: bruit.read(|node| node.config().election.lock_ttl()),
            has_deadlines_since: OnceLock::new(),
            bruit,
            voters,
            logger,
            runtime: runtime.handle().clone(),
            clients: Arc::new(Semaphore::new(clients_max)),
            clients_max,
            wakers: Mutex::default(),
            groups: Groups::default(),
            min_holds: Mutex::default(),
            is_leaving: AtomicBool::new(false),
            failure: OnceLock::new(),
            unfinished: Mutex::default(),
            finished: Condvar::new(),
        };

        let run = move || runtime.block_on(future::pending::<()>());
        thread::Builder::new().name("bruit-locks".to_owned()).spawn(run)?;
        Ok(Arc::new(locks))
    }

    /// Serves a lock request. If the client then sends another request, `resume` gets the connection back.
    pub(crate) fn serve(self: &Arc<Self>, request: LockRequest, connection: Connection, resume: Resume) {
        let locks = Arc::clone(self);
        lock_mutex(&self.unfinished).requests += 1;
        self.runtime.spawn(async move {
            let name = request.name.clone();
            let changes = lock_mutex(&locks.wakers).entry(name.clone()).or_default().subscribe();
            if let Ok(client) = Client::new(connection, changes, resume) {
                Task { locks: &locks, request, client }.run().await;
            }
            lock_mutex(&locks.unfinished).requests -= 1;
            locks.finished.notify_all();

            let mut wakers = lock_mutex(&locks.wakers);
            if wakers.get(&name).is_some_and(watch::Sender::is_closed) {
                wakers.remove(&name);
            }
        });
    }

    /// Wakes the tasks that a notice concerns.
    pub(crate) fn on_notice(&self, notice: &DriverNotice) {
        if let Some(Notice::Lock { name, .. }) = notice.node() {
            self.wake(name);
        } else if matches!(notice, DriverNotice::Node(Notice::Leadership(_)) | DriverNotice::Lagged { .. })
            || matches!(notice.node(), Some(Notice::Member { member, .. }) if member.state == MemberState::Down)
        {
            self.wake_all();
        }
    }

    fn wake(&self, name: &str) {
        if let Some(waker) = lock_mutex(&self.wakers).get(name) {
            waker.send_replace(());
        }
    }

    fn wake_all(&self) {
        for waker in lock_mutex(&self.wakers).values() {
            waker.send_replace(());
        }
    }

    /// Stops granting locks, notifies all holders, and waits until their jobs have exited or their deadlines
    /// and grace periods have expired. The node keeps renewing their locks in the meantime.
    pub(crate) fn stop_jobs(&self) {
        self.is_leaving.store(true, Ordering::SeqCst);
        self.wake_all();

        let has_jobs = lock_mutex(&self.unfinished).grants > 0;
        if has_jobs {
            let until_deadlines = self.has_deadlines_since.get().map_or(Duration::ZERO, |_| self.ttl_max);
            service::delay_stop(until_deadlines + stop_grace(self.ttl_max));
        }

        let unfinished = self.finished.wait_while(lock_mutex(&self.unfinished), |left| left.grants > 0);
        let unfinished = unfinished.unwrap_or_else(PoisonError::into_inner);

        // The wait is bounded, because a suspended client can keep its request open.
        drop(self.finished.wait_timeout_while(unfinished, LAST_RESPONSES_TIMEOUT, |left| left.requests > 0));
    }

    /// Stops all jobs because the node has stopped, for example after `force-leave`. Waiters get this reason.
    pub(crate) fn stop_jobs_after_failure(&self, reason: &str) {
        self.failure.get_or_init(|| reason.to_owned());
        self.stop_jobs();
    }

    /// Returns the reason for refusing locks after [`Self::stop_jobs`].
    fn stop_reason(&self) -> &str {
        self.failure.get().map_or("the agent is leaving the cluster", String::as_str)
    }

    /// Resumes granting locks after the node has rejected a request to leave.
    pub(crate) fn resume(&self) {
        self.is_leaving.store(false, Ordering::SeqCst);
    }

    fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::SeqCst)
    }

    /// Waits until a restart of the agent would no longer free its locks early (rule E28). That takes one disk
    /// write per process. Locks must also work without the disk, so the wait is bounded, and the deadlines are short
    /// until the write completes.
    async fn protect_deadlines(&self) {
        let since = *self.has_deadlines_since.get_or_init(Instant::now);
        while !self.bruit.reserve_locks_after_exit() && since.elapsed() < RESERVATION_TIMEOUT {
            tokio::time::sleep(Duration::from_millis(1).max(since.elapsed() / 4)).await;
        }
    }

    /// Counts a granted lock as in use until the returned guard is dropped. Returns `None` if the agent is
    /// leaving.
    fn count_grant(&self) -> Option<CountedGrant<'_>> {
        let mut unfinished = lock_mutex(&self.unfinished);
        if self.is_leaving() {
            return None;
        }

        unfinished.grants += 1;
        Some(CountedGrant(self))
    }
}

struct CountedGrant<'a>(&'a Locks);

impl Drop for CountedGrant<'_> {
    fn drop(&mut self) {
        lock_mutex(&self.0.unfinished).grants -= 1;
        self.0.finished.notify_all();
    }
}

impl Task<'_> {
    async fn run(mut self) {
        self.client.permit = Arc::clone(&self.locks.clients).try_acquire_owned().ok();
        if self.client.permit.is_none() {
            let max = self.locks.clients_max;
            let text = format!("too many lock clients: this agent serves at most {max} holders and waiters");
            return self.client.send(&Response::Refused(Refusal::new(Code::Overloaded, text)));
        }

        match self.acquire().await {
            Ok(grant) => self.hold(grant).await,
            Err(response) => self.client.send(&response),
        }
        self.client.finish();
    }
}

/// Raises the soft limit on file descriptors to make room for lock clients. Returns the number of clients
/// that the new limit allows.
fn reserve_descriptors() -> usize {
    let needed = CLIENTS_MAX + SPARE_DESCRIPTORS;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current.is_some_and(|current| current < needed) {
        let current = Some(needed.min(maximum.unwrap_or(needed)));
        // A failure to raise the limit only reduces the maximum number of clients.
        let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
    }

    let limit = getrlimit(Resource::Nofile).current.unwrap_or(needed).min(needed);
    usize::try_from(limit.saturating_sub(SPARE_DESCRIPTORS).max(limit / 4)).unwrap_or(usize::MAX)
}
