//! Keeps the voters from changing in ways that the registers cannot follow (rule I6).

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::api::roster::Roster;
use crate::base::id::NodeId;
use crate::base::limits::REPLICAS_MAX;
use crate::base::time::Time;
use crate::error::{Field, Rejected};

/// The members that store the registers, as the leader knows them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum RegisterReplicas {
    Unused,
    /// The registers wait for an operator, who may have to change the voters first.
    NeedsRecovery,
    /// The replica set is changing, or this leader has not taken over the registers yet.
    Unsettled,
    /// This is the committed replica set, but too few of its members respond.
    Stalled(Vec<NodeId>),
    Serving {
        replica_set: Vec<NodeId>,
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
            Self::Stalled(replica_set) | Self::Serving { replica_set, .. }
                if *replica_set == before || *replica_set == after =>
            {
                Ok(())
            }
            Self::Stalled(_) | Self::Serving { .. } | Self::Unsettled => Err(Rejected::RosterUnsettled),
        }
    }

    /// Returns whether registers that serve would still do so after a change. If the change removes a replica,
    /// a majority of the next voters must be working, and must have stored an entry since `since`.
    ///
    /// An added voter needs no such evidence, because it joins the replica set only once it works.
    pub(super) fn survive_change(&self, next: &Roster, since: Time) -> bool {
        let Self::Serving { replica_set, working } = self else { return true };
        let after: Vec<NodeId> = next.usable_voters().collect();

        let removes_replica = replica_set.iter().any(|id| !after.contains(id));
        let witnesses = working.iter().filter(|(id, stored_at)| after.contains(id) && *stored_at >= since);
        !removes_replica || witnesses.count() > after.len() / 2
    }
}
