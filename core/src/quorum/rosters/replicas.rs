//! Keeps the voters from changing faster than the replica set of the registers can follow (rule I6).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::api::roster::Roster;
use crate::base::id::NodeId;
use crate::base::limits::REPLICAS_MAX;
use crate::error::{Field, Rejected};

/// The members that store the registers, as the leader knows them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum RegisterReplicas {
    Unused,
    /// The replica set is changing, or this leader has not taken over the registers yet.
    Unsettled,
    Committed(Vec<NodeId>),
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
            _ if !adds_voter && !removes_live_voter => Ok(()),
            Self::Committed(ids) if *ids == before || *ids == after => Ok(()),
            Self::Committed(_) | Self::Unsettled => Err(Rejected::RosterUnsettled),
        }
    }
}
