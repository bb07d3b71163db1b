//! The exchange of lease messages: this node's requests and the votes on them, and its own votes.

use core::time::Duration;

use super::acceptor::{Ask, Owner, Vote};
use super::proposer::{Progress, Proposer, Stage};
use super::summary::Publisher;
use super::{Election, ROUNDS_WRITTEN, Timer, Waiting};
use crate::base::deadlines::Deadlines;
use crate::base::id::{NodeId, Slot};
use crate::config::{ElectionConfig, ElectionMode, LEASE_RENEWALS};
use crate::context::Ctx;
use crate::membership::{Attempt, Peers};
use crate::reconcile::Partner;
use crate::wire::{Election as Kinds, LeaseAsk, LeaseTrailer, LeaseVote, LockSummary, Message, Step};

const fn with_trailer(message: Kinds, trailer: Option<LeaseTrailer<'_>>) -> Message<'_> {
    match trailer {
        Some(trailer) => Message::WithSummary(message, trailer),
        None => Message::Election(message),
    }
}

impl Election {
    /// Takes the summary that this node's lease has inherited from its predecessors.
    pub(crate) const fn take_inherited(&mut self) -> Option<LockSummary> {
        self.inherited.take()
    }

    /// Sets the summary for the following renewals of this node's lease.
    pub(crate) fn set_summary(&mut self, version: u64, summary: &LockSummary) {
        self.publisher.set(version, summary.encode());
    }

    /// Renews the lease early if the voters lack the latest summary. Returns the latest version that a majority
    /// has granted.
    pub(crate) fn publish_summary(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) -> u64 {
        while self.publisher.is_due() && self.proposer.leads(cx.now).is_some() {
            let Some(ask) = self.proposer.ask_again(cx.config.election.lease, cx.now) else { break };
            self.ask(ask, NodeId::NOBODY, peers, cx);
        }
        self.publisher.acknowledged()
    }

    /// Repeats the current request, or renews the lease.
    pub(super) fn on_ask_due(&mut self, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Proposer { granted, waits, .. } = &self.proposer;
        let is_missing = granted.len() + waits.len() < self.electorate.voters.len();
        let attempt = Attempt::retry_if(is_missing && granted.len() < self.electorate.majority);
        match self.proposer.ask_again(cx.config.election.lease, cx.now) {
            Some(ask) => self.ask_as(attempt, ask, NodeId::NOBODY, peers, cx),
            None => self.basis = None,
        }
    }

    /// Asks all voters, this node included.
    pub(super) fn ask(&mut self, ask: Ask, heir: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        // A step that follows a forwarded vote needs the same detours.
        self.ask_as(Attempt::retry_if(cx.forwarded.is_some()), ask, heir, peers, cx);
    }

    fn ask_as(&mut self, attempt: Attempt, ask: Ask, heir: NodeId, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Ask { step, ticket, round, ended } = ask;
        let owner = Owner { id: self.me, boot: peers.boot() };
        let (boot, voters) = (owner.boot, self.electorate.digest);
        let message = Kinds::LeaseAsk(LeaseAsk { step, ticket, round, boot, voters, heir, ended });
        let is_renewal = matches!(self.proposer.stage, Stage::Lead(_));
        if is_renewal {
            self.publisher.on_sent(ticket);
        }
        // Only a process that is leading sends a summary. `give_up` has dropped it if the lease has expired.
        let summary =
            if is_renewal || step == Step::Release { self.publisher.summary().to_vec() } else { [].into() };
        let trailer = |publisher: &Publisher, id| {
            (!summary.is_empty()).then(|| LeaseTrailer { cookie: publisher.cookie(id), summary: &summary })
        };
        for id in self.electorate.voters.iter().filter(|id| **id != self.me) {
            if let Some(addr) = peers.receiver(*id) {
                let message = with_trailer(message, trailer(&self.publisher, *id));
                peers.send(Partner { id: *id, addr }, &message, attempt, &mut self.rng, cx);
            }
        }
        if step != Step::Release {
            let answer = peers.timeout().unwrap_or(cx.config.membership.probe_timeout) * 2;
            let ElectionConfig { patience, lease, .. } = cx.config.election;
            let retry =
                if step == Step::PreVote { patience * (1 + self.above) } else { answer.max(lease / 32) };
            let retry = retry + self.rng.jitter(retry);
            self.deadlines.arm(Timer::Ask, cx.now + retry, cx.now);
        }
        let trailer = trailer(&self.publisher, self.me).unwrap_or_default();
        self.answer(Waiting { from: None, owner, ask }, trailer, peers, cx);
    }

    // Rule E16.
    pub(crate) fn on_message(
        &mut self,
        from: Partner,
        message: &Kinds,
        trailer: LeaseTrailer<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let takes_part = cx.config.election.mode == ElectionMode::Lease
            && peers.is_in_group()
            && self.electorate.has(self.me)
            && self.electorate.has(from.id);
        let credible = self.credible();
        match *message {
            Kinds::LeaseAsk(LeaseAsk { step, ticket, round, boot, voters, heir, ended }) => {
                if !takes_part || round.max(ended) > credible || voters != self.electorate.digest {
                    return;
                }
                self.proposer.hear(round);
                let (owner, ask) = (Owner { id: from.id, boot }, Ask { step, ticket, round, ended });
                self.answer(Waiting { from: Some(from), owner, ask }, trailer, peers, cx);
                let is_free = matches!(self.proposer.stage, Stage::Idle | Stage::PreVote);
                if step == Step::Release && heir == self.me && self.own.stands && is_free {
                    let ask = self.proposer.stand(Some(round), cx.now);
                    self.ask(ask, NodeId::NOBODY, peers, cx);
                }
            }
            Kinds::LeaseVote(LeaseVote { ticket, granted, promised, wait }) => {
                if takes_part && promised <= credible {
                    let wait = Duration::from_millis(wait.into()).min(cx.config.election.grant());
                    self.on_vote(from.id, Vote { ticket, granted, promised, wait }, trailer, peers, cx);
                }
            }
        }
    }

    /// Votes, as soon as the promise that the vote contains is on the disk (rule E5).
    fn answer(&mut self, waiting: Waiting, trailer: LeaseTrailer<'_>, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let Waiting { from, owner, ask } = waiting;
        let settings = &cx.config.election;
        let promises = matches!(ask.step, Step::Prepare | Step::Propose);
        if settings.durable && promises && ask.round >= self.disk.ceiling {
            // The sender of an earlier request will retry.
            self.disk.waiting = Some(waiting);
            if ask.round >= self.disk.written {
                self.disk.written = ask.round + ROUNDS_WRITTEN;
                self.disk.serial += 1;
                cx.out.store(Slot::Ballot, self.disk.serial, &self.disk.written.to_le_bytes());
            }
            return;
        }
        let vote = self.acceptor.on_ask(owner, ask, settings.grant(), cx.now);
        let is_accepted = vote.is_some_and(|vote| vote.granted) || cx.now < self.acceptor.votes_from;
        self.keeper.on_request(owner, ask, is_accepted, trailer);
        let Some(vote) = vote else { return };
        let trailer = self.keeper.trailer(ask.step, vote.granted);
        let Some(from) = from else {
            let LeaseTrailer { cookie, summary } = trailer.unwrap_or_default();
            let summary = &summary.to_vec();
            return self.on_vote(self.me, vote, LeaseTrailer { cookie, summary }, peers, cx);
        };
        let Vote { ticket, granted, promised, wait } = vote;
        let wait = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let vote = Kinds::LeaseVote(LeaseVote { ticket, granted, promised, wait });
        cx.send(from.addr, from.id, &with_trailer(vote, trailer));
    }

    /// Handles the confirmation of the disk. A request that has waited for it counts as one without a summary.
    pub(crate) fn on_stored(&mut self, serial: u64, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        if serial == self.disk.serial {
            self.disk.ceiling = self.disk.written;
            if let Some(waiting) = self.disk.waiting.take() {
                self.answer(waiting, LeaseTrailer::default(), peers, cx);
            }
        }
    }

    // Rule E6.
    fn on_vote(
        &mut self,
        from: NodeId,
        vote: Vote,
        trailer: LeaseTrailer<'_>,
        peers: Peers<'_>,
        cx: &mut Ctx<'_>,
    ) {
        let (majority, lease) = (self.electorate.majority, cx.config.election.lease);
        let is_preparing = matches!(self.proposer.stage, Stage::Prepare(_));
        let is_proposing = matches!(self.proposer.stage, Stage::Propose(_));
        if is_preparing && vote.granted && vote.ticket == self.proposer.ticket {
            self.promises.add(vote.ticket, self.proposer.sent, trailer.summary);
        }
        self.publisher.on_cookie(from, trailer.cookie);
        match self.proposer.on_vote(from, vote, majority, lease, cx.now) {
            Progress::Ask(ask) => {
                if is_preparing {
                    self.publisher = Publisher::default();
                }
                self.ask(ask, NodeId::NOBODY, peers, cx);
            }
            Progress::Won => {
                if is_proposing {
                    self.inherited = self.promises.take(lease, cx.now);
                }
                self.publisher.on_granted(vote.ticket, self.proposer.sent, lease, cx.now);
                if let Stage::Lead(until) = self.proposer.stage {
                    self.deadlines.arm(Timer::End, until, cx.now);
                    self.deadlines.arm(Timer::Ask, self.proposer.sent + lease / LEASE_RENEWALS, cx.now);
                }
                self.publish(self.proposer.round, cx);
            }
            Progress::None => {
                // As long as a lease lasts, more questions change nothing. Then the highest candidate asks first.
                if let Some(wait) = self.proposer.free_in(majority).filter(|wait| !wait.is_zero()) {
                    let wait = wait + cx.config.election.patience * self.above;
                    // A leader must retry in time: another voter's response may only have been lost.
                    let arm = if self.proposer.leads(cx.now).is_some() {
                        Deadlines::arm_by
                    } else {
                        Deadlines::arm
                    };
                    arm(&mut self.deadlines, Timer::Ask, cx.now + wait, cx.now);
                }
            }
        }
    }
}
