//! How a leader decides whether a former leader's final summary applies to it (rule E37).
//!
//! The voters' summaries can count locks that nobody holds: grants that were still pending, and releases that
//! did not reach the voters in time. The final summary omits them. It says nothing about the grants of a
//! later lease, so only the direct successor may use it.

use serde::Serialize;

use super::acceptor::{Owner, VoteRequest};
use super::summary::{LeaseName, SummaryStore};
use crate::wire::{LeaseTrailer, LockSummary, Step};

/// What a candidate or a leader knows about the lease before its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Succession {
    /// The ticket of the Propose in this node's latest election.
    ticket: u64,
    /// The previous lease, if every voter that has granted that Propose names the same one.
    predecessor: Option<LeaseName>,
    /// The latest final summary. It can arrive before or after the election.
    final_summary: Option<(LeaseName, LockSummary)>,
}

impl Succession {
    /// Handles a vote that grants the Propose of an election.
    pub(super) fn on_vote(&mut self, ticket: u64, trailer: LeaseTrailer<'_>) {
        let named = LeaseName::decode(trailer.summary);
        if self.ticket != ticket {
            self.ticket = ticket;
            self.predecessor = named;
        } else if self.predecessor != named {
            self.predecessor = None;
        }
    }

    /// Returns the owner of the previous lease, if that is known. The caller must be the leader.
    pub(super) fn predecessor(&self) -> Option<Owner> {
        self.predecessor.map(LeaseName::owner)
    }

    /// Keeps the final summary of a release. A late copy from a much earlier leader must not replace it, so
    /// the local voter's `store` must know the lease.
    pub(super) fn on_request(
        &mut self,
        owner: Owner,
        request: VoteRequest,
        summary: &[u8],
        store: &SummaryStore,
    ) {
        if request.step != Step::Release || request.ended != request.round {
            return;
        }

        let lease = LeaseName::new(owner, request.round);
        if store.knows(lease)
            && let Some(summary) = LockSummary::decode(summary)
        {
            self.final_summary = Some((lease, summary));
        }
    }

    /// Takes the final summary of the previous lease. The caller must be the leader, so that the counted
    /// votes are a majority.
    pub(super) fn take_final_summary(&mut self) -> Option<LockSummary> {
        let (lease, summary) = self.final_summary.take()?;
        (self.predecessor == Some(lease)).then_some(summary)
    }
}
