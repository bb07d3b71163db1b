//! Runs the administrative commands of this node's application: sends their requests, and waits for the elections
//! and joins that they need (rule J8).

use alloc::format;
use alloc::string::String;

use super::procedure::{ELECTION, Goal, PROCEDURES_MAX, Procedure, State, Step, Wait};
use super::{Admin, Services, Surroundings};
use crate::api::admin::{AdminError, AdminOp, AdminRequest, AdminResult};
use crate::api::boot::Phase;
use crate::api::command::Answer;
use crate::api::error::{Field, Rejected};
use crate::api::notice::Notice;
use crate::base::id::NodeId;
use crate::coordination::requests::Destination;
use crate::transport::context::Ctx;

/// How many leases a command waits while no majority of the voters is up. That covers voters that have just been
/// started. A longer wait would only hide that an operator must act.
const MAJORITY_WAIT_LEASES: u32 = 2;

impl Admin {
    pub(crate) fn start_procedure(
        &mut self,
        request: AdminRequest,
        services: &mut Services<'_>,
        cx: &Ctx<'_>,
    ) -> Result<Answer, Rejected> {
        let len = self.procedures.len() + 1;
        if len > PROCEDURES_MAX {
            return Err(Rejected::TooMany { what: Field::AdminRequests, len, max: PROCEDURES_MAX });
        }

        let id = services.requests.reserve_id(services.me(), services.membership.peers());
        let mut procedure = Procedure::new(id, request.clone(), cx.now);

        // An invalid operation is rejected by the command itself.
        if matches!(procedure.goal, Goal::Single) {
            self.send_step(&mut procedure, request.op, request.member, services, cx)?;
        }
        self.procedures.push(procedure);
        Ok(Answer::RequestStarted(id))
    }

    /// Continues the procedures that have a result or are due. Returns whether anything has happened.
    pub(crate) fn advance_procedures(&mut self, services: &mut Services<'_>, cx: &mut Ctx<'_>) -> bool {
        let mut has_advanced = self.update_leader(services, cx);
        let results = services.requests.take_admin_results();

        for mut procedure in core::mem::take(&mut self.procedures) {
            let step = match procedure.state {
                State::Sent(request) => {
                    let result = results.iter().find(|(id, _)| *id == request);
                    result.map(|(_, result)| services.step_after(&mut procedure, result.clone(), cx))
                }
                State::PausedUntil(at) => services
                    .interruption(&procedure)
                    .map(|error| Step::End(Err(error)))
                    .or_else(|| (at <= cx.now).then(|| services.first_step(&mut procedure, cx))),
            };
            has_advanced |= step.is_some();

            match step.and_then(|step| self.take_step(&mut procedure, step, services, cx)) {
                Some(result) => {
                    let result = result.map_err(|error| procedure.conclude(error));
                    cx.out.notify(Notice::Administered { id: procedure.id, result });
                }
                None => self.procedures.push(procedure),
            }
        }
        has_advanced
    }

    /// Takes a step, and returns the result if that ends the procedure.
    fn take_step(
        &mut self,
        procedure: &mut Procedure,
        step: Step,
        services: &mut Services<'_>,
        cx: &Ctx<'_>,
    ) -> Option<AdminResult> {
        match step {
            Step::Send(op, member) => {
                let rejected = self.send_step(procedure, op, member, services, cx).err()?;
                Some(Err(services.refusal(rejected, cx)))
            }
            Step::Wait(wait) => procedure.pause(wait, cx.config.election.lease, cx.now).err().map(Err),
            Step::End(result) => Some(result),
        }
    }

    fn send_step(
        &mut self,
        procedure: &mut Procedure,
        op: AdminOp,
        member: Option<NodeId>,
        services: &mut Services<'_>,
        cx: &Ctx<'_>,
    ) -> Result<(), Rejected> {
        let me = services.me();
        let peers = services.membership.peers();
        if let Some(member) = member.filter(|member| *member != me) {
            peers.live_process(member).ok_or(Rejected::UnknownMember(member))?;
            if !peers.accepts_admin_requests(member) {
                return Err(Rejected::CannotForward(member));
            }
        }

        self.update_leader(services, cx);
        let request =
            AdminRequest { op, member, within: procedure.step_timeout(cx.config.election.lease, cx.now) };
        let has_leases = services.quorum.rosters.require_leases().is_ok();
        let destination = super::destination(&request, Surroundings { me, leader: self.leader, has_leases });

        let (requests, services) = services.request_services(self.leader);
        procedure.state = State::Sent(requests.submit_admin(&request, destination.clone(), &services, cx)?);
        procedure.is_for_leader = destination == Destination::Leader;
        Ok(())
    }

