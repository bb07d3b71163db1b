//! An exhaustive check of the rules that depend on time, in combination: terms (rule E26), lapsing promises
//! (rule E29), ageing summaries (rule E30), final summaries (rule E37) and whole leases (rule E39).
//!
//! It complements `summary_model`, which has roster changes but coarse time. Here a lease has three ticks,
//! time can pass between any two steps, and elections overlap with each other and with the running lease.
//!
//! - There are three voters. Node 0 leads at first, and each of the others may stand once.
//! - A request reaches its sender and at most one other voter. Some requests also arrive late, or again.
//! - There is one lock. While it is held, every leader renews it for as long as it leads. With exact summaries,
//!   it does so only with a round (rule E38).

use core::time::Duration;
use std::vec::Vec;

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::base::id::NodeId;
use crate::base::limits::LOCK_TOKENS;
use crate::base::time::Time;
use crate::coordination::election::acceptor::{Acceptor, GrantTimes, Owner, Vote, VoteRequest};
use crate::coordination::election::encoding::Report;
use crate::coordination::election::proposer::{Progress, Proposer, Stage};
use crate::coordination::election::succession::Succession;
use crate::coordination::election::summary::{Inherited, Promises, SummaryPublisher, SummaryStore};
use crate::coordination::election::whole_lease::{Takeover, WholeLeases};
use crate::wire::{LeaseTrailer, LockSummary, Step};

const TICK: Duration = Duration::from_secs(1);
const LEASE: Duration = Duration::from_secs(3);

/// The remaining number of steps of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Budget {
    ticks: u8,
    renewals: u8,
    late_deliveries: u8,
    restarts: u8,
    elections: u8,
}

