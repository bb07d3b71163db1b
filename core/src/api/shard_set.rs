//! The settings of a shard set, and the changes that a node reports about it. Plain data.

use alloc::string::String;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;

/// A named set of shards, and this member's part in it.
///
/// Pass it to a handle's `spawn_shards` to run a task for each shard that this member owns. A driver of a bare
/// [`Node`](crate::Node) uses [`Command::OpenShards`](crate::Command::OpenShards).
///
/// A member can open 16 sets, with 8,192 shards in total. Each member gets its exact share, rounded up or
/// down. A set of one shard runs on a member with the highest weight, and can move when a member joins.
///
/// An open set reserves the locks `bruit.NAME/SHARD` and the member map key `bruit.shards/NAME`. Do not use
/// these names on other members either: such a lock would block its shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ShardSet {
    /// The name of the set, 1 to 64 bytes.
    pub name: String,
    /// The number of shards, 1 to 4,096. It must be the same on all members. To change it, first close the
    /// set on all of them.
    pub count: u16,
    /// See [`weight`](Self::weight()).
    pub weight: u16,
    /// See [`min_members`](Self::min_members()).
    pub min_members: u32,
    /// See [`moves_max`](Self::moves_max()).
    pub moves_max: u32,
    /// See [`rebalance_after`](Self::rebalance_after()).
    pub rebalance_after: Option<Duration>,
    /// See [`release_within`](Self::release_within()).
    pub release_within: Option<Duration>,
    /// See [`ttl`](Self::ttl()).
    pub ttl: Option<Duration>,
}

impl ShardSet {
    /// Creates a set of `count` shards, numbered from 0.
    #[must_use]
    pub fn new(name: impl Into<String>, count: u16) -> Self {
        Self {
            name: name.into(),
            count,
            weight: 1,
            min_members: 1,
            moves_max: 8,
            rebalance_after: None,
            release_within: None,
            ttl: None,
        }
    }

    /// Sets this member's weight, to which its share of the shards is proportional. The default is 1.
    ///
    /// Weight 0 drains the member. It also suits a member that only routes requests to the owners.
    #[must_use]
    pub const fn weight(mut self, weight: u16) -> Self {
        self.weight = weight;
        self
    }

    /// Sets how many members must have opened the set with a weight before the first shard is assigned. The
    /// default is 1. It has no effect while any shard has an owner.
    ///
    /// **The wait has no time limit, and applies again whenever no shard has an owner.** If the last worker
    /// of a service that was scaled down restarts, it gets no shards.
    #[must_use]
    pub const fn min_members(mut self, members: u32) -> Self {
        self.min_members = members;
        self
    }

    /// Sets how many shards this member takes from healthy owners at a time. The default is 8. Shards that
    /// are drained or have no owner are not limited.
    #[must_use]
    pub const fn moves_max(mut self, shards: u32) -> Self {
        self.moves_max = shards;
        self
    }

    /// Sets how long this member waits before it takes shards from healthy owners, after it has opened the
    /// set or lost a shard. The default is two leases (`election.lease`).
    #[must_use]
    pub const fn rebalance_after(mut self, delay: Duration) -> Self {
        self.rebalance_after = Some(delay);
        self
    }

    /// Sets how long the application has to release a shard that must move, before the shard is lost. The
    /// default is two leases (`election.lease`).
    #[must_use]
    pub const fn release_within(mut self, deadline: Duration) -> Self {
        self.release_within = Some(deadline);
        self
    }

    /// Sets the time to live of the shards' locks. The shards of a crashed member move after at most 4/3 of
    /// it. See [`Command::LockFor`](crate::Command::LockFor) for the range, the default and the cost of a
    /// short TTL.
    #[must_use]
    pub const fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self
    }
}

/// A change in this member's ownership of one shard. Each variant has the fencing token of that ownership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ShardChange {
    /// This member now owns the shard, and may start its work.
    Gained {
        /// The fencing token, which is greater than that of every previous owner.
        token: u64,
    },
    /// The shard must move. Finish the work, and then pass
    /// [`Command::ReleaseShard`](crate::Command::ReleaseShard).
    Release {
        /// The fencing token, which stays valid for the last writes.
        token: u64,
    },
    /// The shard is lost: its lock has expired, it was not released in time, or this member is leaving. Stop
    /// the work within a third of the lock's [granted TTL](crate::locks::View::granted_ttl), and then release
    /// the shard.
    Lost {
        /// The fencing token, which is no longer valid.
        token: u64,
    },
}

/// The state of a shard set on this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ShardsState {
    /// No leader is known, so no shard can move. Owners keep their shards until the locks expire.
    NoLeader,
    /// This member is learning who owns the shards, or the leader has not granted any shard yet.
    Starting,
    /// No shard is assigned until `min_members` members have opened the set with a weight.
    TooFewMembers {
        /// The number of such members.
        have: u32,
        /// The value of `min_members`.
        need: u32,
    },
    /// The set is in use with a different number of shards. This member releases all shards and takes none.
    ///
    /// A member that has opened the set with weight 0 reports this too, until it is asked to drain.
    OtherCount {
        /// The number of shards that is in use.
        count: u16,
        /// A member that uses it.
        member: NodeId,
    },
    /// This member's map is at `store.quota_bytes`, so it cannot publish which shards it owns.
    OverQuota,
    /// This member takes its share of the shards.
    Active,
    /// This member has weight 0, and is handing its shards over.
    Draining,
    /// This member has weight 0 and owns no shard. It can leave without causing a gap.
    Drained,
    /// The set was drained and closed, or the node has stopped. No further notice about the set follows.
    Closed,
    /// The application has dropped a shard three times in a row, or this process replaces one that crashed.
    /// For a time that doubles with each failure, this member gains only shards that no other member takes.
    ///
    /// In `lan`, work that lasts 10 s resets a shard's count of failures, and a minute without a failure
    /// after the backoff resets the backoff. If a crashed member's name does not return, the next new worker
    /// within about ten minutes backs off instead.
    BackingOff {
        /// The number of consecutive failures.
        failures: u8,
    },
}

impl fmt::Display for ShardsState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader => f.write_str("no leader; shards need a majority of the voters"),
            Self::Starting => f.write_str(
                "starting; the first shards arrive within seconds, or after five lease periods if all voters \
                 have just started",
            ),
            Self::TooFewMembers { have, need } => write!(
                f,
                "waiting for members: {have} of {need}; no shard is served until more members open the set, \
                 or min_members is lowered"
            ),
            Self::OtherCount { count, member } => {
                write!(f, "different shard count: {member} uses {count}; all members must use the same count")
            }
            Self::OverQuota => {
                f.write_str("quota exceeded: the member map has no room for the list of shards")
            }
            Self::BackingOff { failures } => write!(
                f,
                "backing off after failure {failures}: a worker crashed or keeps dropping a shard, so other \
                 members are preferred; check the application's errors"
            ),
            Self::Active => f.write_str("active"),
            Self::Draining => f.write_str("draining"),
            Self::Drained => f.write_str("drained"),
            Self::Closed => f.write_str("closed"),
        }
    }
}
