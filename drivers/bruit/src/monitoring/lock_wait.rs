//! Explains why a lock is not granted, and estimates the remaining wait.

use std::time::Duration;

use bruit_core::election::{Leadership, WaitReason};
use bruit_core::locks::LockState;
use bruit_core::quorum::{QuorumState, Reason};
use bruit_core::{MemberState, Node, NodeId, Time};

use super::health;
use crate::base::text::node_label;
use crate::error::lock_wait::{LockWait, LockWaitKind};

/// Why a roster's voters grant no locks.
pub const NO_LEASES_MESSAGE: &str =
    "the voters grant no leases; start them with --voters, or with --elect lease";
/// Why a member that has just started rejects commands.
pub const NOT_JOINED_MESSAGE: &str = "not joined yet: no member has been contacted yet, or another process is using this member's name; see its log";

impl LockWait {
    /// Explains a request in this `state`. `voters` are the names that this member was configured with.
    #[doc(hidden)]
    #[must_use]
    pub fn of(node: &Node, voters: &[String], name: &str, state: Option<LockState>, now: Time) -> Self {
        unavailability(node, voters, now).unwrap_or_else(|| Self::of_request(node, name, state, now))
    }

    /// Explains why a cluster whose voters run has no leader yet. Returns `None` in any other state.
    #[doc(hidden)]
    #[must_use]
    pub fn for_leader(node: &Node, voters: &[String], now: Time) -> Option<Self> {
        let quorum = node.quorum();
        let Some(roster) = quorum.roster() else {
            let has_voters = !voters.is_empty() && health::voters(node, voters).is_none();
            return (has_voters && quorum.reason() != Reason::NotJoined)
                .then(|| Self::first_roster(node, now));
        };

        let is_vacant = node.election().elected() == Leadership::Vacant;
        (roster.leased && is_vacant && quorum.quorum_state() == QuorumState::Up)
            .then(|| Self::no_leader(node, now))
    }

