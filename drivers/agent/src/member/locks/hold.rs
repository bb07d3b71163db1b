//! Holding a lock for a client. The lock is released immediately only if its job is known to have ended.

use std::time::Duration;

use bruit::Lock;
use bruit::core::locks::stop_grace;
use bruit::core::{Node, Phase, Time};
use rustix::process::Signal;
use serde_json::json;
use tokio::time::Instant;
use tracing::Level;

use super::client::Event;
use super::groups::Job;
use super::{CountedGrant, Locks, Task, lock_mutex};
use crate::base::duration::{format_ms, millis};
use crate::base::label::harmless;
use crate::member::log_line::Line;
use crate::protocol::cluster::ClusterView;
use crate::protocol::locks::LockedView;
use crate::protocol::{Reply, Response};

/// The maximum interval between the replies that tell a client that it still holds its lock.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(500);
/// The interval for polling the registered process group of a disconnected client.
const GROUP_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The safety margin for stopping a job after its lock is lost. The job gets SIGKILL this long before its
/// grace period ends. A leaving agent waits for the grace period plus this margin. A short TTL reduces the
/// margin.
const KILL_MARGIN: Duration = Duration::from_secs(1);
/// How long the agent waits for the node to send a lock release before it responds to `ReleaseLock`.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

/// A lock that is held for a client. Dropping it releases the lock.
pub(super) struct Grant<'a> {
    locks: &'a Locks,
    lock: Lock,
    token: u64,
    /// The grant id, with which the client may register a process group.
    id: u64,
    /// When the client accepted the lock, or when the lock was offered if the client has not accepted it yet.
    pub(super) started: Time,
    /// The lock's expiry time, as most recently confirmed by the leader.
    deadline: Time,
    /// Until when a client that relies on its deadline may be working, even if it was sent `LockLost`.
    in_use_until: Time,
    /// A guard that keeps the agent from leaving. It is declared after `lock`, so that the lock is released
    /// before the agent can leave.
    _counted: CountedGrant<'a>,
}

impl<'a> Grant<'a> {
    /// Creates the grant. If the agent is leaving, releases the lock and returns `None` instead.
    pub(super) fn new(locks: &'a Locks, lock: Lock, token: u64) -> Option<Self> {
        let counted = locks.count_grant()?;
        let started = locks.bruit.clock().now();
        Some(Self {
            locks,
            lock,
            token,
            id: locks.groups.add(),
            started,
            deadline: started,
            in_use_until: started,
            _counted: counted,
        })
    }

    pub(super) fn view(&self) -> LockedView {
        let lock = self.lock.name().to_owned();
        let token = self.token.to_string();
        let cluster = Some(self.locks.bruit.read(ClusterView::of));
        LockedView { lock, token, user: self.id, ends_ms: millis(self.kill_delay()), cluster }
    }

    /// Returns the grace period: the time from the loss of the lock until another member may acquire it. All
    /// deadlines derive from this period.
    pub(super) fn grace_period(&self) -> Duration {
        stop_grace(self.granted_ttl())
    }

    fn granted_ttl(&self) -> Duration {
        self.locks.bruit.read(|node| node.locks().granted_ttl(self.lock.ttl()))
    }

    /// The time from the loss of the lock until its job gets SIGKILL.
    fn kill_delay(&self) -> Duration {
        self.grace_period() - KILL_MARGIN.min(self.grace_period() / 2)
    }

    /// Returns a deadline that stays valid even if the agent restarts or leaves, and records it for the leave.
    fn guarantee_deadline(&mut self) -> Time {
        let bruit = &self.locks.bruit;
        let mut deadline = self.deadline;
        if !bruit.reserve_locks_after_exit() {
            // The next process would declare this one ended, which frees the lock after one lease (rule E28).
            let lease =
                bruit.read(|node| stop_grace(node.locks().granted_ttl(node.config().election.lock_ttl())));
            deadline = deadline.min(bruit.clock().now() + lease.saturating_sub(self.kill_delay()));
        }

        self.in_use_until = self.in_use_until.max(deadline + self.kill_delay());
        deadline
    }

