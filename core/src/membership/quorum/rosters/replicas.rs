//! Keeps the voters from changing in ways that the registers cannot follow (rule I6).

use alloc::vec::Vec;

use serde::Serialize;

use crate::api::error::{Field, Rejected};
use crate::api::roster::Roster;
use crate::base::id::NodeId;
use crate::base::limits::REPLICAS_MAX;
use crate::base::time::Time;
use crate::membership::swim::Peers;

/// What the roster learns from the registers before each event that can change the voters. The roster keeps its
/// previous value for a field that is `None`.
pub(crate) struct RegisterInput {
    /// Whether the registers still need this node's copy. Present while the node gives up its vote.
    pub(crate) is_replica: Option<bool>,
    /// Present while this node holds the lease.
    pub(crate) replicas: Option<RegisterReplicas>,
}

/// The members that store the registers, as the leader knows them.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) enum RegisterReplicas {
    Unused,
    /// The registers wait for an operator, who may have to change the voters first.
    NeedsRecovery,
    /// The replica set is changing, or this leader has not taken over the registers yet.
    Unsettled,
    Committed {
        replica_set: Vec<NodeId>,
        /// Whether a round has waited for long. The leader can then append no further entry.
        is_stalled: bool,
        /// The members that keep up with the latest entry, each with the time at which it last stored one.
        working: Vec<(NodeId, Time)>,
    },
}

impl RegisterReplicas {
    /// Rejects a change of the voters, unless the replica set equals the voters before or after the change.
    pub(super) fn allow_change(
        &self,
        current: &Roster,
        next: &Roster,
        is_live: impl Fn(NodeId) -> bool,
    ) -> Result<(), Rejected> {
        let before: Vec<NodeId> = current.usable_voters().collect();
        let after: Vec<NodeId> = next.usable_voters().collect();

        // A recovery needs all voters, so the removal of a failed voter must not wait for the registers.
        let adds_voter = after.iter().any(|id| !before.contains(id));
        let removes_live_voter = before.iter().any(|id| !after.contains(id) && is_live(*id));

        match self {
            Self::Unused => Ok(()),
            _ if after.len() > REPLICAS_MAX.max(before.len()) => {
                Err(Rejected::TooMany { what: Field::Replicas, len: after.len(), max: REPLICAS_MAX })
            }
            Self::NeedsRecovery => Ok(()),
            _ if !adds_voter && !removes_live_voter => Ok(()),
            Self::Committed { replica_set, .. } if *replica_set == before || *replica_set == after => Ok(()),
            Self::Committed { .. } | Self::Unsettled => Err(Rejected::RosterUncommitted),
        }
    }

    /// Returns whether the registers can serve after a change. If the change removes a live replica, a majority
    /// of the next voters must be working, and must have stored an entry since `since`.
    ///
    /// An added voter needs no such evidence, because it joins the replica set only once it works.
    pub(super) fn survive_change(&self, next: &Roster, since: Time, peers: Peers<'_>) -> bool {
        let Self::Committed { replica_set, is_stalled, working } = self else { return true };
        let after: Vec<NodeId> = next.usable_voters().collect();

        // Stalled registers may need the removal of a failed voter, and then a recovery.
        let is_needed = |id: NodeId| !is_stalled || peers.voter_addr(id).is_some();
        let removes_replica = replica_set.iter().any(|id| !after.contains(id) && is_needed(*id));

        let is_recent = |stored_at: Time| *is_stalled || stored_at >= since;
        let witnesses = working.iter().filter(|(id, stored_at)| after.contains(id) && is_recent(*stored_at));
        !removes_replica || witnesses.count() > after.len() / 2
    }
}
