//! Waiting for a lock, until the client has accepted the grant.

#![expect(clippy::result_large_err, reason = "the error is the response, which is built once per request")]

use std::time::Duration;

use bruit_udp::core::quorum::Reason;
use bruit_udp::core::{Node, Rejected};
use bruit_udp::{Leadership, Lock, LockState};
use tokio::time::Instant;

use super::client::Event;
use super::hold::Grant;
use super::{Task, locked};
use crate::base::duration::{millis, span};
use crate::base::label::{harmless, node_label};
use crate::member::errors;
use crate::protocol::{Reply, Response, warnings};

/// A free lock is granted within this time, so the client is not told earlier that it waits.
const QUIET_FOR: Duration = Duration::from_millis(400);
/// A leader that has not responded for this long is reported as unreachable.
const RESPONDS_WITHIN: Duration = Duration::from_secs(3);
/// A request that the node has rejected for a temporary reason is repeated after this time.
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The longest time in which a client must accept a grant.
const ACCEPTS_WITHIN: Duration = Duration::from_secs(1);

const NO_LEASES: &str = "the voters grant no leases; start them with --voters, or with --elect lease";

/// Why a request has not been granted yet.
#[derive(Debug, PartialEq, Eq)]
enum Obstacle {
    /// The leader with this name has not responded yet.
    NoResponse(String),
    /// The lock has a holder.
    Held(String),
    /// This agent keeps the lock for `--min-hold` until this time.
    MinHold(Instant),
    /// It is not known whether the lock has a holder.
    Unknown(String),
    /// The cluster has no locks yet, or the node does not take the request yet.
    Rejected(String),
}

