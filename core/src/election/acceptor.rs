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

/// A question for the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Ask {
    pub(crate) step: Step,
    pub(crate) ticket: u64,
    pub(crate) round: u64,
    /// The round of a lease that was given up for the sender; 0 if there is none.
    pub(crate) ended: u64,
}

/// The answer of a voter.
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
    pub(crate) grant: Option<Grant>,
    /// The time from which on it votes.
    pub(crate) votes_from: Time,
}

impl Acceptor {
    /// A voter that lets no round below `floor` begin, and votes from a time on.
    pub(crate) const fn new(floor: u64, votes_from: Time) -> Self {
        Self { floor, promised: 0, promised_to: None, grant: None, votes_from }
    }

    /// When the lease ends that this voter has granted last, if it has not ended yet.
    pub(crate) fn granted_until(&self, now: Time) -> Option<Time> {
        self.grant.map(|held| held.until).filter(|until| now < *until)
    }

    /// Answers a process; a release needs no answer. A lease is granted for the time `grant` (rule E6).
    pub(crate) fn on_ask(&mut self, owner: Owner, ask: Ask, grant: Duration, now: Time) -> Option<Vote> {
        let Ask { step, ticket, round, ended } = ask;
        if step == Step::Release {
            self.release(round);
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
        let is_late = match step {
            Step::Prepare => round < self.promised.max(self.floor) || is_taken,
            Step::Propose => round < self.promised || is_taken,
            Step::PreVote | Step::Release => false,
        };
        let granted = wait == Duration::ZERO && !is_late;
        if granted && step != Step::PreVote {
            (self.promised, self.promised_to) = (round, Some(owner));
        }
        if granted && step == Step::Propose {
            self.grant = Some(Grant { owner, round, until: now + grant });
        }
        Some(Vote { ticket, granted, promised: self.promised.max(self.floor), wait })
    }

    /// Forgets a lease whose owner has left.
    pub(crate) fn on_left(&mut self, id: NodeId) {
        if let Some(held) = self.grant.filter(|held| held.owner.id == id) {
            self.release(held.round);
        }
    }

    /// Forgets a lease that its owner has given up. No other process has one of the same round. The round ends, so that a late question cannot
    /// bring it back (rule E16).
    fn release(&mut self, round: u64) {
        if self.grant.is_some_and(|held| held.round == round) {
            self.grant = None;
        }
        if round >= self.promised {
            (self.promised, self.promised_to) = (round + 1, None);
        }
    }
}
