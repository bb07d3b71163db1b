//! Departed members never displace, delay or impersonate live ones (rules B8 and B11).

use core::ops::Range;

use super::support::{deliver, live_and_gone, record, table, verdict};
use crate::api::command::{Broadcast, Command};
use crate::api::member::MemberChange;
use crate::api::notice::Notice;
use crate::base::id::{Incarnation, Rank};
use crate::membership::quorum::{Roster, RosterChange, Seat};
use crate::membership::swim::*;
use crate::tests::lan::{Lan, addr, boot};
use crate::wire::{Delta, Verdict};
use MemberState::{Down, Left};

fn cluster(members: u64, members_max: u32, tombstones_max: u32) -> Lan {
    let mut config = Config::lan("test");
    config.membership.members_max = members_max;
    config.membership.tombstones_max = tombstones_max;

    let mut lan = Lan::with(members, &config);
    lan.run(3_000);
    lan
}

/// Starts a member whose epoch rises with its id.
fn start(lan: &mut Lan, id: u64) {
    let config = lan.nodes[&1].config().clone();
    lan.start(boot(id, id << 32), &config);
    lan.run(1_000);
}

fn leave(lan: &mut Lan, id: u64) {
    lan.command(id, Command::Leave { within: Duration::from_millis(900) });
    lan.run(1_000);
    lan.nodes.remove(&id);
}

/// Lets members join and leave, one after another.
fn churn(lan: &mut Lan, ids: Range<u64>) {
    for id in ids {
        start(lan, id);
        assert_eq!(lan.member_state(1, id), Some(MemberState::Alive), "{id} has joined");
        leave(lan, id);
    }
}

/// Gives node 1 a tombstone with a record for each id, as a reconciliation with node 2 would.
fn report_departed(lan: &mut Lan, ids: Range<u64>, state: MemberState, age: u32) {
    for id in ids {
        let bytes = record(id, Incarnation::first(1), Rank::default(), addr(250));
        let verdict = Verdict { age, ..verdict(id, state) };
        let messages =
            [Delta { table: MEMBERS }.into(), verdict.into(), Alive(Record::trusted(&bytes)).into()];
        let bytes = super::support::datagram(lan, 2, 1, &messages);
        lan.event(1, crate::api::event::Event::Datagram { from: addr(2), bytes: &bytes });
    }
}

fn ups(lan: &Lan, observer: u64, subject: u64) -> usize {
    lan.changes(observer, subject).iter().filter(|change| **change == MemberChange::Up).count()
}

// Rule B11.
#[test]
fn departed_members_make_room_and_never_appear_alive_to_a_joiner() {
    let mut lan = cluster(2, 4, 2);
    churn(&mut lan, 10..20);
    start(&mut lan, 20);

    assert_eq!(live_and_gone(&lan, 20), (vec![1, 2, 20], vec![17, 18, 19]));
    assert!((10..20).all(|id| ups(&lan, 20, id) == 0));
    assert!(lan.has_converged());
}

// Rule B11.
#[test]
fn record_is_dropped_with_its_refused_verdict() {
    let mut lan = cluster(2, 8, 8);
    report_departed(&mut lan, 10..11, Left, 13 * 3_600 * 1_000);

    assert_eq!(live_and_gone(&lan, 1), (vec![1, 2], vec![]));
}

// Rule B11.
#[test]
fn eviction_takes_the_oldest_left_member_before_a_down_member() {
    let mut lan = cluster(2, 4, 4);
    for (id, state) in (10..).zip([Down, Left, Left, Down, Left, Left, Left]) {
        deliver(&mut lan, 2, addr(2), verdict(id, state).into());
        lan.run(1_000);
    }

    assert_eq!(live_and_gone(&lan, 1).1, [10, 12, 13, 14, 15, 16]);
    assert_eq!(table(&lan, 1).spreading_tombstones(), 4);
}

// Rule B11.
#[test]
fn no_limit_displaces_a_member_of_the_roster() {
    let mut lan = cluster(3, 6, 3);
    let nodes = (1..=3).map(|id| (NodeId(id), Seat::voter(format!("node-{id}")))).collect();
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(Roster { nodes, ..Roster::default() })));
    lan.run(1_000);
    leave(&mut lan, 3);

    churn(&mut lan, 10..22);
    assert_eq!(lan.member_state(1, 3), Some(Left));
    assert!(lan.nodes[&1].stats().tombstones_evicted > 0);
}

