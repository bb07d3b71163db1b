//! An exhaustive check of the lease: every order in which questions, votes, time, restarts and releases can follow each other, with two nodes that
//! want the lease and three voters. Questions are lost, late and repeated at will.
//!
//! The machines are those of the library. Their times are kept relative to the present, so that a state that returns is known.
#![expect(clippy::cast_possible_truncation, reason = "the numbers of the model are small")]

use std::collections::BTreeSet;
use std::vec::Vec;

use core::time::Duration;

use stateright::{Checker, HasDiscoveries, Model, Property};

use super::acceptor::{Acceptor, Ask, GrantTimes, Owner, Vote};
use super::proposer::{Progress, Proposer, Request, Stage};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::wire::Step;

/// The present time of every state.
const NOW: Time = Time::from_secs(1_000);
const TICK: Duration = Duration::from_secs(1);

/// A small world, and how far it is followed.
#[derive(Clone, Copy, Debug)]
struct World {
    /// The lease, and for how long voters grant it and are silent after a restart, in ticks.
    lease: u32,
    grant: u32,
    silence: u32,
    /// How often each of the two nodes may stand, ask again or give up, and how often voters restart in all.
    turns: [u8; 2],
    restarts: u8,
    /// Whether the first node leads from the start, and may renew for a term of one tick (rule E26).
    has_terms: bool,
    /// Whether promises lapse and slow Prepares are repeated (rules E5 and E29). Both multiply the states.
    has_lapses: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    voters: [Acceptor; 3],
    nodes: [Proposer; 2],
    /// The messages that were sent, in order of their contents. Each may arrive at any later time, and again.
    asks: Vec<(usize, Ask)>,
    votes: Vec<(usize, usize, Vote)>,
    turns: [u8; 2],
    restarts: u8,
    /// The round that was given up last.
    ended: u64,
    /// The greatest token, and the node that has led with it.
    latest: (u64, usize),
    have_led: [bool; 2],
    broken: BTreeSet<Broken>,
}

/// What must never happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Broken {
    /// A leader had no greater token than one before it.
    Token,
    /// A voter lowered its promise, broke it before it had lapsed, or revived a released round.
    Promise,
    /// A vote for an earlier question counted for the present one.
    Vote,
}

impl State {
    /// This state with its voters in a fixed order. Their order makes no difference to what can follow.
    fn representative(&self) -> Self {
        let memory = |voter: usize| {
            let Acceptor { floor, promised, promised_to, lapses_at, ended_below, grant, votes_from } =
                &self.voters[voter];
            let grant = grant.map(|grant| (grant.owner, grant.round, grant.until));
            (*floor, *promised, *promised_to, *lapses_at, *ended_below, grant, *votes_from)
        };
        let votes = |voter: usize| {
            let votes = self.votes.iter().filter(move |(of, ..)| *of == voter);
            votes.map(|(_, node, vote)| (*node, *vote))
        };
        let granted = |voter: usize| {
            let requests = self.nodes.iter().flat_map(|node| &node.open);
            requests.map(move |request| request.granted.contains(&NodeId(voter as u64)))
        };
        let mut order = [0, 1, 2];
        order.sort_by(|one, other| {
            let by_memory = memory(*one).cmp(&memory(*other));
            by_memory
                .then_with(|| votes(*one).cmp(votes(*other)))
                .then_with(|| granted(*one).cmp(granted(*other)))
        });
        let mut state = self.clone();
        if order == [0, 1, 2] {
            return state;
        }
        let place = |voter: usize| order.iter().position(|of| *of == voter).expect("all are there");
        state.voters = order.map(|voter| self.voters[voter].clone());
        state.votes.iter_mut().for_each(|(voter, ..)| *voter = place(*voter));
        state.votes.sort_unstable();
        for request in state.nodes.iter_mut().flat_map(|node| &mut node.open) {
            for id in &mut request.granted {
                *id = NodeId(place(id.0 as usize) as u64);
            }
            request.granted.sort_unstable();
        }
        state
    }

