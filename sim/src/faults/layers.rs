//! Plans whose members omit layers (rule G9).

use core::time::Duration;

use bruit_core::{ElectionMode, Layers, NodeId};

use super::{Act, Plan};
use crate::base::Index;
use crate::kernel::Op;

/// The layers of each member of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct LayerChoice {
    is_membership_only: bool,
    without_coordination: Vec<NodeId>,
}

impl LayerChoice {
    pub(super) fn of<'a>(ops: impl Iterator<Item = &'a Op>) -> Self {
        let mut choice = Self::default();
        for op in ops {
            choice.is_membership_only |= *op == Op::MembershipOnly;
            if let Op::WithoutCoordination { nodes } = op {
                choice.without_coordination.extend(nodes.iter().map(|index| NodeId(u64::from(index.0) + 1)));
            }
        }
        choice
    }

    pub(super) fn for_member(&self, id: NodeId) -> Layers {
        if self.is_membership_only {
            Layers::MEMBERSHIP
        } else if self.without_coordination.contains(&id) {
            Layers::DATA
        } else {
            Layers::ALL
        }
    }
}

/// Returns whether a plan has neither an election nor a roster. The checks of those assume that every member
/// takes part.
pub(super) fn is_uncoordinated(plan: &Plan) -> bool {
    let names_voters = |op: &Op| matches!(op, Op::Roster { .. } | Op::Voters { .. } | Op::NameVoters { .. });
    plan.config().election.mode == ElectionMode::Off
        && !plan.acts.iter().flat_map(|act| act.op.flatten()).any(names_voters)
}

/// Removes the coordination layer from every second member.
pub(super) fn without_coordination(mut plan: Plan) -> Plan {
    let nodes = (0..plan.nodes).step_by(2).map(Index).collect();
    plan.acts.insert(0, Act { at: Duration::ZERO, op: Op::WithoutCoordination { nodes } });
    plan
}

/// Leaves only the membership layer in a basic plan, which then has no broadcasts.
pub(super) fn membership_only(mut plan: Plan) -> Plan {
    plan.acts.retain(|act| act.bytes() == 0);
    plan.acts.insert(0, Act { at: Duration::ZERO, op: Op::MembershipOnly });
    plan
}
