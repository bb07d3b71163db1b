//! The election among a few nodes on a network without loss.

mod slow;

use std::vec::Vec;

use super::Leadership;
use crate::api::action::Notice;
use crate::api::command::Command;
use crate::api::event::Event;
use crate::base::id::{NodeId, Slot};
use crate::config::{Config, ElectionMode};
use crate::error::Rejected;
use crate::lan::{Lan, boot};
use crate::quorum::{Roster, RosterChange, Seat};

fn config(mode: ElectionMode) -> Config {
    let mut config = Config::lan("test");
    config.election.mode = mode;
    config
}

fn voters(ids: impl IntoIterator<Item = u64>) -> RosterChange {
    let seat = |id: u64| (NodeId(id), Seat::voter(std::format!("node-{id}")));
    RosterChange::Replace(Roster { nodes: ids.into_iter().map(seat).collect(), ..Roster::default() })
}

/// Nodes that have a leader by the bully algorithm.
fn bullies(n: u64) -> Lan {
    let mut lan = Lan::with(n, &config(ElectionMode::Bully));
    lan.run(5_000);
    lan
}

/// Voters that have granted a lease.
fn leased(n: u64, config: &Config) -> Lan {
    let mut lan = Lan::with(n, config);
    lan.run(4_000);
    lan.command(1, Command::ChangeRoster(voters(1..=n)));
    lan.run(8_000);
    lan
}

impl Lan {
    /// The nodes that lead, and their tokens.
    fn leaders(&self) -> Vec<(u64, u64)> {
        let token = |(id, node): (&u64, &crate::Node)| Some((*id, node.election().token(self.now)?));
        self.nodes.iter().filter_map(token).collect()
    }

    /// The one leader, on which all agree, and its token.
    #[track_caller]
    fn leader(&self) -> (u64, u64) {
        let [(leader, token)] = self.leaders()[..] else { panic!("{:?}", self.leaders()) };
        for (id, node) in self.nodes.iter().filter(|(id, _)| **id != leader) {
            let leadership = node.election().leadership();
            let follows = matches!(leadership, Leadership::Following { leader: id, token: of, .. }
                if (id.0, of) == (leader, token));
            assert!(follows, "{id}: {leadership}");
        }
        (leader, token)
    }

    fn told(&self, id: u64) -> Vec<Leadership> {
        let told = self.notices.iter().filter(|(by, _)| *by == id);
        told.filter_map(|(_, notice)| if let Notice::Leadership(is) = notice { Some(*is) } else { None })
            .collect()
    }
}

#[test]
fn the_highest_member_leads_and_each_change_is_told_once() {
    let mut lan = bullies(5);
    let (leader, first) = lan.leader();
    assert_eq!(leader, 5);
    assert_eq!(lan.told(1).len(), 1, "{:?}", lan.told(1));
    lan.start(boot(200, 1), &config(ElectionMode::Bully));
    lan.run(5_000);
    let (leader, second) = lan.leader();
    assert!(leader == 200 && second > first, "a higher one takes over");
    lan.nodes.remove(&200);
    lan.run(20_000);
    let (leader, third) = lan.leader();
    assert!(leader == 5 && third > second, "the next one follows a crash");
}

#[test]
fn a_lower_member_that_joins_changes_nothing() {
    let mut lan = bullies(1);
    lan.command(1, Command::SetPriority(1));
    for id in 2..5 {
        lan.start(boot(id, 1), &config(ElectionMode::Bully));
        lan.run(3_000);
    }
    assert_eq!(lan.leader().0, 1);
    assert_eq!(lan.told(1).len(), 1, "{:?}", lan.told(1));
}

// Rule E11.
#[test]
fn priorities_count_before_ids_and_change_at_run_time() {
    let mut lan = bullies(4);
    lan.command(2, Command::SetPriority(7));
    lan.run(2_000);
    assert_eq!(lan.leader().0, 2);
    lan.command(2, Command::Resign);
    lan.run(2_000);
    assert_eq!(lan.leader().0, 4);
    lan.command(2, Command::Stand);
    lan.run(2_000);
    assert_eq!(lan.leader().0, 2);
}

/// Cuts node 3 off, so that each side has a leader, and heals the cut. Returns the tokens of nodes 2 and 3, and then that of the leader.
#[track_caller]
fn cut_and_heal(lan: &mut Lan) -> [u64; 3] {
    lan.deaf = vec![3];
    lan.run(30_000);
    let [(2, beside), (3, first)] = lan.leaders()[..] else { panic!("{:?}", lan.leaders()) };
    lan.deaf.clear();
    lan.run(30_000);
    let (leader, last) = lan.leader();
    assert_eq!(leader, 3);
    [beside, first, last]
}

#[test]
fn after_a_cut_the_leader_takes_a_greater_token_than_both_leaders_had() {
    let [beside, first, last] = cut_and_heal(&mut bullies(3));
    assert!(first < beside && beside < last, "{first}, {beside}, {last}");

    // Each node has led in turn, so that all know the greatest token. Both sides then take the next one, unless one of them hears of the other
    // one before.
    let takes_the_same = |wait: u64| {
        let mut lan = bullies(4);
        for id in 1..=4 {
            lan.command(id, Command::SetPriority(u32::try_from(id).expect("small")));
            lan.run(2_000 + 100 * wait);
        }
        lan.nodes.remove(&4);
        let [beside, first, last] = cut_and_heal(&mut lan);
        assert!(first <= beside && beside < last, "{first}, {beside}, {last}");
        first == beside
    };
    assert!((0..6).map(takes_the_same).filter(|is_same| *is_same).count() > 3);
}

