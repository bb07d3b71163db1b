//! Plain data for the quorum state, leadership and locks, and the pure transition function of the quorum
//! state (rule E9).

use alloc::string::String;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;

/// A wait for a roster, a lease or locks from before a start or a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StartupWait {
    /// What may still be valid.
    pub reason: WaitReason,
    /// The longest time that the wait can still last, unless a voter with a longer lease appears.
    pub remaining: Duration,
    /// The former `election.lease`, if this voter abstains because that setting or `election.drift_ppm` was reduced.
    #[serde(default)]
    pub former_lease: Option<Duration>,
    /// The voter whose present or former lease causes the wait, if that is longer than this member's.
    #[serde(default)]
    pub voter: Option<NodeId>,
}

impl StartupWait {
    pub(crate) const fn new(reason: WaitReason, remaining: Duration) -> Self {
        Self { reason, remaining, former_lease: None, voter: None }
    }
}

/// The reason for a [`StartupWait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum WaitReason {
    /// This voter does not vote, because it may have granted a lease before its start.
    Abstention,
    /// The leader grants no new lock or shard, because its voters could not tell which ones are held.
    UnknownLocks,
    /// This leader holds back the locks and shards that were held before its election, and that no member has
    /// claimed since. It grants all others.
    UnclaimedLocks,
    /// There is no leader, and another voter has announced that it abstains.
    AbstainingVoter,
    /// All named voters run, but do not create the first roster yet, because they may have lost their disks. Members
    /// that remember a roster get [time to contact them](crate::Config::first_roster_delay).
    FirstRoster,
}

/// The quorum state of a node: whether it sees a majority of the voters.
///
/// ```text
/// NotInQuorum ──quorum──► Up ──lost──► SuspectNotInQuorum ──`quorum.timeout`──► NotInQuorum
///                          ▲──regained─────┘
/// ```
///
/// The state is advisory. Do not use it for mutual exclusion. The minority side of a partition loses its
/// quorum only after it has detected the other members as failed, so both sides may be `Up` for a few
/// seconds.
#[doc(alias("quorum state", "partition", "split brain"))]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename = "Standing", rename_all = "kebab-case")]
pub enum QuorumState {
    /// The node sees a quorum.
    Up,
    /// The node lost its quorum less than `quorum.timeout` ago.
    SuspectNotInQuorum,
    /// The node sees no quorum.
    NotInQuorum,
    /// The node has left the cluster or has stopped.
    Down,
}

/// The reason for a node's quorum state ([`QuorumState`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Reason {
    /// There is no roster, or its rule is [`Rule::Always`](crate::quorum::Rule::Always), so every running
    /// node is up.
    Open,
    /// The state follows from the number of voters that are up.
    Votes(Tally),
    /// The node's domain is inactive.
    InactiveDomain,
    /// The node receives nothing from any member, so its own network link may be at fault (rule B6).
    Isolated,
    /// The node has not reached another member yet.
    NotJoined,
    /// Other members have a roster that the node has not fetched yet.
    UnknownRoster,
    /// The node is not running.
    NotRunning,
    /// The roster was loaded from disk, and is unverified until a majority of its voters is reachable. The
    /// tally counts the voters reached so far.
    #[serde(rename = "roster-sleeps")]
    RosterUnverified(Tally),
}

/// A count of the voters that a node sees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Tally {
    /// The number of voters that are up.
    pub up: u32,
    /// The number of voters that count towards the quorum: all voters, or those in active domains.
    pub voters: u32,
}

impl Tally {
    /// Counts voters. Each item states whether one voter is up.
    pub(crate) fn of(votes: impl Iterator<Item = bool>) -> Self {
        let count = |sum: Self, is_up| Self { up: sum.up + u32::from(is_up), voters: sum.voters + 1 };
        votes.fold(Self::default(), count)
    }

    /// Returns the number of voters that form a majority.
    #[must_use]
    pub const fn needed(self) -> u32 {
        self.voters / 2 + 1
    }

    /// Returns whether a majority of the voters is up.
    #[must_use]
    pub const fn has_quorum(self) -> bool {
        self.up >= self.needed()
    }
}

impl fmt::Display for QuorumState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Up => "up",
            Self::SuspectNotInQuorum => "suspect-not-in-quorum",
            Self::NotInQuorum => "not-in-quorum",
            Self::Down => "down",
        })
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Open => write!(f, "no majority is needed"),
            Self::Votes(tally) => {
                write!(f, "{} of {} voters are up, and {} must be", tally.up, tally.voters, tally.needed())
            }
            Self::InactiveDomain => write!(f, "its domain is inactive"),
            Self::Isolated => write!(f, "it is isolated from all other members"),
            Self::NotJoined => write!(f, "it has not reached another member yet"),
            Self::UnknownRoster => write!(f, "it has not fetched the cluster's roster yet"),
            Self::NotRunning => write!(f, "it is not running"),
            Self::RosterUnverified(tally) => write!(f, "{}", VerificationProgress(tally)),
        }
    }
}

