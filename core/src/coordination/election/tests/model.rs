//! An exhaustive model check of the lease, with two candidates and three voters. It explores every
//! interleaving of requests, votes, clock ticks, restarts and releases. Requests may be lost, delayed or
//! duplicated.
//!
//! The model uses the real [`Acceptor`] and [`Proposer`]. Their times are relative to the present, so that
//! the checker recognises repeated states.
#![expect(clippy::cast_possible_truncation, reason = "the numbers of the model are small")]

use std::collections::BTreeSet;
use std::vec::Vec;

use core::time::Duration;

use stateright::{Checker, HasDiscoveries, Model, Property};

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::coordination::election::acceptor::{Acceptor, GrantTimes, Owner, Vote, VoteRequest};
use crate::coordination::election::proposer::{OpenRequest, Progress, Proposer, Stage};
use crate::wire::Step;

/// The current time in every state.
const NOW: Time = Time::from_secs(1_000);
const TICK: Duration = Duration::from_secs(1);

/// The parameters and bounds of one model.
#[derive(Clone, Copy, Debug)]
struct World {
    /// The leader's lease duration, in ticks.
    lease: u32,
    /// How long a voter honours a lease, in ticks.
    grant: u32,
    /// How long a voter abstains after a restart, in ticks.
    abstention: u32,
    /// How often each candidate may stand, renew or release.
    steps: [u8; 2],
    /// The total number of voter restarts.
    restarts: u8,
    /// Whether the first node leads from the start, and may renew for a term of one tick (rule E26).
    has_short_renewals: bool,
    /// Whether promises expire and slow Prepares are repeated (rules E5 and E29). Each of these features
    /// multiplies the number of states.
    has_expiring_promises: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    voters: [Acceptor; 3],
    nodes: [Proposer; 2],
    /// The sent requests, sorted. Each request may arrive at any later time, and more than once.
    vote_requests: Vec<(usize, VoteRequest)>,
    votes: Vec<(usize, usize, Vote)>,
    steps: [u8; 2],
    restarts: u8,
    /// The most recently released round.
    ended: u64,
    /// The greatest token, and the node that has led with it.
    latest_leader: (u64, usize),
    have_led: [bool; 2],
    violations: BTreeSet<Violation>,
}

/// A violation of a safety property.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Violation {
    /// A leader's token did not exceed the token of an earlier leader.
    Token,
    /// A voter lowered its promise, broke it before it had lapsed, or revived a released round.
    Promise,
    /// A vote was counted twice, or for a later request than its own.
    Vote,
}

impl State {
    /// Returns this state with its voters in canonical order, for symmetry reduction.
    fn representative(&self) -> Self {
        let acceptor_state = |voter: usize| {
            let Acceptor {
                floor,
                promised,
                promised_to,
                promise_expires_at,
                leases_ended_below_round,
                grant,
                abstains_until,
            } = &self.voters[voter];
            let grant = grant.map(|grant| (grant.owner, grant.round, grant.until));
            (
                *floor,
                *promised,
                *promised_to,
                *promise_expires_at,
                *leases_ended_below_round,
                grant,
                *abstains_until,
            )
        };
        let votes = |voter: usize| {
            let votes = self.votes.iter().filter(move |(index, ..)| *index == voter);
            votes.map(|(_, node, vote)| (*node, *vote))
        };
        let granted = |voter: usize| {
            let requests = self.nodes.iter().flat_map(|node| &node.open);
            requests.map(move |request| request.granted.contains(&NodeId(voter as u64)))
        };

        let mut order = [0, 1, 2];
        order.sort_by(|left, right| {
            let by_state = acceptor_state(*left).cmp(&acceptor_state(*right));
            by_state
                .then_with(|| votes(*left).cmp(votes(*right)))
                .then_with(|| granted(*left).cmp(granted(*right)))
        });

        let mut state = self.clone();
        if order == [0, 1, 2] {
            return state;
        }

        let new_index = |voter: usize| order.iter().position(|index| *index == voter).expect("a permutation");
        state.voters = order.map(|voter| self.voters[voter].clone());
        for (voter, ..) in &mut state.votes {
            *voter = new_index(*voter);
        }
        state.votes.sort_unstable();
        for request in state.nodes.iter_mut().flat_map(|node| &mut node.open) {
            for id in &mut request.granted {
                *id = NodeId(new_index(id.0 as usize) as u64);
            }
            request.granted.sort_unstable();
        }
        state
    }

