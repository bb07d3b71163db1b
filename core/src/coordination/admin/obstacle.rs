//! The conditions that keep a stop check or a recovery from succeeding, and their messages.

use alloc::format;
use alloc::string::{String, ToString as _};

use super::AdminError;
use super::calls::MissedCalls;
use super::procedure::ELECTION;
use crate::api::readiness::Readiness;
use crate::base::id::{NodeId, Slot};
use crate::coordination::explain::Explainer;

/// Why a member must not stop now (rule J9).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StopObstacle {
    NoVoters,
    UnknownMember(NodeId),
    NoMajority {
        left: usize,
        all: usize,
    },
    NotUp(NodeId),
    OtherRoster(NodeId),
    NoLeader,
    /// None of the remaining voters stands for election.
    NoCandidate,
    Leaving,
    NotReady(Readiness),
    /// The registers do not serve, as their report explains.
    Registers(String),
    RegistersUnsettled,
    CopyBehind(NodeId),
    /// This voter has not completed the write of the rehearsal.
    Unwritten,
    /// The remaining majority needs this voter, which reports a bad link.
    BadLink(NodeId),
    /// This voter needs another one for a majority, and has no reliable path to it that avoids `stopped`.
    Unreached {
        missed: MissedCalls,
        stopped: NodeId,
    },
    /// This voter would forget that it has granted a longer lease than the others.
    ForgetsLongerLease,
}

impl StopObstacle {
    pub(super) fn describe(&self, explainer: Explainer<'_>) -> String {
        let name = |id: &NodeId| explainer.name_of(*id);
        match self {
            Self::NoVoters => explainer.first_roster_wait().unwrap_or_else(|| "this member knows no voters".into()),
            Self::UnknownMember(id) => format!("{id} is not a known member"),
            Self::NoMajority { left, all } => format!("{left} of {all} voters would remain, which is no majority"),
            Self::NotUp(id) => format!("{} is not up", name(id)),
            Self::OtherRoster(id) => format!("{} has not confirmed the same roster", name(id)),
            Self::NoLeader => ELECTION.into(),
            Self::NoCandidate => {
                "no remaining voter would stand for election; run `bruit elect` on a voter that has resigned".into()
            }
            Self::Leaving => "this voter is leaving".into(),
            Self::NotReady(readiness) => readiness.to_string(),
            Self::Registers(problem) => format!("the registers need attention: {problem}"),
            Self::RegistersUnsettled => {
                "the registers have not followed the latest election or change of voters yet".into()
            }
            Self::CopyBehind(id) => format!("the latest change of the registers is not stored on {}", name(id)),
            Self::Unwritten => {
                format!("a test write of {} has not completed; check the disk", Slot::Lease.file_name())
            }
            Self::BadLink(id) => {
                format!("{} reports a bad link, and the remaining majority needs it; repair its link first", name(id))
            }
            Self::Unreached { missed: MissedCalls { voter, answered: 0, .. }, stopped } => format!(
                "{} does not respond without the help of {}; check that it runs, and check the link to it",
                name(voter),
                name(stopped)
            ),
            Self::Unreached { missed: MissedCalls { voter, answered, calls }, stopped } => format!(
                "{} has answered only {answered} of {calls} calls without the help of {}; check the link to it",
                name(voter),
                name(stopped)
            ),
            Self::ForgetsLongerLease => {
                "this voter has a longer lease than others, and no state directory to remember it; to reduce \
                 the lease, stop all voters, wait five of the longer leases, and start them with the new value"
                    .into()
            }
        }
    }
}

/// Why a survivor does not force a roster, although no dropped voter is alive (rule J10).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecoveryObstacle {
    Starting,
    FetchingRoster,
    /// The request would expire before the calls end.
    TooLittleTime,
    NoStoredRoster,
    NotVoter(NodeId),
    Majority,
    MajorityWithoutLeader,
}

impl RecoveryObstacle {
    /// Returns the error for the sender, which repeats the request only if it is `Unavailable`.
    pub(super) fn into_error(self, explainer: Explainer<'_>) -> AdminError {
        let me = explainer.name_of(explainer.membership.members.id());
        let refuse =
            |cause: &str| AdminError::Refused { reason: None, message: format!("recovery refused: {cause}") };

        match self {
            Self::Starting => AdminError::Unavailable(format!("{me} has not finished its start")),
            Self::FetchingRoster => AdminError::Unavailable(format!("{me} is fetching a later roster")),
            Self::TooLittleTime => {
                refuse("the other voters must be called for ten seconds; repeat it with a longer timeout")
            }
            Self::NoStoredRoster => refuse(&format!(
                "{me} has no stored roster; name the voters that have kept their disks, or if none has, run \
                 `bruit roster set FILE --force`"
            )),
            Self::NotVoter(id) => {
                refuse(&format!("{} is not a voter; `bruit status` lists the voters", explainer.name_of(id)))
            }
            Self::Majority => {
                refuse("the survivors are a majority, and need no force; start or replace the others")
            }
            Self::MajorityWithoutLeader => refuse(
                "the survivors are a majority, but have no leader yet; if one of them has lost its disk, stop it, \
                 and run `bruit recover` with the names of the others; otherwise wait for the election",
            ),
        }
    }
}
