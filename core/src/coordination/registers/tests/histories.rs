//! Second tables, and the copies that must survive them (rules I7 and I12).

use std::vec::Vec;

use super::{Cluster, node_ids, roster_of, unavailable};
use crate::api::command::Command;
use crate::api::error::Rejected;
use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::coordination::registers::RegisterState::NeedsRecovery;
use crate::coordination::registers::{Recovery, RegisterRequest, RegisterResponse};
use crate::membership::quorum::RosterChange;
use crate::node::readiness::Readiness;

impl Cluster {
    pub(super) fn force(&mut self, on: u64, voters: &[u64]) {
        self.lan.command(on, Command::ChangeRoster(RosterChange::Force(roster_of(voters))));
        self.lan.run(15_000);
    }

    /// Returns a cluster in which voters 2 and 3 have the value `majority`. Voter 1 has lost its disk,
    /// confirmed the outdated roster of member 4 with an outdated list, and written `minority`.
    fn with_two_histories() -> Self {
        let mut cluster = Self::with_partitioned_histories();
        cluster.lan.side.clear();
        cluster.lan.run(60_000);
        cluster
    }

    fn with_partitioned_histories() -> Self {
        let mut cluster = Self::with_voters(&[1], |_| {});
        cluster.crash(4);
        cluster.change_voters(&[1, 2]);
        cluster.change_voters(&[1, 2, 3]);
        cluster.put_on(2, "majority");

        cluster.lan.side.extend([(1, 1), (4, 1)]);
        cluster.lan.stored.retain(|(id, ..)| *id != 1);
        cluster.restart(&[1, 4]);
        cluster.name_voters(&[1]);
        cluster.put("minority");
        cluster
    }

    /// Returns the holders of each history that a member reports.
    fn histories(&self, id: u64) -> Vec<Vec<NodeId>> {
        self.lan.nodes[&id].registers().histories().into_iter().map(|history| history.holders).collect()
    }

    pub(super) fn readiness(&self, id: u64) -> Readiness {
        self.lan.nodes[&id].readiness(self.lan.now)
    }

    fn elect(&mut self, leader: u64) {
        for id in (1..=3).filter(|id| *id != leader) {
            self.lan.command(id, Command::Resign);
        }
        self.lan.run(15_000);
        assert_eq!(self.leader(), leader);
    }
}

#[test]
fn majority_serves_beside_a_second_history_and_reports_it() {
    let mut cluster = Cluster::with_two_histories();
    cluster.elect(2);

    assert_eq!(cluster.value(), "majority");
    assert_eq!(cluster.histories(2), [node_ids(&[1]), node_ids(&[2, 3])]);
    assert_eq!(cluster.histories(1), [node_ids(&[1]), node_ids(&[2])]);
    assert_eq!(cluster.readiness(1), Readiness::NotAdmitted);
}

#[test]
fn leader_with_the_second_history_does_not_serve_it() {
    let mut cluster = Cluster::with_two_histories();
    cluster.elect(1);

    assert_eq!(cluster.get(), unavailable(NeedsRecovery(node_ids(&[1]))));
    assert_eq!(cluster.recover(Recovery::Latest), Err(Rejected::RecoveryAmbiguous.into()));

    // Rule I13.
    cluster.lan.command(2, Command::Stand);
    assert_eq!(cluster.value(), "majority");
}

// Rule I13.
#[test]
fn serving_leader_yields_to_the_history_of_a_returning_majority() {
    let mut cluster = Cluster::with_partitioned_histories();
    cluster.lan.command(1, Command::SetPriority(9));
    cluster.lan.side.clear();
    cluster.restart(&[2, 3]);

    assert_eq!(cluster.value(), "majority");
    assert_eq!([1, 2, 3].map(|id| cluster.readiness(id) == Readiness::Ready), [false, true, true]);
}

#[test]
fn recovery_chooses_either_history_and_backs_up_the_other() {
    let start = Cluster::with_two_histories();
    for leader in [1, 2] {
        for (source, value, replaced) in [(1, "minority", &[2, 3][..]), (3, "majority", &[1])] {
            let mut cluster = Cluster { lan: start.lan.clone() };
            cluster.elect(leader);

            assert_eq!(cluster.recover(Recovery::From(NodeId(source))), Ok(RegisterResponse::Recovered));
            assert_eq!(cluster.value(), value);
            assert!(replaced.iter().all(|id| cluster.has_replaced_its_table(*id)));
            assert!(
                (1..=3)
                    .all(|id| cluster.histories(id).is_empty() && cluster.readiness(id) == Readiness::Ready)
            );
        }
    }
}

