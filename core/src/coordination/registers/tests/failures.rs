//! Restarts, lost disks, restored disks, generations and recovery.

use core::time::Duration;

use super::{Cluster, RegisterResult, config, node_ids, roster_of, unavailable};
use crate::api::archive::ArchiveTag;
use crate::api::command::Command;
use crate::api::error::Rejected;
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::base::id::{NodeId, Slot};
use crate::coordination::registers::RegisterState::{NeedsRecovery, NoLeader, WaitingFor};
use crate::coordination::registers::{LogLoss, Recovery, RegisterError, RegisterRequest, RegisterResponse};
use crate::membership::quorum::RosterChange;
use crate::node::Node;
use crate::node::readiness::Readiness;
use crate::tests::lan::{Lan, boot};
use crate::wire::Kind;

impl Cluster {
    pub(super) fn recover(&mut self, source: Recovery) -> RegisterResult {
        self.execute(self.leader(), Command::RecoverRegisters(source))
    }

    pub(super) fn has_replaced_its_table(&self, id: u64) -> bool {
        let is_archived = self
            .lan
            .archives
            .iter()
            .any(|(member, tag, _)| (*member, *tag) == (id, ArchiveTag::ReplacedRegisters));
        assert_eq!(is_archived, self.lan.notices.contains(&(id, Notice::RegistersReplaced { keys: 1 })));
        is_archived
    }

    /// Returns a cluster in which member 1 has a table of an earlier generation, and no other member has one.
    fn with_foreign_table() -> Self {
        let mut cluster = Self::new();
        cluster.crash(1);
        cluster.lan.stored.retain(|(id, ..)| *id == 1);
        cluster.restart(&[2, 3, 4]);
        cluster.lan.command(2, Command::ChangeRoster(RosterChange::Replace(roster_of(&[1, 2, 3]))));

        cluster.lan.run(10_000);
        cluster.restart(&[1]);
        cluster
    }
}

// Rule I1.
#[test]
fn majority_with_trusted_disks_serves_after_a_power_cut() {
    let mut cluster = Cluster::new();
    cluster.crash(3);
    cluster.restart(&[1, 2]);

    assert_eq!(cluster.value(), "first");
}

// Rules I1 and I2.
#[test]
fn restored_voters_wait_for_the_latest_copy_if_disks_are_not_trusted() {
    let mut cluster = Cluster::without_trusted_disks();
    let backup = cluster.lan.stored.len();
    cluster.put("second");

    cluster.crash(3);
    cluster.roll_back_registers(&[1, 2], backup);
    cluster.restart(&[1, 2]);
    assert_eq!(cluster.get(), unavailable(WaitingFor(node_ids(&[3]))));

    cluster.restart(&[3]);
    assert_eq!(cluster.value(), "second");
}

#[test]
fn restoring_all_voters_returns_to_the_backup() {
    let mut cluster = Cluster::new();
    let backup = cluster.lan.stored.len();
    let discarded = cluster.put("second");

    cluster.lan.stored.truncate(backup);
    cluster.restart(&[1, 2, 3, 4]);
    assert_eq!(cluster.value(), "first");
    assert!(cluster.put("third") > discarded);
}

// Rules I1 and I6.
#[test]
fn wiped_voter_does_not_count_until_it_is_admitted() {
    let mut cluster = Cluster::new();
    cluster.crash(1);
    cluster.roll_back_registers(&[2], 0);
    cluster.restart(&[2]);
    assert_eq!(cluster.get(), unavailable(WaitingFor(node_ids(&[1]))));
    assert_eq!(cluster.lan.nodes[&2].readiness(cluster.lan.now), Readiness::NotAdmitted);

    cluster.restart(&[1]);
    assert_eq!(cluster.lan.nodes[&2].readiness(cluster.lan.now), Readiness::Ready);
    cluster.crash(1);
    assert_eq!(cluster.value(), "first");
}

// Rule I1.
#[test]
fn voter_resumed_from_old_memory_does_not_count_even_after_a_restart() {
    let mut cluster = Cluster::new();
    let memory = cluster.lan.nodes[&2].clone();
    let backup = cluster.lan.stored.len();
    cluster.crash(1);
    cluster.put("second");

    cluster.crash(3);
    cluster.roll_back_registers(&[2], backup);
    cluster.lan.nodes.insert(2, memory);
    cluster.lan.reseed(2);
    cluster.restart(&[1, 2]);
    assert_eq!(cluster.get(), unavailable(WaitingFor(node_ids(&[3]))));
}

// Rule I8.
#[test]
fn reseed_makes_the_outcome_of_an_unsent_write_unknown() {
    let mut cluster = Cluster::new();
    let request = cluster.submit(1, Command::Register(RegisterRequest::put("key", "twice")));

    cluster.lan.reseed(1);
    assert_eq!(cluster.await_result(1, request), Err(RegisterError::Unknown));
}

