//! The stop check: the sender asks one voter after another whether it objects to the stop of a member (rule J9).

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::procedure::{ELECTION, Step, StopCheck};
use crate::api::admin::{AdminError, AdminOp, AdminResponse, AdminResult, RegisterReport};
use crate::api::roster::Roster;
use crate::base::id::NodeId;
use crate::coordination::registers::View;
use crate::membership::quorum::RegisterReplicas;
use crate::node::subsystems::{Explainer, Readiness, Subsystems};
use crate::transport::context::Ctx;

/// The sender's side.
impl Subsystems {
    pub(super) fn start_stop_round(&self, check: &mut StopCheck, cx: &Ctx<'_>) -> Step {
        check.warnings.clear();
        check.pending = match self.remaining_voters(check.stopped, cx) {
            Ok(voters) => voters,
            Err(obstacle) => return Step::wait(obstacle),
        };

        // Only the leader knows the state of the registers, and the stopped voter may have just become the leader.
        let may_lead = |id: &NodeId| self.can_reach(*id) || self.known_leader(cx) == Some(*id);
        check.pending.extend(check.stopped.filter(|id| self.quorum_view().votes(*id)).filter(may_lead));
        self.ask_next_voter(check, cx)
    }

    fn ask_next_voter(&self, check: &StopCheck, cx: &Ctx<'_>) -> Step {
        match check.pending.last() {
            Some(&voter) if self.can_reach(voter) => {
                Step::Send(AdminOp::CheckStop(check.stopped), Some(voter))
            }
            Some(&voter) => Step::wait(format!("{} is not up", Explainer::new(self, cx).name_of(voter))),
            None => Step::End(Ok(AdminResponse::SafeToStop { warnings: check.warnings.clone() })),
        }
    }

    pub(super) fn on_stop_result(&self, check: &mut StopCheck, result: AdminResult, cx: &Ctx<'_>) -> Step {
        let voter = *check.pending.last().expect("a voter stays pending while it is asked");
        let name = Explainer::new(self, cx).name_of(voter);

        match result {
            Ok(AdminResponse::SafeToStop { warnings }) => {
                check.warnings.retain(|known| !warnings.contains(known));
                check.warnings.extend(warnings);
            }
            Ok(AdminResponse::Registers(report)) => {
                if let Some(obstacle) = self.obstacle_in(report, cx) {
                    return Step::wait(format!("{name}: {obstacle}"));
                }
                check.warnings.push(format!(
                    "readiness unknown: {name} runs 0.1.5, so only its registers were checked; if it has just \
                     started, wait until it is healthy"
                ));
            }
            // Release 0.1.5 does not know the operation, but must be upgraded with its help.
            Err(AdminError::Refused { reason: None, .. }) => {
                return Step::Send(AdminOp::RegisterStatus, Some(voter));
            }
            Err(AdminError::Unavailable(obstacle)) => return Step::wait(format!("{name}: {obstacle}")),
            Ok(_) | Err(_) => return Step::wait(format!("{name} has not responded in time")),
        }

        check.pending.pop();
        self.ask_next_voter(check, cx)
    }

    /// Judges a voter of release 0.1.5 by its report of the registers.
    fn obstacle_in(&self, report: RegisterReport, cx: &Ctx<'_>) -> Option<String> {
        if self.lacks_leader(cx) {
            return Some(ELECTION.into());
        }
        if !self.register_view().is_in_use() {
            return None;
        }

        let is_admitted = report.replicas.iter().any(|copy| copy.id == report.member && copy.is_admitted);
        report.problem.or_else(|| (!is_admitted).then(|| format!("{}", Readiness::NotAdmitted)))
    }
}