/// The timers of one wait, and the last reason that the client was given.
struct Wait {
    started: Instant,
    deadline: Option<Instant>,
    /// Since when the leader has not responded.
    unanswered: Option<Instant>,
    reported: Option<Obstacle>,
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
            let grant =
                Grant::new(self.locks, lock, token).ok_or_else(|| self.refusal(self.locks.stop_reason()))?;
            if let Some(grant) = self.offer(grant).await? {
                return Ok(grant);
            }
        }
    }

    fn refusal(&self, reason: &str) -> Response {
        Response::Refused(format!("cannot take lock {}: {reason}", harmless(&self.request.name)))
    }

    /// Refuses a client that runs under the lock that it requests.
    fn refuse_nested(&self) -> Result<(), Response> {
        let bruit = &self.locks.bruit;
        let token = bruit.read(|node| node.locks().token(&self.request.name, bruit.clock().now()));
        if token.is_some_and(|token| self.request.inside.contains(&token.to_string())) {
            return Err(self.refusal("this command already runs under it, and locks are not reentrant"));
        }
        Ok(())
    }

    async fn wait_for_grant(&mut self, wait: &mut Wait) -> Result<(Lock, u64), Response> {
        let mut queued = None;
        loop {
            if self.locks.is_leaving() {
                return Err(self.refusal(self.locks.stop_reason()));
            }
            let requested =
                queued.take().map_or_else(|| self.locks.bruit.lock(self.request.name.clone()), Ok);
            let obstacle = match requested {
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
                Event::Accept | Event::Check => {}
            }
        }
    }

    fn obstacle(&self, lock: &Lock) -> Obstacle {
        if let Some(ends) = locked(&self.locks.min_holds).get(lock.name()) {
            return Obstacle::MinHold(*ends);
        }
        let state = lock.state();
        self.locks.bruit.read(|node| {
            unavailable(node, &self.locks.voters)
                .map_or_else(|| obstacle(node, lock.name(), state), Obstacle::Rejected)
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
        if is_temporary { Ok(Obstacle::Rejected(text)) } else { Err(self.refusal(&text)) }
    }

    /// Ends the wait or reports its reason. Returns when to check again without a notice.
    fn on_obstacle(&mut self, obstacle: Obstacle, wait: &mut Wait) -> Result<Option<Instant>, Response> {
        let now = Instant::now();
        let is_unanswered = matches!(obstacle, Obstacle::NoResponse(_));
        wait.unanswered = is_unanswered.then(|| wait.unanswered.unwrap_or(now));
        let overdue = wait.unanswered.map(|since| since + RESPONDS_WITHIN);
        let is_pending = overdue.is_some_and(|overdue| now < overdue);
        let text = obstacle.text();
        let name = harmless(&self.request.name);
        if self.request.attempt && !is_pending || wait.deadline.is_some_and(|deadline| deadline <= now) {
            return Err(match (&obstacle, self.request.attempt) {
                (Obstacle::Held(_) | Obstacle::MinHold(_), _)
                | (Obstacle::NoResponse(_) | Obstacle::Unknown(_), false) => {
                    Response::Ok(Reply::LockBusy { text: format!("{name}: {text}") })
                }
                (_, true) => self.refusal(&format!("{text}; use --wait to wait for it")),
                (Obstacle::Rejected(_), false) => self.refusal(&text),
            });
        }
        let retry = matches!(obstacle, Obstacle::Rejected(_)).then(|| now + RETRY_AFTER);
        let quiet_until = wait.started + QUIET_FOR;
        if !is_pending && quiet_until <= now && wait.reported.as_ref() != Some(&obstacle) {
            self.client.inform(Reply::LockWaits { text: format!("waiting for {name}: {text}") });
            wait.reported = Some(obstacle);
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
        let (clock, within) = (self.locks.bruit.clock(), ACCEPTS_WITHIN.min(self.locks.lease / 2));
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

impl Obstacle {
    fn text(&self) -> String {
        match self {
            Self::NoResponse(leader) => format!(
                "no response from the leader {leader}: check the link with `bruit ping {leader}`, and its release \
                 with `bruit info` on that host (0.1.0 has no locks)"
            ),
            Self::MinHold(ends) => {
                let left = span(millis(ends.saturating_duration_since(Instant::now())));
                format!("the --min-hold of an earlier command keeps it for another {left}")
            }
            Self::Held(text) | Self::Unknown(text) | Self::Rejected(text) => text.clone(),
        }
    }
}

/// Why the cluster cannot grant any lock yet, although the node has queued the request.
fn unavailable(node: &Node, voters: &[String]) -> Option<String> {
    let quorum = node.quorum();
    match quorum.roster() {
        _ if node.me().is_none() || quorum.reason() == Reason::NotJoined => {
            Some(errors::in_words(node, &Rejected::NotJoined))
        }
        Some(roster) => (!roster.leased).then(|| NO_LEASES.to_owned()),
        None if voters.is_empty() => None,
        None => {
            let missing = warnings::voters(node, voters).map(|missing| missing.text);
            Some(missing.unwrap_or_else(|| "no roster yet: the voters are creating it".to_owned()))
        }
    }
}

fn no_voters(node: &Node) -> String {
    let name = node_label(node, node.id());
    format!(
        "locks need voters; start all agents with the same --voters list, or a single agent with --voters {name}"
    )
}

/// Why this member's request is not granted. `state` is `None` if another local client is ahead.
fn obstacle(node: &Node, name: &str, state: Option<LockState>) -> Obstacle {
    let locks = node.locks();
    let member_state = locks.state(name);
    // Without a request of the member, the client ahead has lost the lock and its job is stopping.
    if state.is_none() && !matches!(member_state, Some(LockState::Waiting { .. })) {
        return Obstacle::Held("another client of this agent holds it".to_owned());
    }
    let leader = match node.election().leadership() {
        Leadership::Leading { .. } => node_label(node, node.id()),
        Leadership::Following { leader, .. } => node_label(node, leader),
        nobody @ (Leadership::Vacant | Leadership::NoQuorum | _) => {
            return Obstacle::Unknown(nobody.to_string());
        }
    };
    match member_state {
        Some(LockState::Waiting { holder: Some(holder) }) => {
            Obstacle::Held(format!("{} holds it", node_label(node, holder)))
        }
        Some(LockState::Waiting { holder: None }) if locks.is_answered(name) => {
            let longest = span(millis(node.config().election.lease * 17 / 4));
            Obstacle::Unknown(format!(
                "the new leader {leader} waits up to {longest} for earlier locks to expire"
            ))
        }
        _ => Obstacle::NoResponse(leader),
    }
}
