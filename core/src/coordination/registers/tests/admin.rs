//! Administration from a member that neither leads nor votes (rule J8).

use core::time::Duration;
use std::string::String;
use std::vec::Vec;

use super::{Cluster, node_ids, roster_of};
use crate::api::command::{Answer, Command};
use crate::api::error::Rejected;
use crate::api::event::Event;
use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::coordination::admin::{AdminError, AdminOp, AdminRequest, AdminResponse};
use crate::coordination::registers::Recovery;
use crate::coordination::requests::RequestId;
use crate::membership::quorum::RosterChange;

type AdminResult = Result<AdminResponse, AdminError>;

impl Cluster {
    fn start_admin_request(&mut self, request: AdminRequest) -> RequestId {
        self.lan.command(4, Command::Administer(request));
        let Some((_, Ok(Answer::RequestStarted(id)))) = self.lan.answers.pop() else {
            panic!("no request id")
        };
        id
    }

    fn admin_result(&mut self, request: RequestId) -> AdminResult {
        for _ in 0..650 {
            self.lan.run(100);
            for (_, notice) in &self.lan.notices {
                if let Notice::Administered { id, result } = notice
                    && *id == request
                {
                    return result.clone();
                }
            }
        }
        panic!("the request has no result after its timeout");
    }

    fn administer(&mut self, request: AdminRequest) -> AdminResult {
        let id = self.start_admin_request(request);
        self.admin_result(id)
    }

    #[track_caller]
    fn run(&mut self, op: AdminOp) -> AdminResponse {
        self.administer(AdminRequest::new(op)).expect("the operation succeeds")
    }

    /// Returns the message of an operation that must fail within ten seconds.
    #[track_caller]
    fn failure(&mut self, op: AdminOp) -> String {
        let request = AdminRequest::new(op).within(Duration::from_secs(10));
        format!("{}", self.administer(request).expect_err("the operation fails"))
    }

    fn without_majority(mut self) -> Self {
        self.crash(2);
        self.crash(3);
        self
    }

    fn voters_on(&self, id: u64) -> Vec<NodeId> {
        (1..=4).map(NodeId).filter(|voter| self.lan.nodes[&id].quorum().votes(*voter)).collect()
    }
}

#[test]
fn consecutive_voter_changes_wait_for_each_other() {
    let mut cluster = Cluster::new();
    cluster.run(AdminOp::AddVoter(NodeId(4)));
    cluster.run(AdminOp::RemoveVoter(NodeId(1)));

    cluster.lan.run(5_000);
    assert_eq!(cluster.voters_on(2), node_ids(&[2, 3, 4]));
    assert_eq!(cluster.value(), "first");
}

#[test]
fn leader_reports_the_removal_of_its_own_vote() {
    let mut cluster = Cluster::new();
    cluster.run(AdminOp::RemoveVoter(NodeId(3)));

    cluster.lan.run(15_000);
    assert_eq!(cluster.voters_on(4), node_ids(&[1, 2]));
}

#[test]
fn report_lists_the_copies_that_the_leader_knows() {
    let mut cluster = Cluster::new();
    let AdminResponse::Registers(report) = cluster.run(AdminOp::RegisterStatus) else { panic!("no report") };

    assert_eq!((report.member, report.keys, report.problem), (NodeId(3), 1, None));
    assert_eq!(report.replicas.iter().map(|replica| replica.id).collect::<Vec<_>>(), node_ids(&[1, 2, 3]));
}

#[test]
fn refusal_of_the_leader_keeps_its_reason() {
    let mut cluster = Cluster::new();
    let error = cluster.administer(AdminRequest::new(AdminOp::RecoverRegisters(Recovery::Empty)));
    assert_eq!(error.expect_err("the registers serve").reason(), Some(&Rejected::RecoveryNotNeeded));
}

#[test]
fn lost_majority_is_repaired_without_a_command_on_the_survivor() {
    let mut cluster = Cluster::new();
    cluster.crash(2);
    cluster.crash(3);
    cluster.lan.run(20_000);

    let force = AdminRequest::new(AdminOp::ChangeRoster(RosterChange::Force(roster_of(&[1]))));
    cluster.administer(force.on(NodeId(1))).expect("the survivor adopts the roster");

    assert_eq!(
        cluster.run(AdminOp::RecoverRegisters(Recovery::Latest)),
        AdminResponse::Recovered { keys: 1 }
    );
    assert_eq!(cluster.value(), "first");
}

#[test]
fn change_that_a_crashed_leader_may_have_run_is_not_repeated() {
    let mut cluster = Cluster::new();
    cluster.lan.broken.push((3, 4));
    let request = AdminRequest::new(AdminOp::RemoveVoter(NodeId(1))).within(Duration::from_secs(40));
    let id = cluster.start_admin_request(request);
    cluster.crash(3);

    assert_eq!(cluster.admin_result(id), Err(AdminError::Unknown));
    cluster.lan.run(20_000);
    assert_eq!(cluster.voters_on(2), node_ids(&[1, 2, 3]));
}

#[test]
fn request_for_an_unknown_member_is_rejected() {
    let mut cluster = Cluster::new();
    let request = AdminRequest::new(AdminOp::RegisterStatus).on(NodeId(9));
    cluster.lan.event(4, Event::Command(Command::Administer(request)));

    assert_eq!(cluster.lan.answers.pop(), Some((4, Err(Rejected::UnknownMember(NodeId(9))))));
}

