//! The state of the registers in an operator's words.

use bruit_core::election::Leadership;
use bruit_core::registers::RegisterState;
use bruit_core::{Node, NodeId, Time};

use super::{HealthWarning, WarningId};
use crate::base::text::{harmless, node_label};

/// Returns the leader that this member knows.
pub fn leader(node: &Node) -> Option<NodeId> {
    let leadership = node.election().elected();
    if let Leadership::Following { leader, .. } = leadership {
        return Some(leader);
    }
    matches!(leadership, Leadership::Leading { .. }).then(|| node.id())
}

/// Describes a state, with the command that helps in it.
pub fn describe(node: &Node, state: &RegisterState) -> String {
    harmless(&node.explain_register_state(state)) + &remedy(node, state)
}

/// Returns the command that helps in this state, as a suffix for the node's description of the state.
pub fn remedy(node: &Node, state: &RegisterState) -> String {
    match (state, leader(node)) {
        // Without a copy, or with several histories, the description names the commands itself.
        (RegisterState::NeedsRecovery(_), Some(_))
            if node.registers().has_copy() && node.registers().histories().is_empty() =>
        {
            ": run `bruit register recover`".to_owned()
        }
        (RegisterState::WaitingFor(_), Some(_)) if !node.registers().is_in_use() => {
            "; until the first request has created the registers, each request needs all voters".to_owned()
        }
        (RegisterState::WaitingFor(ids), Some(_)) if ids.iter().any(|id| !is_voter(node, *id)) => {
            "; if the former voters are permanently lost, run `bruit register recover`".to_owned()
        }
        _ => String::new(),
    }
}

/// Returns why registers that are in use do not serve. A missing leader is reported elsewhere.
pub(crate) fn obstacle(node: &Node) -> Option<RegisterState> {
    let state = node.registers().state().filter(|_| node.registers().is_in_use())?;
    let is_harmless =
        matches!(state, RegisterState::Unused | RegisterState::Serving | RegisterState::NoLeader);
    (!is_harmless).then_some(state)
}

/// Returns the health warnings about registers that are in use.
pub(super) fn warnings(node: &Node, now: Time) -> Vec<HealthWarning> {
    let state = obstacle(node);
    let names_conflict = matches!(state, Some(RegisterState::NeedsRecovery(_)));
    let conflict = node.explain_register_histories().filter(|_| !names_conflict).map(|text| harmless(&text));
    let unavailable = state.map(|state| format!("registers unavailable: {}", describe(node, &state)));
    let lag = node.explain_register_lag(now).map(|text| format!("registers behind: {}", harmless(&text)));

    let texts = [
        (WarningId::RegistersUnavailable, unavailable),
        (WarningId::RegisterHistories, conflict),
        (WarningId::RegistersBehind, lag),
        (WarningId::RegistersNotDurable, diskless_warning(node)),
        (WarningId::RegistersNearlyFull, quota_warning(node)),
    ];
    texts.into_iter().filter_map(|(id, text)| Some(HealthWarning::new(id, text?))).collect()
}

/// Warns when less than a fifth of the quota is free. A member without a vote relies on the voters' gossip.
fn quota_warning(node: &Node) -> Option<String> {
    let bytes = node.registers().bytes();
    let quota = node.config().registers.quota_bytes as usize;

    if bytes > quota - quota / 5 {
        return Some(format!(
            "registers nearly full: {bytes} bytes are stored, and registers.quota_bytes is {quota}; delete keys \
             with `bruit register delete`"
        ));
    }

    let voter = node.registers().nearly_full_voter().filter(|_| !is_voter(node, node.id()))?;
    Some(format!(
        "registers nearly full: the copy of {} is close to its registers.quota_bytes; see `bruit register status`, \
         and delete keys with `bruit register delete`",
        node_label(node, voter)
    ))
}

/// Warns if a voter keeps its copy only in memory.
pub fn diskless_warning(node: &Node) -> Option<String> {
    let replicas = node.registers().replicas();
    let diskless = replicas.iter().filter(|replica| !replica.has_disk && is_voter(node, replica.id));
    let mut names: Vec<_> = diskless.map(|replica| node_label(node, replica.id)).collect();
    names.sort();

    (!names.is_empty()).then(|| {
        format!(
            "registers not durable: a restart erases the copy on {}; start each voter with --state",
            names.join(", ")
        )
    })
}

/// Whether the roster names this node as a voter.
pub fn is_voter(node: &Node, id: NodeId) -> bool {
    node.quorum().roster().and_then(|roster| roster.nodes.get(&id)).is_some_and(|seat| seat.voter)
}
