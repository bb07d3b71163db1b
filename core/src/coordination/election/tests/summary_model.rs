//! An exhaustive check that a successor never inherits a summary which omits a held lock (rule E24).
//!
//! The voters and candidates use the real election types. There is one lock, whose holder has no vote. The
//! model in `locks/tests/model.rs` covers the counters.
//!
//! - Each request reaches any subset of the voters immediately. Some requests also arrive late, or again.
//! - The leader changes the roster by one voter, once a majority has the previous roster (rule E2). The other
//!   voters adopt it at any later time. A restart loses all state, and may lose the latest roster.
//! - Each leader leaves a final summary, which reaches every later leader (rule E37).
//! - Time advances only before an election, by a whole lease. Rounds rise, and elections do not overlap.
//!   `timing_model` has neither restriction.

use core::time::Duration;
use std::vec::Vec;

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::base::id::NodeId;
use crate::base::limits::LOCK_TOKENS;
use crate::base::time::Time;
use crate::coordination::election::acceptor::{Acceptor, GrantTimes, Owner, VoteRequest};
use crate::coordination::election::proposer::{Progress, Proposer, Stage};
use crate::coordination::election::succession::Succession;
use crate::coordination::election::summary::{Promises, SummaryPublisher, SummaryStore};
use crate::wire::{LeaseTrailer, LockSummary, Step};

const LEASE: Duration = Duration::from_secs(5);
const NODES: usize = 4;

/// A set of nodes, one bit each.
type NodeSet = u8;

/// The remaining number of steps of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Budget {
    renewals: u8,
    late_deliveries: u8,
    restarts: u8,
    elections: u8,
}

#[derive(Clone, Copy, Debug)]
struct World {
    /// The voters of each version of the roster.
    rosters: &'static [NodeSet],
    /// The voters that have promised a later round to a losing candidate, and so refuse the first leader.
    refusing_voters: NodeSet,
    budget: Budget,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Voter {
    boot: u64,
    roster: usize,
    acceptor: Acceptor,
    summary_store: SummaryStore,
}

/// The latest candidate, which may be leading.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Leader {
    node: usize,
    proposer: Proposer,
    promises: Promises,
    succession: Succession,
    publisher: SummaryPublisher,
    /// Whether the leader's summary includes the model's only lock, or `None` if the leader has no summary.
    counts_lock: Option<bool>,
    /// The version of the summary.
    version: u64,
    /// The roster of the latest request that a majority has granted.
    last_renewal_roster: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Request {
    owner: Owner,
    roster: usize,
    vote_request: VoteRequest,
    cookies: [u64; NODES],
    summary: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    now: Time,
    voters: [Voter; NODES],
    leader: Leader,
    /// The latest version of the roster.
    roster: usize,
    sent: Vec<Request>,
    is_held: bool,
    /// Whether the summary that a new leader has just inherited includes the lock, or `None` if none was
    /// inherited.
    inherited: Option<bool>,
    /// The process that has won the latest election.
    winner: Owner,
    /// The owner and the round of each lease whose final summary omits the lock.
    ended_without_lock: Vec<(Owner, u64)>,
    /// Whether a new leader has just accepted one of those summaries.
    is_freed: bool,
    budget: Budget,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// The leader renews its lease. `counts_lock` is whether the attached summary includes the lock.
    Renew {
        counts_lock: Option<bool>,
        to: NodeSet,
    },
    /// The leader resigns. It may have learned just before that the lock is free.
    Release {
        counts_lock: Option<bool>,
        to: NodeSet,
    },
    Deliver {
        request: usize,
        to: usize,
    },
    ChangeRoster,
    Adopt(usize),
    Restart {
        node: usize,
        roster: usize,
    },
    Elect {
        node: usize,
        after: Duration,
        prepare: NodeSet,
        propose: NodeSet,
    },
}

fn nodes(set: NodeSet) -> impl Iterator<Item = usize> {
    (0..NODES).filter(move |node| set >> node & 1 == 1)
}

const fn id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

impl Voter {
    const fn new(node: usize, boot: u64, roster: usize, abstains_until: Time) -> Self {
        let summary_store = SummaryStore::new((boot << 8 | node as u64) << 32);
        Self { boot, roster, acceptor: Acceptor::new(0, abstains_until), summary_store }
    }
}

impl Leader {
    fn new(node: usize, highest_round: u64) -> Self {
        Self {
            node,
            proposer: Proposer::new(highest_round, 0),
            promises: Promises::default(),
            succession: Succession::default(),
            publisher: SummaryPublisher::default(),
            counts_lock: None,
            version: 0,
            last_renewal_roster: 0,
        }
    }
}

impl World {
    fn majority(&self, roster: usize) -> usize {
        nodes(self.rosters[roster]).count() / 2 + 1
    }

