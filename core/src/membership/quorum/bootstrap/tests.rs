//! Tests of creating the first roster from named voters.

use std::vec::Vec;

use core::time::Duration;

use crate::api::boot::Boot;
use crate::api::command::Command;
use crate::api::config::{Config, ElectionMode};
use crate::api::notice::Notice;
use crate::base::id::{NodeId, Slot};
use crate::coordination::election::Leadership;
use crate::membership::quorum::{RosterChange, Voters};
use crate::tests::lan::{Lan, addr, boot};

/// `quorum.timeout`, in milliseconds.
const TIMEOUT: u64 = 12_000;

fn config() -> Config {
    let mut config = Config::local("test");
    config.election.mode = ElectionMode::Lease;
    config.quorum.timeout = Duration::from_millis(TIMEOUT);
    config
}

fn named_voters(ids: &[u64]) -> Voters {
    Voters::with_ids(ids.iter().map(|id| (NodeId(*id), format!("node-{id}"))))
}

/// Starts one member for each list of voters, with ids from 1.
fn cluster(lists: &[&[u64]]) -> Lan {
    let mut lan = Lan::with(0, &config());
    for (id, list) in (1..).zip(lists) {
        lan.start(boot(id, 1), &config());
        lan.command(id, Command::NameVoters(named_voters(list)));
    }
    lan
}

/// Adds a member whose disk has a roster of voters that no longer exist.
fn add_stale_member(lan: &mut Lan, id: u64) {
    let mut old = Lan::with(9, &config());
    old.run(3_000);
    old.command(id, Command::ChangeRoster(RosterChange::Replace(named_voters(&[7, 8, 9]).roster())));
    old.run(1_000);

    let restored = [Slot::Roster, Slot::Generations].map(|wanted| {
        let stored = old.stored.iter().rfind(|(by, slot, ..)| (*by, *slot) == (id, wanted));
        (wanted, stored.expect("the slot was written").3.clone())
    });
    lan.confirms_all_writes = true;
    lan.start(boot(id, 2).with_slots(restored), &config());
}

/// Returns the first member that adopted a roster.
fn creator(lan: &Lan) -> Option<u64> {
    lan.notices.iter().find(|(_, notice)| matches!(notice, Notice::Roster { .. })).map(|(id, _)| *id)
}

fn leaders(lan: &Lan) -> usize {
    lan.nodes.values().filter(|node| node.election().token(lan.now).is_some()).count()
}

#[track_caller]
fn assert_one_generation_with_a_leader(lan: &Lan) {
    let mut generations: Vec<_> = lan.nodes.values().map(|node| node.quorum().generation()).collect();
    generations.dedup();
    assert_eq!((generations.len(), leaders(lan)), (1, 1));
}

#[track_caller]
fn assert_created_after(lan: &mut Lan, timeouts: u64, by: u64) {
    lan.run(timeouts * TIMEOUT);
    assert_eq!(creator(lan), None);

    lan.run(TIMEOUT);
    assert_eq!(creator(lan), Some(by));
    assert_one_generation_with_a_leader(lan);
}

#[test]
fn first_listed_voter_creates_roster() {
    assert_created_after(&mut cluster(&[&[3, 2, 1], &[3, 2, 1], &[3, 2, 1]]), 0, 3);
}

// Rule E17.
#[test]
fn lowest_id_creates_roster_if_voters_wait_for_each_other() {
    assert_created_after(&mut cluster(&[&[2, 3, 1], &[1, 3, 2], &[1, 2, 3]]), 1, 1);
}

#[test]
fn next_voter_creates_the_roster_if_the_first_voter_does_not() {
    assert_created_after(&mut cluster(&[&[], &[1, 2, 3], &[1, 2, 3]]), 2, 2);
}

// Rule E17.
#[test]
fn stale_disk_of_non_voter_delays_roster_by_one_timeout() {
    let mut lan = cluster(&[&[3, 2, 1], &[3, 2, 1], &[3, 2, 1]]);
    add_stale_member(&mut lan, 4);
    assert_created_after(&mut lan, 1, 1);
}

#[test]
fn no_roster_is_created_while_named_voter_has_stale_roster() {
    let mut lan = cluster(&[&[1, 2, 3], &[1, 2, 3]]);
    add_stale_member(&mut lan, 3);
    lan.run(3 * TIMEOUT);
    assert_eq!(creator(&lan), None);
}

// Rule E25.
#[test]
fn delay_of_the_first_roster_counts_from_the_start_of_the_last_voter() {
    let config = config();
    let delay = u64::try_from(config.first_roster_delay().as_millis()).expect("a short time");

    let mut lan = Lan::new(0);
    for id in 1..=3 {
        lan.start_with_seeds(id, boot(id, 1), &config, &[1, 2, 3]);
        lan.command(id, Command::NameVoters(named_voters(&[1, 2, 3])));
        lan.run(delay - 100);
        assert_eq!(creator(&lan), None);
    }

    lan.run(2_000);
    assert_eq!(creator(&lan), Some(1));
}

#[test]
fn list_that_no_author_could_confirm_is_refused() {
    let mut lan = cluster(&[&Vec::from_iter(1..=19)]);
    let rejected = lan.refused(1, Command::NameVoters(named_voters(&Vec::from_iter(1..=20))));
    assert!(format!("{rejected}").contains("19"), "{rejected}");
}

#[test]
fn new_cluster_reports_a_missing_quorum_only_if_a_voter_is_missing() {
    for (list, is_missing) in [(&[1, 2, 3][..], false), (&[1, 2, 3, 4], true)] {
        let mut lan = cluster(&[list; 3]);
        lan.run(60_000);

        let no_quorum = Notice::Leadership(Leadership::NoQuorum);
        assert_eq!(lan.notices.iter().any(|(_, notice)| *notice == no_quorum), is_missing, "{list:?}");
    }
}

#[test]
fn minority_does_not_create_roster() {
    let mut lan = cluster(&[&[1, 3, 4]]);
    add_stale_member(&mut lan, 2);
    lan.run(2 * TIMEOUT);
    assert_eq!(creator(&lan), None);
}

#[test]
fn non_voter_does_not_create_roster() {
    let mut lan = cluster(&[&[2, 3, 4], &[], &[]]);
    lan.run(2 * TIMEOUT);
    assert_eq!(creator(&lan), None);
}

#[test]
fn one_leader_is_elected_when_voters_create_the_first_roster_concurrently() {
    let mut lan = Lan::with(3, &config());
    lan.run(4_000);
    for (id, list) in [(1, [1, 2, 3]), (2, [2, 3, 1]), (3, [3, 1, 2])] {
        lan.command(id, Command::NameVoters(named_voters(&list)));
    }

    for _ in 0..TIMEOUT / 10 {
        lan.run(10);
        assert!(leaders(&lan) <= 1);
    }

    assert!(lan.notices.iter().any(|(_, notice)| matches!(notice, Notice::Archived { .. })));
    assert_one_generation_with_a_leader(&lan);
}

#[test]
fn sole_voter_creates_no_roster_while_another_process_holds_its_name() {
    let mut lan = cluster(&[&[1], &[1]]);
    lan.run(5_000);
    lan.notices.clear();

    lan.start_with_seeds(3, Boot { addr: addr(3), ..boot(1, 2) }, &config(), &[2]);
    lan.command(3, Command::NameVoters(named_voters(&[1])));
    lan.run(5_000);

    assert!(lan.notices.iter().any(|(id, notice)| *id == 3 && matches!(notice, Notice::NameHeld { .. })));
    assert_eq!(creator(&lan), None);
}
