//! Waiting for a lock, until the client has accepted the grant.

#![expect(clippy::result_large_err, reason = "the error is the response, which is built once per request")]

use std::time::Duration;

use bruit::Lock;
use bruit::core::Rejected;
use bruit::errors::{LockWait, LockWaitKind as Kind};
use bruit::internal::lock_wait::NO_LEASES_MESSAGE;
use tokio::time::Instant;

use super::client::Event;
use super::hold::Grant;
use super::obstacle::{min_hold, no_voters_message};
use super::{Task, lock_mutex};
use crate::base::duration::millis;
use crate::base::label::harmless;
use crate::member::errors;
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::{Reply, Response};

/// How long a lock request waits before the agent tells the client why. A free lock is granted sooner, so its
/// client gets no such message.
const WAIT_NOTICE_DELAY: Duration = Duration::from_millis(400);
/// A leader that has not responded for this long is reported as unreachable.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// A request that the node has rejected for a temporary reason is repeated after this time.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum time that a client has to accept a grant.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(1);

/// The state of a waiting lock request: its timers, and the latest reason for the wait that was sent to the
/// client.
struct Wait {
    started: Instant,
    deadline: Option<Instant>,
    /// The start of the current period without a response from the leader.
    unanswered_since: Option<Instant>,
    reported: Option<String>,
}

impl<'a> Task<'a> {
    /// Waits until the client has the lock. On failure, returns the final response to send.
    pub(super) async fn acquire(&mut self) -> Result<Grant<'a>, Response> {
        self.refuse_nested()?;
        let started = Instant::now();
        let deadline = self.request.wait_ms.and_then(|ms| started.checked_add(Duration::from_millis(ms)));
        let mut wait = Wait { started, deadline, unanswered_since: None, reported: None };

