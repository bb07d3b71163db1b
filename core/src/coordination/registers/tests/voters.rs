//! How the replica set follows the roster (rule I6).

use core::time::Duration;
use std::vec::Vec;

use super::{Cluster, node_ids, roster_of};
use crate::api::boot::Phase;
use crate::api::command::Command;
use crate::api::error::{Field, Rejected};
use crate::api::event::Event;
use crate::base::id::{NodeId, Slot};
use crate::coordination::registers::{Recovery, RegisterRequest, RegisterResponse};
use crate::membership::quorum::{Roster, RosterChange, Rule};
use crate::wire::Kind;

impl Cluster {
    /// Repeats a roster change on the leader until it is accepted, for up to 15 seconds.
    fn change_roster(&mut self, change: &RosterChange) -> Result<(), Rejected> {
        let mut result = Ok(());
        for _ in 0..15 {
            self.lan.event(self.leader(), Event::Command(Command::ChangeRoster(change.clone())));
            result = self.lan.answers.pop().expect("every command has a result").1.map(drop);
            self.lan.run(1_000);
            if result != Err(Rejected::RosterUncommitted) {
                break;
            }
        }
        result
    }

    #[track_caller]
    pub(super) fn change_voters(&mut self, ids: &[u64]) {
        assert_eq!(self.change_roster(&RosterChange::Replace(roster_of(ids))), Ok(()));
    }

    fn replica_set(&self) -> Vec<NodeId> {
        self.lan.nodes[&self.leader()].registers().replica_set()
    }
}

#[test]
fn registers_survive_the_replacement_of_all_voters() {
    let mut cluster = Cluster::new();
    cluster.change_voters(&[1, 2, 3, 4]);

    for id in [3, 1, 2] {
        cluster.lan.command(id, Command::LeavePermanently { within: Duration::from_secs(60) });
        cluster.lan.run(20_000);
        assert_eq!(cluster.lan.nodes[&id].phase(), Phase::Left);
    }
    assert_eq!(cluster.replica_set(), node_ids(&[4]));
    assert_eq!(cluster.value(), "first");
}

#[test]
fn next_voter_change_waits_until_the_new_voter_has_the_table() {
    let mut cluster = Cluster::new();
    cluster.lan.stalled_register_disks = vec![4];
    cluster.change_voters(&[1, 2, 3, 4]);

    let result = cluster.change_roster(&RosterChange::Replace(roster_of(&[2, 3, 4])));
    assert_eq!(result, Err(Rejected::RosterUncommitted));
    assert!(cluster.lan.nodes[&3].explain(&Rejected::RosterUncommitted).contains("have not reached node-4"));

    // Undoing the first change is allowed.
    cluster.change_voters(&[1, 2, 3]);
}

#[test]
fn permanent_leave_waits_for_the_removal_from_the_replica_set() {
    let mut cluster = Cluster::new();
    cluster.lan.dropped_kinds = vec![Kind::RegisterBatch, Kind::Forward];
    cluster.lan.command(1, Command::LeavePermanently { within: Duration::from_secs(60) });
    cluster.lan.run(20_000);
    assert_eq!(cluster.lan.nodes[&1].phase(), Phase::Running);

    cluster.lan.dropped_kinds.clear();
    cluster.lan.run(5_000);
    assert_eq!(cluster.lan.nodes[&1].phase(), Phase::Left);
    assert_eq!(cluster.replica_set(), node_ids(&[2, 3]));
}

#[test]
fn failed_voter_can_be_removed_before_a_recovery() {
    let mut cluster = Cluster::new();
    cluster.crash(3);
    cluster.roll_back_registers(&[2], 0);
    cluster.restart(&[2]);

    cluster.change_voters(&[1, 2]);
    let result = cluster.execute(cluster.leader(), Command::RecoverRegisters(Recovery::Latest));
    assert_eq!(result, Ok(RegisterResponse::Recovered));
    assert_eq!(cluster.value(), "first");
}

#[test]
fn replica_set_follows_the_active_domains() {
    let mut cluster = Cluster::new();
    let mut roster = Roster { rule: Rule::ActiveDomains, ..roster_of(&[1, 2, 3]) };
    roster.nodes.entry(NodeId(1)).or_default().domain = "west".into();
    assert_eq!(cluster.change_roster(&RosterChange::Replace(roster)), Ok(()));

    for (active, expected) in [(false, &[2, 3][..]), (true, &[1, 2, 3])] {
        assert_eq!(cluster.change_roster(&RosterChange::SetActive { domain: "west".into(), active }), Ok(()));
        cluster.lan.run(40_000);
        assert_eq!(cluster.replica_set(), node_ids(expected));
        assert_eq!(cluster.value(), "first");
    }
}

#[test]
fn new_voter_is_admitted_although_another_new_voter_is_down() {
    let mut cluster = Cluster::new();
    cluster.force(3, &[1, 2, 3, 4, 5]);

    assert_eq!(cluster.replica_set(), node_ids(&[1, 2, 3, 4]));
}

