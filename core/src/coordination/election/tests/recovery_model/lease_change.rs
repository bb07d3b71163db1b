//! Three voters change between two leases, and lose or leave their directories (rule E3).
//!
//! Each voter runs the real [`Waits`]. The model adds the election, the disk and the locks. Two voters with the same
//! lease can grant it. Its leader grants locks until it expires, and those last for four more leases. A leader under
//! the other lease inherits no summary, and so waits for four of its own leases, or for as long as its `Waits` demand.

use core::time::Duration;
use std::vec::Vec;

use stateright::{Model, Property};

use super::is_safe;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::coordination::election::waits::{History, LeaseSettings, SeenVoter, VotersId, Waits};

const TICK: Duration = Duration::from_secs(1);
/// The clock stands still, and each tick moves all other times back.
const NOW: Time = Time::from_secs(15);

/// The two leases, in ticks.
const SHORT: u32 = 1;
const LONG: u32 = 3;
const LOCK_LEASES: u32 = 4;

/// The number of restarts, replacements, absences and recoveries in one run.
const CHANGES: u8 = 3;

const FIRST_VOTERS: VotersId = [1, 0];
const FORCED_VOTERS: VotersId = [2, 1];

/// Returns the settings whose votes last exactly this many ticks.
fn settings(ticks: u32) -> LeaseSettings {
    LeaseSettings { lease: TICK * ticks - Duration::from_millis(10), drift_ppm: 0 }
}

/// A mistake in the code that uses the waits. The mutants cover the waits themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    VotesBeforeTheWrite,
    /// A voter states a complete history as soon as it has a ballot.
    TrustsBallots,
    /// A voter completes its history by waiting, even if no leader has ended its wait.
    TrustsTimeAlone,
}

#[derive(Clone, Copy, Debug)]
struct World(Option<Flaw>);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Voter {
    lease: u32,
    boot: u8,
    waits: Waits,
    has_ballot: bool,
    /// The ticks for which this process honours its latest vote, and for which it leads.
    votes_for: u32,
    leads_for: u32,
    /// Whether this process has seen the long lease. One that has not is a known limit.
    has_seen_long_lease: bool,
}

impl Voter {
    fn start(lease: u32, boot: u8, history: History, has_ballot: bool) -> Self {
        let mut waits = Waits::new(settings(lease), history, NOW);
        waits.on_voters_changed(FIRST_VOTERS, NOW);
        waits.on_started(has_ballot, NOW);
        Self { lease, boot, waits, has_ballot, votes_for: 0, leads_for: 0, has_seen_long_lease: false }
    }

    fn without_directory(lease: u32, boot: u8) -> Self {
        Self::start(lease, boot, History { voted_under: LeaseSettings::UNUSED, complete_for: None }, false)
    }

    /// Returns a voter that has run with this lease for long.
    fn settled(lease: u32) -> Self {
        let history = History { voted_under: settings(lease), complete_for: Some(FIRST_VOTERS) };
        let mut voter = Self::start(lease, 0, history, true);
        voter.waits.on_past_known(NOW);
        voter
    }

    fn tick(&mut self) {
        self.votes_for = self.votes_for.saturating_sub(1);
        self.leads_for = self.leads_for.saturating_sub(1);
        self.waits.rewind(TICK, NOW);
        self.waits.on_time_passed(NOW);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    /// After a recovery, only one is left.
    voters: Vec<Voter>,
    /// The first voter's own process, while a stand-in runs with its id.
    absent: Option<Voter>,
    changes: u8,
    /// The ticks until the last lock of the long lease has expired.
    locked_for: u32,
    has_lost_directory: bool,
    has_two_leaders: bool,
    has_two_holders: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Tick,
    Elect { leader: usize, other: usize },
    Restart { voter: usize, lease: u32 },
    Replace(usize),
    StartStandIn,
    Rejoin,
    Recover(usize),
}

impl State {
    /// Shows every voter the records of all.
    fn gossip(&mut self) {
        let seen = |(id, voter): (u64, &Voter)| SeenVoter {
            id: NodeId(id),
            boot: Some(voter.boot.into()),
            grant: Some(TICK * voter.lease),
            has_left: false,
            leads: voter.leads_for > 0,
        };
        let seen: Vec<SeenVoter> = (1..).zip(&self.voters).map(seen).collect();
        let has_long_lease = self.voters.iter().any(|voter| voter.lease == LONG);

        for voter in &mut self.voters {
            voter.waits.on_voters_seen(&seen, NOW);
            voter.has_seen_long_lease |= has_long_lease;
        }
    }