    /// Whether a question can still change anything at a voter that keeps its promise.
    fn matters(&self, node: usize, ask: Ask) -> bool {
        self.voters.iter().any(|voter| {
            let is_held =
                voter.grant.is_some_and(|grant| (grant.owner, grant.round) == (owner(node), ask.round));
            let lowest = if ask.step == Step::Prepare { voter.promised } else { voter.ended_below };
            ask.round >= lowest || is_held
        })
    }

    /// Numbers the open requests of each node from 1. All other requests get the ticket 0.
    fn renumber_tickets(&mut self) {
        let Self { nodes, asks, votes, .. } = self;
        let renumbered = |node: usize, ticket| {
            let index = nodes[node].open.iter().position(|request| request.ask.ticket == ticket);
            index.map_or(0, |index| index as u64 + 1)
        };

        for (_, node, vote) in votes.iter_mut() {
            vote.ticket = renumbered(*node, vote.ticket);
            // `Action::Stand` chooses which rounds a node has seen.
            vote.promised = 0;
        }
        votes.sort_unstable();
        votes.dedup();

        for (node, ask) in asks.iter_mut() {
            ask.ticket = renumbered(*node, ask.ticket);
        }
        asks.sort_unstable();
        asks.dedup();

        // A closed request has the same effect as an open one with its content, whose vote is lost.
        let open: Vec<(usize, Ask)> = asks.iter().copied().filter(|(_, ask)| ask.ticket != 0).collect();
        asks.retain(|closed| !open.iter().any(|&(node, ask)| *closed == (node, Ask { ticket: 0, ..ask })));

        for node in nodes {
            for (request, ticket) in node.open.iter_mut().zip(1..) {
                request.ask.ticket = ticket;
                request.granted.sort_unstable();
            }
            node.ticket = node.open.len() as u64;
            if node.stage == Stage::Idle {
                *node = Proposer::new(node.heard, 0);
            }
        }
    }

    fn leaders(&self) -> usize {
        self.nodes.iter().filter(|node| node.leads(NOW).is_some()).count()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// A node stands, and has heard of this round.
    Stand(usize, u64),
    /// The retry timer of a node fires, and a new renewal would have this term.
    AskAgain(usize, Option<Duration>),
    Release(usize),
    Ask(usize, Ask, usize),
    Vote(usize, usize, Vote),
    Restart(usize),
    Tick,
}

fn owner(node: usize) -> Owner {
    Owner { id: NodeId(node as u64 + 1), boot: 7 }
}

/// A time that is one tick nearer to the past. What lies further back than `most` is the same as what lies there.
fn age(time: Time, most: u32) -> Time {
    let oldest = NOW.as_nanos() - (TICK * (most + 1)).as_nanos() as u64;
    Time::from_nanos(time.as_nanos().saturating_sub(TICK.as_nanos() as u64).max(oldest))
}

impl World {
    fn send(state: &mut State, node: usize, ask: Option<Ask>) {
        state.asks.extend(ask.map(|ask| (node, ask)));
    }

    fn elect_first_node(self, state: &mut State) {
        let mut next = Some(state.nodes[0].stand(Some(0), NOW));
        while let Some(ask) = next.take() {
            for voter in 0..2 {
                let vote = self.vote(state, 0, ask, voter).expect("it is no release");
                let progress = state.nodes[0].on_vote(NodeId(voter as u64), vote, 2, TICK * self.lease, NOW);
                if let Progress::Ask(ask) = progress {
                    next = Some(ask);
                }
            }
        }
        state.latest = (state.nodes[0].round, 0);
        state.have_led[0] = true;
    }

    /// Lets a voter handle a request, and checks that it keeps its promise.
    fn vote(self, state: &mut State, node: usize, ask: Ask, voter: usize) -> Option<Vote> {
        let voter = &mut state.voters[voter];
        let Acceptor { promised, lapses_at, ended_below, .. } = *voter;
        let whole = TICK * self.grant;
        let vote = voter.on_ask(owner(node), ask, GrantTimes { term: ask.term.unwrap_or(whole), whole }, NOW);

        let agrees = ask.step != Step::PreVote && vote.is_some_and(|vote| vote.granted);
        let lowest = if ask.step == Step::Propose && lapses_at <= NOW { ended_below } else { promised };
        if voter.promised < promised || agrees && ask.round < lowest {
            state.broken.insert(Broken::Promise);
        }
        vote
    }

