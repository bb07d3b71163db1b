//! Tests of locks that change their state just before a lease ends.

use core::time::Duration;

use super::waits::colliding_name;
use super::{cluster, pause};
use crate::api::command::Command;
use crate::api::event::Event;
use crate::tests::lan::{Lan, addr};
use crate::wire::{Kind, describe};

/// An outage that ends the lease of 5 s.
const OUTAGE_MS: u64 = 5_100;

/// The time for an election, and far less than a reservation.
const SOON_MS: u64 = 5_000;

/// The first leader of [`cluster`].
const LEADER: u64 = 3;

impl Lan {
    /// Drops all datagrams until the lease has ended. `action` runs at the start of the outage.
    fn with_outage(&mut self, action: impl FnOnce(&mut Self)) {
        assert_eq!(self.lease_owner(), LEADER);
        self.inbound_blocked = (1..=4).collect();
        action(self);
        self.run(OUTAGE_MS);
        self.inbound_blocked.clear();
    }

    #[track_caller]
    fn assert_held_soon(&mut self, id: u64, name: &str) {
        let elapsed = self.millis_until_held(id, name);
        assert!(elapsed < SOON_MS, "{elapsed} ms");
    }
}

// Rule E37.
#[test]
fn grant_that_was_pending_when_the_lease_expired_does_not_block_the_lock() {
    for succeeds_itself in [false, true] {
        let mut lan = cluster();
        lan.nodes.remove(&1);
        if succeeds_itself {
            lan.command(2, Command::Resign);
        }

        lan.command(4, Command::Lock("x".into()));
        pause(&mut lan, 2, OUTAGE_MS);
        lan.assert_held_soon(4, "x");
        assert_eq!(lan.lease_owner() == LEADER, succeeds_itself);
    }
}

// Rule E37.
#[test]
fn release_that_missed_the_voters_frees_the_lock_beside_a_held_one() {
    let mut lan = cluster();
    lan.lock(LEADER, "x");
    lan.lock(4, &colliding_name("x"));

    lan.with_outage(|lan| lan.unlock(LEADER, "x"));
    lan.lock(1, "x");
    lan.assert_held_soon(1, "x");
}

// Rule E37.
#[test]
fn leader_that_was_paused_sends_its_final_summary_when_it_resumes() {
    let mut lan = cluster();
    lan.command(LEADER, Command::Lock("x".into()));
    pause(&mut lan, LEADER, 7_000);

    // The first event after the pause ends the table, but not the lease.
    lan.unlock(LEADER, "x");
    lan.lock(4, "x");
    lan.assert_held_soon(4, "x");
}

// Rule E37.
#[test]
fn final_summary_counts_the_inherited_lock_of_a_crashed_holder() {
    let mut lan = cluster();
    lan.lock(4, "x");
    lan.nodes.remove(&4);
    lan.command(LEADER, Command::Resign);
    lan.run(100);

    let successor = lan.lease_owner();
    pause(&mut lan, successor, OUTAGE_MS);
    assert!(100 + OUTAGE_MS + lan.millis_to_lock(1, "x") >= 20_000);
}

// Rule E37.
#[test]
fn former_leader_repeats_a_lost_grant() {
    let mut lan = cluster();
    lan.lock(LEADER, "x");
    lan.lock(4, "x");

    lan.with_outage(|lan| lan.unlock(LEADER, "x"));
    lan.assert_held_soon(4, "x");

    let held = lan.holder("x");
    lan.run(20_000);
    assert_eq!(lan.holder("x"), held, "the successor renews the lock");
}

// Rule E37.
#[test]
fn repeated_grant_does_not_confirm_the_claim_of_a_released_lock() {
    let mut lan = cluster();
    lan.lock(4, "x");

    // Member 4 gets the repetitions, but its claim reaches only the successor.
    lan.with_outage(|lan| {
        lan.inbound_blocked.retain(|id| *id != 4);
        lan.unlock(4, "x");
        lan.run(1_000);
    });
    lan.lock(1, "x");
    lan.assert_held_soon(1, "x");
}

// Rules E35 and E37.
#[test]
fn unlock_during_a_hand_over_frees_the_lock_even_if_a_voter_misses_the_release() {
    for command in [Command::Resign, Command::Leave { within: Duration::from_secs(1) }] {
        let mut lan = cluster();
        lan.lock(4, "x");
        lan.command(4, Command::Unlock("x".into()));
        lan.run(1);

        lan.command(LEADER, command);
        for _ in 0..600 {
            lan.in_flight.retain(|_, (from, to, _)| (*from, *to) != (addr(LEADER), addr(1)));
            lan.run(1);
        }
        lan.lock(1, "x");
        lan.assert_held_soon(1, "x");
    }
}

// Rule E37.
#[test]
fn final_summary_that_arrives_after_the_leave_counts_only_from_the_leaders_address() {
    for source in [LEADER, 9] {
        let mut lan = cluster();
        lan.lock(LEADER, "x");
        lan.command(LEADER, Command::Unlock("x".into()));
        lan.command(LEADER, Command::Leave { within: Duration::ZERO });

        let mut delayed = std::vec::Vec::new();
        lan.in_flight.retain(|_, (_, to, bytes)| {
            let is_request =
                describe(bytes).expect("a valid datagram").kinds().any(|kind| kind == Kind::LeaseAsk);
            delayed.extend((is_request && *to == addr(2)).then(|| bytes.clone()));
            !is_request
        });
        lan.run(1_000);

        for bytes in &delayed {
            lan.event(2, Event::Datagram { from: addr(source), bytes });
        }
        assert_eq!(lan.millis_to_lock(1, "x") < SOON_MS, source == LEADER);
    }
}
