//! A voter: it grants one process at a time a lease, and needs no disk for that (PaxosLease, the acceptor).
//!
//! While a lease that it has granted lasts, it rejects all other proposers. It never lowers its promise.
//! After a start it abstains until every lease that it may have granted earlier has expired.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::wire::Step;

/// The process that a lease belongs to (rule E1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) id: NodeId,
    pub(crate) boot: u64,
}

/// A request for the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Ask {
    pub(crate) step: Step,
    pub(crate) ticket: u64,
    pub(crate) round: u64,
    /// The round of a lease that was given up for the sender; 0 if there is none.
    pub(crate) ended: u64,
    /// The term of a renewal, or `None` for the whole lease (rule E26).
    pub(crate) term: Option<Duration>,
}

/// How long a voter honours a request on its own clock, including the allowance for drift.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GrantTimes {
    /// For the term of this request.
    pub(crate) term: Duration,
    /// For a whole lease.
    pub(crate) whole: Duration,
}

/// The response of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Vote {
    pub(crate) ticket: u64,
    pub(crate) granted: bool,
    pub(crate) promised: u64,
    /// How long the voter must go on refusing, as far as it knows.
    pub(crate) wait: Duration,
}

/// A lease that this voter has granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) owner: Owner,
    pub(crate) round: u64,
    pub(crate) until: Time,
}

/// The state of a voter.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Acceptor {
    /// No lower round can begin, because this voter may have promised as much before its start. A lease that others have granted in a lower round
    /// is extended all the same: otherwise a leader would lose each voter that starts after it.
    pub(crate) floor: u64,
    /// Lower rounds are refused.
    pub(crate) promised: u64,
    /// The process that alone may use that round.
    pub(crate) promised_to: Option<Owner>,
    /// By this time, the attempt to which the promise was made has expired (rule E29).
    pub(crate) lapses_at: Time,
    /// The leases of all lower rounds were released or replaced.
    pub(crate) ended_below: u64,
    pub(crate) grant: Option<Grant>,
    /// The time from which on it votes.
    pub(crate) votes_from: Time,
}

impl Acceptor {
    /// A voter that lets no round below `floor` begin, and votes from a time on.
    pub(crate) const fn new(floor: u64, votes_from: Time) -> Self {
        Self {
            floor,
            promised: 0,
            promised_to: None,
            lapses_at: Time::ZERO,
            ended_below: 0,
            grant: None,
            votes_from,
        }
    }

    /// When the lease ends that this voter has granted last, if it has not ended yet.
    pub(crate) fn granted_until(&self, now: Time) -> Option<Time> {
        self.grant.map(|held| held.until).filter(|until| now < *until)
    }

    /// Votes on a request. A release gets no vote (rule E6).
    pub(crate) fn on_ask(&mut self, owner: Owner, ask: Ask, times: GrantTimes, now: Time) -> Option<Vote> {
        let Ask { step, ticket, round, ended, .. } = ask;
        if step == Step::Release {
            // A round can repeat after voters have lost their promises, so the owner must match (rule E28).
            if self.grant.is_none_or(|held| held.round != round || held.owner == owner) {
                self.release(round);
            }
            return None;
        }
        if ended != 0 && step != Step::PreVote {
            self.release(ended);
        }

        let held = self.grant.filter(|held| now < held.until);
        let is_own = held.is_some_and(|held| (held.owner, held.round) == (owner, round));
        let wait = match held {
            // Only the lease itself can be extended, even if its owner asks for another one.
            Some(held) if !(is_own && step == Step::Propose) => held.until.since(now),
            _ => self.votes_from.since(now),
        };

        let is_taken = round == self.promised && self.promised_to.is_some_and(|other| other != owner);
        let is_outbid = round < self.promised || is_taken;
        let has_lapsed = now >= self.lapses_at && round >= self.ended_below;
        let is_late = match step {
            Step::Prepare => is_outbid || round < self.floor,
            Step::Propose => is_outbid && !has_lapsed,
            Step::PreVote | Step::Release => false,
        };
        let granted = wait.is_zero() && !is_late;

        if granted && step != Step::PreVote && !is_outbid {
            self.promised = round;
            self.promised_to = Some(owner);
            self.lapses_at = now + times.whole;
        }
        if granted && step == Step::Propose {
            // The owner may still rely on an earlier request with a longer term (rule E26).
            let until = held.map_or(now, |held| held.until).max(now + times.term);
            self.grant = Some(Grant { owner, round, until });
            self.ended_below = self.ended_below.max(round);
        }
        Some(Vote { ticket, granted, promised: self.promised.max(self.floor), wait })
    }

    /// Ends the running lease of a process that has left. Returns whether there was one.
    pub(crate) fn on_left(&mut self, owner: Owner, now: Time) -> bool {
        let Some(held) = self.grant.filter(|held| held.owner == owner && now < held.until) else {
            return false;
        };
        self.release(held.round);
        true
    }

    /// Ends a lease and its round, so that a late request cannot revive it (rule E16).
    fn release(&mut self, round: u64) {
        if self.grant.is_some_and(|held| held.round == round) {
            self.grant = None;
        }

        self.ended_below = self.ended_below.max(round + 1);
        if round >= self.promised {
            self.promised = round + 1;
            self.promised_to = None;
        }
    }
}
