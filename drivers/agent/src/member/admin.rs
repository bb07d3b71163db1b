//! Handles the requests that change the roster, or inspect and recover the registers. The node forwards them to the
//! member that can run them.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use bruit_udp::core::quorum::{Listed, NodeStatus, RosterChange, RosterVersion, Seat};
use bruit_udp::{AdminError, Node, NodeId, Recovery, RegisterReport, Rejected};

use crate::base::label::quoted;
use crate::member::errors;
use crate::member::handler::RequestHandler;
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::registers::{RecoverySource, RegisterStatusView};
use crate::protocol::{ROSTER_COMMIT_TIMEOUT, Reply};

/// How long the agent waits for a roster change to reach all members before it responds to the client.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval for polling the replication of a roster change.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long `bruit register status` waits for another member's report.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that a recovery may need to transfer the registers. 4 MiB take this long at 56 kbit/s.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(600);

impl RequestHandler {
    /// Changes the roster. `member` names the member that must run the change.
    pub(super) fn change_roster(
        &self,
        change: &RosterChange,
        member: Option<&str>,
    ) -> Result<Reply, Refusal> {
        let mut admin = self.bruit.admin().within(ROSTER_COMMIT_TIMEOUT);
        if let Some(member) = member {
            admin = admin.on(self.find(member)?);
        }
        self.adopted(admin.change_roster(change.clone()), Some(change))
    }

    pub(super) fn add_voter(&self, member: &str) -> Result<Reply, Refusal> {
        let not_running = || format!("{} is not running; start it before you give it a vote", quoted(member));
        let id = self.find(member).map_err(|_| not_running())?;

        match self.bruit.admin().within(ROSTER_COMMIT_TIMEOUT).add_voter(id) {
            Err(error) if error.reason() == Some(&Rejected::UnknownMember(id)) => Err(not_running().into()),
            result => self.adopted(result, None),
        }
    }

    pub(super) fn remove_voter(&self, voter: &str) -> Result<Reply, Refusal> {
        // A lost voter may be known only from the roster.
        let is_named = |(_, seat): &(&NodeId, &Seat)| seat.voter && seat.name == voter;
        let id = self.bruit.read(|node| Some(*node.quorum().roster()?.nodes.iter().find(is_named)?.0));
        let id =
            id.ok_or_else(|| format!("{} is not a voter; `bruit status` lists the voters", quoted(voter)))?;

        self.adopted(self.bruit.admin().within(ROSTER_COMMIT_TIMEOUT).remove_voter(id), None)
    }

    fn adopted(
        &self,
        result: Result<RosterVersion, AdminError>,
        change: Option<&RosterChange>,
    ) -> Result<Reply, Refusal> {
        let version = result.map_err(|error| {
            let now = self.bruit.clock().now();
            let explain = |node: &Node| errors::explain_roster_rejection(node, change, error.reason()?, now);
            match self.bruit.read(explain) {
                Some(text) => text.into(),
                None => refusal(&error),
            }
        })?;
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
        let keys = report.as_ref().map(|report| self.key_counts(report)).unwrap_or_default();
        Reply::RegisterStatus(
            self.bruit.read(|node| RegisterStatusView::new(node, &state, report.as_ref(), &keys)),
        )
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

    pub(super) fn register_recover(&self, source: RecoverySource) -> Result<Reply, Refusal> {
        let source = match source {
            RecoverySource::Latest => Recovery::Latest,
            RecoverySource::Member(member) => Recovery::From(self.find(&member)?),
            RecoverySource::Empty => Recovery::Empty,
        };

        let result = self.bruit.admin().within(RECOVERY_TIMEOUT).recover_registers(source);
        let keys = result.map_err(|error| match error.reason() {
            Some(Rejected::NothingToRecover | Rejected::RecoveryAmbiguous) => {
                format!("{error} (--from MEMBER, or --empty); `bruit archived` exports damaged copies").into()
            }
            Some(Rejected::NoRoster | Rejected::NoLeases) => {
                Refusal::new(Code::NoVoters, errors::NO_REGISTER_VOTERS)
            }
            Some(_) | None => refusal(&error),
        })?;
        Ok(Reply::RegistersRecovered { keys })
    }
}

fn refusal(error: &AdminError) -> Refusal {
    let code = match error {
        AdminError::Refused { reason, .. } => reason.as_ref().map_or(Code::Failed, Code::of),
        AdminError::Unavailable(_) => Code::Unavailable,
        AdminError::Unknown | _ => Code::OutcomeUnknown,
    };
    Refusal::new(code, error.to_string())
}
