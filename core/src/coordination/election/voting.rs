//! The voter's side of the lease messages: it validates requests, waits for the disk, and responds.

use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::acceptor::{GrantTimes, Owner, Vote, VoteRequest};
use super::proposer::Stage;
use super::{Election, ballot};
use crate::base::id::{NodeId, Slot};
use crate::membership::swim::{Attempt, Peers};
use crate::transport::context::Ctx;
use crate::transport::reconcile::Peer;
use crate::wire::{
    Capability, Election as ElectionMessage, LeaseAsk, LeaseTrailer, LeaseVote, LockSummary, Message, Step,
};

/// Only a voter that outwaits a longer lease refuses for longer than this penalty of a crashed leader.
const USUAL_WAIT_GRANTS_MAX: u32 = 2;

/// A granted vote has no wait. On a Prepare, this one states instead that the voter's history is complete (rule E3).
pub(super) const COMPLETE_HISTORY: Duration = Duration::from_millis(1);

/// A request that this voter has received.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct IncomingRequest {
    /// The sender, or `None` for this node.
    pub(super) from: Option<Peer>,
    pub(super) owner: Owner,
    pub(super) vote_request: VoteRequest,
    pub(super) is_forwarded: bool,
}

pub(super) const fn with_trailer(message: ElectionMessage, trailer: Option<LeaseTrailer<'_>>) -> Message<'_> {
    match trailer {
        Some(trailer) => Message::WithSummary(message, trailer),
        None => Message::Election(message),
    }
}

impl Election {
    pub(crate) fn on_message(
        &mut self,
        from: Peer,
        message: &ElectionMessage,
        trailer: LeaseTrailer<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let settings = &cx.config.election;
        let is_confirmed_voter = self.is_voter(cx.config) && self.is_confirmed;
        if !is_confirmed_voter || !peers.is_running() {
            return;
        }
        self.release_expired(peers, cx);

        match *message {
            ElectionMessage::LeaseAsk(request) => self.on_request(from, request, trailer, peers, cx),
            ElectionMessage::LeaseVote(LeaseVote { ticket, granted, promised, wait })
                if promised <= self.max_credible_round() =>
            {
                let wait = Duration::from_millis(wait.into());
                if wait > settings.grant() * USUAL_WAIT_GRANTS_MAX {
                    self.health.on_wait_announced(from.id, cx.now + wait);
                }

                let wait = wait.min(settings.grant());
                self.on_vote(from.id, Vote { ticket, granted, promised, wait }, trailer, peers, cx);
            }
            ElectionMessage::LeaseVote(_) => {}
        }
    }

    fn on_request(
        &mut self,
        from: Peer,
        request: LeaseAsk,
        trailer: LeaseTrailer<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let LeaseAsk { step, ticket, round, boot, voters, heir, ended } = request;
        let is_same_electorate = voters == self.electorate.digest && self.electorate.has(from.id);
        let is_valid = is_same_electorate && round.max(ended) <= self.max_credible_round();

        // The leader echoes this voter's cookie only if it has accepted one of its votes. Other lease settings
        // are no fault of this voter, because they occur in each rolling change.
        if step == Step::Propose {
            let cookie = self.summary_store.trailer(step, true, cx.now).map(|trailer| trailer.cookie);
            let is_echoed = trailer.summary.is_empty() || Some(trailer.cookie) == cookie;
            let is_counted = is_valid && is_echoed;
            if is_counted || peers.has_other_lease(from.id) {
                self.health.on_counted_renewal();
            } else {
                self.health.on_uncounted_renewal(cx.config.election.lease, cx.now);
            }
        }
        if !is_valid {
            return;
        }
        self.proposer.observe_round(round);

        let term = (step == Step::Propose && heir.0 != 0).then(|| Duration::from_nanos(heir.0));
        let incoming = IncomingRequest {
            from: Some(from),
            owner: Owner { id: from.id, boot },
            vote_request: VoteRequest { step, ticket, round, ended, term },
            is_forwarded: cx.forwarded.is_some(),
        };
        let is_current_round = round >= self.acceptor.leases_ended_below_round;
        let is_granted = self.vote(incoming, trailer, peers, cx);

        if step == Step::Release && is_current_round {
            self.on_released(from.id, round, heir, peers, cx);
        } else {
            self.defer_to(incoming.owner, incoming.vote_request, is_granted, peers, cx);
        }
    }

    /// Votes on a request. Returns true if the request is granted, or is only waiting for a disk write.
    pub(super) fn vote(
        &mut self,
        request: IncomingRequest,
        trailer: LeaseTrailer<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) -> bool {
        let IncomingRequest { owner, vote_request, .. } = request;
        let settings = &cx.config.election;
        let times = GrantTimes { term: settings.grant_for(vote_request.term), whole: settings.grant() };
        self.acceptor.abstains_until = self.waits.abstention().until;
        if self.waits_for_disk(request, times, cx) {
            return true;
        }

        let vote = self.acceptor.on_request(owner, vote_request, times, cx.now);
        let is_accepted = vote.is_some_and(|vote| vote.granted) || self.waits.abstains(cx.now);
        self.summary_store.on_request(owner, vote_request, is_accepted, trailer, cx.now + times.whole);
        self.succession.on_request(owner, vote_request, trailer.summary, &self.summary_store);
        self.repeat_final_release(request, peers, cx);
        let Some(mut vote) = vote else { return false };

        if vote_request.step == Step::Prepare && vote.granted {
            self.store_lease_for_vote(cx);
            if settings.durable && self.waits.has_complete_history() {
                vote.wait = COMPLETE_HISTORY;
            }
        }
        if vote_request.step == Step::Propose && vote.granted {
            self.on_lease_granted(request, times, peers, cx);
        }
        if vote_request.step == Step::PreVote && owner.id != self.me {
            vote.wait = vote.wait.max(self.schedule.penalty(owner, settings.lease, cx.now));
            vote.granted &= vote.wait.is_zero();
        }

        self.respond(request, vote, peers, cx);
        vote.granted
    }

    fn on_lease_granted(
        &mut self,
        request: IncomingRequest,
        times: GrantTimes,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        self.store_lease_for_vote(cx);
        self.waits.on_lease_granted();
        if request.is_forwarded && !peers.supports(request.owner.id, Capability::NEW_BOOT_AT_REJOIN) {
            self.ignores_leaves_until = cx.now + times.whole;
        }

        // A leader that still waits for unknown locks saturates its summary.
        if cx.config.election.durable
            && self.waits.may_complete_history(cx.now)
            && LockSummary::decode(self.summary_store.summary())
                .is_some_and(|held| held.saturated_leases().is_none())
        {
            self.waits.on_locks_known(cx.now);
        }
    }

    /// Holds a request back if granting it needs a promise or a lease that is not on the disk yet (rules E3 and E5).
    fn waits_for_disk(&mut self, request: IncomingRequest, times: GrantTimes, cx: &mut Ctx<'_>) -> bool {
        let IncomingRequest { owner, vote_request, .. } = request;
        let settings = &cx.config.election;
        let is_promise = matches!(vote_request.step, Step::Prepare | Step::Propose);
        let is_stored = self.ballot.covers(vote_request.round) && self.stored_lease.covers(settings);
        if !settings.durable || !is_promise || is_stored {
            return false;
        }

        // A refusal needs no disk write. A refused Propose starts a write anyway, so that a later renewal
        // need not wait for the disk.
        let would_grant = self
            .acceptor
            .clone()
            .on_request(owner, vote_request, times, cx.now)
            .is_some_and(|vote| vote.granted);
        if would_grant || vote_request.step == Step::Propose {
            // A sole voter reserves no extra rounds on disk, because it has no rivals and can restart without
            // abstaining (rule E25).
            let margin = if self.is_sole_voter() { 0 } else { ballot::margin(settings.lease) };
            self.ballot.cover(vote_request.round, margin, cx);
        }

        if would_grant {
            self.store_lease_for_vote(cx);

            // A loop without the slot confirms no write of it, and the request has nothing to wait for.
            if self.ballot.covers(vote_request.round) && self.stored_lease.covers(settings) {
                return false;
            }
            self.awaiting_disk.retain(|earlier| earlier.owner.id != owner.id);
            self.awaiting_disk.push(request);
        }
        would_grant
    }

    fn respond(&mut self, request: IncomingRequest, vote: Vote, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let trailer = self.summary_store.trailer(request.vote_request.step, vote.granted, cx.now);
        let Some(from) = request.from else {
            let LeaseTrailer { cookie, summary } = trailer.unwrap_or_default();
            let summary = &summary.to_vec();
            return self.on_vote(self.me, vote, LeaseTrailer { cookie, summary }, peers, cx);
        };

        // Round the wait up, because zero would tell the candidate that it has lost to a higher round.
        let Vote { ticket, granted, promised, wait } = vote;
        let wait = u32::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX);
        let message =
            with_trailer(ElectionMessage::LeaseVote(LeaseVote { ticket, granted, promised, wait }), trailer);
        peers.send(from, &message, Attempt::retry_if(request.is_forwarded), &mut self.rng, cx);
    }

    /// Handles a completed write, and votes on the requests that were waiting for it. Their lock
    /// summaries are not used.
    pub(crate) fn on_stored(&mut self, slot: Slot, serial: u64, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if slot == Slot::Lease {
            self.stored_lease.slot.on_stored(serial);
        } else {
            self.ballot.on_stored(serial);
        }

        // The highest round goes first, so that only one candidate continues.
        let mut awaiting_disk = core::mem::take(&mut self.awaiting_disk);
        awaiting_disk.sort_unstable_by_key(|request| {
            core::cmp::Reverse((request.vote_request.round, request.owner.id))
        });
        for request in awaiting_disk {
            let is_abandoned = request.from.is_none() && self.proposer.stage == Stage::Idle;
            if peers.is_running() && !is_abandoned {
                let is_granted = self.vote(request, LeaseTrailer::default(), peers, cx);
                if is_granted && request.from.is_some() && self.ballot.covers(request.vote_request.round) {
                    self.defer_after_write(request.owner, request.vote_request, peers, cx);
                }
            }
        }
    }

    /// Ends the lease of a process that its successor has declared ended (rule E28). Unless that process has
    /// handed over, its member still ranks last.
    pub(super) fn end_lease_of_ended_process(&mut self, peers: Peers<'_>, cx: &Ctx<'_>) {
        if let Some(owner) = self.acceptor.grant.map(|grant| grant.owner)
            && peers.ended_boot(owner.id) == Some(owner.boot)
            && self.acceptor.on_left(owner, cx.now)
        {
            self.waits.on_resumed_lease_ended();
            self.defer_until(cx.now, peers, cx);
        }
    }

    /// Ends the lease of a leader that has left. The leader's own Release is not enough, because this voter
    /// ignores a Release that arrives after the leave (rules E16 and E28).
    pub(crate) fn on_member_left(&mut self, id: NodeId, peers: Peers<'_>, cx: &Ctx<'_>) {
        let Some(boot) = peers.boot_of_left_member(id) else { return };
        if cx.now >= self.ignores_leaves_until && self.acceptor.on_left(Owner { id, boot }, cx.now) {
            self.schedule.on_handover(id);
            self.defer_until(cx.now, peers, cx);
        } else if self.proposer.stage == Stage::PreVote && self.electorate.has(id) {
            // A voter without a link to the leader has no grant to end, but the others no longer refuse it.
            self.deadlines.arm_by(super::Timer::Send, cx.now, cx.now);
        }
    }
}