    /// Returns whether a request can still affect a voter that keeps its promise.
    fn is_relevant(&self, node: usize, vote_request: VoteRequest) -> bool {
        self.voters.iter().any(|voter| {
            let is_held = voter
                .grant
                .is_some_and(|grant| (grant.owner, grant.round) == (owner(node), vote_request.round));
            let lowest = if vote_request.step == Step::Prepare {
                voter.promised
            } else {
                voter.leases_ended_below_round
            };
            vote_request.round >= lowest || is_held
        })
    }

    /// Numbers the open requests of each node from 1. All other requests get the ticket 0.
    fn renumber_tickets(&mut self) {
        let Self { nodes, vote_requests, votes, .. } = self;
        let renumbered = |node: usize, ticket| {
            let index = nodes[node].open.iter().position(|request| request.vote_request.ticket == ticket);
            index.map_or(0, |index| index as u64 + 1)
        };

        for (_, node, vote) in votes.iter_mut() {
            vote.ticket = renumbered(*node, vote.ticket);
            // Clear the promised round, because `Action::Campaign` already chooses which rounds a node has
            // seen.
            vote.promised = 0;
        }
        votes.sort_unstable();
        votes.dedup();

        for (node, vote_request) in vote_requests.iter_mut() {
            vote_request.ticket = renumbered(*node, vote_request.ticket);
        }
        vote_requests.sort_unstable();
        vote_requests.dedup();

        // Drop a finished request (ticket 0) if an identical request still awaits votes. Delivering the
        // pending request and losing its vote has the same effect.
        let open: Vec<(usize, VoteRequest)> =
            vote_requests.iter().copied().filter(|(_, vote_request)| vote_request.ticket != 0).collect();
        vote_requests.retain(|closed| {
            !open
                .iter()
                .any(|&(node, vote_request)| *closed == (node, VoteRequest { ticket: 0, ..vote_request }))
        });

        for node in nodes {
            for (request, ticket) in node.open.iter_mut().zip(1..) {
                request.vote_request.ticket = ticket;
                request.granted.sort_unstable();
            }
            node.ticket = node.open.len() as u64;
            if node.stage == Stage::Idle {
                *node = Proposer::new(node.highest_round, 0);
            }
        }
    }

    fn leaders(&self) -> usize {
        self.nodes.iter().filter(|node| node.leads(NOW).is_some()).count()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// A node stands for election, having seen the given round.
    Campaign(usize, u64),
    /// The retry timer of a node fires, and a new renewal would have this term.
    Retry(usize, Option<Duration>),
    Release(usize),
    Deliver(usize, VoteRequest, usize),
    Vote(usize, usize, Vote),
    Restart(usize),
    Tick,
}

fn owner(node: usize) -> Owner {
    Owner { id: NodeId(node as u64 + 1), boot: 7 }
}

/// Moves `time` one tick into the past. All times more than `max_ticks` ago map to the same value.
fn age(time: Time, max_ticks: u32) -> Time {
    let oldest = NOW.as_nanos() - (TICK * (max_ticks + 1)).as_nanos() as u64;
    Time::from_nanos(time.as_nanos().saturating_sub(TICK.as_nanos() as u64).max(oldest))
}

impl World {
    fn send(state: &mut State, node: usize, vote_request: Option<VoteRequest>) {
        state.vote_requests.extend(vote_request.map(|vote_request| (node, vote_request)));
    }

