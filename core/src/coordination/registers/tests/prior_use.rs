//! Lost copies never look like a new cluster, and unused registers never look lost (rule I7).

use super::{Cluster, node_ids, unavailable};
use crate::api::command::Command;
use crate::api::event::Event;
use crate::base::id::Slot;
use crate::coordination::registers::RegisterState::{NeedsRecovery, WaitingFor};
use crate::coordination::registers::message::Stamp;
use crate::coordination::registers::table::Table;
use crate::coordination::registers::{LogLoss, Recovery, RegisterRequest, RegisterResponse};
use crate::node::readiness::Readiness;

const ABSENT: super::RegisterResult = Ok(RegisterResponse::Value(None));

impl Cluster {
    fn crash_all(&mut self) {
        self.lan.nodes.clear();
        self.lan.in_flight.clear();
    }

    /// Makes the voters promise, but creates no table.
    fn inspect(&mut self) {
        assert_eq!(self.request(RegisterRequest::inspect("")), Ok(RegisterResponse::List(vec![])));
    }

    fn wipe(&mut self, ids: &[u64]) {
        self.lan.stored.retain(|(id, ..)| !ids.contains(id));
    }

    /// Leaves the disks as release 0.1.4 would have written them.
    fn delete_use_slots(&mut self) {
        self.lan.stored.retain(|(_, slot, ..)| *slot != Slot::RegisterUse);
    }

    /// Replaces the register files of members with what a driver restores after damage.
    fn damage_registers(&mut self, ids: &[u64]) {
        self.roll_back_registers(ids, 0);
        for id in ids {
            self.lan.stored.push((*id, Slot::RegistersLog, 0, LogLoss::Certain.mark(&[])));
        }
    }

    #[track_caller]
    fn assert_needs_recovery(&mut self, voters: &[u64]) {
        assert_eq!(self.get(), unavailable(NeedsRecovery(node_ids(voters))));
    }
}

#[test]
fn removal_of_the_voter_with_the_last_copy_needs_a_recovery() {
    let mut cluster = Cluster::new();
    cluster.crash_all();
    cluster.roll_back_registers(&[1, 2], 0);
    cluster.restart(&[1, 2]);
    cluster.change_voters(&[1, 2]);

    cluster.restart(&[4]);
    cluster.assert_needs_recovery(&[1, 2]);
    assert_eq!(cluster.readiness(1), Readiness::NotAdmitted);

    cluster.restart(&[3]);
    assert_eq!(cluster.recover(Recovery::Latest), Ok(RegisterResponse::Recovered));
    assert_eq!(cluster.value(), "first");
}

#[test]
fn voter_that_is_removed_after_its_failure_is_not_awaited() {
    let mut cluster = Cluster::new();
    cluster.crash(3);
    cluster.roll_back_registers(&[1, 2], 0);
    cluster.restart(&[1, 2]);
    cluster.change_voters(&[1, 2]);

    cluster.assert_needs_recovery(&[1, 2]);
}

/// Returns a cluster with the disks that a leader of 0.1.2 can leave: it has removed the vote of member 1
/// without moving the only copy. Member 1 has then crashed.
fn cluster_with_stranded_copy() -> Cluster {
    let mut cluster = Cluster::with_voters(&[1], |_| {});
    cluster.put("first");
    let writes = cluster.lan.stored.len();

    cluster.change_voters(&[1, 2]);
    cluster.lan.command(1, Command::GiveUpVote);
    cluster.lan.run(25_000);
    cluster.lan.command(1, Command::KeepVote);
    cluster.lan.run(2_000);

    // Restart member 1 briefly, so that its record advertises the copy.
    cluster.crash_all();
    cluster.roll_back_registers(&[1, 2], writes);
    cluster.restart(&[1, 3, 4]);
    cluster.crash(1);
    cluster.restart(&[2]);
    cluster
}

#[test]
fn former_voter_that_fails_with_the_only_copy_is_awaited() {
    let mut cluster = cluster_with_stranded_copy();
    assert_eq!(cluster.get(), unavailable(WaitingFor(node_ids(&[1]))));

    cluster.restart(&[1]);
    assert_eq!(cluster.value(), "first");
}

#[test]
fn recovery_ends_the_wait_for_a_former_voter() {
    let mut cluster = cluster_with_stranded_copy();

    assert_eq!(cluster.recover(Recovery::Empty), Ok(RegisterResponse::Recovered));
    cluster.put("second");
}

#[test]
fn wiped_voters_learn_of_the_registers_from_any_member() {
    let mut cluster = Cluster::new();
    cluster.crash_all();
    cluster.wipe(&[1, 2, 3]);
    cluster.restart(&[1, 2, 3, 4]);
    cluster.name_voters(&[1, 2, 3]);

    // The voters have stored the fact, so they do not depend on member 4.
    cluster.crash_all();
    cluster.wipe(&[4]);
    cluster.restart(&[1, 2, 3, 4]);
    cluster.assert_needs_recovery(&[1, 2, 3]);

    assert_eq!(cluster.recover(Recovery::Empty), Ok(RegisterResponse::Recovered));
    cluster.put("second");
}

#[test]
fn first_write_waits_until_every_voter_has_stored_the_fact() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.inspect();
    cluster.lan.stalled_slot = Some(Slot::RegisterUse);
    let request = cluster.submit(4, Command::Register(RegisterRequest::put("key", "first")));

    for id in [3, 2, 1] {
        cluster.lan.run(500);
        assert_eq!(cluster.lan.nodes[&4].registers().pending(), 1, "voter {id} has not stored it");

        let write = cluster.lan.stored.iter().rfind(|write| (write.0, write.1) == (id, Slot::RegisterUse));
        let serial = write.expect("the voter writes the slot").2;
        cluster.lan.event(id, Event::Stored { slot: Slot::RegisterUse, serial });
    }
    assert!(cluster.await_result(4, request).is_ok());
}