// Rule I1.
#[test]
fn rejoin_makes_the_outcome_of_a_sent_write_unknown() {
    let mut cluster = Cluster::new();
    cluster.lan.dropped_kinds = vec![Kind::RegisterBatch];
    let request = cluster.submit(4, Command::Register(RegisterRequest::put("key", "lost")));
    cluster.lan.command(4, Command::Leave { within: Duration::ZERO });
    cluster.lan.dropped_kinds.clear();
    cluster.lan.command(4, Command::Join { seeds: vec![] });

    assert_eq!(cluster.await_result(4, request), Err(RegisterError::Unknown));
    cluster.lan.run(5_000);
    assert_eq!(cluster.value(), "first");
}

#[test]
fn rolling_restart_without_disks_keeps_the_registers() {
    let mut cluster = Cluster::new();
    for id in [1, 2, 3] {
        cluster.lan.start_with_seeds(id, boot(id, cluster.lan.now.as_nanos()), &config(), &[4]);
        cluster.lan.run(25_000);
    }

    assert_eq!(cluster.value(), "first");
    let replicas = cluster.lan.nodes[&cluster.leader()].registers().replicas();
    assert_eq!(replicas.iter().filter(|replica| replica.is_admitted && !replica.has_disk).count(), 3);
}

// Rule I4.
#[test]
fn write_needs_the_disks_of_a_majority() {
    let mut cluster = Cluster::new();
    cluster.lan.stalled_register_disks = vec![3];
    cluster.put("second");

    cluster.lan.stalled_register_disks = vec![2, 3];
    let executed = cluster.submit(4, Command::Register(RegisterRequest::put("key", "third")));
    let queued = cluster.request(RegisterRequest::put("other key", "fourth"));
    assert_eq!(queued, unavailable(WaitingFor(node_ids(&[2, 3]))));
    assert_eq!(cluster.await_result(4, executed), Err(RegisterError::Unknown));
    assert!(cluster.lan.notices.contains(&(3, Notice::Unstored { slot: Slot::RegistersLog, messages: 0 })));
}

// Rule I4.
#[test]
fn write_waits_until_the_generation_is_stored() {
    let mut cluster = Cluster { lan: Lan::new(0) };
    cluster.lan.start(cluster.lan.boot_from_disk(1), &config());
    cluster.lan.confirms_ballots = true;
    cluster.lan.stalled_slot = Some(Slot::Roster);
    cluster.force(1, &[1]);

    let result = cluster.execute(1, Command::Register(RegisterRequest::put("key", "early")));
    assert_eq!(result, unavailable(NoLeader));

    let write = cluster.lan.stored.iter().rfind(|(_, slot, ..)| *slot == Slot::Roster);
    let serial = write.expect("the roster was written").2;
    cluster.lan.event(1, Event::Stored { slot: Slot::Roster, serial });
    cluster.put_on(1, "first");
}

// Rule I7.
#[test]
fn creation_waits_for_all_voters() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.crash(1);
    assert_eq!(cluster.get(), unavailable(WaitingFor(node_ids(&[1]))));

    cluster.restart(&[1]);
    assert_eq!(cluster.get(), Ok(RegisterResponse::Value(None)));
}

// Rules I2 and I7.
#[test]
fn wiping_a_majority_requires_a_recovery() {
    for wiped in [[1, 2], [2, 3]] {
        let mut cluster = Cluster::new();
        cluster.roll_back_registers(&wiped, 0);
        cluster.restart(&wiped);
        assert_eq!(cluster.get(), unavailable(NeedsRecovery(node_ids(&wiped))));

        assert_eq!(cluster.recover(Recovery::Latest), Ok(RegisterResponse::Recovered));
        assert_eq!(cluster.value(), "first");
    }
}

// Rule I7.
#[test]
fn logs_without_their_snapshots_require_a_recovery() {
    let mut cluster = Cluster::new();
    for _ in 0..30 {
        cluster.put(&"v".repeat(20_000));
    }
    cluster.lan.stored.retain(|(_, slot, ..)| *slot != Slot::Registers);

    // The second start sees the files that the first one has written.
    for _ in 0..2 {
        cluster.restart(&[1, 2, 3]);
        assert_eq!(cluster.get(), unavailable(NeedsRecovery(node_ids(&[1, 2, 3]))));
    }
    assert_eq!(cluster.recover(Recovery::From(NodeId(1))), Err(Rejected::NothingToRecover.into()));
    assert_eq!(cluster.recover(Recovery::Empty), Ok(RegisterResponse::Recovered));
    cluster.put("new");
}

#[test]
fn recovery_of_working_registers_is_refused() {
    let mut cluster = Cluster::new();

    assert_eq!(
        cluster.lan.refused(1, Command::RecoverRegisters(Recovery::Empty)),
        Rejected::RecoveryNeedsLeader
    );
    assert_eq!(cluster.recover(Recovery::Empty), Err(Rejected::RecoveryNotNeeded.into()));
    assert_eq!(cluster.value(), "first");
}