#[test]
fn vote_is_given_up_only_once_the_registers_do_not_need_the_copy() {
    let mut cluster = Cluster::with_voters(&[1, 2], |_| {});
    cluster.put("first");
    cluster.lan.command(2, Command::GiveUpVote);
    cluster.lan.run(1_000);

    cluster.lan.dropped_kinds = vec![Kind::RegisterBatch, Kind::Forward];
    cluster.lan.run(20_000);
    assert!(cluster.lan.nodes[&2].quorum().gives_up_vote());

    cluster.lan.dropped_kinds.clear();
    cluster.lan.run(5_000);
    assert!(!cluster.lan.nodes[&2].quorum().gives_up_vote());
    cluster.crash(2);
    assert_eq!(cluster.value(), "first");
}

#[test]
fn sixteenth_voter_is_refused_while_registers_are_in_use() {
    let mut cluster = Cluster::new();
    for id in 5..=9 {
        cluster.start(id, |node| node);
    }
    cluster.lan.run(5_000);
    let ids: Vec<u64> = (1..=16).collect();
    assert_eq!(cluster.change_roster(&RosterChange::Force(roster_of(&ids[..15]))), Ok(()));
    cluster.lan.run(20_000);

    let result = cluster.change_roster(&RosterChange::Replace(roster_of(&ids)));
    assert_eq!(result, Err(Rejected::TooMany { what: Field::Replicas, len: 16, max: 15 }));
}

#[test]
fn vote_is_not_removed_beside_a_full_disk_until_that_disk_works() {
    // Without a write since the disk filled up, only a new entry reveals it.
    for has_written in [false, true] {
        let mut cluster = Cluster::new();
        cluster.lan.run(1_000);
        cluster.lan.stalled_register_disks = vec![1];
        if has_written {
            cluster.put("second");
        }
        cluster.lan.command(2, Command::GiveUpVote);
        cluster.lan.run(30_000);
        assert!(cluster.lan.nodes[&3].quorum().votes(NodeId(2)));
        cluster.put("third");

        cluster.lan.stalled_register_disks.clear();
        cluster.restart(&[1]);
        assert_eq!(cluster.replica_set(), node_ids(&[1, 3]));
    }
}

#[test]
fn full_disk_blocks_the_removal_of_another_voter_but_not_its_own() {
    let mut cluster = Cluster::new();
    cluster.lan.stalled_register_disks = vec![1];
    cluster.put("second");
    cluster.lan.run(3_000);

    let result = cluster.change_roster(&RosterChange::Replace(roster_of(&[1, 3])));
    assert_eq!(result, Err(Rejected::TooFewVoters));
    assert!(cluster.lan.nodes[&3].explain(&Rejected::TooFewVoters).contains("not stored on node-1"));

    cluster.change_voters(&[2, 3]);
    assert_eq!(cluster.replica_set(), node_ids(&[2, 3]));
}

#[test]
fn unchecked_removal_beside_an_unnoticed_full_disk_can_be_undone() {
    let mut cluster = Cluster::new();
    cluster.lan.run(1_000);
    cluster.lan.stalled_register_disks = vec![1];
    cluster.change_voters(&[1, 3]);
    cluster.put("second");

    cluster.change_voters(&[1, 2, 3]);
    cluster.put("third");
}

#[test]
fn voter_that_stalls_the_registers_with_its_disk_can_be_removed() {
    let mut cluster = Cluster::with_voters(&[1, 2], |_| {});
    cluster.put("first");
    cluster.lan.stalled_register_disks = vec![1];
    cluster.lan.command(1, Command::GiveUpVote);
    cluster.lan.run(30_000);
    assert!(!cluster.lan.nodes[&2].quorum().votes(NodeId(1)));

    cluster.crash(1);
    cluster.lan.run(15_000);
    assert_eq!(cluster.recover(Recovery::Latest), Ok(RegisterResponse::Recovered));
    assert_eq!(cluster.value(), "first");
}

#[test]
fn voter_can_be_added_while_the_registers_await_a_recovery() {
    let mut cluster = Cluster::new();
    cluster.roll_back_registers(&[1, 2], 0);
    cluster.restart(&[1, 2]);

    cluster.change_voters(&[1, 2, 3, 4]);
    assert_eq!(cluster.recover(Recovery::Latest), Ok(RegisterResponse::Recovered));
    assert_eq!(cluster.value(), "first");
}

#[test]
fn stalled_round_does_not_let_a_vote_go_beside_a_full_disk() {
    let mut cluster = Cluster::new();
    cluster.lan.stalled_register_disks = vec![1, 2];
    cluster.submit(4, Command::Register(RegisterRequest::put("key", "stalled")));
    cluster.lan.command(2, Command::GiveUpVote);
    cluster.lan.run(30_000);

    assert!(cluster.lan.nodes[&3].quorum().votes(NodeId(2)));
}

#[test]
fn vote_is_removed_beside_a_disk_that_is_slower_than_a_roll_call() {
    let mut cluster = Cluster::new();
    cluster.lan.run(1_000);
    cluster.lan.stalled_register_disks = vec![1];
    cluster.lan.command(2, Command::GiveUpVote);

    for _ in 0..10 {
        cluster.lan.run(3_500);
        let write = cluster.lan.stored.iter().rfind(|write| (write.0, write.1) == (1, Slot::RegistersLog));
        let serial = write.expect("the voter has a log").2;
        cluster.lan.event(1, Event::Stored { slot: Slot::RegistersLog, serial });
    }
    assert_eq!(cluster.replica_set(), node_ids(&[1, 3]));
}