// Rule B11.
#[test]
fn voter_returns_although_a_joiner_has_taken_its_place_in_a_full_cluster() {
    let mut lan = cluster(3, 3, 3);
    let nodes = (1..=3).map(|id| (NodeId(id), Seat::voter(format!("node-{id}")))).collect();
    lan.command(1, Command::ChangeRoster(RosterChange::Replace(Roster { nodes, ..Roster::default() })));
    lan.run(1_000);

    lan.side.insert(3, 1);
    lan.run(20_000);
    start(&mut lan, 4);
    assert_eq!(live_and_gone(&lan, 1).0, [1, 2, 4]);

    lan.side.clear();
    lan.run(30_000);
    assert_eq!(live_and_gone(&lan, 1).0, [1, 2, 3, 4]);
    assert!(live_and_gone(&lan, 3).0.starts_with(&[1, 2, 3]));
}

// Rule B11.
#[test]
fn hashes_converge_after_simultaneous_departures_beyond_different_limits() {
    let mut lan = cluster(3, 5, 20);
    report_departed(&mut lan, 10..40, Left, 0);
    let mut config = lan.nodes[&1].config().clone();
    config.membership.tombstones_max = 1;
    lan.start(boot(4, 1), &config);

    lan.run(15_000);
    assert!(lan.has_converged());
    assert_eq!(live_and_gone(&lan, 4).0, [1, 2, 3, 4]);
}

// Rule B11.
#[test]
fn paused_member_returns_without_reviving_an_evicted_one() {
    let mut lan = cluster(4, 5, 1);
    let paused = lan.nodes.remove(&3).expect("the node is running");
    leave(&mut lan, 4);
    churn(&mut lan, 10..22);
    assert!([3, 4].iter().all(|id| table(&lan, 1).get(NodeId(*id)).is_none()));

    lan.nodes.insert(3, paused);
    lan.run(20_000);
    assert_eq!([ups(&lan, 1, 4), ups(&lan, 2, 4)], [1, 1]);
    assert!((1..=3).all(|id| live_and_gone(&lan, id).0 == [1, 2, 3]));
}

// Rules B21 and B27: with a backoff, a returning member would detect the departed ones singly.
#[test]
fn ack_that_has_waited_for_a_paused_member_causes_no_backoff() {
    let mut lan = cluster(2, 4, 1);
    let probes = lan.nodes[&1].stats().probes;
    while lan.nodes[&1].stats().probes == probes {
        lan.run(1);
    }

    let paused = lan.nodes.remove(&1).expect("the node is running");
    lan.run(10);
    lan.nodes.insert(1, paused);
    lan.now = lan.now + Duration::from_secs(5);
    assert!(!lan.undeliverable.is_empty(), "the ack has waited");
    for (.., bytes) in core::mem::take(&mut lan.undeliverable) {
        lan.event(1, crate::api::event::Event::Datagram { from: addr(2), bytes: &bytes });
    }

    assert_eq!(lan.nodes[&1].subsystems().membership.backoff(), 1);
}

// Rule B11.
#[test]
fn evicted_member_returns_from_a_partition_without_a_repeated_broadcast() {
    let mut lan = cluster(3, 4, 1);
    for id in [1, 3] {
        lan.command(id, Command::Broadcast(Broadcast::new("", "before")));
    }
    lan.run(1_000);

    lan.side.insert(3, 1);
    lan.command(3, Command::Broadcast(Broadcast::new("", "during")));
    lan.run(10_000);
    churn(&mut lan, 10..22);
    assert!(table(&lan, 1).get(NodeId(3)).is_none());

    lan.side.clear();
    lan.run(30_000);
    assert_eq!([1, 2, 3].map(|id| lan.nodes[&id].stats().broadcasts_delivered), [3; 3]);
}

// Rule B11.
#[test]
fn relayed_ack_confirms_a_member_with_an_old_epoch() {
    let mut lan = cluster(2, 4, 1);
    churn(&mut lan, 10..16);
    lan.set_broken_links([(2, 3), (3, 2)]);

    start(&mut lan, 3);
    assert_eq!(ups(&lan, 2, 3), 1);
}

