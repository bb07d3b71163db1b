//! The response that `bruit top` polls.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::protocol::event::EventView;
use crate::protocol::health::HealthView;
use crate::protocol::probation::MemberEntryView;

/// All data on the screen of `bruit top`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TopView {
    /// The name of the agent's own member.
    pub(crate) name: String,
    pub(crate) cluster: String,
    pub(crate) health: HealthView,
    /// The leader's name, if there is a leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) leader: Option<String>,
    pub(crate) members: Vec<MemberEntryView>,
    /// How often each member has changed in the last ten minutes, by id.
    pub(crate) changes: BTreeMap<String, u32>,
    pub(crate) events: Vec<EventView>,
}