/// Formats the progress of verifying a roster that was loaded from disk.
pub(crate) struct VerificationProgress<'a>(pub(crate) &'a Tally);

impl fmt::Display for VerificationProgress<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { up, voters } = self.0;
        let needed = self.0.needed();
        write!(
            f,
            "the stored roster is unverified: {up} of {voters} voters are reachable, and {needed} must be"
        )
    }
}

impl QuorumState {
    /// Returns the next quorum state. `timed_out` is true if the grace period after a lost quorum has
    /// expired.
    pub(crate) const fn next(self, in_quorum: bool, timed_out: bool) -> Self {
        match (self, in_quorum) {
            (Self::Down, _) => Self::Down,
            (_, true) => Self::Up,
            (Self::Up, false) => Self::SuspectNotInQuorum,
            (Self::SuspectNotInQuorum, false) if !timed_out => Self::SuspectNotInQuorum,
            (Self::SuspectNotInQuorum | Self::NotInQuorum, false) => Self::NotInQuorum,
        }
    }
}

/// The status, in the local view, of a node that the [roster](crate::quorum::Roster) lists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeStatus {
    /// The node has not been seen since this process started.
    #[default]
    NeverSeen,
    /// The node is an Alive or Suspect member.
    Up,
    /// The node has failed or left.
    Down,
    /// The node's whole domain is unreachable. The domain may be partitioned, and the node may still be
    /// alive.
    SuspectDown,
}

impl fmt::Display for NodeStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NeverSeen => "never-seen",
            Self::Up => "up",
            Self::Down => "down",
            Self::SuspectDown => "suspect-down",
        })
    }
}

/// The current leader, as seen by this node.
#[doc(alias("leader", "failover"))]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Leadership {
    /// This node is the leader.
    Leading {
        /// The fencing token, which is greater than that of every previous leader. Attach it to writes, so
        /// that the receiving system can reject writes with a smaller token.
        #[doc(alias = "fencing token")]
        token: u64,
    },
    /// Another member is the leader.
    Following {
        /// The id of the leader.
        leader: NodeId,
        /// The leader's address.
        addr: SocketAddr,
        /// The leader's fencing token.
        token: u64,
    },
    /// This node knows of no leader.
    Vacant,
    /// There is no leader, and none can be elected because this node sees no majority of the voters.
    NoQuorum,
}

/// This node's state for a named lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum LockState {
    /// This node is queued for the lock.
    Waiting {
        /// The current holder, or `None` if the leader does not know the holder or has not responded yet.
        holder: Option<NodeId>,
    },
    /// This node holds the lock.
    Held {
        /// The fencing token, which is greater than that of every previous holder.
        #[doc(alias = "fencing token")]
        token: u64,
    },
    /// The lock is lost, because no leader has renewed it within its TTL, or because this node is leaving or
    /// has stopped. Stop the work that the lock protects: another member may acquire the lock a third of the
    /// [granted TTL](crate::locks::View::granted_ttl) later, which is one lease by default.
    Lost {
        /// The fencing token of the lost lock.
        token: u64,
    },
}

/// One entry in the leader's list of locks: a member that holds a lock or is waiting for it.
#[doc(alias("lock queue", "LockQueueEntry"))]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LockQueue {
    /// The name of the lock.
    pub name: String,
    /// The member that holds the lock or is waiting for it.
    pub member: NodeId,
    /// The holder's fencing token, or `None` if the member is waiting.
    pub token: Option<u64>,
    /// How long ago the member's application requested the lock.
    pub asked: Duration,
}

impl fmt::Display for Leadership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leading { token } => write!(f, "this member is the leader, with fencing token {token}"),
            Self::Following { leader, addr, token } => {
                write!(f, "{leader} at {addr} is the leader, with fencing token {token}")
            }
            Self::Vacant => write!(f, "no leader"),
            Self::NoQuorum => write!(f, "no leader, and no majority of voters to elect one"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_needs_more_than_half_of_voters() {
        let needed = |voters| Tally { up: 0, voters }.needed();
        assert_eq!([0, 1, 2, 3, 4, 5].map(needed), [1, 1, 2, 2, 3, 3]);
        assert!(!Tally::default().has_quorum(), "zero voters form no quorum");
    }

    #[test]
    fn quorum_loss_is_suspected_before_it_is_confirmed() {
        use QuorumState::{Down, NotInQuorum, SuspectNotInQuorum, Up};
        let next = |in_quorum, timed_out| {
            [Up, SuspectNotInQuorum, NotInQuorum, Down].map(|state| state.next(in_quorum, timed_out))
        };
        assert_eq!(next(true, false), [Up, Up, Up, Down]);
        assert_eq!(next(false, false), [SuspectNotInQuorum, SuspectNotInQuorum, NotInQuorum, Down]);
        assert_eq!(next(false, true), [SuspectNotInQuorum, NotInQuorum, NotInQuorum, Down]);
    }
}
