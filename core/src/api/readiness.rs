//! The result of a readiness check. Plain data.

use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::status::Reason;
use crate::base::id::{NodeId, Slot};

/// The result of a readiness check, for readiness probes and rolling restarts.
///
/// If a member is not ready for several reasons, only the first is reported.
#[doc(alias("readiness probe", "health check", "rolling restart"))]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Readiness {
    /// The member has joined and is in sync. A rolling restart may stop the next member.
    Ready,
    /// The member has not started, or is still checking that no other process uses its id.
    NotStarted,
    /// The member has no quorum, has not reached another member, or has stopped.
    NotUp(Reason),
    /// Other members exist, but nothing has been received from them recently.
    Isolated {
        /// The time since the last datagram, or `None` if none has ever arrived.
        silence: Option<Duration>,
    },
    /// The member receives traffic, but most of its probes go unanswered. Its outgoing datagrams may be lost.
    Unanswered,
    /// The member expects other members ([`Command::ExpectMembers`](crate::Command::ExpectMembers)) or its
    /// named voters, and has not reached any yet.
    MetNobody,
    /// The initial KV sync is in progress ([`Keys::is_complete`](crate::kv::Keys::is_complete)). Stopping
    /// other members now could lose keys. [`Node::sync_wait`](crate::Node::sync_wait) tells what it waits for.
    #[serde(rename = "LacksKeys")]
    SyncingKv,
    /// The driver has not confirmed a write to this slot for ten seconds, although a setting requires a disk.
    /// See [`Notice::Unstored`](crate::Notice::Unstored). A voter with `election.durable` also reports this
    /// until the first write after its start is confirmed.
    Unstored(Slot),
    /// The member is a voter, and abstains after its start, usually for one lease period. Stopping another voter
    /// now could leave the leader without a majority.
    Abstaining,
    /// The member is a voter, and does not count towards the majority of the [registers](crate::registers)
    /// yet, or has not caught up since its start. Stopping another voter now could make them unavailable.
    NotAdmitted,
    /// The member is a voter that may have lost a later roster, as after a start with an empty or restored
    /// directory. It abstains until a majority of the voters confirms its roster.
    Unconfirmed,
    /// The roster gives this member a vote, but its `election.mode` is not `Lease`, so it never votes.
    NotVoting,
    /// The member is a voter, but the leader has not used its votes for two leases. Stopping another voter
    /// now could leave the leader without a majority.
    VotesIgnored,
    /// The member reports a [bad link](crate::Node::bad_link), so the others show it as Down.
    BadLink,
    /// The member is still fetching the [member maps](crate::store), for at most ten probe intervals.
    LacksMaps,
}

/// Why a member's view of the live members and their maps may be incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Staleness {
    /// The member has not joined, or is still fetching the maps.
    Syncing,
    /// The member is out of contact with all others, or has just regained it.
    Isolated,
    /// The member is leaving, or has stopped.
    Stopping,
}

impl fmt::Display for Staleness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Syncing => {
                "initial sync in progress: this member has just started or has not reached another member"
            }
            Self::Stopping => "this member is leaving or has stopped",
            Self::Isolated => {
                "isolated: this member is out of contact with the others, or has just regained it"
            }
        })
    }
}

/// What the initial KV sync is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SyncWait {
    /// The keys of a member that has responded recently.
    Fetching {
        /// The member.
        member: NodeId,
    },
    /// A live member that probably has the keys, but has not responded to the requests for them.
    SilentSource {
        /// The member.
        member: NodeId,
    },
    /// A member that withholds the keys from its disk until its roster is verified.
    Withheld {
        /// The member.
        member: NodeId,
    },
    /// Room in a cluster that has `members_max` members.
    Refused {
        /// The seed that has refused the join.
        seed: SocketAddr,
    },
    /// A seed that has not responded, and may lead to members with keys.
    SilentSeed {
        /// Its address.
        seed: SocketAddr,
    },
    /// Members that may still appear with keys, although no known member is synced. Every new cluster waits so.
    OtherMembers,
}

impl Readiness {
    /// Returns whether the member is [`Ready`](Self::Ready).
    #[must_use]
    pub const fn is_ready(self) -> bool {
        matches!(self, Self::Ready)
    }
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ready => f.write_str("ready"),
            Self::NotStarted => f.write_str("not joined yet: the log lists the seeds being contacted"),
            Self::NotUp(reason) => write!(f, "{reason}"),
            Self::Isolated { .. } => f.write_str(
                "isolated: nothing received from any other member; check for crashed members or a network partition",
            ),
            Self::Unanswered => f.write_str(
                "this member receives traffic, but few members respond to it: its outgoing datagrams may be lost",
            ),
            Self::MetNobody => f.write_str(
                "none of the expected members or named voters has been reached: check the seeds and the voters' \
                 names, and see the log",
            ),
            Self::BadLink => f.write_str("the other members hide this member, because its link is bad"),
            Self::SyncingKv => f.write_str("initial KV sync in progress"),
            Self::LacksMaps => f.write_str("initial sync of the member maps in progress"),
            Self::Unstored(slot) => {
                write!(f, "{} cannot be written to the state directory: see the log", slot.file_name())
            }
            Self::Abstaining => f.write_str("this voter abstains after its start, until its earlier votes have expired"),
            Self::NotAdmitted => f.write_str(
                "this voter's copy of the registers is not admitted: it does not count towards their majority yet, \
                 or has not caught up. Do not stop another voter, and see `bruit register status`",
            ),
            Self::Unconfirmed => f.write_str(
                "roster unconfirmed: this voter may have lost a later roster, and abstains until a majority of the \
                 voters confirms its own. If this persists, check that all voters run and reach each other. Only if one \
                 cannot return, stop the wiped ones, and run `bruit recover` with the names of the intact and restored ones",
            ),
            Self::NotVoting => f.write_str(
                "voter without leases: the roster gives this member a vote, but it does not vote; restart it with \
                 --voters or BRUIT_VOTERS",
            ),
            Self::VotesIgnored => f.write_str(
                "votes ignored: the leader does not count this voter's votes. Do not stop another voter. Check the link \
                 to the leader",
            ),
        }
    }
}
