//! Three voters restart with either of two leases, in any order (rule E3).
//!
//! Two voters with the same lease can grant it. Its leader grants locks until it expires, and those last for four
//! more leases. A leader under the other lease inherits no summary, and so waits for four of its own leases.

use std::vec;
use std::vec::Vec;

use stateright::{Model, Property};

use super::is_safe;
use crate::coordination::election::stored_lease::FORMER_LEASES;

/// The two leases, in ticks.
const LEASES: [u32; 2] = [1, 3];
const LOCK_LEASES: u32 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    /// The abstention covers the former lease, but not its locks.
    WaitsForOneFormerLease,
    StoresDuringTheWait,
    VotesBeforeTheWrite,
}

#[derive(Clone, Copy, Debug)]
struct World(Option<Flaw>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Voter {
    lease: u32,
    stored: u32,
    abstains_for: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct State {
    /// Voters are interchangeable, so they are sorted.
    voters: [Voter; 3],
    /// The latest granted lease, and the ticks until its last lock has expired.
    granted: u32,
    locked_for: u32,
    has_two_holders: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Tick,
    Restart { voter: usize, lease: u32 },
    Store(usize),
    Grant(u32),
}

impl World {
    fn restart(self, voter: &mut Voter, lease: u32) {
        let former_leases = if self.0 == Some(Flaw::WaitsForOneFormerLease) { 1 } else { FORMER_LEASES };
        voter.lease = lease;
        voter.abstains_for = if lease < voter.stored { voter.stored * former_leases } else { lease };
    }

    fn may_store(self, voter: Voter) -> bool {
        voter.lease >= voter.stored || voter.abstains_for == 0 || self.0 == Some(Flaw::StoresDuringTheWait)
    }

    fn grants(self, voter: Voter, lease: u32) -> bool {
        let is_stored = voter.stored == lease || self.0 == Some(Flaw::VotesBeforeTheWrite);
        voter.lease == lease && voter.abstains_for == 0 && is_stored
    }
}

impl Model for World {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let voter = Voter { lease: LEASES[0], stored: LEASES[0], abstains_for: 0 };
        vec![State { voters: [voter; 3], granted: LEASES[0], locked_for: 0, has_two_holders: false }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Tick);
        actions.extend((0..3).filter(|voter| self.may_store(state.voters[*voter])).map(Action::Store));

        for lease in LEASES {
            actions.extend((0..3).map(|voter| Action::Restart { voter, lease }));
            if state.voters.iter().filter(|voter| self.grants(**voter, lease)).count() >= 2 {
                actions.push(Action::Grant(lease));
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Tick => {
                state.locked_for = state.locked_for.saturating_sub(1);
                for voter in &mut state.voters {
                    voter.abstains_for = voter.abstains_for.saturating_sub(1);
                }
            }
            Action::Restart { voter, lease } => self.restart(&mut state.voters[voter], lease),
            Action::Store(voter) => state.voters[voter].stored = state.voters[voter].lease,
            Action::Grant(lease) => {
                state.has_two_holders = lease != state.granted && state.locked_for > lease * LOCK_LEASES;
                state.granted = lease;
                state.locked_for = lease * (1 + LOCK_LEASES);
            }
        }

        state.voters.sort_unstable();
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("a lock has one holder", |_, state: &State| !state.has_two_holders)]
    }
}

// Rule E3.
#[test]
#[ignore = "long"]
fn a_change_of_the_lease_gives_no_lock_two_holders() {
    assert!(is_safe(World(None)));
    for flaw in [Flaw::WaitsForOneFormerLease, Flaw::StoresDuringTheWait, Flaw::VotesBeforeTheWrite] {
        assert!(!is_safe(World(Some(flaw))), "{flaw:?} does no harm");
    }
}
