//! Three voters restart with either of two leases, in any order (rule E3).
//!
//! Two voters with the same lease can grant it. Its leader grants locks until it expires, and those last for four
//! more leases. A leader under the other lease inherits no summary, and so waits for four of its own leases.
//!
//! A voter may also be replaced by an empty one, while another still advertises the longer lease. The leader
//! then waits for that lease. It keeps this only in memory, so no voter with the shorter lease restarts
//! meanwhile.

use std::vec;
use std::vec::Vec;

use stateright::{Model, Property};

use super::is_safe;

const FORMER_LEASES: u32 = 5;

/// The two leases, in ticks.
const LEASES: [u32; 2] = [1, 3];
const LOCK_LEASES: u32 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    /// The abstention covers the former lease, but not its locks.
    WaitsForOneFormerLease,
    StoresDuringTheWait,
    VotesBeforeTheWrite,
    IgnoresOtherLeases,
    /// A lease is forgotten as soon as no voter advertises it.
    ForgetsAtOnce,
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
    /// The ticks for which a leader waits because of the leases that it has seen.
    waits_for: u32,
    /// Whether a voter was replaced during the life of the present locks.
    has_replacement: bool,
    has_two_holders: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Tick,
    Restart { voter: usize, lease: u32 },
    Replace(usize),
    Store(usize),
    Grant(u32),
}

impl World {
    fn restart(self, voter: &mut Voter, lease: u32) {
        let former_leases = if self.0 == Some(Flaw::WaitsForOneFormerLease) { 1 } else { FORMER_LEASES };
        voter.lease = lease;
        voter.abstains_for = if lease < voter.stored { voter.stored * former_leases } else { lease };
    }

    /// Returns the wait of a leader that has seen a process change.
    fn wait_after(self, before: &State, after: &State) -> u32 {
        let has_longer = |state: &State| state.voters.iter().any(|voter| voter.lease == LEASES[1]);
        let remembers = has_longer(before) && self.0 != Some(Flaw::ForgetsAtOnce);

        // Without a replacement, the stored leases must suffice, even for a leader that has seen nothing.
        let waits = after.has_replacement && self.0 != Some(Flaw::IgnoresOtherLeases);
        if waits && (has_longer(after) || remembers) { LEASES[1] * FORMER_LEASES } else { 0 }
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
        vec![State {
            voters: [voter; 3],
            granted: LEASES[0],
            locked_for: 0,
            waits_for: 0,
            has_replacement: false,
            has_two_holders: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.push(Action::Tick);
        actions.extend((0..3).filter(|voter| self.may_store(state.voters[*voter])).map(Action::Store));

        let is_longer = |voter: &usize| state.voters[*voter].lease == LEASES[1];
        let restartable = || (0..3).filter(|voter| !state.has_replacement || is_longer(voter));
        let has_witness = |voter: &usize| (0..3).any(|other| other != *voter && is_longer(&other));
        actions.extend(restartable().filter(has_witness).map(Action::Replace));

        for lease in LEASES {
            actions.extend(restartable().map(|voter| Action::Restart { voter, lease }));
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
                state.has_replacement &= state.locked_for > 0;
                state.waits_for = if state.has_replacement { state.waits_for.saturating_sub(1) } else { 0 };
                for voter in &mut state.voters {
                    voter.abstains_for = voter.abstains_for.saturating_sub(1);
                }
            }
            Action::Restart { voter, lease } => {
                self.restart(&mut state.voters[voter], lease);
                state.waits_for = self.wait_after(last, &state);
            }
            Action::Replace(voter) => {
                state.voters[voter] = Voter { lease: LEASES[0], stored: LEASES[0], abstains_for: LEASES[0] };
                state.has_replacement = true;
                state.waits_for = self.wait_after(last, &state);
            }
            Action::Store(voter) => state.voters[voter].stored = state.voters[voter].lease,
            Action::Grant(lease) => {
                let wait = state.waits_for.max(lease * LOCK_LEASES);
                state.has_two_holders = lease != state.granted && state.locked_for > wait;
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
    for flaw in [
        Flaw::WaitsForOneFormerLease,
        Flaw::StoresDuringTheWait,
        Flaw::VotesBeforeTheWrite,
        Flaw::IgnoresOtherLeases,
        Flaw::ForgetsAtOnce,
    ] {
        assert!(!is_safe(World(Some(flaw))), "{flaw:?} does no harm");
    }
}