    fn job(&self) -> Job {
        self.locks.groups.job(self.id)
    }

    /// Updates the deadline, or returns the reason why the lock was lost.
    fn check(&mut self) -> Result<(), String> {
        let bruit = &self.locks.bruit;
        let name = self.lock.name();
        let now = bruit.clock().now();
        let (left, phase) = bruit.read(|node| (node.locks().left(name, now), node.phase()));

        // Compare the tokens, because the member may have lost the lock and acquired it again for another
        // client.
        let is_held = left.is_some() && self.lock.token() == Some(self.token);
        let left = if is_held { left } else { None };
        match left {
            _ if phase != Phase::Running => {
                Err("this member was removed from the cluster or has stopped".to_owned())
            }
            _ if self.locks.is_leaving() => Err(self.locks.stop_reason().to_owned()),
            Some(left) => {
                self.deadline = now + left;
                Ok(())
            }
            None if bruit.clock().now() < self.deadline => Err("the leader has revoked it".to_owned()),
            None => Err(format!("no leader has confirmed it for {}", format_ms(millis(self.granted_ttl())))),
        }
    }
}

impl Drop for Grant<'_> {
    fn drop(&mut self) {
        self.locks.groups.remove(self.id);
    }
}

impl Task<'_> {
    /// Holds the lock until its job has ended and `--min-hold` has passed, or until it is lost.
    pub(super) async fn hold(&mut self, mut grant: Grant<'_>) {
        let mut outcome = self.confirm(&mut grant).await;
        if outcome == Ok(Event::Closed) {
            outcome = self.keep_while_job_runs(&mut grant).await.map(|()| Event::Closed);
        }

        let mut is_released = matches!(outcome, Ok(Event::Release | Event::ReleaseUnused));
        if let Err(reason) = &outcome {
            let text = format!("lost lock {}: {reason}", harmless(&self.request.name));
            self.client.send(&Response::Ok(Reply::LockLost { text }));
            is_released = self.await_stop(&grant).await;
        }

        let min_hold = Duration::from_millis(self.request.min_hold_ms.unwrap_or(0));
        let left = (grant.started + min_hold).since(self.locks.bruit.clock().now());
        // The lock is released before the response, so that the client's next `--try` succeeds on any member.
        let kept = if matches!(outcome, Ok(Event::Release | Event::Closed)) && !left.is_zero() {
            Some(grant)
        } else {
            drop(grant);
            None
        };
        if is_released {
            await_release(self.locks, &self.request.name).await;
            self.client.send(&Response::Ok(Reply::Done {}));
        }

        if let Some(mut grant) = kept {
            self.client.finish();
            let expiry = Instant::now().checked_add(left).map(|expiry| (self.request.name.clone(), expiry));
            lock_mutex(&self.locks.min_holds).extend(expiry);
            self.locks.wake(&self.request.name);
            drop(self.keep_for(left, &mut grant).await);
            lock_mutex(&self.locks.min_holds).remove(&self.request.name);
        }
    }

    /// Confirms the lock periodically until the client releases it or disconnects. Fails if the lock is lost.
    async fn confirm(&mut self, grant: &mut Grant<'_>) -> Result<Event, String> {
        if self.request.relies_on_deadline() {
            self.client.watch_reads();
        }

        let mut due = Instant::now();
        loop {
            grant.check()?;
            if due <= Instant::now() {
                due = Instant::now() + CONFIRM_INTERVAL.min(grant.grace_period() / 4);
                self.send_deadline(grant)?;
            }

            if let event @ (Event::Release | Event::ReleaseUnused | Event::Closed) =
                self.client.next(Some(due)).await
            {
                return Ok(event);
            }
        }
    }

    /// Tells the client until when it holds the lock. Fails if the client relies on that, but no longer reads.
    fn send_deadline(&mut self, grant: &mut Grant<'_>) -> Result<(), String> {
        let deadline = match (self.request.relies_on_deadline(), self.client.silence()) {
            (false, _) => grant.deadline,
            (true, None) => grant.guarantee_deadline(),
            // The line would be dropped, so it must not delay the next holder.
            (true, Some(silence)) if silence < grant.granted_ttl() => return Ok(()),
            (true, Some(silence)) => {
                return Err(format!("its client has read nothing for {}", format_ms(millis(silence))));
            }
        };

        let left = deadline.since(self.locks.bruit.clock().now());
        let deadline_ms = self.request.accept.then(|| millis(deadline.since(grant.started)));
        self.client.send_status(Reply::LockHolds { left_ms: millis(left), deadline_ms });
        Ok(())
    }

    /// Keeps the lock of a client that has disconnected without a release, while its job may be running.
    async fn keep_while_job_runs(&mut self, grant: &mut Grant<'_>) -> Result<(), String> {
        match grant.job() {
            Job::Unknown => return self.keep_for(grant.grace_period(), grant).await,
            job @ Job::Group(group) if job.may_run() => {
                let name = harmless(&self.request.name);
                let group = group.as_raw_nonzero();
                let text = format!(
                    "the client of lock {name} has disconnected while its job runs; the lock is kept until \
                     process group {group} has exited (`kill -- -{group}` ends it)"
                );
                let line =
                    Line::new("trouble", text.clone(), json!({ "text": text })).with_level(Level::WARN);
                // Log on another thread, because printing can block and this thread serves all locks.
                let logger = self.locks.logger.clone();
                let now = self.locks.bruit.clock().now();
                tokio::task::spawn_blocking(move || logger.print(&line, now));
            }
            Job::Group(_) | Job::Ended => {}
        }

        while grant.job().may_run() {
            self.keep_for(GROUP_POLL_INTERVAL, grant).await?;
        }
        Ok(())
    }

    /// Keeps the lock for `time` without a client. Fails if the lock is lost earlier.
    async fn keep_for(&mut self, time: Duration, grant: &mut Grant<'_>) -> Result<(), String> {
        let deadline = Instant::now().checked_add(time);
        while deadline.is_none_or(|deadline| Instant::now() < deadline) {
            grant.check()?;
            self.client.next(deadline).await;
        }
        Ok(())
    }

    /// Waits until the job of a lost lock has exited, or its grace period has expired. A connected client
    /// may not have read the loss, so its deadline must pass too. Returns whether the client has sent a release.
    async fn await_stop(&mut self, grant: &Grant<'_>) -> bool {
        let lost = Instant::now();
        let kill_at = lost + grant.kill_delay();
        let time_to_stop = grant.grace_period() + KILL_MARGIN.min(grant.grace_period());
        let mut deadline = lost + time_to_stop;
        if self.client.is_closed() {
            grant.job().signal(Signal::TERM);
        } else {
            let in_use_for = grant.in_use_until.since(self.locks.bruit.clock().now());
            deadline = deadline.max(Instant::now() + in_use_for);
        }

        while Instant::now() < deadline && (!self.client.is_closed() || grant.job().may_run()) {
            let job = grant.job();
            if kill_at <= Instant::now() {
                job.signal(Signal::KILL);
            }

            let check = Instant::now() + GROUP_POLL_INTERVAL.min(grant.grace_period() / 8);
            let timer = if job == Job::Unknown { deadline } else { check };
            match self.client.next(Some(timer)).await {
                Event::Release | Event::ReleaseUnused => return true,
                Event::Accept => self.client.refuse_accept(),
                Event::Closed => deadline = deadline.min(Instant::now() + time_to_stop),
                Event::Check => {}
            }
        }
        false
    }
}

/// Waits until the node has sent the lock release to the leader. The node delays a release until the leader
/// has confirmed the lock. This function polls, because no notice reports that the release was sent.
async fn await_release(locks: &Locks, name: &str) {
    let is_releasing = |node: &Node| node.locks().is_unlocking(name);
    let started = Instant::now();
    while locks.bruit.read(is_releasing) && started.elapsed() < RELEASE_TIMEOUT {
        tokio::time::sleep(Duration::from_millis(1).max(started.elapsed() / 4)).await;
    }
}
