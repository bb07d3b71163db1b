//! Converts requests and votes to and from their messages.
//!
//! Two fields have a second meaning, which the step or the vote selects. Only this file knows that.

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
