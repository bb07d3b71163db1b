//! The PaxosLease proposer: a candidate for the lease, or its holder.
//!
//! ```text
//! Idle ──stand──► PreVote ──majority──► Prepare ──majority──► Propose ──majority──► Lead ──┐ renews
//!   ▲                                      │                     │                   │ ▲───┘
//!   └──────────────────────────────────────┴─ outbid, expired or released ───────────┘
//! ```
//!
//! Each request has a *ticket*, which fixes its send time and its term. A vote counts only for its own
//! ticket, but it still counts after a retransmission, and after a later request was sent (rule E4).

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;
use smallvec::SmallVec;

use super::acceptor::{Vote, VoteRequest};
use crate::api::config::LEASE_RENEWALS;
use crate::base::id::NodeId;
use crate::base::limits::LOCK_TOKENS;
use crate::base::time::Time;
use crate::wire::Step;

/// The maximum number of requests that wait for votes. With backoff, this many retries span most of a lease.
pub(super) const OPEN_REQUESTS_MAX: usize = 8;

/// The progress of a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) enum Stage {
    /// The node neither holds nor requests the lease.
    Idle,
    /// The node checks whether a majority would grant the lease.
    PreVote,
    /// The node asks a majority to refuse all earlier rounds. The value is the start time of both the attempt
    /// and the resulting lease.
    Prepare(Time),
    /// The node requests the lease. The value is the start time of the Prepare.
    Propose(Time),
    /// The node holds the lease until this time.
    Lead(Time),
}

/// A request that waits for a majority.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct OpenRequest {
    pub(crate) vote_request: VoteRequest,
    /// The time of the first transmission.
    pub(crate) sent: Time,
    pub(crate) granted: SmallVec<NodeId, 4>,
    /// The voters that have refused the latest transmission, and how long they must keep refusing.
    pub(crate) refused: SmallVec<(NodeId, Duration), 2>,
}

/// The state of a candidate or leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Proposer {
    pub(crate) stage: Stage,
    /// The round of the current attempt, or of the lease.
    pub(crate) round: u64,
    /// The greatest round that this node has seen.
    pub(crate) highest_round: u64,
    /// The round of the lease that was handed over to this node; 0 if there is none.
    pub(crate) ended: u64,
    /// The ticket (sequence number) of the latest request.
    pub(crate) ticket: u64,
    /// The requests of the current stage that have no majority yet, oldest first.
    pub(crate) open: Vec<OpenRequest>,
    /// Whether this attempt may still repeat a Prepare that was slow.
    pub(crate) may_prepare_again: bool,
}

/// The next step after a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The request has no majority.
    None,
    /// The next request must be sent.
    Send(VoteRequest),
    /// This node holds the lease from `sent` for the duration `term`, or for a full lease if `term` is
    /// `None`.
    Won { sent: Time, term: Option<Duration> },
}

impl OpenRequest {
    /// Counts a vote. Each voter counts once (rule E1).
    fn count(&mut self, from: NodeId, vote: Vote) {
        if self.granted.contains(&from) {
            return;
        }

        self.refused.retain(|(id, _)| *id != from);
        if vote.granted {
            self.granted.push(from);
        } else {
            self.refused.push((from, vote.wait));
        }
    }

    /// Whether a voter has refused this request because its round is too low. Waiting cannot change that
    /// vote.
    fn is_round_too_low(&self) -> bool {
        self.refused.iter().any(|(_, wait)| wait.is_zero())
    }

    /// Returns the time until a majority may agree, or `None` if too few voters have responded.
    pub(crate) fn time_until_majority(&self, majority: usize) -> Option<Duration> {
        let mut waits: SmallVec<Duration, 8> = self.refused.iter().map(|(_, wait)| *wait).collect();
        waits.sort_unstable();
        waits.get(majority.checked_sub(self.granted.len() + 1)?).copied()
    }
}