    fn elect_first_node(self, state: &mut State) {
        let mut next = Some(state.nodes[0].stand(Some(0), NOW));
        while let Some(vote_request) = next.take() {
            for voter in 0..2 {
                let vote = self.vote(state, 0, vote_request, voter).expect("only a release gets no vote");
                let progress = state.nodes[0].on_vote(NodeId(voter as u64), vote, 2, TICK * self.lease, NOW);
                if let Progress::Send(vote_request) = progress {
                    next = Some(vote_request);
                }
            }
        }

        state.latest_leader = (state.nodes[0].round, 0);
        state.have_led[0] = true;
    }

    /// Lets a voter handle a request, and checks that it keeps its promise.
    fn vote(self, state: &mut State, node: usize, vote_request: VoteRequest, voter: usize) -> Option<Vote> {
        let voter = &mut state.voters[voter];
        let Acceptor { promised, promise_expires_at, leases_ended_below_round, .. } = *voter;
        let whole = TICK * self.grant;
        let vote = voter.on_request(
            owner(node),
            vote_request,
            GrantTimes { term: vote_request.term.unwrap_or(whole), whole },
            NOW,
        );

        let agrees = vote_request.step != Step::PreVote && vote.is_some_and(|vote| vote.granted);
        let lowest = if vote_request.step == Step::Propose && promise_expires_at <= NOW {
            leases_ended_below_round
        } else {
            promised
        };
        if voter.promised < promised || agrees && vote_request.round < lowest {
            state.violations.insert(Violation::Promise);
        }
        vote
    }

    fn tick(self, state: &mut State) {
        for voter in &mut state.voters {
            voter.abstains_until = age(voter.abstains_until, 0).max(NOW);
            voter.promise_expires_at = age(voter.promise_expires_at, 0);
            if let Some(grant) = &mut voter.grant {
                grant.until = age(grant.until, 0);
                voter.grant = voter.grant.filter(|grant| grant.until > NOW);
            }
        }

        for node in &mut state.nodes {
            for request in &mut node.open {
                request.sent = age(request.sent, self.lease - 1);
            }
            node.stage = match node.stage {
                Stage::Prepare(since) => Stage::Prepare(age(since, self.lease - 1)),
                Stage::Propose(since) => Stage::Propose(age(since, self.lease - 1)),
                Stage::Lead(until) => Stage::Lead(age(until, 0).max(NOW)),
                stage @ (Stage::Idle | Stage::PreVote) => stage,
            };
        }
    }

    /// Discards irrelevant state, so that equivalent states compare equal.
    fn normalize(self, state: &mut State) {
        for node in &mut state.nodes {
            // A Prepare that has expired cannot lead to a proposal.
            let is_expired = match node.stage {
                Stage::Prepare(since) => since + TICK * self.lease <= NOW && !node.may_prepare_again,
                Stage::Idle | Stage::PreVote | Stage::Propose(_) | Stage::Lead(_) => false,
            };
            if is_expired {
                node.open.clear();
            }
        }

        let State { nodes, votes, violations, .. } = state;
        votes.retain(|(voter, node, vote)| {
            let node = &nodes[*node];
            let is_counted = |request: &OpenRequest| request.granted.contains(&NodeId(*voter as u64));
            let is_obsolete = node.request(vote.ticket).is_none_or(is_counted);
            if vote.granted && is_obsolete {
                let mut after = node.clone();
                after.on_vote(NodeId(*voter as u64), *vote, 2, TICK * self.lease, NOW);
                if (after.stage, &after.open) != (node.stage, &node.open) {
                    violations.insert(Violation::Vote);
                }
            }
            vote.granted && !is_obsolete
        });
        state.renumber_tickets();

        for voter in &mut state.voters {
            voter.promise_expires_at = voter.promise_expires_at.max(NOW);
            if !self.has_expiring_promises {
                voter.promise_expires_at = Time::MAX;
                voter.leases_ended_below_round = voter.promised;
            }
        }
        for node in &mut state.nodes {
            node.may_prepare_again &= self.has_expiring_promises;
        }

        if state.restarts == self.restarts {
            let mut vote_requests = core::mem::take(&mut state.vote_requests);
            vote_requests.retain(|(node, vote_request)| state.is_relevant(*node, *vote_request));
            state.vote_requests = vote_requests;
        }
    }
}

impl Model for World {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut state = State {
            voters: [(); 3].map(|()| Acceptor::new(0, NOW)),
            nodes: [(); 2].map(|()| Proposer::new(0, 1)),
            vote_requests: vec![],
            votes: vec![],
            steps: [0; 2],
            restarts: 0,
            ended: 0,
            latest_leader: (0, 0),
            have_led: [false; 2],
            violations: BTreeSet::new(),
        };