    /// Sends the leader's request to the leader itself and to the voters in `to`. Returns the follow-up
    /// request.
    fn send(&self, state: &mut State, vote_request: VoteRequest, to: NodeSet) -> Option<VoteRequest> {
        let Leader { node, proposer, publisher, .. } = &mut state.leader;
        if matches!(proposer.stage, Stage::Lead(_)) {
            publisher.on_sent(vote_request.ticket);
        }

        let Voter { boot, roster, .. } = state.voters[*node];
        let cookies = core::array::from_fn(|voter| publisher.cookie(id(voter)));
        let summary = publisher.summary().to_vec();
        let request =
            Request { owner: Owner { id: id(*node), boot }, roster, vote_request, cookies, summary };

        let to = [*node].into_iter().chain(nodes(to));
        let next = to.fold(None, |next, voter| self.deliver(state, &request, voter).or(next));
        if vote_request.step != Step::Prepare {
            state.sent.push(request);
        }
        next
    }

    /// Lets a voter handle a request, and the leader handle the vote, as `voting.rs` does.
    fn deliver(&self, state: &mut State, request: &Request, to: usize) -> Option<VoteRequest> {
        let &Request { owner, roster, vote_request, .. } = request;
        let now = state.now;
        let State { voters, leader, .. } = state;
        let is_sender = owner == Owner { id: id(leader.node), boot: voters[leader.node].boot };
        let majority = self.majority(roster);
        let voter = Some(&mut voters[to]).filter(|voter| voter.roster == roster)?;

        let vote =
            voter.acceptor.on_request(owner, vote_request, GrantTimes { term: LEASE, whole: LEASE }, now);
        let is_accepted = vote.is_some_and(|vote| vote.granted) || now < voter.acceptor.abstains_until;
        let trailer = LeaseTrailer { cookie: request.cookies[to], summary: &request.summary };
        let trailer = Some(trailer).filter(|trailer| !trailer.summary.is_empty()).unwrap_or_default();
        voter.summary_store.on_request(owner, vote_request, is_accepted, trailer, Time::MAX);
        if !is_sender {
            return None;
        }

        let vote = vote?;
        let trailer = voter.summary_store.trailer_of(vote_request.step, Duration::ZERO);
        leader.publisher.on_vote(id(to), trailer);

        let sent = leader.proposer.request(vote.ticket)?.sent;
        if matches!(leader.proposer.stage, Stage::Prepare(_)) && vote.granted {
            leader.promises.add(vote.ticket, sent, trailer);
        } else if matches!(leader.proposer.stage, Stage::Propose(_)) && vote.granted {
            leader.succession.on_vote(vote.ticket, trailer);
        }
        match leader.proposer.on_vote(id(to), vote, majority, LEASE, now) {
            Progress::Send(vote_request) => return Some(vote_request),
            Progress::Won { .. } => {
                leader.publisher.on_granted(vote.ticket, sent, LEASE, now);
                leader.last_renewal_roster = roster;
            }
            Progress::None => {}
        }

        state.is_held |=
            leader.counts_lock == Some(true) && leader.publisher.acknowledged() == leader.version;
        None
    }

