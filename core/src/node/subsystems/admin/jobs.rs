//! Runs the administrative requests that reach this node, against the roster and the registers (rule J8).

use alloc::string::String;

use super::{AdminError, AdminOp, AdminRequest, AdminResponse, Job, RegisterReport, Stage, Surroundings};
use crate::api::error::Rejected;
use crate::api::register::{Recovery, RegisterError, RegisterResponse, RegisterState};
use crate::api::request::RequestId;
use crate::api::roster::{RosterChange, RosterVersion};
use crate::base::id::NodeId;
use crate::coordination::requests::Destination;
use crate::membership::quorum::Evidence;
use crate::node::subsystems::{Explainer, Subsystems, Work};
use crate::transport::context::Ctx;

/// What a job has achieved in one event.
enum Progress {
    Idle,
    /// The job has changed something, and continues.
    Continues,
    Ended(Result<AdminResponse, AdminError>),
    /// This node does not lead. The operation has had no effect, so its sender may try the next leader.
    NotLeader,
    /// The sender no longer waits.
    Abandoned,
}

impl Subsystems {
    /// Sends a request of a procedure.
    pub(super) fn submit_admin_request(
        &mut self,
        request: &AdminRequest,
        cx: &Ctx<'_>,
    ) -> Result<(RequestId, Destination), Rejected> {
        let me = self.membership.members.id();
        let peers = self.membership.peers();
        if let Some(member) = request.member.filter(|member| *member != me) {
            peers.live_process(member).ok_or(Rejected::UnknownMember(member))?;
            if !peers.accepts_admin_requests(member) {
                return Err(Rejected::CannotForward(member));
            }
        }

        self.update_admin_leader(cx);
        let peers = self.membership.peers();
        let upper = self.upper.get_mut();
        let leader = upper.admin.leader;

        let has_leases = upper.quorum.rosters.require_leases().is_ok();
        let destination = super::destination(request, Surroundings { me, leader, has_leases });
        let (requests, services) = upper.request_services(peers);
        Ok((requests.submit_admin(request, destination.clone(), &services, cx)?, destination))
    }

    fn admin_leader(&self, cx: &Ctx<'_>) -> Option<NodeId> {
        let peers = self.membership.peers();
        let (leader, _) = self.upper.get().election.leader(peers, cx)?;
        let is_usable = leader == self.membership.members.id() || peers.accepts_admin_requests(leader);
        (is_usable && peers.is_running()).then_some(leader)
    }

    /// Routes the requests for the leader to the current one. Returns whether it has changed.
    fn update_admin_leader(&mut self, cx: &Ctx<'_>) -> bool {
        let leader = self.admin_leader(cx);
        let upper = self.upper.get_mut();

        let has_changed = core::mem::replace(&mut upper.admin.leader, leader) != leader;
        if has_changed {
            upper.requests.on_member_changed();
        }
        has_changed
    }

    /// Takes the waiting requests, and advances the jobs. Work is pending if other subsystems must react.
    pub(in crate::node::subsystems) fn advance_admin(&mut self, cx: &mut Ctx<'_>) -> Work {
        let upper = self.upper.get();
        if upper.admin.is_idle() && !upper.requests.has_admin_work() {
            return Work::Done;
        }

        let mut has_changed = self.update_admin_leader(cx);
        has_changed |= self.advance_procedures(cx);
        has_changed |= self.take_admin_requests(cx);
        for job in core::mem::take(&mut self.upper.get_mut().admin.jobs) {
            has_changed |= self.advance(job, cx);
        }

        // The results go out first, because a new roster can make this node dormant.
        if has_changed {
            self.route_requests(cx);
        }
        Work::pending_if(has_changed)
    }

    fn take_admin_requests(&mut self, cx: &Ctx<'_>) -> bool {
        let upper = self.upper.get_mut();
        let mut has_tried = false;

        while upper.admin.has_room() && upper.requests.has_waiting_admin_request() {
            has_tried = true;
            let (requests, services) = upper.request_services(self.membership.peers());
            if let Some((id, op, destination)) = requests.take_admin(services.routes, cx) {
                upper.admin.jobs.push(Job::new(id, op, destination, cx.now));
            }
        }
        has_tried
    }

    /// Advances a job, and either keeps it or answers it. Returns whether anything has happened.
    fn advance(&mut self, mut job: Job, cx: &mut Ctx<'_>) -> bool {
        let progress = match job.stage {
            Stage::Recovering => self.poll_recovery(cx),
            _ if self.upper.get().requests.expires_at(job.id).is_none() => Progress::Abandoned,
            Stage::Committing(version) => self.poll_commit(version, cx),
            Stage::Attempt { at, .. } if cx.now < at => Progress::Idle,
            Stage::Attempt { .. } => self.attempt(&mut job, cx),
        };

        let is_idle = matches!(progress, Progress::Idle);
        let upper = self.upper.get_mut();
        match progress {
            Progress::Idle | Progress::Continues => upper.admin.jobs.push(job),
            Progress::Ended(result) => upper.requests.answer_admin(job.id, result, cx.now),
            Progress::NotLeader => upper.requests.hand_back(job.id, cx.now),
            Progress::Abandoned => {}
        }
        !is_idle
    }

