//! Flap damping, or probation: a member that has failed and recovered too often, or whose link is bad, is
//! reported as down for a while after it recovers (rules B14 and B29).

use bruit::core::{Member, Node, NodeId, Time};
use serde::{Deserialize, Serialize};

use crate::base::duration::{format_ms, millis};
use crate::base::format::state_name;
use crate::base::label::node_label;
use crate::protocol::member::MemberView;

/// The text in a table's state column for a member on probation: a live member that flap damping still
/// reports as down.
pub(crate) const ON_PROBATION: &str = "down (on probation)";
/// The short form of [`ON_PROBATION`], for use in parentheses and counts.
pub(crate) const PROBATION: &str = "on probation";

/// An entry in the member list.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MemberEntryView {
    #[serde(flatten)]
    pub(crate) member: MemberView,
    /// Milliseconds until the member is reported as up again, if it is on probation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) probation_ms: Option<u64>,
    /// Whether the member is on probation because it reports a bad link.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub(crate) bad_link: bool,
}

impl MemberEntryView {
    /// Returns the text for a table's state column.
    pub(crate) fn state(&self) -> String {
        match self.probation_ms {
            Some(_) if self.bad_link => "down (bad link)".to_owned(),
            Some(_) => ON_PROBATION.to_owned(),
            None => self.member.state.clone(),
        }
    }
}

/// Returns the short form of a member's state, for use in parentheses and counts.
pub(crate) fn state_of(node: &Node, member: &Member<'_>) -> &'static str {
    if node.probation(member.id).is_some() { PROBATION } else { state_name(member.state) }
}

/// Returns the milliseconds until a flapping member is reported as up again, or `None` if it is not being
/// held down.
pub(crate) fn left_ms(node: &Node, id: NodeId, now: Time) -> Option<u64> {
    node.probation(id).map(|until| millis(until.since(now)))
}

/// Returns the message that a flapping member is alive, and will be shown as up in `left_ms` milliseconds.
pub(crate) fn describe(left_ms: u64) -> String {
    format!("it is alive, and will be shown as up in {}", format_ms(left_ms))
}

/// Explains why a live member is reported as down. Returns `None` if it is not on probation.
pub(crate) fn note(node: &Node, id: NodeId, now: Time) -> Option<String> {
    let left = left_ms(node, id, now)?;
    let reason = if node.has_bad_link(id) {
        format!(
            "it is alive, but reports a bad link, and will be shown as up about {} after the repair",
            format_ms(left)
        )
    } else {
        describe(left)
    };
    Some(format!("{} is on probation: {reason}", node_label(node, id)))
}

/// Returns a note about each live member that is reported as down because it has been flapping, sorted by
/// name.
pub(crate) fn notes(node: &Node, now: Time) -> Vec<String> {
    let mut notes: Vec<_> = node.damped_members().filter_map(|member| note(node, member.id, now)).collect();
    notes.sort();
    notes
}
