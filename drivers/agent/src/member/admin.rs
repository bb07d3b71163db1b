//! Handles the requests that change the roster, check a stop, or inspect and recover the registers. The node
//! forwards them to the member that can run them.

mod operation;

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use bruit::NodeId;
use bruit::coordination::ScheduleStatus;
use bruit::core::admin::{AdminOp, AdminResponse};
use bruit::core::election::Leadership::{Following, Leading};
use bruit::core::quorum::{Listed, NodeStatus, RosterChange, RosterVersion, Seat};
use bruit::data::{Recovery, RegisterReport, RegisterState};
use bruit::diagnostics::Node;
use bruit::errors::{AdminError, LockWait, Rejected};
use bruit::internal::health::registers::describe;

use crate::base::label::{harmless, quoted};
use crate::member::control::Caller;
use crate::member::errors;
use crate::member::handler::RequestHandler;
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::registers::{RecoverySource, RegisterStatusView, leader};
use crate::protocol::{RECOVERY_TIMEOUT, ROSTER_COMMIT_TIMEOUT, Reply};
use operation::Operation;

/// How long the agent waits for a roster change to reach all members before it responds to the client.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval for polling the replication of a roster change.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long `bruit register status` waits for another member's report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

impl RequestHandler {
    /// Changes the roster. `member` names the member that must run the change.
    pub(super) fn change_roster(
        &self,
        change: &RosterChange,
        member: Option<&str>,
        caller: &Caller<'_>,
    ) -> Result<Reply, Refusal> {
        let mut operation = Operation::start(&self.bruit, caller, ROSTER_COMMIT_TIMEOUT);
        let member = member.map(|member| operation.await_member(member)).transpose()?;
        self.adopted(operation.run(AdminOp::ChangeRoster(change.clone()), member), Some(change))
    }

    pub(super) fn add_voter(&self, member: &str, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        let mut operation = Operation::start(&self.bruit, caller, ROSTER_COMMIT_TIMEOUT);

        // Registers that need an operator may allow the change, but it does not repair them.
        if self.bruit.read(|node| node.registers().is_in_use())
            && let state @ (RegisterState::NeedsRecovery(_) | RegisterState::WaitingFor(_)) =
                self.bruit.registers().state()
        {
            caller.note(format!(
                "warning: registers unavailable: {}",
                self.bruit.read(|node| describe(node, &state))
            ));
        }

        let id = operation.await_member(member)?;
        self.adopted(operation.run(AdminOp::AddVoter(id), None), None)
    }

    pub(super) fn remove_voter(&self, voter: &str, caller: &Caller<'_>) -> Result<Reply, Refusal> {
        let mut operation = Operation::start(&self.bruit, caller, ROSTER_COMMIT_TIMEOUT);
        let id = operation.find_voter(voter, !self.voters.is_empty())?;
        self.adopted(operation.run(AdminOp::RemoveVoter(id), None), None)
    }

    pub(super) fn can_stop(
        &self,
        voter: Option<&str>,
        within: Duration,
        caller: &Caller<'_>,
    ) -> Result<Reply, Refusal> {
        let mut operation = Operation::start(&self.bruit, caller, within);
        let voter = voter.map(|voter| operation.find_voter(voter, true)).transpose()?;

        // The check has no effect, so every failure means "not safe", and none is an unknown outcome.
        match operation.run(AdminOp::CheckStop(voter), None) {
            Ok(AdminResponse::SafeToStop { mut warnings, .. }) => {
                warnings.extend(self.running_jobs(voter));
                Ok(Reply::SafeToStop { warnings })
            }
            Ok(_) | Err(AdminError::Unknown) => Err("not safe to stop: the check was interrupted".into()),
            Err(error) => Err(refusal(&error)),
        }
    }

    /// Returns a warning for each scheduled job that runs on this member, or on any member.
    fn running_jobs(&self, member: Option<NodeId>) -> Vec<String> {
        // Without a leader, the list would wait for its timeout.
        let can_list = |node: &Node| {
            node.registers().is_in_use()
                && matches!(node.election().elected(), Leading { .. } | Following { .. })
        };
        if !self.bruit.read(can_list) {
            return Vec::new();
        }

        let name = member.map(|id| self.name_of(id));
        let running =
            self.bruit.schedules().into_iter().flatten().filter(|status| {
                status.is_running() && name.as_ref().is_none_or(|name| *name == status.member)
            });
        let warning = |status: ScheduleStatus| {
            format!(
                "job running: the schedule {} runs on {}, and a stop of that member interrupts it",
                quoted(&status.name),
                harmless(&status.member)
            )
        };
        running.map(warning).collect()
    }

    pub(super) fn recover_majority(
        &self,
        survivors: &[String],
        caller: &Caller<'_>,
    ) -> Result<Reply, Refusal> {
        let mut operation = Operation::start(&self.bruit, caller, RECOVERY_TIMEOUT);
        let ids: Result<Vec<_>, _> =
            survivors.iter().map(|survivor| operation.await_member(survivor)).collect();
        recovered(operation.run(AdminOp::RecoverMajority(ids?), None))
    }