impl Proposer {
    /// Creates a proposer whose rounds are above `highest_round`, and whose tickets are above `ticket`.
    pub(crate) const fn new(highest_round: u64, ticket: u64) -> Self {
        Self {
            stage: Stage::Idle,
            round: 0,
            highest_round,
            ended: 0,
            ticket,
            open: Vec::new(),
            may_prepare_again: false,
        }
    }

    /// Records a round, so that later attempts use a higher round (rule E5).
    pub(crate) fn observe_round(&mut self, round: u64) {
        self.highest_round = self.highest_round.max(round);
    }

    /// Returns the round of the lease if this node holds the lease at `now`.
    pub(crate) fn leads(&self, now: Time) -> Option<u64> {
        matches!(self.stage, Stage::Lead(until) if now < until).then_some(self.round)
    }

    /// Returns the open request with this ticket.
    pub(crate) fn request(&self, ticket: u64) -> Option<&OpenRequest> {
        self.open.iter().find(|request| request.vote_request.ticket == ticket)
    }

    /// Begins an election attempt. `ended` is the round of a lease that was handed over to this node, if any.
    /// After such a handover, the attempt skips the pre-vote (rule E16).
    pub(crate) fn stand(&mut self, ended: Option<u64>, now: Time) -> VoteRequest {
        self.ended = ended.unwrap_or(0);
        let stage = if ended.is_none() { Stage::PreVote } else { self.prepare(now) };
        self.enter(stage, now)
    }

    const fn prepare(&mut self, now: Time) -> Stage {
        // Leave a gap between rounds, because the numbers in the gap are the locks' fencing tokens (rule
        // E21).
        self.highest_round = (self.highest_round / LOCK_TOKENS + 1) * LOCK_TOKENS;
        self.round = self.highest_round;
        self.may_prepare_again = true;
        Stage::Prepare(now)
    }

    fn enter(&mut self, stage: Stage, now: Time) -> VoteRequest {
        self.stage = stage;
        self.open.clear();
        self.open_request(None, now)
    }

    /// Ends the election attempt or the lease. If a voter may have granted the lease, returns the Release
    /// request to send (rules E4 and E16).
    pub(crate) fn stop(&mut self) -> Option<VoteRequest> {
        let has_proposed = matches!(self.stage, Stage::Propose(_) | Stage::Lead(_));
        self.stage = Stage::Idle;
        self.open.clear();

        self.ticket += 1;
        let release =
            VoteRequest { step: Step::Release, ticket: self.ticket, round: self.round, ended: 0, term: None };
        has_proposed.then_some(release)
    }

    /// Handles a change of the voters. Votes of the previous voters may extend a running lease, but must not
    /// start one (rule E2).
    pub(crate) fn on_new_voters(&mut self) {
        match self.stage {
            Stage::Idle | Stage::PreVote => _ = self.stop(),
            Stage::Prepare(_) | Stage::Propose(_) => self.open.clear(),
            Stage::Lead(_) => {}
        }
    }

    /// Returns a new request to renew the lease for the duration `term`, or `None` if this node does not
    /// lead.
    pub(crate) fn renew(&mut self, term: Option<Duration>, now: Time) -> Option<VoteRequest> {
        self.leads(now).map(|_| self.open_request(term, now))
    }

    /// Returns the request to send when the retry timer fires: a retransmission or a new request. Only a new
    /// renewal uses `term`. Returns `None` if the attempt has failed or the lease has expired.
    pub(crate) fn next_request(
        &mut self,
        term: Option<Duration>,
        lease: Duration,
        now: Time,
    ) -> Option<VoteRequest> {
        if self.has_failed(lease, now) {
            return None;
        }
        self.open.retain(|request| now < request.sent + lease);

        let is_worth_repeating = |latest: &&mut OpenRequest| match self.stage {
            // A pre-vote does not bind a voter, so each retry is a new request that ignores the earlier
            // votes.
            Stage::Idle | Stage::PreVote => false,
            Stage::Prepare(_) | Stage::Propose(_) => true,
            // A renewal's validity starts at its first transmission, so an old renewal is not worth
            // repeating.
            Stage::Lead(_) => now < latest.sent + latest.vote_request.term.unwrap_or(lease) / LEASE_RENEWALS,
        };
        if let Some(latest) = self.open.last_mut().filter(is_worth_repeating) {
            latest.refused.clear();
            return Some(latest.vote_request);
        }

        // An election always requests the whole lease (rule E26).
        self.renew(term, now).or_else(|| Some(self.open_request(None, now)))
    }