    fn may_elect(&self, leader: usize, other: usize) -> bool {
        let may_vote = |voter: &Voter| {
            voter.lease == self.voters[leader].lease && !voter.waits.abstains(NOW) && voter.votes_for == 0
        };
        (leader != other || self.voters.len() == 1)
            && may_vote(&self.voters[leader])
            && may_vote(&self.voters[other])
    }
}

impl World {
    fn elect(self, state: &mut State, leader: usize, other: usize) {
        let states_complete_history = |voter: &Voter| {
            voter.waits.has_complete_history() || self.0 == Some(Flaw::TrustsBallots) && voter.has_ballot
        };
        let are_complete = [leader, other].iter().all(|voter| states_complete_history(&state.voters[*voter]));
        let Voter { lease, ref waits, has_seen_long_lease, .. } = state.voters[leader];
        let longer_wait =
            waits.unknown_locks(are_complete).map_or(Duration::ZERO, |wait| wait.until.since(NOW));

        let is_informed = has_seen_long_lease || !state.has_lost_directory;
        let is_early = TICK * state.locked_for > longer_wait.max(TICK * lease * LOCK_LEASES);
        state.has_two_leaders = state.voters.iter().any(|voter| voter.leads_for > 0);
        state.has_two_holders = lease == SHORT && is_early && is_informed;

        // A leader's summary shows free locks once its wait has ended, which is no earlier than this.
        let knows_locks = state.locked_for == 0 && longer_wait.is_zero();
        for voter in [leader, other] {
            let voter = &mut state.voters[voter];
            if self.0 != Some(Flaw::VotesBeforeTheWrite) {
                voter.waits.before_vote();
            }
            if knows_locks || self.0 == Some(Flaw::TrustsTimeAlone) {
                voter.waits.on_locks_known(NOW);
            }

            voter.waits.on_lease_granted();
            voter.has_ballot = true;
            voter.votes_for = lease;
        }

        state.voters[leader].leads_for = lease;
        if lease == LONG {
            state.locked_for = LONG * (1 + LOCK_LEASES);
        }
    }

    fn change(state: &mut State, action: Action) {
        state.changes += 1;
        let boot = state.changes;

        match action {
            Action::Restart { voter, lease } => {
                let Voter { ref waits, has_ballot, .. } = state.voters[voter];
                state.voters[voter] = Voter::start(lease, boot, waits.history(), has_ballot);
            }
            Action::Replace(voter) => state.voters[voter] = Voter::without_directory(SHORT, boot),
            Action::StartStandIn => {
                let absent = core::mem::replace(&mut state.voters[0], Voter::without_directory(LONG, boot));
                state.absent = Some(Voter { votes_for: 0, leads_for: 0, ..absent });
            }
            Action::Rejoin => {
                state.voters[0] = Voter { boot, ..state.absent.take().expect("the voter is absent") };
                state.voters[0].waits.on_rejoined(NOW);
            }
            Action::Recover(survivor) => {
                // The dropped voters have stopped, but the holders of their locks have not.
                state.voters.swap(0, survivor);
                state.voters.truncate(1);
                state.voters[0].waits.on_voters_changed(FORCED_VOTERS, NOW);
            }
            Action::Tick | Action::Elect { .. } => unreachable!("{action:?} changes no process"),
        }
        state.has_lost_directory |= !matches!(action, Action::Restart { .. });
    }
}

impl Model for World {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let state = |leases: [u32; 3]| {
            let mut state = State {
                voters: leases.map(Voter::settled).into(),
                absent: None,
                changes: 0,
                locked_for: 0,
                has_lost_directory: false,
                has_two_leaders: false,
                has_two_holders: false,
            };
            state.gossip();
            state
        };
        [[SHORT, SHORT, LONG], [SHORT, LONG, LONG]].map(state).into()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let voters = || 0..state.voters.len();
        actions.push(Action::Tick);
        for leader in voters() {
            let electors = voters().filter(|other| state.may_elect(leader, *other));
            actions.extend(electors.map(|other| Action::Elect { leader, other }));
        }

        if state.changes == CHANGES || state.voters.len() == 1 {
            return;
        }
        if state.absent.is_some() {
            return actions.push(Action::Rejoin);
        }

        for voter in voters() {
            actions.extend([SHORT, LONG].map(|lease| Action::Restart { voter, lease }));
            actions.extend([Action::Replace(voter), Action::Recover(voter)]);
        }
        actions.push(Action::StartStandIn);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Tick => {
                state.locked_for = state.locked_for.saturating_sub(1);
                state.voters.iter_mut().chain(&mut state.absent).for_each(Voter::tick);
            }
            Action::Elect { leader, other } => self.elect(&mut state, leader, other),
            Action::Restart { .. }
            | Action::Replace(_)
            | Action::StartStandIn
            | Action::Rejoin
            | Action::Recover(_) => {
                Self::change(&mut state, action);
            }
        }

        state.gossip();
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        Vec::from([
            Property::always("there is one leader", |_, state: &State| !state.has_two_leaders),
            Property::always("a lock has one holder", |_, state: &State| !state.has_two_holders),
        ])
    }
}

// Rule E3.
#[test]
#[ignore = "long"]
fn a_change_of_the_lease_gives_no_two_leaders_or_holders() {
    assert!(is_safe(World(None)));
    for flaw in [Flaw::VotesBeforeTheWrite, Flaw::TrustsBallots, Flaw::TrustsTimeAlone] {
        assert!(!is_safe(World(Some(flaw))), "{flaw:?} does no harm");
    }
}