// Rule B11.
#[test]
fn refused_joiner_reports_the_cause_and_joins_after_a_departure() {
    let mut lan = cluster(2, 2, 1);
    start(&mut lan, 3);
    lan.run(15_000);

    let is_failure =
        |notice: &Notice<'_>| matches!(notice, Notice::ClusterFull { .. } | Notice::SeedSilent { .. });
    let failures: Vec<_> = lan.notices.iter().filter(|(_, notice)| is_failure(notice)).collect();
    assert_eq!(failures, [&(3, Notice::ClusterFull { addr: addr(1), members_max: 2 })]);

    leave(&mut lan, 2);
    lan.run(1_000);
    assert_eq!(live_and_gone(&lan, 3).0, [1, 3]);
}

// Rule B11.
#[test]
fn joiner_gets_the_live_members_before_the_tombstones() {
    let mut config = Config::lan("test");
    config.membership.reconcile_credit = 1_024;
    let mut lan = Lan::with(2, &config);
    for id in 3..9 {
        lan.start_with_seeds(id, boot(id, 1), &config, &[2]);
    }
    lan.run(8_000);
    report_departed(&mut lan, 1_000..1_300, Left, 0);

    lan.start(boot(9, 1), &config);
    while !lan.nodes[&9].is_joined() {
        lan.run(1);
    }
    lan.run(2);
    assert_eq!(lan.nodes[&9].member_count(), 9);
}

// Rule B8.
#[test]
fn old_failures_do_not_delay_the_healing_of_a_partition() {
    let mut lan = cluster(3, 20_000, 8_192);
    report_departed(&mut lan, 1_000..1_100, Down, 0);
    lan.run(10_000);
    leave(&mut lan, 1);

    lan.side.insert(3, 1);
    lan.run(60_000);
    assert_eq!([lan.member_state(2, 3), lan.member_state(3, 2)], [Some(Down); 2]);

    lan.side.clear();
    lan.run(34_000);
    assert_eq!(live_and_gone(&lan, 2).0, [2, 3]);
}

#[test]
fn silent_seeds_make_room_for_new_ones() {
    let mut lan = Lan::new(1);
    for id in 10..73 {
        lan.command(1, Command::AddPeer(addr(id)));
    }
    lan.start_with_seeds(2, boot(2, 1), &Config::lan("test"), &[]);
    lan.run(2_000);

    lan.command(1, Command::AddPeer(addr(2)));
    lan.run(1_000);
    assert_eq!(live_and_gone(&lan, 1).0, [1, 2]);
}

fn possible_losses(lan: &Lan, id: u64) -> usize {
    lan.notices.iter().filter(|entry| **entry == (id, Notice::PossiblyLost)).count()
}

// Rule C19.
#[test]
fn a_member_that_has_missed_displaced_departures_reports_a_possible_loss() {
    for (departures, notices) in [(0, 0), (12, 1)] {
        let mut lan = cluster(3, 8, 2);
        lan.side.insert(3, 1);
        churn(&mut lan, 10..10 + departures);
        lan.run(20_000);
        assert_eq!(possible_losses(&lan, 3), 0);

        lan.side.clear();
        lan.run(30_000);
        start(&mut lan, 30);
        assert_eq!([possible_losses(&lan, 3), possible_losses(&lan, 30)], [notices, 0]);
    }
}

// Rule C19.
#[test]
fn a_partition_that_outlasts_tombstones_is_reported_as_a_possible_loss() {
    let mut config = Config::lan("test");
    config.membership.forget_after = Duration::from_secs(120);
    for (seconds, notices) in [(20, 0), (70, 1), (160, 1)] {
        let mut lan = Lan::with(2, &config);
        lan.run(3_000);
        lan.side.insert(2, 1);
        lan.run(seconds * 1_000);

        lan.side.clear();
        lan.run(30_000);
        assert_eq!(possible_losses(&lan, 2), notices, "after {seconds} s");
    }
}

#[test]
fn members_that_have_left_are_not_tracked_for_differing_roots() {
    let mut lan = cluster(2, 8, 2);
    churn(&mut lan, 10..14);
    for node in lan.nodes.values() {
        assert!(node.subsystems.membership.members.sync.differing().all(|id| id.0 <= 2));
    }
}