    fn has_failed(&self, lease: Duration, now: Time) -> bool {
        let outbid = self.open.last().filter(|request| request.is_round_too_low());
        match self.stage {
            Stage::Idle => true,
            Stage::PreVote => false,
            Stage::Prepare(since) => now >= since + lease || outbid.is_some(),
            // A majority has promised this round, so one refusal is no reason to give up immediately.
            Stage::Propose(since) => {
                now >= since + lease || outbid.is_some_and(|request| now >= request.sent + lease / 4)
            }
            Stage::Lead(until) => now >= until,
        }
    }

    fn open_request(&mut self, term: Option<Duration>, now: Time) -> VoteRequest {
        let (step, ended) = match self.stage {
            Stage::Idle | Stage::PreVote => (Step::PreVote, 0),
            Stage::Prepare(_) => (Step::Prepare, self.ended),
            Stage::Propose(_) | Stage::Lead(_) => (Step::Propose, self.ended),
        };
        self.ticket += 1;
        let vote_request = VoteRequest { step, ticket: self.ticket, round: self.round, ended, term };

        if self.open.len() == OPEN_REQUESTS_MAX {
            self.open.remove(0);
        }
        self.open.push(OpenRequest {
            vote_request,
            sent: now,
            granted: SmallVec::new(),
            refused: SmallVec::new(),
        });
        vote_request
    }

    /// Counts a vote. A request succeeds once `majority` of the voters that it was sent to have granted it
    /// (rules E1 and E4).
    pub(crate) fn on_vote(
        &mut self,
        from: NodeId,
        vote: Vote,
        majority: usize,
        lease: Duration,
        now: Time,
    ) -> Progress {
        self.observe_round(vote.promised);
        let Some(request) = self.open.iter_mut().rfind(|open| open.vote_request.ticket == vote.ticket) else {
            return Progress::None;
        };

        request.count(from, vote);
        if request.granted.len() < majority {
            return Progress::None;
        }

        let OpenRequest { vote_request, sent, .. } = *request;
        self.open.retain(|open| open.vote_request.ticket > vote_request.ticket);
        self.on_majority(sent, vote_request.term, lease, now)
    }

    fn on_majority(&mut self, sent: Time, term: Option<Duration>, lease: Duration, now: Time) -> Progress {
        match self.stage {
            Stage::PreVote => {
                let stage = self.prepare(now);
                Progress::Send(self.enter(stage, now))
            }
            // The Prepare was slow, probably because the voters had to persist this round. A second Prepare
            // costs one round trip, but yields a full lease. It also makes the election fast enough to
            // inherit the summary of held locks (rule E24).
            Stage::Prepare(since) if self.may_prepare_again && now >= since + lease / 4 => {
                self.may_prepare_again = false;
                Progress::Send(self.enter(Stage::Prepare(now), now))
            }
            Stage::Prepare(since) if now < since + lease => {
                self.may_prepare_again = false;
                Progress::Send(self.enter(Stage::Propose(since), now))
            }
            Stage::Propose(since) if now < since + lease => {
                self.stage = Stage::Lead(since + lease);
                Progress::Won { sent: since, term: None }
            }
            Stage::Lead(until) if now < until => {
                self.stage = Stage::Lead(until.max(sent + term.unwrap_or(lease)));
                Progress::Won { sent, term }
            }
            Stage::Idle | Stage::Prepare(_) | Stage::Propose(_) | Stage::Lead(_) => Progress::None,
        }
    }
}