#[test]
fn a_node_that_takes_no_part_in_elections_does_not_stand_in_the_way() {
    let mut lan = bullies(3);
    lan.start(boot(9, 1), &config(ElectionMode::Off));
    assert_eq!(lan.refused(9, Command::Stand), Rejected::NoElection);
    lan.run(5_000);
    assert_eq!(lan.leader().0, 3);
}

#[test]
fn a_majority_of_the_voters_grants_the_lease() {
    let mut lan = leased(3, &config(ElectionMode::Lease));
    let first = lan.leader();
    assert_eq!(first.0, 3);
    lan.run(60_000);
    assert_eq!(lan.leader(), first, "the lease is extended, and its token stays");
    let told = lan.told(1);
    assert!(
        matches!(told[..], [.., Leadership::Following { .. }]) && !told.contains(&Leadership::NoQuorum),
        "{told:?}"
    );
}

#[test]
fn a_leader_keeps_its_lease_whichever_other_voter_fails() {
    for gone in 1..=2 {
        let config = config(ElectionMode::Lease);
        let mut lan = Lan::with(1, &config);
        // The promises of node 2 begin far above the first round of the others.
        lan.start(boot(2, 1 << 40), &config);
        lan.start(boot(3, 1), &config);
        lan.run(8_000);
        lan.command(1, Command::ChangeRoster(voters(1..=3)));
        lan.run(8_000);
        let leader = lan.leader();
        lan.nodes.remove(&gone);
        lan.run(20_000);
        assert_eq!(lan.leader(), leader, "without {gone}");
    }
}

#[test]
fn the_lease_of_a_leader_that_has_failed_ends_and_the_next_one_leads() {
    let mut lan = leased(3, &config(ElectionMode::Lease));
    let (_, first) = lan.leader();
    lan.nodes.remove(&3);
    lan.run(25_000);
    let (leader, second) = lan.leader();
    assert!(leader == 2 && second > first);
}

#[test]
fn a_leader_that_resigns_or_leaves_hands_over_within_three_round_trips() {
    let mut lan = leased(3, &config(ElectionMode::Lease));
    lan.command(3, Command::Resign);
    assert!(lan.leaders().is_empty(), "it gives up before it tells anybody");
    lan.run(6);
    assert_eq!(lan.leaders().first().map(|(id, _)| *id), Some(2));
    lan.run(1_000);
    assert_eq!(lan.leader().0, 2);
    lan.command(3, Command::Stand);
    lan.run(10_000);
    assert_eq!(lan.leader().0, 2, "nobody disturbs a leader");
    lan.command(2, Command::Leave { within: core::time::Duration::from_secs(1) });
    lan.run(6);
    assert_eq!(lan.leaders().first().map(|(id, _)| *id), Some(3));
}

#[test]
fn a_leader_that_cannot_reach_a_majority_knows_when_its_lease_ends() {
    let mut lan = leased(3, &config(ElectionMode::Lease));
    let lease = config(ElectionMode::Lease).election.lease;
    lan.deaf = vec![1, 2];
    let since = lan.now;
    lan.run(4_990);
    lan.run(20);
    assert!(lan.now.since(since) >= lease && lan.leaders().is_empty(), "{:?}", lan.leaders());
    assert_eq!(lan.nodes[&3].election().token(since), None, "the node has seen a later time");
}

// Rule E5.
#[test]
fn a_promise_is_written_before_it_is_given() {
    let mut config = config(ElectionMode::Lease);
    config.election.durable = true;
    let mut lan = leased(1, &config);
    assert!(lan.leaders().is_empty(), "the disk has confirmed nothing yet");
    let (_, slot, serial, bytes) =
        lan.stored.iter().find(|(_, slot, ..)| *slot == Slot::Ballot).cloned().expect("written");
    lan.event(1, Event::Stored { slot, serial });
    let (_, token) = lan.leader();
    assert!(token < u64::from_le_bytes(bytes.as_slice().try_into().expect("a number")));
}

#[test]
fn without_a_roster_or_a_majority_there_is_no_leader_and_the_reason_is_told() {
    let mut lan = Lan::with(3, &config(ElectionMode::Lease));
    lan.run(10_000);
    assert_eq!(lan.nodes[&1].election().leadership(), Leadership::NoQuorum);
    lan.command(1, Command::ChangeRoster(voters(1..=7)));
    lan.run(10_000);
    assert_eq!(lan.nodes[&1].election().leadership(), Leadership::NoQuorum, "three of seven");
    let RosterChange::Replace(three) = voters(1..=3) else { panic!("a replacement") };
    assert_eq!(lan.refused(1, Command::ChangeRoster(voters(1..=3))), Rejected::NotLeader);
    lan.command(1, Command::ChangeRoster(RosterChange::Force(three)));
    lan.run(12_000);
    assert_eq!(lan.leader().0, 3);
}

// Rule E2.
#[test]
fn the_leader_changes_one_voter_at_a_time_and_stays() {
    let mut lan = leased(4, &config(ElectionMode::Lease));
    let leader = lan.leader();
    let change = |ids: core::ops::RangeInclusive<u64>| Command::ChangeRoster(voters(ids));
    assert_eq!(lan.refused(1, change(2..=4)), Rejected::NotLeader);
    assert_eq!(lan.refused(4, change(3..=4)), Rejected::VotersAtOnce);
    assert_eq!(lan.refused(4, change(2..=4)), Rejected::RosterUnsettled, "it republishes the roster first");
    lan.run(6_000);
    lan.command(4, change(2..=4));
    lan.run(1_000);
    assert_eq!(lan.refused(4, change(3..=4)), Rejected::RosterUnsettled);
    lan.run(6_000);
    lan.command(4, change(3..=4));
    lan.run(30_000);
    assert_eq!(lan.leader(), leader);
}