    /// Changes the leader's summary of held locks. The lock is removed from it only when no longer held.
    fn set_summary(&self, state: &mut State, counts_lock: Option<bool>) {
        let leader = &mut state.leader;
        let Some(is_counted) = counts_lock else { return };
        leader.version += u64::from(is_counted && leader.counts_lock != counts_lock);
        leader.counts_lock = counts_lock;
        state.is_held &= is_counted;

        let mut summary = LockSummary::default();
        if is_counted {
            summary.add(0, 1, 4);
        }
        leader.publisher.set(leader.version, summary.encode());
    }

    fn renew(&self, state: &mut State, counts_lock: Option<bool>, to: NodeSet) -> Option<()> {
        self.set_summary(state, counts_lock);
        let vote_request = state.leader.proposer.renew(None, state.now)?;
        self.send(state, vote_request, to);
        Some(())
    }

    /// Runs an election. Returns `None` for a failed election, which can only clear summaries and is not
    /// explored.
    fn elect(&self, state: &mut State, node: usize, prepare: NodeSet, propose: NodeSet) -> Option<()> {
        let Proposer { round, stage, .. } = state.leader.proposer;
        let is_released = stage == Stage::Idle && state.voters[node].acceptor.promised > round;
        if !state.is_held {
            state.ended_without_lock.push((state.winner, round));
        }
        state.leader = Leader::new(node, round);
        state.winner = Owner { id: id(node), boot: state.voters[node].boot };

        let vote_request = state.leader.proposer.stand(Some(if is_released { round } else { 0 }), state.now);
        let vote_request = self.send(state, vote_request, prepare)?;
        self.send(state, vote_request, propose);
        state.leader.proposer.leads(state.now)?;

        let inherited = state.leader.promises.take(LEASE, state.now);
        state.inherited = inherited.map(|inherited| inherited.summary.counters().next().is_some());
        state.leader.counts_lock = state.inherited;
        state.is_freed = state.deliver_final_summaries();
        Some(())
    }

    /// Returns all subsets of the other voters that a request from `node` can reach.
    fn receivers(&self, state: &State, node: usize) -> impl Iterator<Item = NodeSet> + Clone {
        let roster = state.voters[node].roster;
        let other_voters = nodes(self.rosters[roster]).filter(|other| *other != node);
        let all = other_voters
            .filter(|other| state.voters[*other].roster == roster)
            .fold(0, |set, voter| set | 1 << voter);
        (0..=all).filter(move |set| set & all == *set)
    }

    fn leader_actions(&self, state: &State, actions: &mut Vec<Action>) {
        let Leader { node, counts_lock, .. } = state.leader;
        // The model needs no step for granting a lock without a summary, because the lock can already be held
        // in the initial state.
        let changed = Some(counts_lock == Some(false));
        for to in self.receivers(state, node) {
            if state.budget.renewals > 0 {
                actions.extend([counts_lock, changed].map(|counts_lock| Action::Renew { counts_lock, to }));
            }
            actions.extend([None, Some(false)].map(|counts_lock| Action::Release { counts_lock, to }));
        }

        // A real leader delays the next roster change until earlier leases have expired. The model instead
        // requires a successful renewal under the current roster.
        let majority = self.majority(state.roster);
        let is_committed = state.voters[node].roster == state.roster
            && state.leader.last_renewal_roster == state.roster
            && nodes(self.rosters[state.roster])
                .filter(|voter| state.voters[*voter].roster == state.roster)
                .count()
                >= majority;
        if is_committed && self.rosters.get(state.roster + 1).is_some_and(|next| next >> node & 1 == 1) {
            actions.push(Action::ChangeRoster);
        }
    }
}

impl State {
    /// Returns whether the new leader accepts a final summary that omits the lock.
    fn deliver_final_summaries(&mut self) -> bool {
        let mut succession = core::mem::take(&mut self.leader.succession);
        let store = &self.voters[self.leader.node].summary_store;

        self.ended_without_lock.iter().any(|&(owner, round)| {
            let release = VoteRequest { step: Step::Release, ticket: 0, round, ended: round, term: None };
            succession.on_request(owner, release, &LockSummary::default().encode(), store);
            succession.take_final_summary().is_some()
        })
    }

    fn adopt(&mut self, node: usize) {
        self.voters[node].roster = self.roster;
        self.voters[node].summary_store.reset();
        if node == self.leader.node {
            self.leader.proposer.on_new_voters();
            self.leader.publisher.on_new_voters();
        }
    }
}

impl Model for World {
    type State = State;
    type Action = Action;

