//! Explains why a client is waiting for a lock, and estimates the remaining wait.

use std::time::Duration;

use bruit::coordination::{Leadership, LockState};
use bruit::core::election::WaitReason;
use bruit::core::quorum::Reason;
use bruit::core::{MemberState, Node, NodeId, Rejected, Time};

use crate::base::duration::{format_ms, millis};
use crate::base::label::node_label;
use crate::member::errors;
use crate::protocol::warnings;

pub(super) const NO_LEASES_MESSAGE: &str =
    "the voters grant no leases; start them with --voters, or with --elect lease";

/// The kinds of reason why a lock is not granted yet. The kind decides how `--try` and `--wait` fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The leader has not responded yet.
    NoResponse,
    /// The lock has a holder.
    Held,
    /// It is not known whether the lock has a holder.
    Unknown,
    /// The cluster cannot grant locks yet, or the node has rejected the request temporarily.
    Rejected,
}

/// Why a request has not been granted yet.
#[derive(Debug)]
pub(super) struct Obstacle {
    pub(super) kind: Kind,
    /// The message for the client. It omits the remaining time, because the message is sent again whenever
    /// its text changes.
    pub(super) reason: String,
    /// A suffix for `reason` that states the remaining time. Empty if that time is unknown.
    remaining: String,
}

impl Obstacle {
    pub(super) fn new(kind: Kind, reason: impl Into<String>) -> Self {
        Self { kind, reason: reason.into(), remaining: String::new() }
    }

    fn with_time(self, prefix: &str, time: Duration) -> Self {
        Self { remaining: format!("{prefix} {}", format_ms(millis(time))), ..self }
    }

    pub(super) fn text(&self) -> String {
        format!("{}{}", self.reason, self.remaining)
    }

    /// Returns the reason to report while this agent keeps the lock for an earlier client's `--min-hold`.
    pub(super) fn min_hold(remaining: Duration) -> Self {
        Self::new(Kind::Held, "the --min-hold of an earlier command keeps it")
            .with_time(" for another", remaining)
    }

    /// Determines why this member's lock request is not granted. `state` is `None` if the request is queued
    /// behind another client of this agent.
    pub(super) fn of(node: &Node, name: &str, state: Option<LockState>, now: Time) -> Self {
        let locks = node.locks();
        let member_state = locks.state(name);
        // Another client of this agent is ahead in the queue. It counts as the holder even if the node no
        // longer has the lock, because that client is then still stopping its job.
        if state.is_none() && !matches!(member_state, Some(LockState::Waiting { .. })) {
            return Self::new(Kind::Held, "another client of this agent holds it");
        }

        let leader = match node.election().elected() {
            Leadership::Leading { .. } => node_label(node, node.id()),
            Leadership::Following { leader, .. } => node_label(node, leader),
            Leadership::Vacant => return Self::no_leader(node, now),
            other @ (Leadership::NoQuorum | _) => return Self::new(Kind::Unknown, other.to_string()),
        };

        match member_state {
            Some(LockState::Waiting { holder: Some(holder) }) => Self::held(node, holder),
            Some(LockState::Waiting { holder: None }) if locks.is_answered(name) => {
                Self::delayed_by_leader(node, &leader, now)
            }
            _ => {
                let reason = format!(
                    "no response from the leader {leader}: check the link with `bruit ping {leader}`"
                );
                Self::new(Kind::NoResponse, reason)
            }
        }
    }

    fn held(node: &Node, holder: NodeId) -> Self {
        let name = node_label(node, holder);

        // A hidden member still runs, and renews its locks.
        let is_hidden = node.probation(holder).is_some();
        if is_hidden || node.member(holder).is_none_or(|member| member.state != MemberState::Down) {
            return Self::new(Kind::Held, format!("{name} holds it"));
        }
        Self::new(Kind::Held, format!("{name} holds it, but is down"))
            .with_time("; unless it returns, its lock expires within", lock_expiry(node))
    }