    /// Determines why this member's lock request is not granted. `state` is `None` if the request is queued
    /// behind another client of this agent.
    fn of_request(node: &Node, name: &str, state: Option<LockState>, now: Time) -> Self {
        let locks = node.locks();
        let member_state = locks.state(name);
        // Another client of this member is ahead in the queue. It counts as the holder even if the node no
        // longer has the lock, because that client is then still stopping its job.
        if state.is_none() && !matches!(member_state, Some(LockState::Waiting { .. })) {
            return Self::new(LockWaitKind::Held, "another client of this member holds it");
        }

        let leader = match node.election().elected() {
            Leadership::Leading { .. } => node_label(node, node.id()),
            Leadership::Following { leader, .. } => node_label(node, leader),
            Leadership::Vacant => return Self::no_leader(node, now),
            other @ (Leadership::NoQuorum | _) => return Self::new(LockWaitKind::Unknown, other.to_string()),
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
                Self::new(LockWaitKind::NoResponse, reason)
            }
        }
    }

    fn held(node: &Node, holder: NodeId) -> Self {
        let name = node_label(node, holder);

        // A hidden member still runs, and renews its locks.
        let is_hidden = node.probation(holder).is_some();
        if is_hidden || node.member(holder).is_none_or(|member| member.state != MemberState::Down) {
            return Self::new(LockWaitKind::Held, format!("{name} holds it"));
        }
        Self::new(LockWaitKind::Held, format!("{name} holds it, but is down"))
            .with_time("; unless it returns, its lock expires within", lock_expiry(node))
    }

    fn delayed_by_leader(node: &Node, leader: &str, now: Time) -> Self {
        let reason = format!("the new leader {leader} waits for earlier locks to expire");

        let wait = node.startup_wait(now).filter(|wait| wait.reason != WaitReason::Abstention);
        if let Some((voter, wait)) = wait.and_then(|wait| Some((node_label(node, wait.voter?), wait))) {
            let reason = format!("{reason}, because {voter} has or had a longer lease (see `bruit health`)");
            return Self::new(LockWaitKind::Unknown, reason).with_time(", for at most", wait.remaining);
        }

        // Only the leader knows how long it waits, because it may have seen a longer lease than this member has.
        let usual = node.locks().failover_wait(now);
        match wait.filter(|_| node.election().elected_token(now).is_some()) {
            Some(wait) => Self::new(LockWaitKind::Unknown, reason).with_time(", for at most", wait.remaining),
            None if usual.is_zero() => Self::new(
                LockWaitKind::Unknown,
                format!(
                    "the leader {leader} has not granted it yet; `bruit status` on {leader} shows if it waits"
                ),
            ),
            None => {
                Self::new(LockWaitKind::Unknown, reason).with_time(", which normally takes at most", usual)
            }
        }
    }

    fn first_roster(node: &Node, now: Time) -> Self {
        let reason =
            "no roster yet: new voters wait for members that remember an earlier one, and then for its locks";
        let delay = node.startup_wait(now).filter(|wait| wait.reason == WaitReason::FirstRoster);
        let remaining = delay.map_or(Duration::ZERO, |wait| wait.remaining) + lock_expiry(node);
        Self::new(LockWaitKind::NotReady, reason).with_time(", which normally takes another", remaining)
    }

    fn no_leader(node: &Node, now: Time) -> Self {
        let lease = node.config().election.lease;
        if let Some(warning) = health::unconfirmed_warning(node, now) {
            Self::new(LockWaitKind::Unknown, format!("no leader; {warning}"))
        } else if !node.election().has_candidate() {
            Self::new(LockWaitKind::Unknown, "no leader, and no running voter stands for election")
        } else if let Some(wait) = node.startup_wait(now).filter(|wait| wait.reason == WaitReason::Abstention)
        {
            Self::new(LockWaitKind::Unknown, "no leader yet: voters abstain after their start")
                .with_time(", this one for another", wait.remaining)
        } else if let Some(wait) = node.long_wait(now) {
            let voter = wait.voter.map(|id| node_label(node, id)).unwrap_or_default();
            Self::new(LockWaitKind::Unknown, format!("no leader: the voter {voter} abstains"))
                .with_time(" for another", wait.remaining)
        } else if node
            .quorum()
            .roster()
            .is_some_and(|roster| roster.nodes.iter().any(|(id, _)| node.election().has_other_lease(*id)))
        {
            Self::new(
                LockWaitKind::Unknown,
                "no leader: the voters' leases differ; see `bruit health` on each voter",
            )
        } else {
            Self::new(LockWaitKind::Unknown, "no leader yet: the voters are electing one")
                .with_time(", which normally takes at most", lease * 3 / 2)
        }
    }
}

/// Returns the longest time for which a leader reserves a lock whose TTL is unknown: four leases plus the clock drift.
fn lock_expiry(node: &Node) -> Duration {
    node.config().election.lease * 17 / 4
}

/// Why the cluster cannot grant any lock yet, although the node has queued the request.
fn unavailability(node: &Node, voters: &[String], now: Time) -> Option<LockWait> {
    let quorum = node.quorum();
    let reason = match quorum.roster() {
        _ if node.me().is_none() || quorum.reason() == Reason::NotJoined => {
            let reason = NOT_JOINED_MESSAGE.to_owned();
            health::voters(node, voters)
                .map_or_else(|| reason.clone(), |missing| format!("{reason}; {}", missing.text))
        }
        Some(roster) => (!roster.leased).then(|| NO_LEASES_MESSAGE.to_owned())?,
        None if voters.is_empty() => return None,
        None => match health::voters(node, voters) {
            Some(missing) => missing.text,
            None => return Some(LockWait::first_roster(node, now)),
        },
    };
    Some(LockWait::new(LockWaitKind::NotReady, reason))
}
