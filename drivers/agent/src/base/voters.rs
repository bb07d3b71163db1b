//! Helpers that combine the roster with the membership view.

use bruit::coordination::Leadership;
use bruit::core::quorum::Roster;
use bruit::core::{MemberState, Node, NodeId};
pub(crate) use bruit::internal::health::registers::is_voter;

use crate::base::label::{harmless, node_label};

/// Returns a hint about voters that have left gracefully but still count towards the quorum size.
pub(crate) fn departed_voters_hint(node: &Node) -> Option<String> {
    let departed = node.quorum().nodes().filter(|listed| listed.seat.voter && has_left(node, listed.id));
    let mut departed: Vec<_> = departed.map(|listed| harmless(&listed.seat.name)).collect();
    departed.sort();

    let verb = if departed.len() == 1 {
        "has left but still counts as a voter"
    } else {
        "have left but still count as voters"
    };
    let remedy = if node.election().elected() == Leadership::NoQuorum {
        "start the voters again, and use `bruit recover` only if they are permanently lost"
    } else {
        "to remove a voter permanently, run `bruit roster remove`"
    };

    (!departed.is_empty()).then(|| format!("{} {verb}; {remedy}", departed.join(", ")))
}

pub(crate) fn has_left(node: &Node, id: NodeId) -> bool {
    node.member(id).is_some_and(|member| member.state == MemberState::Left)
}

pub(crate) fn is_live(node: &Node, id: NodeId) -> bool {
    node.member(id).is_some_and(|member| matches!(member.state, MemberState::Alive | MemberState::Suspect))
}

/// Returns a node's name from the new roster, the current roster or the member list, in that order.
pub(crate) fn roster_node_label(node: &Node, new: &Roster, id: NodeId) -> String {
    let seat = new.nodes.get(&id).or_else(|| node.quorum().roster()?.nodes.get(&id));
    seat.map_or_else(|| node_label(node, id), |seat| harmless(&seat.name))
}