    fn adopted(
        &self,
        result: Result<AdminResponse, AdminError>,
        change: Option<&RosterChange>,
    ) -> Result<Reply, Refusal> {
        let response = result.map_err(|error| {
            let now = self.bruit.clock().now();
            let explain = |node: &Node| errors::explain_roster_rejection(node, change, error.reason()?, now);
            match self.bruit.read(explain) {
                Some(text) => text.into(),
                None => refusal(&error),
            }
        })?;
        let AdminResponse::Roster(version) = response else { return Err(refusal(&AdminError::Unknown)) };
        let held_by = self.await_roster_replication(version);

        let is_absent = |listed: &Listed<&Seat>| listed.status == NodeStatus::NeverSeen;
        let absent = self.bruit.read(|node| {
            node.quorum().nodes().filter(is_absent).map(|listed| listed.seat.name.clone()).collect()
        });
        Ok(Reply::Adopted { roster: version.to_string(), absent, held_by })
    }

    /// Waits until all members have the roster, because an unreplicated change is lost if its author stops.
    /// If the roster has not reached a majority in time, returns how many members have it and how many
    /// members there are.
    fn await_roster_replication(&self, version: RosterVersion) -> Option<(usize, usize)> {
        let deadline = Instant::now() + REPLICATION_TIMEOUT;
        loop {
            let (held, members) = self.bruit.read(|node| {
                let (held, members) = node.quorum().holders();
                // Until this member has the new roster, it only knows that the author does.
                (if node.quorum().version() >= version { held } else { 1 }, members)
            });
            if held >= members || Instant::now() >= deadline {
                return (held <= members / 2).then_some((held, members));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    pub(super) fn register_status(&self) -> Reply {
        let state = self.bruit.registers().state();
        let report = self.bruit.admin().within(REPORT_TIMEOUT).register_status().ok();

        // Without a leader, this member would report its own copy, which may be none.
        let is_from_leader =
            report.as_ref().is_some_and(|report| self.bruit.read(leader) == Some(report.member));
        let usage =
            is_from_leader.then(|| self.bruit.admin().within(REPORT_TIMEOUT).register_usage().ok()).flatten();
        let keys = report.as_ref().map(|report| self.key_counts(report)).unwrap_or_default();
        Reply::RegisterStatus(self.bruit.read(|node| {
            let wait = LockWait::for_leader(node, &self.voters, self.bruit.clock().now());
            RegisterStatusView::new(node, &state, (report.as_ref(), usage), &keys).with_wait(&state, wait)
        }))
    }

    /// Asks each member that has a copy for its size, by which an operator can tell two histories apart.
    fn key_counts(&self, report: &RegisterReport) -> BTreeMap<NodeId, usize> {
        let count_of = |id| {
            let report = self.bruit.admin().on(id).within(REPORT_TIMEOUT).register_status();
            Some((id, report.ok()?.keys))
        };
        let holders = report.replicas.iter().filter(|replica| replica.version.is_some());

        thread::scope(|scope| {
            let start = |id| thread::Builder::new().spawn_scoped(scope, move || count_of(id)).ok();
            let calls: Vec<_> = holders.filter_map(|replica| start(replica.id)).collect();
            calls.into_iter().filter_map(|call| call.join().ok().flatten()).collect()
        })
    }

    pub(super) fn register_recover(
        &self,
        source: RecoverySource,
        caller: &Caller<'_>,
    ) -> Result<Reply, Refusal> {
        let mut operation = Operation::start(&self.bruit, caller, RECOVERY_TIMEOUT);
        let source = match source {
            RecoverySource::Latest => Recovery::Latest,
            RecoverySource::Member(member) => {
                Recovery::From(self.find(&member).or_else(|_| operation.await_member(&member))?)
            }
            RecoverySource::Empty => Recovery::Empty,
        };

        recovered(operation.run(AdminOp::RecoverRegisters(source), None))
    }
}

fn recovered(result: Result<AdminResponse, AdminError>) -> Result<Reply, Refusal> {
    let response = result.map_err(|error| match error.reason() {
        Some(Rejected::NothingToRecover | Rejected::RecoveryAmbiguous) => {
            let choices = "`bruit register recover` with --from MEMBER, or --empty";
            format!("{error} ({choices}); `bruit archived` exports damaged copies").into()
        }
        Some(Rejected::NoRoster | Rejected::NoLeases) => {
            Refusal::new(Code::NoVoters, errors::NO_REGISTER_VOTERS)
        }
        Some(_) | None => refusal(&error),
    })?;

    let AdminResponse::Recovered { keys } = response else { return Err(refusal(&AdminError::Unknown)) };
    Ok(Reply::RegistersRecovered { keys })
}

fn refusal(error: &AdminError) -> Refusal {
    let code = match error {
        AdminError::Refused { reason, .. } => reason.as_ref().map_or(Code::Failed, Code::of),
        AdminError::Unavailable(_) => Code::Unavailable,
        AdminError::Unknown | _ => Code::OutcomeUnknown,
    };
    Refusal::new(code, error.to_string())
}
