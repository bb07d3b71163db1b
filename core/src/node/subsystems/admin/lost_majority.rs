//! The recovery from a lost majority: a guarded force on the first survivor, an election, and a recovery of the
//! registers (rule J10).

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::procedure::{ELECTION, MajorityRecovery, Step, Wait};
use crate::api::admin::{AdminError, AdminOp, AdminResponse, AdminResult};
use crate::api::error::Rejected;
use crate::api::register::Recovery;
use crate::api::roster::Roster;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::node::subsystems::{Explainer, Subsystems};
use crate::transport::context::Ctx;

/// How many probe intervals a silent voter may still count as alive. A lone survivor is slow to mark it down, because
/// nobody confirms its suspicion. The limit keeps a much later partition from triggering the force.
const DETECTION_INTERVALS: u32 = 60;

/// The sender's side.
impl Subsystems {
    pub(super) fn resume_recovery(
        &self,
        recovery: &MajorityRecovery,
        started_at: Time,
        cx: &Ctx<'_>,
    ) -> Step {
        let MajorityRecovery { survivors, forced } = recovery;
        let Some(forced) = forced else { return self.request_force(survivors, started_at, cx) };

        let quorum = self.quorum_view();
        if quorum.version() != *forced && !self.dropped_voters(survivors).is_empty()
            || quorum.roster().is_none()
        {
            Step::wait("the forced roster has not arrived yet".into())
        } else if quorum.roster().is_some_and(|roster| !roster.leased) {
            Step::End(Ok(AdminResponse::Recovered { keys: 0 }))
        } else if self.known_leader(cx).is_some_and(|leader| survivors.contains(&leader)) {
            Step::Send(AdminOp::RecoverRegisters(Recovery::Latest), None)
        } else {
            Step::wait(ELECTION.into())
        }
    }

    fn request_force(&self, survivors: &[NodeId], started_at: Time, cx: &Ctx<'_>) -> Step {
        let Some(&first) = survivors.first() else {
            return Step::End(Err(self.refusal(Rejected::TooFewVoters, cx)));
        };

        // This node may reach a voter that the survivor does not. The check precedes every wait, or a later partition
        // could trigger the force.
        if let Some(voter) = self.live_dropped_voter(survivors) {
            return self.on_live_voter(voter, started_at, cx);
        }
        if let Some(absent) = survivors.iter().find(|id| !self.can_reach(**id)) {
            return Step::wait(format!("{} has not joined yet", Explainer::new(self, cx).name_of(*absent)));
        }
        Step::Send(AdminOp::RecoverMajority(survivors.to_vec()), Some(first))
    }

    /// Refuses the recovery if a voter still sends. One that has just crashed is marked down within seconds.
    fn on_live_voter(&self, voter: NodeId, started_at: Time, cx: &Ctx<'_>) -> Step {
        let members = &self.membership.members;
        let interval = cx.config.membership.probe_interval;
        let runs =
            voter == members.id() || members.last_heard(voter).is_some_and(|at| at > started_at + interval);

        let error = self.refusal(Rejected::VoterAlive(voter), cx);
        if runs || cx.now > started_at + interval * DETECTION_INTERVALS {
            return Step::End(Err(error));
        }
        let reason = format!("{} is not marked down", Explainer::new(self, cx).name_of(voter));
        Step::Wait(Wait { reason, error })
    }

    pub(super) fn on_recovery_result(
        &self,
        recovery: &mut MajorityRecovery,
        result: AdminResult,
        started_at: Time,
        cx: &Ctx<'_>,
    ) -> Step {
        let error = match result {
            Ok(AdminResponse::Roster(version)) => {
                recovery.forced = Some(version);
                return self.resume_recovery(recovery, started_at, cx);
            }
            Ok(AdminResponse::Registers(report)) => {
                let recovered = Step::End(Ok(AdminResponse::Recovered { keys: report.keys }));
                return report.problem.map_or(recovered, Step::wait);
            }
            Ok(response) => return Step::End(Ok(response)),
            Err(error) => error,
        };

        let is_passing = matches!(error, AdminError::Unavailable(_))
            || matches!(error.reason(), Some(Rejected::NotJoined | Rejected::RecoveryNeedsLeader));
        match error.reason() {
            Some(Rejected::VoterAlive(voter)) => self.on_live_voter(*voter, started_at, cx),
            // The registers are unused, serve already, or are being recovered by another command.
            Some(Rejected::RecoveryNotNeeded) => Step::Send(AdminOp::RegisterStatus, None),
            _ if is_passing => Step::Wait(Wait { reason: format!("{error}"), error }),
            _ => Step::End(Err(error)),
        }
    }
}

/// The survivor's side.
impl Subsystems {
    /// Returns the roster to force, or `None` if only the survivors vote, and already have a leader.
    pub(super) fn roster_of_survivors(
        &self,
        survivors: &[NodeId],
        cx: &Ctx<'_>,
    ) -> Result<Option<Roster>, AdminError> {
        let name_of = |id| Explainer::new(self, cx).name_of(id);
        let refuse = |cause: String| AdminError::Refused {
            reason: None,
            message: format!("recovery refused: {cause}"),
        };
        let local = &self.upper.get().quorum.rosters.local;

        // A starting node has not heard from its seeds yet, so every voter looks lost.
        if !self.membership.peers().is_running() {
            return Err(AdminError::Unavailable(format!("{} has not finished its start", name_of(local.me))));
        }
        if let Some(voter) = self.live_dropped_voter(survivors) {
            return Err(self.refusal(Rejected::VoterAlive(voter), cx));
        }
        // The voters of a later roster may be alive.
        if self.upper.get().quorum.rosters.is_fetching() {
            return Err(AdminError::Unavailable(format!("{} is fetching a later roster", name_of(local.me))));
        }
        let Some(roster) = local.roster.as_ref().filter(|_| local.is_confirmed) else {
            let name = name_of(local.me);
            return Err(refuse(format!(
                "{name} has no stored roster; name the voters that have kept their disks"
            )));
        };
        if let Some(id) = survivors.iter().find(|id| !roster.is_voter(**id)) {
            return Err(refuse(format!("{} is not a voter; `bruit status` lists the voters", name_of(*id))));
        }

        let dropped = self.dropped_voters(survivors);
        if dropped.is_empty() {
            return Ok(self.known_leader(cx).is_none().then(|| roster.clone()));
        }
        if 2 * dropped.len() < roster.voters().count() {
            return Err(refuse(
                "the survivors are a majority, and need no force; start or replace the others".into(),
            ));
        }
        Ok(Some(dropped.into_iter().fold(roster.clone(), |roster, id| roster.without_vote(id))))
    }

    fn dropped_voters(&self, survivors: &[NodeId]) -> Vec<NodeId> {
        let voters = self.quorum_view().roster().into_iter().flat_map(Roster::voters);
        voters.map(|(id, _)| id).filter(|id| !survivors.contains(id)).collect()
    }

    /// Returns the dropped voter that was heard from last, among those that are not marked down.
    fn live_dropped_voter(&self, survivors: &[NodeId]) -> Option<NodeId> {
        let members = &self.membership.members;
        let is_live = |id: &NodeId| *id == members.id() || self.membership.peers().live_addr(*id).is_some();
        self.dropped_voters(survivors).into_iter().filter(is_live).max_by_key(|id| members.last_heard(*id))
    }
}