// Rule I7.
#[test]
fn returning_majority_does_not_undo_a_recovery() {
    let mut cluster = Cluster::new();
    cluster.crash(1);
    cluster.put("lost");
    cluster.crash(2);
    cluster.crash(3);
    cluster.restart(&[1]);
    cluster.lan.command(1, Command::ChangeRoster(RosterChange::Force(roster_of(&[1]))));
    cluster.lan.run(15_000);
    assert_eq!(cluster.get(), unavailable(WaitingFor(node_ids(&[2, 3]))));
    assert_eq!(cluster.recover(Recovery::Latest), Ok(RegisterResponse::Recovered));
    cluster.put("recovered");

    cluster.restart(&[2, 3]);
    cluster.change_voters(&[1, 2]);
    cluster.change_voters(&[1, 2, 3]);
    cluster.crash(1);
    assert_eq!(cluster.value(), "recovered");
    assert!(cluster.has_replaced_its_table(2) && cluster.has_replaced_its_table(3));
}

// Rule I7.
#[test]
fn table_of_an_earlier_generation_is_adopted_only_on_request() {
    for leader_has_table in [false, true] {
        let mut cluster = Cluster::with_foreign_table();
        if leader_has_table {
            cluster.lan.command(2, Command::Resign);
            cluster.lan.command(3, Command::Resign);
        }
        assert_eq!(cluster.get(), unavailable(NeedsRecovery(node_ids(&[2, 3]))));
        assert_eq!(cluster.recover(Recovery::Latest), Err(Rejected::NothingToRecover.into()));

        assert_eq!(cluster.recover(Recovery::From(NodeId(1))), Ok(RegisterResponse::Recovered));
        cluster.crash(3);
        cluster.restart(&[1, 2]);
        assert_eq!(cluster.value(), "first");
    }
}

#[test]
fn recovery_without_data_lets_the_driver_back_up_the_old_table() {
    let mut cluster = Cluster::with_foreign_table();

    assert_eq!(cluster.recover(Recovery::Empty), Ok(RegisterResponse::Recovered));
    assert_eq!(cluster.get(), Ok(RegisterResponse::Value(None)));
    assert!(cluster.has_replaced_its_table(1));
}

// Rules B5 and I7.
#[test]
fn creation_waits_for_a_refused_voter_until_it_has_lost_its_vote() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.restart_as(&[1], Node::with_unsupported_record);
    assert_eq!(cluster.get(), unavailable(WaitingFor(node_ids(&[1]))), "its disk may have the only copy");

    cluster.change_voters(&[2, 3]);
    cluster.put("first");
}

// Rule B5.
#[test]
fn majority_serves_without_a_refused_voter() {
    // Member 3 is the leader.
    for refused in [1, 3] {
        let mut cluster = Cluster::new();
        cluster.restart_as(&[refused], Node::with_unsupported_record);
        assert_eq!(cluster.value(), "first");
        cluster.put("second");

        cluster.restart(&[2]);
        assert_eq!(cluster.value(), "second");
    }
}

// Rule B5.
#[test]
fn refused_voter_does_not_complete_a_majority() {
    let mut cluster = Cluster::new();
    cluster.crash(2);
    cluster.restart_as(&[1], Node::with_unsupported_record);
    assert_eq!(cluster.get(), unavailable(NoLeader));

    cluster.restart(&[1]);
    assert_eq!(cluster.value(), "first");
}

#[test]
fn error_names_the_torn_log_that_makes_a_missing_voter_necessary() {
    let mut cluster = Cluster::new();
    cluster.crash(3);
    let log = cluster.lan.stored.iter_mut().rfind(|write| (write.0, write.1) == (1, Slot::RegistersLog));
    let (.., log) = log.expect("the voter has a log");
    *log = LogLoss::Possible.mark(log);
    cluster.restart(&[1, 2]);

    let error = cluster.get().expect_err("one of the two voters does not count");
    for id in [1, 2] {
        let text = cluster.lan.nodes[&id].explain_register_error(&error);
        let parts = ["waiting for node-3", "the copy on node-1", "torn", "recover"];
        assert!(parts.iter().all(|part| text.contains(part)), "{text}");
    }

    let text = cluster.lan.nodes[&4].explain_register_error(&error);
    assert!(text.contains("waiting for node-3") && !text.contains("torn"), "it knows no copy: {text}");
}

#[test]
fn isolated_member_reports_only_that_the_leader_is_silent() {
    let mut cluster = Cluster::new();
    cluster.lan.inbound_blocked.push(4);

    let error = cluster.get().expect_err("no result arrives");
    let text = cluster.lan.nodes[&4].explain_register_error(&error);
    assert!(text.contains("this leader has not responded") && !text.contains("recover"), "{text}");
}