        if self.has_short_renewals {
            self.elect_first_node(&mut state);
        }
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (index, node) in state.nodes.iter().enumerate() {
            if state.steps[index] == self.steps[index] {
                continue;
            }

            if node.stage == Stage::Idle {
                // In the model with short renewals, the first node does not stand for election again. The
                // other models already cover re-election and lease releases.
                if self.has_short_renewals && index == 0 {
                    continue;
                }
                let highest_round = BTreeSet::from([
                    node.highest_round,
                    state.nodes[1 - index].highest_round.max(node.highest_round),
                ]);
                actions.extend(
                    highest_round.into_iter().map(|highest_round| Action::Campaign(index, highest_round)),
                );
            } else {
                // Only a leader retries, because its retry can be a new renewal. A candidate would just
                // repeat a request, which the model can redeliver anyway.
                actions.extend(node.leads(NOW).map(|_| Action::Retry(index, None)));
                if self.has_short_renewals {
                    actions.extend(node.leads(NOW).map(|_| Action::Retry(index, Some(TICK))));
                }
            }

            if matches!(node.stage, Stage::Propose(_) | Stage::Lead(_)) && !self.has_short_renewals {
                actions.push(Action::Release(index));
            }
        }

        for (node, vote_request) in &state.vote_requests {
            actions.extend((0..3).map(|voter| Action::Deliver(*node, *vote_request, voter)));
        }
        actions.extend(state.votes.iter().map(|(voter, node, vote)| Action::Vote(*voter, *node, *vote)));
        if state.restarts < self.restarts {
            actions.extend((0..3).map(Action::Restart));
        }
        actions.push(Action::Tick);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        let lease = TICK * self.lease;

        match action {
            Action::Campaign(node, highest_round) => {
                state.steps[node] += 1;
                state.nodes[node].observe_round(highest_round);
                // The model skips the pre-vote, which changes no voter state.
                let vote_request = state.nodes[node].stand(Some(state.ended), NOW);
                Self::send(&mut state, node, Some(vote_request));
            }
            Action::Retry(node, term) => {
                state.steps[node] += 1;
                let vote_request = state.nodes[node].next_request(term, lease, NOW);
                Self::send(&mut state, node, vote_request);
            }
            Action::Release(node) => {
                state.steps[node] += 1;
                let vote_request = state.nodes[node].stop();
                state.ended = vote_request.map_or(state.ended, |vote_request| vote_request.round);
                Self::send(&mut state, node, vote_request);
            }
            Action::Deliver(node, vote_request, voter) => {
                let vote = self.vote(&mut state, node, vote_request, voter);
                state.votes.extend(vote.map(|vote| (voter, node, vote)));
            }
            Action::Vote(voter, node, vote) => {
                let from = NodeId(voter as u64);
                match state.nodes[node].on_vote(from, vote, 2, lease, NOW) {
                    Progress::Send(vote_request) => Self::send(&mut state, node, Some(vote_request)),
                    Progress::Won { .. } => {
                        let lead = (state.nodes[node].round, node);
                        if lead != state.latest_leader && lead.0 <= state.latest_leader.0 {
                            state.violations.insert(Violation::Token);
                        }
                        state.latest_leader = state.latest_leader.max(lead);
                        state.have_led[node] = true;
                    }
                    Progress::None => {}
                }
            }
            Action::Restart(voter) => {
                state.restarts += 1;
                // The new epoch comes from the wall clock, and is above all earlier rounds.
                let epoch = state.nodes.iter().map(|node| node.highest_round + 1).max().unwrap_or(1);
                state.voters[voter] = Acceptor::new(epoch, NOW + TICK * self.abstention);
            }
            Action::Tick => self.tick(&mut state),
        }

