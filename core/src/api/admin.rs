//! The administrative commands that any member can issue, and their results. Plain data.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::error::Rejected;
use crate::api::register::{History, Recovery, ReplicaStatus};
use crate::api::roster::{RosterChange, RosterVersion};
use crate::base::id::NodeId;

/// What an [`AdminRequest`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AdminOp {
    /// Changes the roster like [`Command::ChangeRosterChecked`](crate::Command::ChangeRosterChecked), and
    /// returns [`AdminResponse::Roster`]. The change waits until the previous one is committed, and until the next
    /// voters have responded.
    ChangeRoster(RosterChange),
    /// Gives a vote to a running member, and keeps the rest of the roster.
    AddVoter(NodeId),
    /// Takes the vote from a node of the roster, whether or not it runs. The quorum shrinks accordingly.
    RemoveVoter(NodeId),
    /// Returns [`AdminResponse::Registers`].
    RegisterStatus,
    /// Recovers the registers like [`Command::RecoverRegisters`](crate::Command::RecoverRegisters), and returns
    /// [`AdminResponse::Recovered`]. **Acknowledged writes may be lost.**
    RecoverRegisters(Recovery),
    /// Waits until it is safe to stop this member, or any one voter if none is named, and returns
    /// [`AdminResponse::SafeToStop`]. Otherwise fails with [`AdminError::Unavailable`], which names the obstacle.
    ///
    /// All other voters must respond, be [ready](crate::Readiness) and form a majority, and the registers must
    /// serve or be unused. Each of those voters also rehearses the stop: it rewrites a stored file, and pings
    /// a majority without the member's help. The check reserves nothing, so stop only one voter at a time.
    CheckStop(Option<NodeId>),
    /// Makes these survivors the only voters, waits for their leader, recovers the registers from the latest copy,
    /// and returns [`AdminResponse::Recovered`]. **Acknowledged writes may be lost.**
    ///
    /// The first survivor calls the other voters for ten seconds, and fails with [`Rejected::VoterAlive`] if
    /// one is alive. A partitioned voter looks lost, so make sure that the others have stopped.
    ///
    /// If only the registers fail, the message says that the roster is forced. It
    /// is safe to repeat the operation.
    RecoverMajority(Vec<NodeId>),
    /// Returns [`AdminResponse::RegisterUsage`].
    RegisterUsage,
}

/// A request for [`Command::Administer`](crate::Command::Administer).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AdminRequest {
    /// The operation.
    pub op: AdminOp,
    /// The member that must run the operation. By default, a forced roster change runs on this member, and
    /// everything else on the leader. A stop check and the recovery of a majority ignore this field.
    pub member: Option<NodeId>,
    /// How long to wait for the result.
    pub within: Duration,
}

impl AdminRequest {
    /// The default timeout. It covers several changes of the voters in a row.
    pub const TIMEOUT: Duration = Duration::from_secs(60);

    /// Creates a request with the default timeout.
    #[must_use]
    pub const fn new(op: AdminOp) -> Self {
        Self { op, member: None, within: Self::TIMEOUT }
    }

    /// Runs the operation on this member, and on no other.
    #[must_use]
    pub const fn on(mut self, member: NodeId) -> Self {
        self.member = Some(member);
        self
    }

    /// Sets the timeout.
    #[must_use]
    pub const fn within(mut self, within: Duration) -> Self {
        self.within = within;
        self
    }
}

/// The result of a successful [`AdminRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AdminResponse {
    /// The member that ran the request has adopted this roster. The others follow within a few round trips.
    Roster(RosterVersion),
    /// The state of the registers.
    Registers(RegisterReport),
    /// The registers serve requests again.
    Recovered {
        /// The number of registers that they contain.
        keys: usize,
    },
    /// The cluster keeps working without the member.
    #[non_exhaustive]
    SafeToStop {
        /// The limits of this result: the voters' leases differ, or a voter's release cannot rehearse the
        /// stop.
        warnings: Vec<String>,
    },
    /// How full the registers are.
    RegisterUsage(RegisterUsage),
}

/// The size of one member's copy of the registers. The leader's figures are those that apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RegisterUsage {
    /// The number of registers.
    pub keys: usize,
    /// Their size. The records of schedules can raise it above the quota.
    pub bytes: usize,
    /// The member's `registers.quota_bytes`.
    pub quota_bytes: usize,
}

/// What one member knows about the registers. Only the leader knows the copies of other members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RegisterReport {
    /// The member that has made the report.
    pub member: NodeId,
    /// The number of registers in that member's own copy.
    pub keys: usize,
    /// The known copies, ordered by member id.
    pub replicas: Vec<ReplicaStatus>,
    /// The histories between which an operator must choose, or none.
    pub histories: Vec<History>,
    /// Why the registers do not serve or have several histories, with the remedy.
    pub problem: Option<String>,
}

/// The reason why an [`AdminRequest`] has failed. Only after [`Unknown`](Self::Unknown) can it have had an effect,
/// except for the forced roster of [`AdminOp::RecoverMajority`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AdminError {
    /// The request was refused.
    #[non_exhaustive]
    Refused {
        /// The reason, if both members' releases know it. The reasons that concern voters and recoveries are
        /// always known.
        reason: Option<Rejected>,
        /// The explanation of the member that has refused, with names and the remedy.
        message: String,
    },
    /// The request could not run in time, as this message explains. It is safe to repeat.
    Unavailable(String),
    /// The request was sent, but no result has arrived. **It may have taken effect, or may still.**
    Unknown,
}

pub(crate) type AdminResult = Result<AdminResponse, AdminError>;

impl AdminError {
    pub(crate) const fn refused(reason: Rejected, message: String) -> Self {
        Self::Refused { reason: Some(reason), message }
    }

    /// Returns the reason for a refusal, if it is known.
    #[must_use]
    pub const fn reason(&self) -> Option<&Rejected> {
        match self {
            Self::Refused { reason, .. } => reason.as_ref(),
            Self::Unavailable(_) | Self::Unknown => None,
        }
    }
}

impl From<Rejected> for AdminError {
    fn from(rejected: Rejected) -> Self {
        let message = alloc::format!("{rejected}");
        Self::refused(rejected, message)
    }
}

impl fmt::Display for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The message can come from another member.
            Self::Refused { message, .. } | Self::Unavailable(message) => {
                f.write_str(&crate::base::text::escaped(message))
            }
            Self::Unknown => f.write_str(
                "outcome unknown: the command was sent, but no result has arrived, and a paused member can still \
                 run it; check the roster or the registers once that member responds or has been killed",
            ),
        }
    }
}

impl core::error::Error for AdminError {}
