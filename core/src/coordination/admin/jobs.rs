//! Runs the administrative requests that reach this node, against the roster and the registers (rule J8).

use alloc::string::String;

use super::lost_majority::Verdict;
use super::{Admin, AdminError, AdminOp, AdminResponse, Job, Progress, Services, Stage};
use crate::api::error::Rejected;
use crate::api::readiness::Readiness;
use crate::api::register::{Recovery, RegisterError, RegisterResponse, RegisterState};
use crate::api::request::RequestId;
use crate::api::roster::{RosterChange, RosterVersion};
use crate::base::id::NodeId;
use crate::coordination::registers;
use crate::coordination::requests::Destination;
use crate::membership::quorum::Evidence;
use crate::transport::context::Ctx;

impl Admin {
    /// Turns the waiting requests into jobs. Returns whether there were any.
    pub(crate) fn take_requests(&mut self, services: &mut Services<'_>, cx: &Ctx<'_>) -> bool {
        let (requests, services) = services.request_services(self.leader);
        let mut has_tried = false;

        while self.has_room() && requests.has_waiting_admin_request() {
            has_tried = true;
            if let Some((id, op, destination)) = requests.take_admin(services.routes, cx) {
                self.jobs.push(Job::new(id, op, destination, cx.now));
            }
        }
        has_tried
    }

    /// Advances each job, and either keeps it or answers it. Returns whether anything has happened.
    pub(crate) fn advance_jobs(
        &mut self,
        readiness: Option<Readiness>,
        services: &mut Services<'_>,
        cx: &mut Ctx<'_>,
    ) -> bool {
        let mut has_changed = false;
        for mut job in core::mem::take(&mut self.jobs) {
            let progress = match job.stage {
                Stage::Recovering => services.poll_recovery(cx),
                _ if services.requests.expires_at(job.id).is_none() => Progress::Abandoned,
                Stage::Committing(version) => services.poll_commit(version, cx),
                Stage::Attempt { at, .. } if cx.now < at => Progress::Idle,
                Stage::Attempt { .. } => services.attempt(&mut job, readiness, cx),
            };

            has_changed |= !matches!(progress, Progress::Idle);
            match progress {
                Progress::Idle | Progress::Continues => self.jobs.push(job),
                Progress::Ended(result) => services.requests.answer_admin(job.id, result, cx.now),
                Progress::NotLeader => services.requests.hand_back(job.id, cx.now),
                Progress::Abandoned => {}
            }
        }
        has_changed
    }
}

