//! Waiting for a lock, until the client has accepted the grant.

#![expect(clippy::result_large_err, reason = "the error is the response, which is built once per request")]

use std::time::Duration;

use bruit_udp::Lock;
use bruit_udp::core::Rejected;
use tokio::time::Instant;

use super::client::Event;
use super::hold::Grant;
use super::obstacle::{Kind, NO_LEASES, Obstacle, no_voters, unavailable};
use super::{Task, locked};
use crate::base::label::harmless;
use crate::member::errors;
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::{Reply, Response};

/// A free lock is granted within this time, so the client is not told earlier that it waits.
const QUIET_FOR: Duration = Duration::from_millis(400);
/// A leader that has not responded for this long is reported as unreachable.
const RESPONDS_WITHIN: Duration = Duration::from_secs(3);
/// A request that the node has rejected for a temporary reason is repeated after this time.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The longest time in which a client must accept a grant.
const ACCEPTS_WITHIN: Duration = Duration::from_secs(1);

/// The timers of one wait, and the last reason that the client was given.
struct Wait {
    started: Instant,
    deadline: Option<Instant>,
    /// Since when the leader has not responded.
    unanswered: Option<Instant>,
    reported: Option<String>,
}

impl<'a> Task<'a> {
    /// Waits until the client has the lock. The error is the last response to its request.
    pub(super) async fn acquire(&mut self) -> Result<Grant<'a>, Response> {
        self.refuse_nested()?;
        let started = Instant::now();
        let deadline = self.request.wait_ms.and_then(|ms| started.checked_add(Duration::from_millis(ms)));
        let mut wait = Wait { started, deadline, unanswered: None, reported: None };
        loop {
            let (lock, token) = self.wait_for_grant(&mut wait).await?;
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

    /// Refuses a client that runs under the lock that it requests.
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
                Err(rejected) => self.temporary(&rejected)?,
            };
            let timer = self.on_obstacle(obstacle, wait)?;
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
        let (bruit, name) = (&self.locks.bruit, &self.request.name);
        match self.request.ttl_ms {
            Some(ms) => bruit.lock_for(name, Duration::from_millis(ms)),
            None => bruit.lock(name),
        }
    }

    fn obstacle(&self, lock: &Lock) -> Obstacle {
        if let Some(ends) = locked(&self.locks.min_holds).get(lock.name()) {
            return Obstacle::min_hold(ends.saturating_duration_since(Instant::now()));
        }
        let (state, now) = (lock.state(), self.locks.bruit.clock().now());
        self.locks.bruit.read(|node| match unavailable(node, &self.locks.voters) {
            Some(reason) => Obstacle::new(Kind::Rejected, reason),
            None => Obstacle::of(node, lock.name(), state, now, self.locks.started.elapsed()),
        })
    }

    /// Describes a rejection that can pass. The error is the response to one that cannot.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few rejections need their own text")]
    fn temporary(&self, rejected: &Rejected) -> Result<Obstacle, Response> {
        let (is_temporary, text) = self.locks.bruit.read(|node| match rejected {
            // Other agents may have been started with --voters.
            Rejected::NoRoster => {
                (self.request.wait_ms.is_some() && node.member_count() > 1, no_voters(node))
            }
            Rejected::NoLeases => (false, NO_LEASES.to_owned()),
            other => {
                let passes =
                    matches!(other, Rejected::NotStarted | Rejected::NotJoined | Rejected::TooMany { .. });
                (passes, errors::in_words(node, other))
            }
        });
        if is_temporary {
            Ok(Obstacle::new(Kind::Rejected, text))
        } else {
            Err(self.refusal(Code::of(rejected), &text))
        }
    }

    /// Ends the wait or reports its reason. Returns when to check again without a notice.
    fn on_obstacle(&mut self, obstacle: Obstacle, wait: &mut Wait) -> Result<Option<Instant>, Response> {
        let now = Instant::now();
        let is_unanswered = obstacle.kind == Kind::NoResponse;
        wait.unanswered = is_unanswered.then(|| wait.unanswered.unwrap_or(now));
        let overdue = wait.unanswered.map(|since| since + RESPONDS_WITHIN);
        let is_pending = overdue.is_some_and(|overdue| now < overdue);
        let text = obstacle.text();
        let name = harmless(&self.request.name);
        if self.request.attempt && !is_pending || wait.deadline.is_some_and(|deadline| deadline <= now) {
            return Err(match (obstacle.kind, self.request.attempt) {
                (Kind::Held, _) | (Kind::NoResponse | Kind::Unknown, false) => {
                    Response::Ok(Reply::LockBusy { text: format!("{name}: {text}") })
                }
                (_, true) => self.refusal(Code::NotReady, &format!("{text}; use --wait to wait for it")),
                (Kind::Rejected, false) => self.refusal(Code::NotReady, &text),
            });
        }
        let retry = (obstacle.kind == Kind::Rejected).then(|| now + RETRY_AFTER);
        let quiet_until = wait.started + QUIET_FOR;
        if !is_pending && quiet_until <= now && wait.reported.as_ref() != Some(&obstacle.reason) {
            self.client.inform(Reply::LockWaits { text: format!("waiting for {name}: {text}") });
            wait.reported = Some(obstacle.reason);
        }
        Ok([wait.deadline, overdue, retry, Some(quiet_until)]
            .into_iter()
            .flatten()
            .filter(|at| now < *at)
            .min())
    }

    /// Sends the grant. If the client does not accept it in time, for example because it is stopped, the grant
    /// is withdrawn, and `None` is returned once the client runs again.
    async fn offer(&mut self, mut grant: Grant<'a>) -> Result<Option<Grant<'a>>, Response> {
        self.client.send(&Response::Ok(Reply::Locked(grant.view())));
        if !self.request.accept {
            return Ok(Some(grant));
        }
        let (clock, within) = (self.locks.bruit.clock(), ACCEPTS_WITHIN.min(grant.time_to_stop() / 2));
        let deadline = Instant::now() + within;
        let mut event = Event::Check;
        while event == Event::Check && Instant::now() < deadline {
            event = self.client.next(Some(deadline)).await;
        }
        // The client counts its deadline from before it sent the request, so a late one would shorten the lock.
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