    fn tick(self, state: &mut State) {
        for voter in &mut state.voters {
            voter.votes_from = age(voter.votes_from, 0).max(NOW);
            voter.lapses_at = age(voter.lapses_at, 0);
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

    /// Forgets what changes nothing any more, so that states with the same future are the same.
    fn forget(self, state: &mut State) {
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

        let State { nodes, votes, broken, .. } = state;
        votes.retain(|(voter, node, vote)| {
            let node = &nodes[*node];
            let is_late = vote.granted && node.request(vote.ticket).is_none();
            if is_late {
                let mut after = node.clone();
                after.on_vote(NodeId(*voter as u64), *vote, 2, TICK * self.lease, NOW);
                if (after.stage, &after.open) != (node.stage, &node.open) {
                    broken.insert(Broken::Vote);
                }
            }
            let is_counted = |request: &Request| request.granted.contains(&NodeId(*voter as u64));
            vote.granted && !is_late && !node.request(vote.ticket).is_some_and(is_counted)
        });
        state.renumber_tickets();

        for voter in &mut state.voters {
            voter.lapses_at = voter.lapses_at.max(NOW);
            if !self.has_lapses {
                voter.lapses_at = Time::MAX;
                voter.ended_below = voter.promised;
            }
        }
        for node in &mut state.nodes {
            node.may_prepare_again &= self.has_lapses;
        }

        if state.restarts == self.restarts {
            let mut asks = core::mem::take(&mut state.asks);
            asks.retain(|(node, ask)| state.matters(*node, *ask));
            state.asks = asks;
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
            asks: vec![],
            votes: vec![],
            turns: [0; 2],
            restarts: 0,
            ended: 0,
            latest: (0, 0),
            have_led: [false; 2],
            broken: BTreeSet::new(),
        };

        if self.has_terms {
            self.elect_first_node(&mut state);
        }
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (place, node) in state.nodes.iter().enumerate() {
            if state.turns[place] == self.turns[place] {
                continue;
            }
            if node.stage == Stage::Idle {
                // The worlds without terms cover releases, and a second attempt of the first node.
                if self.has_terms && place == 0 {
                    continue;
                }
                let heard = BTreeSet::from([node.heard, state.nodes[1 - place].heard.max(node.heard)]);
                actions.extend(heard.into_iter().map(|heard| Action::Stand(place, heard)));
            } else {
                // Every request can arrive again anyway, so only a leader's retries add anything.
                actions.extend(node.leads(NOW).map(|_| Action::AskAgain(place, None)));
                if self.has_terms {
                    actions.extend(node.leads(NOW).map(|_| Action::AskAgain(place, Some(TICK))));
                }
            }
            if matches!(node.stage, Stage::Propose(_) | Stage::Lead(_)) && !self.has_terms {
                actions.push(Action::Release(place));
            }
        }
        for (node, ask) in &state.asks {
            actions.extend((0..3).map(|voter| Action::Ask(*node, *ask, voter)));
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
            Action::Stand(node, heard) => {
                state.turns[node] += 1;
                state.nodes[node].hear(heard);
                // Whether a majority would agree is asked first, and changes nothing at the voters.
                let ask = state.nodes[node].stand(Some(state.ended), NOW);
                Self::send(&mut state, node, Some(ask));
            }
            Action::AskAgain(node, term) => {
                state.turns[node] += 1;
                let ask = state.nodes[node].ask_again(term, lease, NOW);
                Self::send(&mut state, node, ask);
            }
            Action::Release(node) => {
                state.turns[node] += 1;
                let ask = state.nodes[node].stop();
                state.ended = ask.map_or(state.ended, |ask| ask.round);
                Self::send(&mut state, node, ask);
            }
            Action::Ask(node, ask, voter) => {
                let vote = self.vote(&mut state, node, ask, voter);
                state.votes.extend(vote.map(|vote| (voter, node, vote)));
            }
            Action::Vote(voter, node, vote) => {
                let from = NodeId(voter as u64);
                match state.nodes[node].on_vote(from, vote, 2, lease, NOW) {
                    Progress::Ask(ask) => Self::send(&mut state, node, Some(ask)),
                    Progress::Won { .. } => {
                        let lead = (state.nodes[node].round, node);
                        if lead != state.latest && lead.0 <= state.latest.0 {
                            state.broken.insert(Broken::Token);
                        }
                        state.latest = state.latest.max(lead);
                        state.have_led[node] = true;
                    }
                    Progress::None => {}
                }
            }
            Action::Restart(voter) => {
                state.restarts += 1;
                // Its epoch comes from the wall clock, and is above all earlier rounds.
                let epoch = state.nodes.iter().map(|node| node.heard + 1).max().unwrap_or(1);
                state.voters[voter] = Acceptor::new(epoch, NOW + TICK * self.silence);
            }
            Action::Tick => self.tick(&mut state),
        }
        self.forget(&mut state);
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("one leads at a time", |_, state: &State| state.leaders() <= 1),
            Property::always("tokens rise", |_, state: &State| !state.broken.contains(&Broken::Token)),
            Property::always("promises are kept", |_, state: &State| {
                !state.broken.contains(&Broken::Promise)
            }),
            Property::always("late votes do not count", |_, state: &State| {
                !state.broken.contains(&Broken::Vote)
            }),
            Property::sometimes("one leads after the other", |_, state: &State| {
                state.have_led == [true; 2] && state.leaders() == 1
            }),
        ]
    }
}

/// Follows the world to its end, and returns the number of states and what was found.
fn explore(world: World) -> (usize, Vec<&'static str>) {
    let checker = world.checker().symmetry_fn(State::representative).threads(2);
    let checker = checker.finish_when(HasDiscoveries::AnyFailures).spawn_dfs().join();
    let mut found: Vec<&str> = checker.discoveries().into_keys().collect();
    found.sort_unstable();
    (checker.unique_state_count(), found)
}

/// The worlds of the tests: one in which a voter restarts, one in which a lease is long enough to be renewed,
/// and one in which promises lapse. `BRUIT_MODEL` names another one.
fn worlds() -> Vec<World> {
    let with_lapses = World { has_lapses: true, ..sound("1,1,0,2") };
    let named = std::env::var("BRUIT_MODEL");
    named.map_or_else(
        |_| std::vec![sound("1,1,1,1"), sound("2,1,0,2"), with_lapses],
        |size| std::vec![sound(&size)],
    )
}

/// A world of this size: the turns of the one node and of the other, the restarts, and the ticks of a lease.
fn sound(size: &str) -> World {
    let mut size = size.split(',').map(|number| number.parse::<u8>().expect("a number"));
    let mut next = || size.next().expect("four numbers");
    let (turns, restarts, lease) = ([next(), next()], next(), next().into());
    World { lease, grant: lease, silence: lease, turns, restarts, has_terms: false, has_lapses: false }
}

// Rules E1, E4 and E5.
#[test]
#[ignore = "long"]
fn two_leases_never_overlap() {
    for world in worlds() {
        let (states, found) = explore(world);
        std::eprintln!("{states} states");
        assert_eq!(found, ["one leads after the other"], "{world:?}");
    }
}

// Rules E4 and E26.
#[test]
#[ignore = "long"]
fn renewals_with_different_terms_never_overlap_with_another_lease() {
    let (states, found) = explore(World { has_terms: true, ..sound("2,1,0,2") });
    std::eprintln!("{states} states");
    assert_eq!(found, ["one leads after the other"]);
}

// Rule E3.
#[test]
#[ignore = "long"]
fn a_grant_or_a_silence_that_is_too_short_gives_two_leaders() {
    let sound = sound("1,1,1,1");
    for world in [World { grant: sound.lease - 1, ..sound }, World { silence: sound.lease - 1, ..sound }] {
        assert!(explore(world).1.contains(&"one leads at a time"), "{world:?}");
    }
}