#[test]
fn leader_that_loses_its_lease_reviews_its_requests_in_the_same_tick() {
    let mut cluster = Cluster::new();
    cluster.lan.inbound_blocked.push(3);
    let request = AdminRequest::new(AdminOp::RemoveVoter(NodeId(1))).within(Duration::from_secs(10));
    cluster.lan.command(3, Command::Administer(request));
    let Some((_, Ok(Answer::RequestStarted(id)))) = cluster.lan.answers.pop() else {
        panic!("no request id")
    };

    // The network asserts that no tick asks for another one at once (rule G3).
    assert!(cluster.admin_result(id).is_err());
    assert_eq!(cluster.voters_on(2), node_ids(&[1, 2, 3]));
}

#[test]
fn addition_waits_for_the_join_unless_it_is_cancelled() {
    for is_cancelled in [false, true] {
        let mut cluster = Cluster::new();
        let id = cluster.start_admin_request(AdminRequest::new(AdminOp::AddVoter(NodeId(5))));
        cluster.lan.run(1_000);
        assert_eq!(cluster.lan.nodes[&4].explain_admin_wait(id), Some("n5 has not joined yet"));

        if is_cancelled {
            cluster.lan.command(4, Command::CancelRequest(id));
        }
        cluster.start(5, |node| node);
        cluster.lan.run(15_000);
        assert_eq!(cluster.lan.nodes[&4].quorum().votes(NodeId(5)), !is_cancelled);
    }
}

#[test]
fn waiting_command_ends_when_its_member_leaves() {
    let mut cluster = Cluster::new();
    let id =
        cluster.start_admin_request(AdminRequest::new(AdminOp::AddVoter(NodeId(5))).within(Duration::MAX));
    cluster.lan.run(1_000);

    cluster.lan.command(4, Command::Leave { within: Duration::from_secs(1) });
    assert!(cluster.admin_result(id).is_err());
}

#[test]
fn addition_before_a_needed_recovery_is_refused_without_a_wait() {
    let mut cluster = Cluster::new().without_majority();
    cluster.lan.run(20_000);
    cluster.lan.command(1, Command::ChangeRoster(RosterChange::Force(roster_of(&[1]))));
    cluster.lan.run(15_000);

    let started = cluster.lan.now;
    let message = cluster.failure(AdminOp::AddVoter(NodeId(4)));
    assert!(message.contains("before a recovery") && message.contains("node-2 and node-3"), "{message}");
    assert!(cluster.lan.now.since(started) < Duration::from_secs(1));
}

// Rule J9.
#[test]
fn stop_check_passes_without_creating_the_registers() {
    let mut cluster = Cluster::unused(|_| {});
    let AdminResponse::SafeToStop { warnings } = cluster.run(AdminOp::CheckStop(None)) else {
        panic!("no verdict")
    };
    core::assert_matches!(&warnings[..], [text] if text.contains("needs all voters"));
    assert!(!cluster.lan.nodes[&3].registers().is_in_use());
    assert!(cluster.failure(AdminOp::CheckStop(Some(NodeId(9)))).contains("not a known member"));
}

// Rule J9.
#[test]
fn stop_check_sees_a_crash_before_the_failure_detector() {
    let mut cluster = Cluster::new();
    cluster.crash(1);

    let message = cluster.failure(AdminOp::CheckStop(Some(NodeId(2))));
    assert!(message.starts_with("not safe to stop") && message.contains("node-1"), "{message}");
    cluster.run(AdminOp::CheckStop(Some(NodeId(1))));
}

// Rule J9.
#[test]
fn stop_check_waits_until_a_restarted_voter_is_ready() {
    let mut cluster = Cluster::new();
    cluster.start(1, |node| node);

    cluster.run(AdminOp::CheckStop(Some(NodeId(3))));
    assert!(cluster.lan.nodes[&1].readiness(cluster.lan.now).is_ready());
}

// Rule J9.
#[test]
fn stop_check_fails_if_no_majority_would_remain() {
    let mut cluster = Cluster::with_voters(&[1, 2], |_| {});
    for stopped in [None, Some(NodeId(1))] {
        assert!(cluster.failure(AdminOp::CheckStop(stopped)).contains("1 of 2 voters would remain"));
    }
}

// Rule J9.
#[test]
fn stop_check_fails_while_the_registers_need_a_recovery() {
    let mut cluster = Cluster::new();
    cluster.roll_back_registers(&[1, 2], 0);
    cluster.restart(&[1, 2, 3]);

    let message = cluster.failure(AdminOp::CheckStop(Some(NodeId(cluster.leader()))));
    assert!(message.contains("recovery needed"), "{message}");
}

// Rule J10.
#[test]
fn one_operation_recovers_from_a_majority_that_has_just_crashed() {
    for (cluster, keys) in [(Cluster::new(), 1), (Cluster::unused(|_| {}), 0)] {
        let mut cluster = cluster.without_majority();
        let recovery = AdminOp::RecoverMajority(node_ids(&[1]));
        assert_eq!(cluster.run(recovery.clone()), AdminResponse::Recovered { keys });

        let generation = cluster.lan.nodes[&1].quorum().generation();
        assert_eq!(cluster.run(recovery), AdminResponse::Recovered { keys });
        assert_eq!(cluster.lan.nodes[&1].quorum().generation(), generation, "a repetition forces nothing");
        cluster.put("second");
    }
}

// Rule J10.
#[test]
fn recovery_of_a_majority_that_is_not_lost_changes_nothing() {
    let mut cluster = Cluster::new();
    cluster.crash(2);
    cluster.lan.run(15_000);

    for (survivors, cause) in [
        (&[1][..], "node-3 is alive"),
        (&[1, 2], "node-3 is alive"),
        (&[1, 3], "are a majority"),
        (&[1, 3, 4], "node-4 is not a voter"),
    ] {
        let message = cluster.failure(AdminOp::RecoverMajority(node_ids(survivors)));
        assert!(message.contains(cause), "{message}");
    }
    assert_eq!(cluster.voters_on(1), node_ids(&[1, 2, 3]));
}