    /// Returns the initial states, with the lock free or held. In each, node 0 leads and the voters that
    /// elected it have its lock summary.
    fn init_states(&self) -> Vec<State> {
        let start = |is_held| {
            let mut state = State {
                now: Time::ZERO,
                voters: core::array::from_fn(|node| Voter::new(node, 0, 0, Time::ZERO)),
                leader: Leader::new(0, 0),
                roster: 0,
                sent: Vec::new(),
                is_held: false,
                inherited: None,
                winner: Owner { id: NodeId::NOBODY, boot: 0 },
                ended_without_lock: Vec::new(),
                is_freed: false,
                budget: self.budget,
            };

            let other_voters = self.rosters[0] & !1;
            for node in nodes(self.refusing_voters) {
                state.voters[node].acceptor.promised = 2 * LOCK_TOKENS;
                state.voters[node].acceptor.promise_expires_at = Time::ZERO + LEASE;
            }

            self.elect(&mut state, 0, other_voters, other_voters).expect("a majority grants the lease");
            self.renew(&mut state, Some(is_held), other_voters).expect("the node leads");
            assert_eq!(state.is_held, is_held);
            state
        };
        [false, true].map(start).into()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let Budget { late_deliveries, restarts, elections, .. } = state.budget;
        if elections == 0 {
            return;
        }

        let leads = state.leader.proposer.leads(state.now).is_some();
        if leads {
            self.leader_actions(state, actions);
        }

        for node in nodes(self.rosters.iter().fold(0, |all, voters| all | voters)) {
            let roster = state.voters[node].roster;
            let is_voter = |roster: usize| self.rosters[roster] >> node & 1 == 1;
            if roster < state.roster {
                actions.push(Action::Adopt(node));
            }
            if restarts > 0 {
                let oldest = roster.min(state.roster.saturating_sub(1));
                let rosters = (oldest..=roster).filter(|roster| is_voter(*roster));
                actions.extend(rosters.map(|roster| Action::Restart { node, roster }));
            }

            if !is_voter(roster) {
                continue;
            }
            let late_deliveries = (0..state.sent.len())
                .filter(|index| late_deliveries > 0 && state.sent[*index].roster == roster);
            actions.extend(late_deliveries.map(|request| Action::Deliver { request, to: node }));

            let majority = self.majority(roster);
            let sets = self.receivers(state, node).filter(|set| nodes(*set).count() + 1 == majority);
            for (prepare, propose) in sets.clone().flat_map(|one| sets.clone().map(move |other| (one, other)))
            {
                // The inheritance depends only on the voters of the Prepare, and the final summary only on
                // those of the Propose. The final election therefore needs no mixed pairs.
                if elections > 1 || prepare == propose {
                    let waits = [LEASE, Duration::ZERO].into_iter().take(if leads { 1 } else { 2 });
                    actions.extend(waits.map(|after| Action::Elect { node, after, prepare, propose }));
                }
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = State { inherited: None, is_freed: false, ..last.clone() };
        match action {
            Action::Renew { counts_lock, to } => {
                state.budget.renewals -= 1;
                self.renew(&mut state, counts_lock, to)?;
            }
            Action::Release { counts_lock, to } => {
                self.set_summary(&mut state, counts_lock);
                let vote_request = state.leader.proposer.stop()?;
                self.send(&mut state, vote_request, to);
            }
            Action::Deliver { request, to } => {
                self.deliver(&mut state, &last.sent[request], to);
                state.budget.late_deliveries -=
                    u8::from((&state.voters, &state.leader) != (&last.voters, &last.leader));
            }
            Action::ChangeRoster => {
                state.roster += 1;
                state.adopt(last.leader.node);
            }
            Action::Adopt(node) => state.adopt(node),
            Action::Restart { node, roster } => {
                state.budget.restarts -= 1;
                state.voters[node] = Voter::new(node, last.voters[node].boot + 1, roster, state.now + LEASE);
                if node == state.leader.node {
                    state.leader.proposer.stop();
                }
            }
            Action::Elect { node, after, prepare, propose } => {
                state.budget.elections -= 1;
                state.now = state.now + after;
                self.elect(&mut state, node, prepare, propose)?;
            }
        }

        state.normalize();
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("a held lock is inherited", |_, state: &State| {
                !state.is_held || state.inherited != Some(false)
            }),
            Property::always("no final summary frees a held lock", |_, state: &State| {
                !state.is_held || !state.is_freed
            }),
            Property::sometimes("a final summary frees an inherited lock", |_, state: &State| {
                state.is_freed && state.inherited == Some(true)
            }),
            Property::sometimes("the last leader inherits a held lock", |world: &Self, state: &State| {
                state.is_finished(world) && state.is_held && state.inherited == Some(true)
            }),
            Property::sometimes("the last leader need not wait", |world: &Self, state: &State| {
                state.is_finished(world) && state.inherited == Some(false)
            }),
        ]
    }
}

impl State {
    /// Whether the model has run its final election and reached its final roster.
    const fn is_finished(&self, world: &World) -> bool {
        self.budget.elections == 0 && self.voters[self.leader.node].roster + 1 == world.rosters.len()
    }

