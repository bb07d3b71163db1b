//! Members on probation (rule B14): they are alive again, and still shown as down for a while, because they came and went too often.

use bruit_udp::core::{Member, Node, NodeId, Time};
use serde::{Deserialize, Serialize};

use crate::base::duration::{millis, span};
use crate::base::label::node_label;
use crate::base::units::state_name;
use crate::protocol::member::MemberView;

/// The state of a member on probation, where lines for people have a state.
pub(crate) const ON_PROBATION: &str = "down (on probation)";
/// The same in parentheses and in counts.
pub(crate) const PROBATION: &str = "on probation";

/// A member in the list of all, for display.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ListedView {
    #[serde(flatten)]
    pub(crate) member: MemberView,
    /// Milliseconds until it is shown as up again, if it is alive and on probation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) probation_ms: Option<u64>,
}

impl ListedView {
    /// The state for people.
    pub(crate) fn state(&self) -> String {
        if self.probation_ms.is_some() { ON_PROBATION.to_owned() } else { self.member.state.clone() }
    }
}

/// The state of a member in parentheses and in counts.
pub(crate) fn state_of(node: &Node, member: &Member<'_>) -> &'static str {
    if node.probation(member.id).is_some() { PROBATION } else { state_name(member.state) }
}

/// The time until a member is shown as up again, in milliseconds, if it is on probation.
pub(crate) fn left_ms(node: &Node, id: NodeId, now: Time) -> Option<u64> {
    node.probation(id).map(|until| millis(until.since(now)))
}

/// What a probation of this time means.
pub(crate) fn meaning(left_ms: u64) -> String {
    format!("it is alive, and will be shown as up in {}", span(left_ms))
}

/// A sentence about each member on probation, by name.
pub(crate) fn sentences(node: &Node, now: Time) -> Vec<String> {
    let told = node.members().filter_map(|member| {
        let left = left_ms(node, member.id, now)?;
        Some(format!("{} is on probation: {}", node_label(node, member.id), meaning(left)))
    });
    let mut told: Vec<_> = told.collect();
    told.sort();
    told
}