impl Services<'_> {
    fn attempt(&mut self, job: &mut Job, readiness: Option<Readiness>, cx: &mut Ctx<'_>) -> Progress {
        if job.destination == Destination::Leader && self.election.leads(cx.config, cx.now).is_none() {
            return Progress::NotLeader;
        }

        let result = match &job.op.clone() {
            AdminOp::CheckStop(member) => {
                return self.check_stop(job, *member, readiness.expect("a stop check is due"), cx);
            }
            AdminOp::RecoverMajority(survivors) => match self.judge_recovery(job, survivors, cx) {
                Ok(Verdict::Force(roster)) => self.change_roster_for_job(RosterChange::Force(roster), cx),
                Ok(Verdict::KeepCalling) => return Progress::Idle,
                Ok(Verdict::AlreadyForced) => {
                    return Progress::Ended(Ok(AdminResponse::Roster(self.quorum_view().version())));
                }
                Err(error) => return Progress::Ended(Err(error)),
            },
            AdminOp::RegisterStatus => Ok(AdminResponse::Registers(self.register_report(cx))),
            AdminOp::RegisterUsage => Ok(AdminResponse::RegisterUsage(self.register_usage(cx))),
            AdminOp::RecoverRegisters(source) => match self.start_recovery(*source, cx) {
                Ok(()) => {
                    job.stage = Stage::Recovering;
                    return Progress::Continues;
                }
                Err(rejected) => Err(rejected),
            },
            AdminOp::ChangeRoster(change) => {
                self.as_own_change(change, job.id).and_then(|change| self.change_roster_for_job(change, cx))
            }
            AdminOp::AddVoter(id) if !self.membership.peers().has_coordination(*id) => {
                Err(Rejected::MissingLayer)
            }
            AdminOp::AddVoter(id) => {
                let change = self.quorum.rosters.adding_voter(*id, self.name_if_live(*id));
                change.and_then(|change| self.change_roster_for_job(change, cx))
            }
            AdminOp::RemoveVoter(id) => {
                let change = self.quorum.rosters.removing_voter(*id);
                change.and_then(|change| self.change_roster_for_job(change, cx))
            }
        };

        match result {
            Ok(AdminResponse::Roster(version)) => {
                job.stage = Stage::Committing(version);
                Progress::Continues
            }
            Ok(response) => Progress::Ended(Ok(response)),
            Err(rejected) => self.retry_or_refuse(job, rejected, cx),
        }
    }

    fn retry_or_refuse(&self, job: &mut Job, rejected: Rejected, cx: &Ctx<'_>) -> Progress {
        // The registers delay an added voter until an operator has recovered them. A removal does not depend
        // on that.
        let needs_recovery =
            matches!(job.op, AdminOp::AddVoter(_)) && self.explainer(cx).lost_former_voters().is_some();
        let may_wait = self.membership.peers().is_running() && !needs_recovery;

        let expires_at = self.requests.expires_at(job.id).filter(|_| may_wait);
        if expires_at.is_some_and(|at| job.retry(&rejected, at, cx.config, cx.now)) {
            return Progress::Continues;
        }
        Progress::Ended(Err(self.refusal(rejected, cx)))
    }

    fn name_if_live(&self, id: NodeId) -> Option<String> {
        let member = self.membership.members.member(id).filter(|member| member.state.is_live())?;
        Some(member.name.into_owned())
    }

    /// Restates a change for this node. A move concerns the request's sender, and not the node that runs it.
    fn as_own_change(&self, change: &RosterChange, request: RequestId) -> Result<RosterChange, Rejected> {
        let RosterChange::Move { domain } = change else { return Ok(change.clone()) };

        let id = request.sender;
        let roster = self.quorum.rosters.local.roster.as_ref().ok_or(Rejected::NoRoster)?;
        let seat = roster.nodes.get(&id).ok_or(Rejected::UnknownMember(id))?;
        Ok(RosterChange::Add { id, seat: seat.clone().domain(domain) })
    }

    fn change_roster_for_job(
        &mut self,
        change: RosterChange,
        cx: &mut Ctx<'_>,
    ) -> Result<AdminResponse, Rejected> {
        self.quorum.rosters.disk.write_cluster_name(cx);
        let input = self.register_view().roster_input(cx);
        self.quorum.rosters.on_register_input(input);

        let token = self.election.leads(cx.config, cx.now);
        self.quorum.rosters.change(change, Evidence::RollCall, token, self.membership.peers(), cx)?;
        Ok(AdminResponse::Roster(self.quorum.rosters.local.roster_ref.version))
    }

    /// Acknowledges a roster change once it survives a crash of this node (rule E2).
    fn poll_commit(&self, version: RosterVersion, cx: &Ctx<'_>) -> Progress {
        let rosters = &self.quorum.rosters;
        if rosters.is_committed(version, self.election.lease_token(cx), self.membership.peers()) {
            Progress::Ended(Ok(AdminResponse::Roster(version)))
        } else if rosters.local.roster_ref.version == version {
            Progress::Idle
        } else {
            Progress::Ended(Err(AdminError::Unknown))
        }
    }

    fn start_recovery(&mut self, source: Recovery, cx: &Ctx<'_>) -> Result<(), Rejected> {
        self.quorum.require_lock_support(self.membership.peers(), cx)?;

        let services =
            registers::Services::new(self.membership.peers(), self.quorum, self.election, self.locks);
        self.registers.recover_for_admin(source, services, cx)
    }

    fn poll_recovery(&mut self, cx: &Ctx<'_>) -> Progress {
        let Some(result) = self.registers.take_admin_result() else { return Progress::Idle };
        Progress::Ended(self.recovery_result(result, cx))
    }

    fn recovery_result(
        &self,
        result: Result<RegisterResponse, RegisterError>,
        cx: &Ctx<'_>,
    ) -> Result<AdminResponse, AdminError> {
        let Err(error) = result else {
            return Ok(AdminResponse::Recovered { keys: self.register_view().keys() });
        };

        let message = self.explainer(cx).register_error(&error);
        Err(match error {
            RegisterError::Rejected(rejected) => AdminError::refused(rejected, message),
            RegisterError::Unavailable(RegisterState::WaitingFor(_)) => AdminError::Unavailable(
                message
                    + "; a recovery needs every voter; only if one is permanently lost, replace it, or run `bruit roster remove`",
            ),
            RegisterError::Unavailable(_) => AdminError::Unavailable(message),
            RegisterError::Conflict { .. } | RegisterError::Fenced { .. } | RegisterError::Unknown => {
                AdminError::Unknown
            }
        })
    }
}
