//! Converts requests and votes to and from their messages.
//!
//! Three fields have a second meaning, which the step or the vote selects. Only this file knows that.

use core::time::Duration;

use super::acceptor::{Owner, Vote, VoteRequest};
use crate::base::id::NodeId;
use crate::base::time::nanos;
use crate::wire::{LeaseAsk, LeaseVote, Step};

/// A granted vote has no wait. This one states instead that the voter's history is complete (rule E3).
const COMPLETE_HISTORY_MILLIS: u32 = 1;

impl VoteRequest {
    /// Returns the message for the electorate with the digest `voters`. Only a release names a successor.
    pub(super) fn encode(self, owner: Owner, voters: u64, successor: NodeId) -> LeaseAsk {
        let Self { step, ticket, round, ended, term } = self;

        // `heir` is the successor in a release, and the term in a proposal (rule E26).
        let heir = term.map_or(successor, |term| NodeId(nanos(term)));
        LeaseAsk { step, ticket, round, boot: owner.boot, voters, heir, ended }
    }

    /// Returns the request in a message, and the successor that it names.
    pub(super) fn decode(LeaseAsk { step, ticket, round, heir, ended, .. }: LeaseAsk) -> (Self, NodeId) {
        let has_term = step == Step::Propose && heir != NodeId::NOBODY;
        let term = has_term.then(|| Duration::from_nanos(heir.0));
        (Self { step, ticket, round, ended, term }, if has_term { NodeId::NOBODY } else { heir })
    }
}

impl Vote {
    pub(super) fn encode(self) -> LeaseVote {
        let Self { ticket, granted, promised, wait, has_complete_history } = self;

        // Round the wait up, because zero would tell the candidate that it has lost to a higher round.
        let millis = u32::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX);
        let wait = if has_complete_history { COMPLETE_HISTORY_MILLIS } else { millis };
        LeaseVote { ticket, granted, promised, wait }
    }

    pub(super) fn decode(LeaseVote { ticket, granted, promised, wait }: LeaseVote) -> Self {
        let has_complete_history = granted && wait == COMPLETE_HISTORY_MILLIS;
        let wait = if has_complete_history { Duration::ZERO } else { Duration::from_millis(wait.into()) };
        Self { ticket, granted, promised, wait, has_complete_history }
    }
}

/// What a voter tells a candidate about the past, in place of the cookie of a vote on a Prepare.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    /// The age of the voter's summary (rule E30).
    pub(super) age: Duration,
    /// The time until the whole leases have ended that the voter has granted, unless they were released (rule E39).
    pub(super) lease_rest: Duration,
    /// Whether that time concerns only the lease that the voter's summary belongs to.
    pub(super) is_of_latest_lease: bool,
}

impl Report {
    /// The age has the low half. A candidate of 0.2.0 takes any greater value for an age of zero, which is safe.
    const REST_SHIFT: u32 = 32;
    const REST_MAX: u64 = (1 << 24) - 1;
    const LATEST_LEASE_BIT: u64 = 1 << 56;

    pub(super) fn encode(self) -> u64 {
        let age = (nanos(self.age) / 1_000_000).min(u32::MAX.into());
        let rest = nanos(self.lease_rest).div_ceil(1_000_000).min(Self::REST_MAX);
        let flag = if self.is_of_latest_lease && rest > 0 { Self::LATEST_LEASE_BIT } else { 0 };
        flag | rest << Self::REST_SHIFT | age
    }

    pub(super) const fn decode(bits: u64) -> Self {
        Self {
            age: Duration::from_millis(bits & u32::MAX as u64),
            lease_rest: Duration::from_millis(bits >> Self::REST_SHIFT & Self::REST_MAX),
            is_of_latest_lease: bits & Self::LATEST_LEASE_BIT != 0,
        }
    }
}