        self.normalize(&mut state);
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("at most one leader", |_, state: &State| state.leaders() <= 1),
            Property::always("tokens rise", |_, state: &State| !state.violations.contains(&Violation::Token)),
            Property::always("promises are kept", |_, state: &State| {
                !state.violations.contains(&Violation::Promise)
            }),
            Property::always("late and duplicate votes do not count", |_, state: &State| {
                !state.violations.contains(&Violation::Vote)
            }),
            Property::sometimes("both nodes lead in turn", |_, state: &State| {
                state.have_led == [true; 2] && state.leaders() == 1
            }),
        ]
    }
}

/// Explores the whole model. Returns the number of states, and the names of the properties for which the
/// checker found an example or a counterexample.
fn explore(world: World) -> (usize, Vec<&'static str>) {
    let checker = world.checker().symmetry_fn(State::representative).threads(2);
    let checker = checker.finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
    let mut found: Vec<&str> = checker.discoveries().into_keys().collect();
    found.sort_unstable();
    (checker.unique_state_count(), found)
}

/// Returns the models to check. They cover a voter restart, a lease renewal and a lapsing promise. The
/// environment variable `BRUIT_MODEL` selects a different size.
fn worlds() -> Vec<World> {
    let with_lapses = World { has_expiring_promises: true, ..correct_world("1,1,0,2") };
    let custom_size = std::env::var("BRUIT_MODEL");
    custom_size.map_or_else(
        |_| std::vec![correct_world("1,1,1,1"), correct_world("2,1,0,2"), with_lapses],
        |size| std::vec![correct_world(&size)],
    )
}

/// Builds a model with safe timing from four comma-separated numbers: the step limits of the two candidates,
/// the number of restarts, and the lease duration in ticks.
fn correct_world(size: &str) -> World {
    let mut size = size.split(',').map(|number| number.parse::<u8>().expect("a number"));
    let mut next = || size.next().expect("four numbers");
    let steps = [next(), next()];
    let restarts = next();
    let lease = next().into();
    World {
        lease,
        grant: lease,
        abstention: lease,
        steps,
        restarts,
        has_short_renewals: false,
        has_expiring_promises: false,
    }
}

// Rules E1, E4 and E5.
#[test]
#[ignore = "long"]
fn two_leases_never_overlap() {
    for world in worlds() {
        let (states, found) = explore(world);
        std::eprintln!("{states} states");
        assert_eq!(found, ["both nodes lead in turn"], "{world:?}");
    }
}

// Rules E4 and E26.
#[test]
#[ignore = "long"]
fn leases_never_overlap_when_renewals_request_different_durations() {
    let (states, found) = explore(World { has_short_renewals: true, ..correct_world("2,1,0,2") });
    std::eprintln!("{states} states");
    assert_eq!(found, ["both nodes lead in turn"]);
}

// Rule E3.
#[test]
#[ignore = "long"]
fn leases_can_overlap_if_the_voter_timeouts_are_too_short() {
    let correct_world = correct_world("1,1,1,1");
    for world in [
        World { grant: correct_world.lease - 1, ..correct_world },
        World { abstention: correct_world.lease - 1, ..correct_world },
    ] {
        assert!(explore(world).1.contains(&"at most one leader"), "{world:?}");
    }
}