    /// Routes the requests for the leader to the current one. Returns whether it has changed.
    fn update_leader(&mut self, services: &mut Services<'_>, cx: &Ctx<'_>) -> bool {
        let peers = services.membership.peers();
        let is_usable = |leader: &NodeId| *leader == services.me() || peers.accepts_admin_requests(*leader);
        let leader = services.known_leader(cx).filter(|leader| is_usable(leader) && peers.is_running());

        let has_changed = core::mem::replace(&mut self.leader, leader) != leader;
        if has_changed {
            services.requests.on_member_changed();
        }
        has_changed
    }
}

impl Services<'_> {
    /// Returns the error with which a paused procedure must end now, if any.
    fn interruption(&self, procedure: &Procedure) -> Option<AdminError> {
        let wait = procedure.wait.as_ref()?;
        let peers = self.membership.peers();

        // After a new boot number, a copy of this process may continue the same procedure (rule J4).
        if procedure.id.boot != peers.boot() {
            return Some(AdminError::Unknown);
        }
        let stays = matches!(peers.phase(), Phase::Waiting | Phase::Running) && !self.is_leaving;
        (!stays).then(|| wait.error.clone())
    }

    /// Returns the step with which a procedure starts, or resumes after a pause.
    fn first_step(&self, procedure: &mut Procedure, cx: &Ctx<'_>) -> Step {
        match &mut procedure.goal {
            Goal::Single => Step::Send(procedure.request.op.clone(), procedure.request.member),
            Goal::StopCheck(check) => self.start_stop_round(check, cx),
            Goal::Recovery(recovery) => self.resume_recovery(recovery, procedure.started_at, cx),
        }
    }

    fn step_after(&self, procedure: &mut Procedure, result: AdminResult, cx: &Ctx<'_>) -> Step {
        match (&mut procedure.goal, result) {
            (Goal::StopCheck(check), result) => self.on_stop_result(check, result, cx),
            (Goal::Recovery(recovery), result) => {
                self.on_recovery_result(recovery, result, procedure.started_at, cx)
            }
            (Goal::Single, Ok(response)) => Step::End(Ok(response)),
            (Goal::Single, Err(error)) => {
                // A refused operation has had no effect, so it may be sent again.
                match error.reason().and_then(|rejected| self.passing_cause(procedure, rejected, cx)) {
                    Some(reason) => Step::Wait(Wait { reason, error }),
                    None => Step::End(Err(error)),
                }
            }
        }
    }

    /// Describes the cause of a refusal, if an election or a join is likely to end it.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other refusals are final")]
    fn passing_cause(&self, procedure: &Procedure, rejected: &Rejected, cx: &Ctx<'_>) -> Option<String> {
        let explainer = self.explainer(cx);
        let quorum = &self.quorum;
        let expects_roster = quorum.is_bootstrapping()
            || quorum.rosters.require_leases().is_ok()
            || !self.membership.peers().has_joined_or_is_alone();

        let is_recent = cx.now < procedure.started_at + cx.config.election.lease * MAJORITY_WAIT_LEASES;
        let missing_majority = || is_recent.then(|| "no majority of the voters is up".into());

        match rejected {
            Rejected::NotStarted | Rejected::NotJoined => Some("this member has not joined yet".into()),
            Rejected::NoRoster if !expects_roster => None,
            Rejected::NoRoster | Rejected::RosterOutdated => explainer
                .first_roster_wait()
                .or_else(|| Some("the current roster has not arrived yet".into())),
            Rejected::OtherRoster(id) => {
                Some(format!("{} has not adopted the roster yet", explainer.name_of(*id)))
            }
            Rejected::UnknownMember(id) if procedure.request.op == AdminOp::AddVoter(*id) => {
                Some(format!("{} has not joined yet", explainer.name_of(*id)))
            }
            Rejected::RosterUnverified(_) => missing_majority(),
            Rejected::NotLeader | Rejected::RecoveryNeedsLeader if self.known_leader(cx).is_none() => {
                let lacks_majority =
                    explainer.missing_votes().is_some() || self.quorum_view().is_unverified();
                if lacks_majority { missing_majority() } else { Some(ELECTION.into()) }
            }
            _ => None,
        }
    }
}