        loop {
            let (lock, token) = self.wait_for_grant(&mut wait).await?;
            if self.request.relies_on_deadline() {
                self.locks.protect_deadlines().await;
            }

            let grant = Grant::new(self.locks, lock, token)
                .ok_or_else(|| self.refusal(Code::Stopping, self.locks.stop_reason()))?;
            if let Some(grant) = self.offer(grant).await? {
                return Ok(grant);
            }
        }
    }

    fn refusal(&self, code: Code, reason: &str) -> Response {
        let text = format!("cannot take lock {}: {reason}", harmless(&self.request.name));
        Response::Refused(Refusal::new(code, text))
    }

    /// Refuses a client that already runs under the requested lock, because it would deadlock.
    fn refuse_nested(&self) -> Result<(), Response> {
        let bruit = &self.locks.bruit;
        let token = bruit.read(|node| node.locks().token(&self.request.name, bruit.clock().now()));
        if token.is_some_and(|token| self.request.inside.contains(&token.to_string())) {
            return Err(self
                .refusal(Code::Conflict, "this command already runs under it, and locks are not reentrant"));
        }
        Ok(())
    }

    async fn wait_for_grant(&mut self, wait: &mut Wait) -> Result<(Lock, u64), Response> {
        let mut queued = None;
        loop {
            if self.locks.is_leaving() {
                return Err(self.refusal(Code::Stopping, self.locks.stop_reason()));
            }

            let obstacle = match queued.take().map_or_else(|| self.enqueue(), Ok) {
                Ok(lock) => {
                    if let Some(token) = lock.wait(Duration::ZERO) {
                        return Ok((lock, token));
                    }
                    self.obstacle(queued.insert(lock))
                }
                Err(rejected) => self.classify_rejection(&rejected)?,
            };

            let timer = self.on_obstacle(&obstacle, wait)?;
            match self.client.next(timer).await {
                Event::Release | Event::ReleaseUnused | Event::Closed => {
                    return Err(Response::Ok(Reply::Done {}));
                }
                Event::Accept => self.client.refuse_accept(),
                Event::Check => {}
            }
        }
    }

    fn enqueue(&self) -> Result<Lock, Rejected> {
        let bruit = &self.locks.bruit;
        let name = &self.request.name;
        match self.request.ttl_ms {
            Some(ms) => bruit.lock_for(name, Duration::from_millis(ms)),
            None if self.request.standby => bruit.lock_as_standby(name),
            None => bruit.lock(name),
        }
    }

    fn obstacle(&self, lock: &Lock) -> LockWait {
        if let Some(expiry) = lock_mutex(&self.locks.min_holds).get(lock.name()) {
            return min_hold(expiry.saturating_duration_since(Instant::now()));
        }
        let state = lock.state();
        let now = self.locks.bruit.clock().now();
        self.locks.bruit.read(|node| LockWait::of(node, &self.locks.voters, lock.name(), state, now))
    }

    /// Returns the reason to keep waiting if the node's rejection is temporary. If it is permanent, fails
    /// with the response for the client.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few rejections need their own text")]
    fn classify_rejection(&self, rejected: &Rejected) -> Result<LockWait, Response> {
        let (is_temporary, text) = self.locks.bruit.read(|node| match rejected {
            // A missing roster may be temporary, because other agents may have been started with --voters.
            Rejected::NoRoster => {
                (self.request.wait_ms.is_some() && node.member_count() > 1, no_voters_message(node))
            }
            Rejected::NoLeases => (false, NO_LEASES_MESSAGE.to_owned()),
            other => {
                let is_temporary =
                    matches!(other, Rejected::NotStarted | Rejected::NotJoined | Rejected::TooMany { .. });
                (is_temporary, errors::explain_rejection(node, other))
            }
        });

        if is_temporary {
            Ok(LockWait::new(Kind::NotReady, text))
        } else {
            Err(self.refusal(Code::of(rejected), &text))
        }
    }

    /// Handles a request that cannot be granted yet: either fails it, or tells the client why it must wait.
    /// Returns the time of the next check, unless a notice triggers one earlier.
    fn on_obstacle(&mut self, obstacle: &LockWait, wait: &mut Wait) -> Result<Option<Instant>, Response> {
        let now = Instant::now();
        let is_unanswered = obstacle.kind() == Kind::NoResponse;
        wait.unanswered_since = is_unanswered.then(|| wait.unanswered_since.unwrap_or(now));
        let overdue = wait.unanswered_since.map(|since| since + LEADER_TIMEOUT);
        let is_pending = overdue.is_some_and(|overdue| now < overdue);

        let text = obstacle.to_string();
        let name = harmless(&self.request.name);
        if self.request.attempt && !is_pending || wait.deadline.is_some_and(|deadline| deadline <= now) {
            return Err(match (obstacle.kind(), self.request.attempt) {
                (Kind::Held, _) | (Kind::NoResponse | Kind::Unknown, false) => {
                    Response::Ok(Reply::LockBusy {
                        text: format!("{name}: {text}"),
                        retry_ms: obstacle.remaining().map(millis),
                    })
                }
                (_, true) => self.refusal(Code::NotReady, &format!("{text}; use --wait to wait for it")),
                (_, false) => self.refusal(Code::NotReady, &text),
            });
        }

        let retry = (obstacle.kind() == Kind::NotReady).then(|| now + RETRY_INTERVAL);
        let quiet_until = wait.started + WAIT_NOTICE_DELAY;
        if !is_pending && quiet_until <= now && wait.reported.as_deref() != Some(obstacle.reason()) {
            self.client.send_status(Reply::LockWaits { text: format!("waiting for {name}: {text}") });
            wait.reported = Some(obstacle.reason().to_owned());
        }

        Ok([wait.deadline, overdue, retry, Some(quiet_until)]
            .into_iter()
            .flatten()
            .filter(|at| now < *at)
            .min())
    }

    /// Offers the lock to the client. Withdraws the offer if the client does not accept it in time, for
    /// example because the client is suspended. After a withdrawal, returns `None` when the late acceptance
    /// arrives.
    async fn offer(&mut self, mut grant: Grant<'a>) -> Result<Option<Grant<'a>>, Response> {
        self.client.send(&Response::Ok(Reply::Locked(grant.view())));
        if !self.request.accept {
            return Ok(Some(grant));
        }

        let clock = self.locks.bruit.clock();
        let within = ACCEPT_TIMEOUT.min(grant.grace_period() / 2);
        let deadline = Instant::now() + within;
        let mut event = Event::Check;
        while event == Event::Check && Instant::now() < deadline {
            event = self.client.next(Some(deadline)).await;
        }

        // Ignore a late `AcceptLock`. The client measures the lock's validity from just before it sent that
        // request, so any delay shortens the time for which it can use the lock.
        if event == Event::Accept && clock.now().since(grant.started) <= within {
            grant.started = clock.now();
            return Ok(Some(grant));
        }

        drop(grant);
        while event == Event::Check {
            event = self.client.next(None).await;
        }
        if event == Event::Accept { Ok(None) } else { Err(Response::Ok(Reply::Done {})) }
    }
}