    fn delayed_by_leader(node: &Node, leader: &str, now: Time) -> Self {
        let reason = format!("the new leader {leader} waits for earlier locks to expire");

        let wait = node.startup_wait(now).filter(|wait| wait.reason != WaitReason::Abstention);
        if let Some((voter, wait)) = wait.and_then(|wait| Some((node_label(node, wait.voter?), wait))) {
            let reason = format!("{reason}, because {voter} has or had a longer lease (see `bruit health`)");
            return Self::new(Kind::Unknown, reason).with_time(", for at most", wait.remaining);
        }

        // Only the leader knows how long it waits, because it may have seen a longer lease than this member has.
        let usual = node.locks().failover_wait(now);
        match wait.filter(|_| node.election().elected_token(now).is_some()) {
            Some(wait) => Self::new(Kind::Unknown, reason).with_time(", for at most", wait.remaining),
            None if usual.is_zero() => Self::new(
                Kind::Unknown,
                format!(
                    "the leader {leader} has not granted it yet; `bruit status` on {leader} shows if it waits"
                ),
            ),
            None => Self::new(Kind::Unknown, reason).with_time(", which normally takes at most", usual),
        }
    }

    fn first_roster(node: &Node, now: Time) -> Self {
        let reason =
            "no roster yet: new voters wait for members that remember an earlier one, and then for its locks";
        let delay = node.startup_wait(now).filter(|wait| wait.reason == WaitReason::FirstRoster);
        let remaining = delay.map_or(Duration::ZERO, |wait| wait.remaining) + lock_expiry(node);
        Self::new(Kind::Rejected, reason).with_time(", which normally takes another", remaining)
    }

    fn no_leader(node: &Node, now: Time) -> Self {
        let lease = node.config().election.lease;
        if let Some(warning) = warnings::unconfirmed_warning(node, now) {
            Self::new(Kind::Unknown, format!("no leader; {warning}"))
        } else if !node.election().has_candidate() {
            Self::new(Kind::Unknown, "no leader, and no running voter stands for election")
        } else if let Some(wait) = node.startup_wait(now).filter(|wait| wait.reason == WaitReason::Abstention)
        {
            Self::new(Kind::Unknown, "no leader yet: voters abstain after their start")
                .with_time(", this one for another", wait.remaining)
        } else if let Some(wait) = node.long_wait(now) {
            let voter = wait.voter.map(|id| node_label(node, id)).unwrap_or_default();
            Self::new(Kind::Unknown, format!("no leader: the voter {voter} abstains"))
                .with_time(" for another", wait.remaining)
        } else if node
            .quorum()
            .roster()
            .is_some_and(|roster| roster.nodes.iter().any(|(id, _)| node.election().has_other_lease(*id)))
        {
            Self::new(Kind::Unknown, "no leader: the voters' leases differ; see `bruit health` on each voter")
        } else {
            Self::new(Kind::Unknown, "no leader yet: the voters are electing one")
                .with_time(", which normally takes at most", lease * 3 / 2)
        }
    }
}

/// Returns the longest time for which a leader reserves a lock whose TTL is unknown: four leases plus the clock drift.
fn lock_expiry(node: &Node) -> Duration {
    node.config().election.lease * 17 / 4
}

/// Why the cluster cannot grant any lock yet, although the node has queued the request.
pub(super) fn unavailability(node: &Node, voters: &[String], now: Time) -> Option<Obstacle> {
    let quorum = node.quorum();
    let reason = match quorum.roster() {
        _ if node.me().is_none() || quorum.reason() == Reason::NotJoined => {
            let reason = errors::explain_rejection(node, &Rejected::NotJoined);
            warnings::voters(node, voters)
                .map_or_else(|| reason.clone(), |missing| format!("{reason}; {}", missing.text))
        }
        Some(roster) => (!roster.leased).then(|| NO_LEASES_MESSAGE.to_owned())?,
        None if voters.is_empty() => return None,
        None => match warnings::voters(node, voters) {
            Some(missing) => missing.text,
            None => return Some(Obstacle::first_roster(node, now)),
        },
    };
    Some(Obstacle::new(Kind::Rejected, reason))
}

pub(super) fn no_voters_message(node: &Node) -> String {
    let name = node_label(node, node.id());
    format!(
        "locks need voters; start all agents with the same --voters list, or a single agent with --voters {name} \
         (for a trial, with --dev). The variable is BRUIT_VOTERS"
    )
}