#[test]
fn interrupted_creation_is_repeated_without_a_recovery() {
    let mut cluster = Cluster::unused(|_| {});
    assert_eq!(cluster.get(), ABSENT);

    // Only the leader stores the new table, and then loses its disk.
    let before = cluster.lan.stored.len();
    cluster.submit(3, Command::Register(RegisterRequest::put("key", "lost")));
    while !cluster.lan.nodes[&3].registers().has_copy() {
        cluster.lan.run(1);
    }
    cluster.crash_all();
    cluster.roll_back_registers(&[1, 2], before);
    cluster.roll_back_registers(&[3], 0);

    cluster.restart(&[1, 2, 3, 4]);
    cluster.put("first");
}

#[test]
fn table_of_an_earlier_release_sets_the_fact() {
    let mut cluster = Cluster::new();
    cluster.crash_all();
    cluster.delete_use_slots();
    cluster.restart(&[1]);

    cluster.roll_back_registers(&[1, 2, 3], 0);
    cluster.restart(&[1, 2, 3, 4]);
    cluster.assert_needs_recovery(&[1, 2, 3]);
}

#[test]
fn damaged_files_of_an_earlier_release_set_the_fact() {
    let mut cluster = Cluster::new();
    cluster.crash_all();
    cluster.delete_use_slots();
    cluster.damage_registers(&[1, 2, 3]);

    cluster.restart(&[1, 2, 3, 4]);
    cluster.assert_needs_recovery(&[1, 2, 3]);
}

#[test]
fn placeholder_of_an_earlier_release_sets_the_fact() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.inspect();
    let mut placeholder = Table::default();
    placeholder.origin = u64::MAX;
    placeholder.stamp = Stamp::LOST;
    cluster.lan.stored.push((1, Slot::Registers, 0, placeholder.freeze().encode()));

    cluster.restart(&[1]);
    cluster.assert_needs_recovery(&[1, 2, 3]);

    assert_eq!(cluster.recover(Recovery::Empty), Ok(RegisterResponse::Recovered));
    cluster.put("first");
    cluster.crash(3);
    cluster.restart(&[1, 2]);
    assert_eq!(cluster.value(), "first");
}

#[test]
fn damage_after_an_inspection_needs_no_recovery() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.inspect();
    cluster.damage_registers(&[1]);
    cluster.restart(&[1]);

    assert!((1..=4).all(|id| cluster.readiness(id) == Readiness::Ready));
    cluster.put("first");
}

#[test]
fn registers_without_disks_start_empty_after_all_voters_restart() {
    let start_without_disks = |cluster: &mut Cluster| {
        for id in [1, 2, 3] {
            let boot = crate::tests::lan::boot(id, cluster.lan.now.as_nanos());
            cluster.lan.start_with_seeds(id, boot, &super::config(), &[4]);
        }
        cluster.name_voters(&[1, 2, 3]);
    };
    let mut cluster = Cluster::unused(|_| {});
    start_without_disks(&mut cluster);
    cluster.put("first");

    start_without_disks(&mut cluster);
    assert_eq!(cluster.get(), ABSENT);
}

#[test]
fn fact_of_another_cluster_is_ignored() {
    let mut cluster = Cluster::new();
    cluster.crash_all();
    cluster.wipe(&[1, 2, 3]);
    cluster.restart(&[1, 2, 3]);
    cluster.force(1, &[1, 2, 3]);

    cluster.restart(&[4]);
    cluster.put("new");
}

#[test]
fn forced_roster_that_keeps_a_voter_leaves_unused_registers_usable() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.crash_all();
    cluster.restart(&[1]);
    cluster.force(1, &[1]);

    cluster.restart(&[1, 4]);
    cluster.put("first");
}

#[test]
fn forced_roster_that_keeps_no_voter_needs_a_recovery_but_stays_ready() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.force(1, &[4]);

    cluster.restart(&[1, 2, 3, 4]);
    cluster.assert_needs_recovery(&[4]);
    assert!((1..=4).all(|id| cluster.readiness(id) == Readiness::Ready));
}

#[test]
fn wiped_voter_cannot_force_away_voters_that_it_has_never_met() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.crash(4);
    cluster.put_on(1, "first");
    cluster.crash_all();
    cluster.wipe(&[1, 2]);
    cluster.restart(&[1, 2, 4]);

    cluster.force(1, &[1]);
    cluster.assert_needs_recovery(&[1]);
}

#[test]
fn roster_that_an_earlier_release_has_forced_still_needs_a_recovery() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.force(1, &[1, 2]);
    cluster.crash_all();
    cluster.delete_use_slots();

    cluster.restart(&[1, 2, 4]);
    cluster.assert_needs_recovery(&[1, 2]);
}

// Rule E17.
#[test]
fn later_force_outranks_an_earlier_one_that_dropped_voters() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.lan.side.insert(3, 1);
    cluster.force(3, &[3]);
    cluster.force(1, &[1, 2, 3, 4]);
    cluster.force(1, &[1, 2, 3, 4, 5]);

    cluster.lan.side.clear();
    cluster.lan.run(60_000);
    assert_eq!([1, 3].map(|id| cluster.lan.nodes[&id].quorum().generation().turn()), [2, 2]);
}
