//! Plans whose members omit layers (rule G9).

use core::time::Duration;

use bruit_core::ElectionMode;

use super::{Act, Plan};
use crate::base::Index;
use crate::kernel::Op;

/// Removes the coordination layer from the members that no roster names. Returns `None` if all members can vote,
/// because the timed checks assume that a running voter takes part.
pub(super) fn without_coordination(mut plan: Plan) -> Option<Plan> {
    let named = plan.acts.iter().flat_map(|act| act.op.flatten()).filter_map(named_members).max();
    let nodes: Vec<Index> = match named {
        Some(named) => (named..plan.nodes).map(Index).collect(),
        None if plan.config().election.mode == ElectionMode::Off => {
            (0..plan.nodes).step_by(2).map(Index).collect()
        }
        None => Vec::new(),
    };
    if nodes.is_empty() {
        return None;
    }

    plan.acts.insert(0, Act { at: Duration::ZERO, op: Op::WithoutCoordination { nodes } });
    Some(plan)
}

/// Returns how many of the first processes the operation can put into a roster.
#[expect(clippy::wildcard_enum_match_arm, reason = "few operations set a roster")]
const fn named_members(op: &Op) -> Option<u32> {
    match *op {
        Op::Roster { voters, others, .. } => Some(voters + others),
        Op::Voters { first, voters, .. } => Some(first.0 + voters),
        Op::NameVoters { voters } => Some(voters),
        _ => None,
    }
}

/// Leaves only the membership layer in a basic plan, which then has no broadcasts.
pub(super) fn membership_only(mut plan: Plan) -> Plan {
    // A basic plan can schedule a restart after the healing, which has already restarted that process.
    plan.acts.retain(|act| act.bytes() == 0 && act.at < plan.safety);
    plan.acts.insert(0, Act { at: Duration::ZERO, op: Op::MembershipOnly });
    plan
}
