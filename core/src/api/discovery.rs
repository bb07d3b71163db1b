//! The progress of a lookup of seed addresses. Plain data.

use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// The progress of a lookup of seed addresses in DNS, a file or a registry, for
/// [`Command::Discovery`](crate::Command::Discovery).
///
/// A node without seed addresses considers itself the first member of a new cluster. It would then accept
/// conditional writes against an empty KV store, and overwrite the cluster's keys. These reports prevent that
/// when DNS responds late.
///
/// Report `Started` before [`Join`](crate::Command::Join). After each lookup, report the addresses with
/// `Found`, followed by `Complete` or `Failed`.
#[doc(alias = "DNS")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Discovery {
    /// The first lookup is in progress. A joining node stays in [`Phase::Waiting`](crate::Phase::Waiting)
    /// until a seed responds or the lookup ends, for at most `membership.join_wait`.
    Started,
    /// These addresses replace those of the previous `Found` or [`SetPeers`](crate::Command::SetPeers).
    ///
    /// The list can have any length. If it exceeds `limits::SEEDS_MAX` (64) together with the other seeds, a
    /// node that is alone tries the next part of it every five seconds.
    Found(Vec<SocketAddr>),
    /// Every source has answered. If no other member was found, the node considers itself the first member
    /// after ten seconds, because a member that has just started can be missing from DNS for that long.
    Complete,
    /// A source has not answered. Until `Complete` follows or the node reaches a member, it is not
    /// [ready](crate::Readiness) and rejects conditional KV writes.
    Failed,
}
