//! The PaxosLease acceptor: a voter that grants the lease to one process at a time, without needing a disk.
//!
//! While a granted lease is valid, the acceptor rejects all other proposers. The acceptor never lowers its
//! promise. After a start, it abstains until every lease that it may have granted earlier has expired.

use core::time::Duration;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::wire::Step;

/// The process that a lease belongs to (rule E1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Owner {
    pub(crate) id: NodeId,
    pub(crate) boot: u64,
}

/// A request for the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct VoteRequest {
    pub(crate) step: Step,
    pub(crate) ticket: u64,
    pub(crate) round: u64,
    /// The round of a lease that was handed over to the sender, or 0.
    pub(crate) ended: u64,
    /// The duration that a renewal requests, or `None` for the full lease duration (rule E26).
    pub(crate) term: Option<Duration>,
}

/// How long a voter honours a request on its own clock, including the allowance for drift.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GrantTimes {
    /// How long the voter honours this request, which may ask for less than a full lease.
    pub(crate) term: Duration,
    /// How long the voter honours a full lease.
    pub(crate) whole: Duration,
}

/// The response of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Vote {
    pub(crate) ticket: u64,
    pub(crate) granted: bool,
    pub(crate) promised: u64,
    /// How much longer the voter expects to refuse requests.
    pub(crate) wait: Duration,
    /// In a granted vote on a Prepare, whether the voter's history is complete (rule E3).
    pub(crate) has_complete_history: bool,
}

/// A lease that this voter has granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Grant {
    pub(crate) owner: Owner,
    pub(crate) round: u64,
    pub(crate) until: Time,
}

/// The state of a voter.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Acceptor {
    /// The lowest round in which a new election may start. An earlier boot of this voter may have promised
    /// the lower rounds. Renewals are exempt, because a leader would otherwise lose the vote of every voter
    /// that restarts.
    pub(crate) floor: u64,
    /// The highest promised round. Lower rounds are refused.
    pub(crate) promised: u64,
    /// The only process that may use the promised round.
    pub(crate) promised_to: Option<Owner>,
    /// The time at which the promise to refuse lower rounds ends. By then, the candidate's election attempt
    /// has expired (rule E29).
    pub(crate) promise_expires_at: Time,
    /// The leases of all rounds below this number were released or replaced.
    pub(crate) leases_ended_below_round: u64,
    pub(crate) grant: Option<Grant>,
    /// The voter abstains until this time. It is a copy, which is taken from the waits before each vote.
    pub(crate) abstains_until: Time,
}

impl Acceptor {
    /// Creates a voter that refuses to start rounds below `floor`, and abstains until `abstains_until`.
    pub(crate) const fn new(floor: u64, abstains_until: Time) -> Self {
        Self {
            floor,
            promised: 0,
            promised_to: None,
            promise_expires_at: Time::ZERO,
            leases_ended_below_round: 0,
            grant: None,
            abstains_until,
        }
    }

    /// Returns the expiry time of the granted lease, if that lease is still valid.
    pub(crate) fn granted_until(&self, now: Time) -> Option<Time> {
        self.grant.map(|grant| grant.until).filter(|until| now < *until)
    }

    /// Whether this voter has promised a round whose lease it has not been asked to grant yet.
    pub(crate) fn awaits_proposal(&self, now: Time) -> bool {
        self.promised_to.is_some()
            && self.leases_ended_below_round < self.promised
            && now < self.promise_expires_at
    }

    /// Votes on a request. A release gets no vote (rule E6).
    pub(crate) fn on_request(
        &mut self,
        owner: Owner,
        vote_request: VoteRequest,
        times: GrantTimes,
        now: Time,
    ) -> Option<Vote> {
        let VoteRequest { step, ticket, round, ended, .. } = vote_request;
        if step == Step::Release {
            // Only the owner may release a lease. The round alone does not identify the lease, because a
            // round can be reused after voters have lost their state (rule E28).
            if self.grant.is_none_or(|grant| grant.round != round || grant.owner == owner) {
                self.release(round);
            }
            return None;
        }
        if ended != 0 && step != Step::PreVote {
            self.release(ended);
        }

        let grant = self.grant.filter(|grant| now < grant.until);
        let is_same_lease = grant.is_some_and(|grant| (grant.owner, grant.round) == (owner, round));
        let wait = match grant {
            // While a lease is valid, only its renewals are granted. Even its owner cannot start a new round.
            Some(grant) if !(is_same_lease && step == Step::Propose) => grant.until.since(now),
            _ => self.abstains_until.since(now),
        };

        let is_promised_to_other =
            round == self.promised && self.promised_to.is_some_and(|other| other != owner);
        let is_round_too_low = round < self.promised || is_promised_to_other;
        let has_lapsed = now >= self.promise_expires_at && round >= self.leases_ended_below_round;
        let is_stale = match step {
            Step::Prepare => is_round_too_low || round < self.floor,
            Step::Propose => is_round_too_low && !has_lapsed,
            Step::PreVote | Step::Release => false,
        };
        let granted = wait.is_zero() && !is_stale;

        if granted && step != Step::PreVote && !is_round_too_low {
            self.promised = round;
            self.promised_to = Some(owner);
            self.promise_expires_at = now + times.whole;
        }
        if granted && step == Step::Propose {
            // Never shorten the grant, because the owner may still rely on an earlier, longer one (rule E26).
            let until = grant.map_or(now, |grant| grant.until).max(now + times.term);
            self.grant = Some(Grant { owner, round, until });
            self.leases_ended_below_round = self.leases_ended_below_round.max(round);
        }
        Some(Vote {
            ticket,
            granted,
            promised: self.promised.max(self.floor),
            wait,
            has_complete_history: false,
        })
    }

    /// Ends the lease of a process that has left. Returns whether that process had a valid lease.
    pub(crate) fn on_left(&mut self, owner: Owner, now: Time) -> bool {
        let Some(grant) = self.grant.filter(|grant| grant.owner == owner && now < grant.until) else {
            return false;
        };
        self.release(grant.round);
        true
    }

    /// Ends a lease and its round, so that a late request cannot revive it (rule E16).
    fn release(&mut self, round: u64) {
        if self.grant.is_some_and(|grant| grant.round == round) {
            self.grant = None;
        }

        self.leases_ended_below_round = self.leases_ended_below_round.max(round + 1);
        if round >= self.promised {
            self.promised = round + 1;
            self.promised_to = None;
        }
    }
}