    /// Discards irrelevant state, so that equivalent states compare equal.
    fn normalize(&mut self) {
        let Leader { node, proposer, .. } = &mut self.leader;
        let node = *node;
        let round = proposer.round;
        for request in &mut proposer.open {
            request.refused.clear();
        }

        if proposer.stage == Stage::Idle || self.budget.elections == 0 {
            self.leader = Leader::new(node, round);
            self.leader.proposer.round = round;
        }
        if self.budget.late_deliveries == 0 || self.budget.elections == 0 {
            self.sent.clear();
        }
        if self.budget.elections == 0 {
            self.ended_without_lock.clear();
            for voter in &mut self.voters {
                *voter = Voter::new(0, 0, voter.roster, Time::ZERO);
            }
        }
    }
}

/// Checks a model that is limited to the given numbers of renewals, late requests, restarts and elections.
fn check(rosters: &'static [NodeSet], budget: [u8; 4]) {
    let [renewals, late_deliveries, restarts, elections] = budget;
    search(World {
        rosters,
        refusing_voters: 0,
        budget: Budget { renewals, late_deliveries, restarts, elections },
    });
}

fn search(world: World) {
    let checker = world.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    std::eprintln!("{world:?}: {} states", checker.unique_state_count());
    checker.assert_properties();
}

// Rule E24.
#[test]
#[ignore = "long"]
fn held_lock_survives_failover_even_if_a_voter_refused_lease_renewals() {
    for (late_deliveries, restarts, elections) in [(1, 1, 1), (1, 0, 2)] {
        let budget = Budget { renewals: 2, late_deliveries, restarts, elections };
        search(World { rosters: &[0b111], refusing_voters: 0b100, budget });
    }
}

// Rule E24.
#[test]
#[ignore = "long"]
fn successor_inherits_held_lock_despite_restarts_and_late_requests() {
    check(&[0b111], [2, 2, 2, 1]);
}

// Rule E24.
#[test]
#[ignore = "long"]
fn held_lock_survives_two_failovers() {
    check(&[0b111], [2, 0, 1, 2]);
}

// Rules E2 and E24.
#[test]
#[ignore = "long"]
fn successor_inherits_held_lock_when_voter_is_added() {
    check(&[0b0111, 0b1111], [3, 0, 1, 1]);
}

// Rules E2 and E24.
#[test]
#[ignore = "long"]
fn successor_inherits_held_lock_when_voter_is_removed_or_replaced() {
    check(&[0b111, 0b011], [2, 1, 1, 1]);
    check(&[0b0111, 0b0011, 0b1011], [3, 0, 1, 1]);
}

// Rule E37.
#[test]
#[ignore = "long"]
fn final_summary_is_ignored_if_another_lease_lay_in_between() {
    check(&[0b111], [1, 1, 1, 2]);
    check(&[0b111, 0b011], [2, 0, 0, 2]);
}