#[test]
fn explanation_names_the_holders_of_both_histories() {
    let mut cluster = Cluster::with_two_histories();
    cluster.elect(2);

    let text = cluster.lan.nodes[&2].explain_register_histories().expect("the leader knows both");
    assert!(
        ["on node-1 (", "node-2", "node-3", "recover --from"].iter().all(|part| text.contains(part)),
        "{text}"
    );
}

#[test]
fn former_voter_with_another_history_is_reported() {
    let mut cluster = Cluster::with_two_histories();
    cluster.force(2, &[2, 3]);
    cluster.restart(&[2, 3]);
    assert_eq!(cluster.histories(cluster.leader()), [node_ids(&[1]), node_ids(&[2, 3])]);

    assert_eq!(cluster.recover(Recovery::From(NodeId(2))), Ok(RegisterResponse::Recovered));
    assert!(cluster.histories(cluster.leader()).is_empty());
}

#[test]
fn forced_roster_without_a_copy_needs_a_recovery_that_can_be_undone() {
    let mut cluster = Cluster::new();
    cluster.crash(2);
    cluster.crash(3);
    cluster.lan.stored.retain(|(id, ..)| *id != 1);
    cluster.restart(&[1, 4]);
    cluster.force(4, &[1]);

    // The voter has only adopted the forced roster, and remembers it across a restart.
    cluster.restart(&[1, 4]);
    let error = cluster.get().expect_err("the dropped voters have the registers");
    assert!(cluster.lan.nodes[&4].explain_register_error(&error).contains("recover --empty"), "{error}");
    assert_eq!(cluster.recover(Recovery::Empty), Ok(RegisterResponse::Recovered));
    cluster.put("second");

    cluster.restart(&[2]);
    assert_eq!(cluster.recover(Recovery::From(NodeId(2))), Ok(RegisterResponse::Recovered));
    assert_eq!(cluster.value(), "first");
    assert!(cluster.has_replaced_its_table(1));
}

#[test]
fn forced_roster_that_keeps_all_voters_creates_the_registers() {
    let mut cluster = Cluster::unused(|_| {});
    cluster.force(1, &[1, 2, 3, 4]);

    cluster.put("first");
    assert_eq!(cluster.value(), "first");
}

// Rule I3.
#[test]
fn restored_majority_waits_for_a_slower_voter_with_a_newer_copy() {
    let mut cluster = Cluster::new();
    let backup = cluster.lan.stored.len();
    cluster.put("second");
    cluster.roll_back_registers(&[2, 3], backup);

    // Voter 1 misses the first Prepare, and so responds last.
    for id in [2, 3] {
        cluster.start(id, |node| node);
    }
    cluster.lan.command(1, Command::Resign);
    cluster.lan.dropped_kinds = vec![crate::wire::Kind::RegisterBatch, crate::wire::Kind::Forward];
    while cluster.lan.nodes.values().all(|node| node.election().token(cluster.lan.now).is_none()) {
        cluster.lan.run(10);
    }
    cluster.lan.dropped_kinds.clear();
    cluster.lan.inbound_blocked = vec![1];
    cluster.lan.run(500);
    cluster.lan.inbound_blocked.clear();

    assert_eq!(cluster.value(), "second");
}

#[test]
fn copy_that_restored_voters_have_outvoted_is_backed_up() {
    for (key, keys) in [("key", 1), ("new key", 2)] {
        let mut cluster = Cluster::new();
        let backup = cluster.lan.stored.len();
        assert!(cluster.request(RegisterRequest::put(key, "second")).is_ok());
        cluster.crash(1);
        cluster.roll_back_registers(&[2, 3], backup);
        cluster.restart(&[2, 3]);

        cluster.restart(&[1]);
        assert!(cluster.lan.notices.contains(&(1, Notice::RegistersReplaced { keys })), "{key}");
    }
}

#[test]
fn uncommitted_proposal_of_a_partitioned_leader_is_not_backed_up() {
    for key in ["key", "new key"] {
        let mut cluster = Cluster::new();
        let leader = cluster.leader();
        cluster.lan.side.insert(leader, 1);
        assert!(cluster.execute(leader, Command::Register(RegisterRequest::put(key, "lost"))).is_err());
        cluster.lan.run(10_000);
        assert!(cluster.request(RegisterRequest::put("other", "value")).is_ok());

        cluster.lan.side.clear();
        cluster.lan.run(20_000);
        assert!(cluster.lan.nodes[&leader].readiness(cluster.lan.now).is_ready());
        let mut notices = cluster.lan.notices.iter();
        assert!(!notices.any(|(_, notice)| matches!(notice, Notice::RegistersReplaced { .. })), "{key}");
    }
}