/// The voter's side. Each error describes an obstacle.
impl Subsystems {
    /// Returns this voter's warnings, unless it objects to the stop.
    #[expect(clippy::wildcard_enum_match_arm, reason = "every other state is an obstacle")]
    pub(super) fn judge_stop(&self, stopped: Option<NodeId>, cx: &Ctx<'_>) -> Result<Vec<String>, String> {
        let me = self.membership.members.id();
        let voters = self.quorum_view().roster().into_iter().flat_map(Roster::usable_voters);
        let (differing, agreeing): (Vec<NodeId>, Vec<NodeId>) =
            voters.partition(|id| self.membership.peers().has_other_lease(*id));

        // Halfway through a change of the lease, an even number of voters has no leader, and admits no copy. Only
        // the next restart ends that state.
        let is_tied = differing.len() == agreeing.len();
        match self.readiness(cx.config, cx.now, cx.now) {
            _ if stopped == Some(me) => {}
            _ if self.upper.get().leave.is_some() => return Err("this voter is leaving".into()),
            Readiness::Ready => {}
            Readiness::NotAdmitted if is_tied && self.register_view().replica_set().contains(&me) => {}
            unready => return Err(format!("{unready}")),
        }

        let remaining = self.remaining_voters(stopped, cx)?;
        if self.lacks_leader(cx) && !is_tied {
            return Err(ELECTION.into());
        }
        if self.upper.get().lease(cx).is_some() {
            self.require_working_copies(&remaining, cx)?;
        }

        let explainer = Explainer::new(self, cx);
        let warning = (!differing.is_empty()).then(|| {
            format!(
                "leases differ: the lease is {:?} on {}, and has other settings on {}; the stop can cost the leader \
                 and all locks, until a majority agrees",
                cx.config.election.lease,
                explainer.names_of(&agreeing),
                explainer.names_of(&differing)
            )
        });
        Ok(warning.into_iter().collect())
    }

    /// Returns the voters besides `stopped`, if they are all up, have this node's roster and suffice for a quorum.
    fn remaining_voters(&self, stopped: Option<NodeId>, cx: &Ctx<'_>) -> Result<Vec<NodeId>, String> {
        let explainer = Explainer::new(self, cx);
        let peers = self.membership.peers();
        let roster = self.quorum_view().roster().ok_or("this member knows no voters")?;
        if let Some(id) = stopped.filter(|id| !roster.is_voter(*id) && !peers.has_record(*id)) {
            return Err(format!("{id} is not a known member"));
        }

        let others: Vec<NodeId> = roster.usable_voters().filter(|id| Some(*id) != stopped).collect();
        let left = others.len().saturating_sub(usize::from(stopped.is_none()));
        let all = if roster.leased { roster.voters().count() } else { roster.active_voters().count() };
        if left <= all / 2 {
            return Err(format!("{left} of {all} voters would remain, which is no majority"));
        }

        for &id in others.iter().filter(|id| **id != self.membership.members.id()) {
            if peers.voter_addr(id).is_none() {
                return Err(format!("{} is not up", explainer.name_of(id)));
            }
            if peers.roster_ref(id).verified_version() != self.quorum_view().version() {
                return Err(format!("{} has not confirmed the same roster", explainer.name_of(id)));
            }
        }
        Ok(others)
    }

    fn lacks_leader(&self, cx: &Ctx<'_>) -> bool {
        self.quorum_view().roster().is_some_and(|roster| roster.leased) && self.known_leader(cx).is_none()
    }

    /// Checks on the leader that the registers are unused, or would continue on these voters.
    fn require_working_copies(&self, remaining: &[NodeId], cx: &Ctx<'_>) -> Result<(), String> {
        let View { registers, services } = self.register_view();
        let is_voter = |id: &NodeId| self.quorum_view().votes(*id);

        match (registers.replicas(services, cx.config, cx.now), self.register_report(cx).problem) {
            (RegisterReplicas::Unused, _) => Ok(()),
            (_, Some(problem)) => Err(format!("the registers need attention: {problem}")),
            (RegisterReplicas::Committed { replica_set, working, is_stalled: false }, None)
                if replica_set.iter().all(is_voter) =>
            {
                let behind = remaining.iter().find(|id| working.iter().all(|(other, _)| other != *id));
                behind.map_or(Ok(()), |id| {
                    let name = Explainer::new(self, cx).name_of(*id);
                    Err(format!("the latest change of the registers is not stored on {name}"))
                })
            }
            (_, None) => {
                Err("the registers have not followed the latest election or change of voters yet".into())
            }
        }
    }
}