#[derive(Clone, Copy, Debug)]
struct World {
    budget: Budget,
    /// The delays after which a promise expires and a lock summary begins to age. In the correct protocol,
    /// both delays are one lease.
    promise_expires_after: Duration,
    summary_ages_after: Duration,
    is_exact: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Node {
    acceptor: Acceptor,
    summary_store: SummaryStore,
    whole_leases: WholeLeases,
    candidate: Option<Candidate>,
    has_campaigned: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Candidate {
    proposer: Proposer,
    promises: Promises,
    succession: Succession,
    takeover: Takeover,
    publisher: SummaryPublisher,
    /// The next step of the election, which has not reached a voter yet.
    next: Option<VoteRequest>,
    /// Whether the candidate's summary of held locks includes the model's only lock.
    counts_lock: bool,
    /// The version of the summary.
    version: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Request {
    from: usize,
    vote_request: VoteRequest,
    cookies: [u64; 3],
    summary: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    now: Time,
    nodes: [Node; 3],
    sent: Vec<Request>,
    is_held: bool,
    /// The latest time at which a leader could renew the lock.
    led_until: Time,
    is_exact: bool,
    /// When the whole lease of each node ends, unless it has released that lease or restarted.
    whole_lease_ends: [Time; 3],
    latest_token: u64,
    /// Whether a successor of node 0 has granted or renewed the lock.
    has_successor_granted: bool,
    budget: Budget,
    /// The outcome of the last step.
    outcome: Option<Outcome>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Outcome {
    LockOmitted,
    AgeOverstated,
    TokenFell,
    EarlyTakeover,
    Aged,
    Lapsed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Tick,
    Renew { node: usize, term: Option<Duration>, counts_lock: bool, to: usize },
    Release { node: usize, to: usize },
    Campaign { node: usize, round: u64, to: usize },
    Continue { node: usize, to: usize },
    Deliver { request: usize, to: usize },
    Restart(usize),
}

const fn owner(node: usize) -> Owner {
    Owner { id: NodeId(node as u64 + 1), boot: 1 }
}

impl Node {
    fn leads(&self, now: Time) -> bool {
        self.candidate.as_ref().is_some_and(|candidate| candidate.proposer.leads(now).is_some())
    }
}

impl World {
    /// Delivers a request to the candidate `from`, which votes too, and to the voter `to` if that is another
    /// node.
    fn send(&self, state: &mut State, from: usize, vote_request: VoteRequest, to: usize) -> Option<()> {
        let publisher = &state.nodes[from].candidate.as_ref()?.publisher;
        let cookies = core::array::from_fn(|voter| publisher.cookie(owner(voter).id));
        let request = Request { from, vote_request, cookies, summary: publisher.summary().to_vec() };

        self.deliver(state, &request, from);
        if to != from {
            self.deliver(state, &request, to);
        }
        state.sent.push(request);
        Some(())
    }

    /// Lets a voter handle a request, as `voting.rs` does.
    fn deliver(&self, state: &mut State, request: &Request, to: usize) -> Option<()> {
        let Request { from, vote_request, .. } = *request;
        let now = state.now;
        let Node { acceptor, summary_store, whole_leases, .. } = &mut state.nodes[to];

        let times =
            GrantTimes { term: vote_request.term.unwrap_or(LEASE), whole: self.promise_expires_after };
        let vote = acceptor.on_request(owner(from), vote_request, times, now);
        let is_granted = vote.is_some_and(|vote| vote.granted);
        if is_granted && vote_request.round < acceptor.promised {
            state.outcome.get_or_insert(Outcome::Lapsed);
        }

        let cookie = if request.summary.is_empty() { 0 } else { request.cookies[to] };
        let trailer = LeaseTrailer { cookie, summary: &request.summary };
        summary_store.on_request(
            owner(from),
            vote_request,
            is_granted || now < acceptor.abstains_until,
            trailer,
            now,
        );
        whole_leases.on_request(owner(from), vote_request, is_granted, now + LEASE);

        let age = summary_store.age(self.summary_ages_after, now);
        let report = whole_leases.report(summary_store.lease_name(), now);
        let summary_store = summary_store.clone();
        state.on_vote(from, to, vote?, summary_store.trailer_of(vote_request.step, age), report)
    }

    fn apply(&self, state: &mut State, action: Action) -> Option<()> {
        let now = state.now;
        match action {
            Action::Tick => {
                state.budget.ticks = state.budget.ticks.checked_sub(1)?;
                state.now = now + TICK;
                if !self.is_exact && state.nodes.iter().any(|node| node.leads(now)) {
                    state.led_until = state.now;
                }
            }
            Action::Renew { node, term, counts_lock, to } => {
                state.budget.renewals = state.budget.renewals.checked_sub(1)?;
                let vote_request = state.renew(node, term, counts_lock)?;
                self.send(state, node, vote_request, to)?;
            }
            Action::Release { node, to } => {
                let vote_request = state.nodes[node].candidate.as_mut()?.proposer.stop()?;
                state.whole_lease_ends[node] = now;
                self.send(state, node, vote_request, to)?;
            }
            Action::Campaign { node, round, to } => {
                state.budget.elections = state.budget.elections.checked_sub(1)?;
                let vote_request = state.stand(node, round);
                self.send(state, node, vote_request, to)?;
            }
            Action::Continue { node, to } => {
                let vote_request = state.nodes[node].candidate.as_mut()?.next.take()?;
                self.send(state, node, vote_request, to)?;
            }
            Action::Deliver { request, to } => {
                state.budget.late_deliveries = state.budget.late_deliveries.checked_sub(1)?;
                let request = state.sent[request].clone();
                self.deliver(state, &request, to);
            }
            Action::Restart(node) => {
                state.budget.restarts = state.budget.restarts.checked_sub(1)?;
                let node = &mut state.nodes[node];
                node.acceptor = Acceptor::new(node.acceptor.promised + 1, now + LEASE);
                node.summary_store.reset();
                node.whole_leases = WholeLeases::default();
                node.candidate = None;
            }
        }
        Some(())
    }

    /// Builds an initial state in which node 0 leads and all voters have its summary. If `is_contested`,
    /// voter 2 has promised a later round to a losing candidate.
    fn start(&self, counts_lock: bool, is_contested: bool) -> Option<State> {
        let acceptor = Acceptor::new(0, Time::ZERO);
        let node = Node {
            acceptor,
            summary_store: SummaryStore::new(0),
            whole_leases: WholeLeases::default(),
            candidate: None,
            has_campaigned: false,
        };
        let mut state = State {
            now: Time::ZERO,
            nodes: [node.clone(), node.clone(), node],
            sent: Vec::new(),
            is_held: false,
            led_until: Time::ZERO,
            is_exact: self.is_exact,
            whole_lease_ends: [Time::ZERO; 3],
            latest_token: 0,
            has_successor_granted: false,
            budget: Budget { elections: 2, renewals: 3, ..self.budget },
            outcome: None,
        };

        if is_contested {
            self.apply(&mut state, Action::Campaign { node: 2, round: 2, to: 2 })?;
        }
        self.apply(&mut state, Action::Campaign { node: 0, round: 1, to: 1 })?;
        self.apply(&mut state, Action::Continue { node: 0, to: 1 })?;
        for _ in 0..3 {
            let vote_request = state.renew(0, None, counts_lock)?;
            self.send(&mut state, 0, vote_request, 1)?;
            let request = state.sent.pop()?;
            self.deliver(&mut state, &request, 2);
        }

        assert_eq!(state.is_held, counts_lock);
        state.sent.retain(|request| request.from != 0 || request.vote_request.step != Step::Prepare);
        Some(State { budget: self.budget, outcome: None, ..state })
    }
}

impl State {
    fn stand(&mut self, node: usize, round: u64) -> VoteRequest {
        let mut proposer = Proposer::new((round - 1) * LOCK_TOKENS, 0);
        let vote_request = proposer.stand(Some(0), self.now);

        self.nodes[node].has_campaigned = true;
        self.nodes[node].candidate = Some(Candidate {
            proposer,
            promises: Promises::default(),
            succession: Succession::default(),
            takeover: Takeover::default(),
            publisher: SummaryPublisher::default(),
            next: None,
            counts_lock: false,
            version: 0,
        });
        vote_request
    }

    /// Creates a lease renewal. The lock is removed from the renewal's summary only when no longer held.
    fn renew(&mut self, node: usize, term: Option<Duration>, counts_lock: bool) -> Option<VoteRequest> {
        let leader = self.nodes[node].candidate.as_mut()?;
        let vote_request = leader.proposer.renew(term, self.now)?;

        leader.version += u64::from(counts_lock && !leader.counts_lock);
        leader.counts_lock = counts_lock;
        self.is_held &= counts_lock;

        let mut summary = LockSummary::default();
        if self.is_exact {
            summary.make_exact();
        }
        if counts_lock {
            summary.add(0, 1, 4);
        }
        leader.publisher.set(leader.version, summary.encode());
        leader.publisher.on_sent(vote_request.ticket);
        Some(vote_request)
    }

    /// Lets a candidate handle a vote, as `requests.rs` does.
    fn on_vote(
        &mut self,
        node: usize,
        voter: usize,
        vote: Vote,
        trailer: LeaseTrailer<'_>,
        report: Report,
    ) -> Option<()> {
        let candidate = self.nodes[node].candidate.as_mut()?;
        candidate.publisher.on_vote(owner(voter).id, trailer);

        let Proposer { stage, round, .. } = candidate.proposer;
        let sent = candidate.proposer.request(vote.ticket)?.sent;
        if matches!(stage, Stage::Prepare(_)) && vote.granted {
            candidate.promises.add(vote.ticket, sent, trailer);
            candidate.takeover.on_vote(report, self.now);
        } else if matches!(stage, Stage::Propose(_)) && vote.granted {
            candidate.succession.on_vote(vote.ticket, trailer);
        }

        match candidate.proposer.on_vote(owner(voter).id, vote, 2, LEASE, self.now) {
            Progress::None => {}
            Progress::Send(vote_request) => candidate.next = Some(vote_request),
            Progress::Won { sent, .. } if matches!(stage, Stage::Propose(_)) => {
                let inherited = core::mem::take(&mut candidate.promises).take(LEASE, self.now);
                let succession = core::mem::take(&mut candidate.succession);
                let begins_at = core::mem::take(&mut candidate.takeover).begins_at().max(self.now);
                let is_early = self.whole_lease_ends.iter().any(|end| begins_at < *end);

                self.outcome = is_early
                    .then_some(Outcome::EarlyTakeover)
                    .or(self.check_succession(node, succession))
                    .or(self.check_election(round, inherited));
                self.latest_token = round;
                self.whole_lease_ends[node] = sent + LEASE;
                if !self.is_exact {
                    self.led_until = self.now;
                }
            }
            Progress::Won { sent, .. } => {
                self.whole_lease_ends[node] = sent + LEASE;
                self.led_until = self.led_until.max(sent);
                candidate.publisher.on_granted(vote.ticket, sent, LEASE, self.now);
                let grants = candidate.counts_lock && candidate.publisher.acknowledged() == candidate.version;
                self.is_held |= grants;
                self.has_successor_granted |= grants && node != 0;
            }
        }
        Some(())
    }

    /// Offers the final summary of node 0 to a new leader.
    fn check_succession(&self, node: usize, mut succession: Succession) -> Option<Outcome> {
        let round = LOCK_TOKENS;
        let release = VoteRequest { step: Step::Release, ticket: 0, round, ended: round, term: None };
        let summary = LockSummary::default().encode();
        succession.on_request(owner(0), release, &summary, &self.nodes[node].summary_store);

        succession.take_final_summary()?;
        self.has_successor_granted.then_some(Outcome::LockOmitted)
    }

    fn check_election(&self, round: u64, inherited: Option<Inherited>) -> Option<Outcome> {
        if round <= self.latest_token {
            return Some(Outcome::TokenFell);
        }

        let Inherited { summary, age } = inherited?;
        if self.is_held && summary.counters().next().is_none() {
            Some(Outcome::LockOmitted)
        } else if age > self.now.since(self.led_until) {
            Some(Outcome::AgeOverstated)
        } else {
            (!age.is_zero()).then_some(Outcome::Aged)
        }
    }

    /// Discards irrelevant state, so that equivalent states compare equal.
    fn normalize(&mut self) {
        let now = self.now;
        self.whole_lease_ends = self.whole_lease_ends.map(|end| end.max(now));
        for Node { acceptor, candidate, .. } in &mut self.nodes {
            acceptor.grant.take_if(|grant| grant.until <= now);
            acceptor.promise_expires_at = acceptor.promise_expires_at.max(now);
            acceptor.abstains_until = acceptor.abstains_until.max(now);

            candidate.take_if(|candidate| match candidate.proposer.stage {
                Stage::Idle | Stage::PreVote => true,
                Stage::Prepare(since) | Stage::Propose(since) => {
                    now >= since + LEASE || self.budget.late_deliveries == 0 && candidate.next.is_none()
                }
                Stage::Lead(until) => now >= until,
            });

            if let Some(Candidate { proposer, next, .. }) = candidate {
                proposer.highest_round = proposer.round;
                proposer.open.retain(|_| self.budget.late_deliveries > 0 || next.is_some());
                for request in &mut proposer.open {
                    request.refused.clear();
                }
            }
        }

        if self.budget.late_deliveries == 0 {
            self.sent.clear();
        }
        self.sent.sort_by_key(|request| (request.from, request.vote_request));
    }

    /// Whether another election can still be won.
    fn can_elect(&self) -> bool {
        let is_campaigning = |node: &Node| node.candidate.is_some() && !node.leads(self.now);
        let may_stand = self.budget.elections > 0 && self.nodes.iter().any(|node| !node.has_campaigned);
        may_stand || self.nodes.iter().any(is_campaigning)
    }
}

impl Model for World {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let variants = [(false, false), (false, true), (true, false), (true, true)];
        variants
            .map(|(counts_lock, is_contested)| self.start(counts_lock, is_contested).expect("node 0 wins"))
            .into()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if !state.can_elect() {
            return;
        }

        actions.push(Action::Tick);
        for (node, member) in state.nodes.iter().enumerate() {
            actions.extend((state.budget.restarts > 0).then_some(Action::Restart(node)));
            actions.extend((0..state.sent.len()).map(|request| Action::Deliver { request, to: node }));

            for to in 0..3 {
                if member.leads(state.now) {
                    actions.push(Action::Release { node, to });
                    for term in [None, Some(TICK)] {
                        actions.extend([false, true].map(|counts_lock| Action::Renew {
                            node,
                            term,
                            counts_lock,
                            to,
                        }));
                    }
                } else if member.candidate.is_some() {
                    actions.push(Action::Continue { node, to });
                } else if !member.has_campaigned {
                    actions.extend([2, 3].map(|round| Action::Campaign { node, round, to }));
                }
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = State { outcome: None, ..last.clone() };
        self.apply(&mut state, action)?;
        state.normalize();

        // Skip steps that only use up the budget, and final states in which no leader was elected.
        let is_useless = matches!(action, Action::Deliver { .. }) && state.nodes == last.nodes;
        (!is_useless
            && (state.can_elect() || state.outcome.is_some() || state.latest_token != last.latest_token))
            .then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("at most one leader", |_, state: &State| {
                state.nodes.iter().filter(|node| node.leads(state.now)).count() <= 1
            }),
            Property::always("tokens rise", |_, state: &State| state.outcome != Some(Outcome::TokenFell)),
            Property::always("a held lock is inherited", |_, state: &State| {
                state.outcome != Some(Outcome::LockOmitted)
            }),
            Property::always("age is not overstated", |_, state: &State| {
                state.outcome != Some(Outcome::AgeOverstated)
            }),
            Property::always("applications outwait whole leases", |_, state: &State| {
                state.outcome != Some(Outcome::EarlyTakeover)
            }),
            Property::sometimes("a summary ages", |_, state: &State| state.outcome == Some(Outcome::Aged)),
            Property::sometimes("a promise lapses", |_, state: &State| {
                state.outcome == Some(Outcome::Lapsed)
            }),
        ]
    }
}

const fn world([ticks, renewals, late_deliveries, restarts, elections]: [u8; 5]) -> World {
    World {
        budget: Budget { ticks, renewals, late_deliveries, restarts, elections },
        promise_expires_after: LEASE,
        summary_ages_after: LEASE,
        is_exact: false,
    }
}

fn explore(world: World) -> impl Checker<World> {
    let checker = world.checker().finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
    std::eprintln!("{:?}: {} states", world.budget, checker.unique_state_count());
    checker
}

// Rules E26, E29 and E30.
#[test]
#[ignore = "long"]
fn new_leader_inherits_a_held_lock_regardless_of_election_timing() {
    for budget in [[5, 3, 0, 0, 1], [4, 1, 1, 0, 1], [5, 2, 0, 1, 1], [4, 2, 0, 0, 2]] {
        explore(world(budget)).assert_properties();
    }
}

// Rules E30, E38 and E39.
#[test]
#[ignore = "long"]
fn exact_summary_ages_from_the_last_round_regardless_of_election_timing() {
    for budget in [[4, 2, 0, 0, 1], [4, 1, 1, 0, 1]] {
        explore(World { is_exact: true, ..world(budget) }).assert_properties();
    }

    // No promise can lapse within this budget.
    let with_restart = explore(World { is_exact: true, ..world([4, 1, 0, 1, 1]) });
    assert!(with_restart.discoveries().into_keys().eq(["a summary ages"]));
}

// Rules E29 and E30.
#[test]
#[ignore = "long"]
fn model_finds_a_violation_if_voters_wait_less_than_one_lease() {
    let correct = world([5, 1, 0, 0, 2]);
    explore(World { summary_ages_after: TICK, ..correct }).assert_any_discovery("age is not overstated");
    explore(World { promise_expires_after: Duration::ZERO, ..correct })
        .assert_any_discovery("age is not overstated");
}
