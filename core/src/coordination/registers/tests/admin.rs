//! Administration from a member that neither leads nor votes (rule J8).

use core::time::Duration;
use std::vec::Vec;

use super::{Cluster, node_ids, roster_of};
use crate::admin::{AdminError, AdminOp, AdminRequest, AdminResponse};
use crate::quorum::RosterChange;
use crate::registers::Recovery;
use crate::requests::RequestId;
use crate::{Answer, Command, Event, NodeId, Notice, Rejected};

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
    cluster.lan.run(15_000);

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