    fn attempt(&mut self, job: &mut Job, cx: &mut Ctx<'_>) -> Progress {
        if job.destination == Destination::Leader
            && self.upper.get().election.leads(cx.config, cx.now).is_none()
        {
            return Progress::NotLeader;
        }

        let result = match &job.op {
            AdminOp::CheckStop(member) => {
                let verdict = self.judge_stop(*member, cx).map_err(AdminError::Unavailable);
                return Progress::Ended(verdict.map(|warnings| AdminResponse::SafeToStop { warnings }));
            }
            AdminOp::RecoverMajority(survivors) => match self.roster_of_survivors(survivors, cx) {
                Ok(Some(roster)) => self.change_roster_for_job(RosterChange::Force(roster), cx),
                Ok(None) => return Progress::Ended(Ok(AdminResponse::Roster(self.quorum_view().version()))),
                Err(error) => return Progress::Ended(Err(error)),
            },
            AdminOp::RegisterStatus => Ok(AdminResponse::Registers(self.register_report(cx))),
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
            AdminOp::AddVoter(id) if !self.membership.peers().can_vote(*id) => Err(Rejected::MissingLayer),
            AdminOp::AddVoter(id) => {
                let change = self.upper.get().quorum.rosters.adding_voter(*id, self.name_if_live(*id));
                change.and_then(|change| self.change_roster_for_job(change, cx))
            }
            AdminOp::RemoveVoter(id) => {
                let change = self.upper.get().quorum.rosters.removing_voter(*id);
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
        // The registers delay an added voter until an operator has recovered them. A removal does not depend on that.
        let needs_recovery =
            matches!(job.op, AdminOp::AddVoter(_)) && Explainer::new(self, cx).lost_former_voters().is_some();
        let may_wait = self.membership.peers().is_running() && !needs_recovery;

        let expires_at = self.upper.get().requests.expires_at(job.id).filter(|_| may_wait);
        if expires_at.is_some_and(|at| job.retry(&rejected, at, cx.config, cx.now)) {
            return Progress::Continues;
        }
        Progress::Ended(Err(self.refusal(rejected, cx)))
    }

    pub(super) fn refusal(&self, rejected: Rejected, cx: &Ctx<'_>) -> AdminError {
        let message = Explainer::new(self, cx).rejection(&rejected);
        AdminError::refused(rejected, message)
    }

    fn name_if_live(&self, id: NodeId) -> Option<String> {
        let member = self.membership.members.member(id).filter(|member| member.state.is_live())?;
        Some(member.name.into_owned())
    }

    /// Restates a change for this node. A move concerns the request's sender, and not the node that runs it.
    fn as_own_change(&self, change: &RosterChange, request: RequestId) -> Result<RosterChange, Rejected> {
        let RosterChange::Move { domain } = change else { return Ok(change.clone()) };

        let id = request.sender;
        let roster = self.upper.get().quorum.rosters.local.roster.as_ref().ok_or(Rejected::NoRoster)?;
        let seat = roster.nodes.get(&id).ok_or(Rejected::UnknownMember(id))?;
        Ok(RosterChange::Add { id, seat: seat.clone().domain(domain) })
    }

    fn change_roster_for_job(
        &mut self,
        change: RosterChange,
        cx: &mut Ctx<'_>,
    ) -> Result<AdminResponse, Rejected> {
        let upper = self.upper.get_mut();
        upper.quorum.rosters.disk.write_cluster_name(cx);
        upper.change_roster(change, Evidence::RollCall, self.membership.peers(), cx)?;
        Ok(AdminResponse::Roster(upper.quorum.rosters.local.roster_ref.version))
    }

    /// Acknowledges a roster change once it survives a crash of this node (rule E2).
    fn poll_commit(&self, version: RosterVersion, cx: &Ctx<'_>) -> Progress {
        let rosters = &self.upper.get().quorum.rosters;
        if rosters.is_committed(version, self.upper.get().lease(cx), self.membership.peers()) {
            Progress::Ended(Ok(AdminResponse::Roster(version)))
        } else if rosters.local.roster_ref.version == version {
            Progress::Idle
        } else {
            Progress::Ended(Err(AdminError::Unknown))
        }
    }

    fn start_recovery(&mut self, source: Recovery, cx: &Ctx<'_>) -> Result<(), Rejected> {
        let upper = self.upper.get_mut();
        upper.quorum.require_lock_support(self.membership.peers(), cx)?;

        let (registers, services) = upper.register_services(self.membership.peers());
        registers.recover_for_admin(source, services, cx)
    }

    fn poll_recovery(&mut self, cx: &Ctx<'_>) -> Progress {
        let Some(result) = self.upper.get_mut().registers.take_admin_result() else { return Progress::Idle };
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

        let message = Explainer::new(self, cx).register_error(&error);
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

    pub(super) fn register_report(&self, cx: &Ctx<'_>) -> RegisterReport {
        let me = self.membership.members.id();
        let registers = self.register_view();
        let explainer = Explainer::new(self, cx);

        // Only this node knows whether its own copy has caught up.
        let mut replicas = registers.replicas();
        if let Some(own) = replicas.iter_mut().find(|replica| replica.id == me) {
            own.is_admitted &= !registers.awaits_admission();
        }

        let obstacle = registers
            .state()
            .filter(|state| !matches!(state, RegisterState::Serving | RegisterState::Unused));
        let problem =
            obstacle.map(|state| explainer.register_state(&state)).or_else(|| explainer.histories());
        RegisterReport {
            member: me,
            keys: registers.keys(),
            replicas,
            histories: registers.histories(),
            problem,
        }
    }
}
