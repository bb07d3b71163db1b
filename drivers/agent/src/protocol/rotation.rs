//! The response of `bruit keyring rotate`.

use bruit::core::wire::KeyIds;
use bruit::core::{KeyId, Member, MemberState, Node};
use bruit::settings::Retire;
use serde::{Deserialize, Serialize};

use crate::base::duration::{format_ms, millis};
use crate::base::label::node_label;

/// A new encryption key, and the progress of its distribution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RotatedView {
    pub(crate) key: String,
    pub(crate) replaces: Vec<String>,
    /// The number of live members.
    pub(crate) members: usize,
    /// The live members that do not have the key yet.
    pub(crate) lacking: Vec<String>,
    /// The down members that do not have the key.
    pub(crate) away: Vec<String>,
    /// How long the old keys are still accepted. `None` with `--now`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replaced_for_ms: Option<u64>,
    /// Whether this member has retired the old keys.
    pub(crate) ended: bool,
}

impl RotatedView {
    pub(crate) fn of(node: &Node, key: KeyId, replaces: &KeyIds, retire: Retire) -> Self {
        let is_missing_key = |id| !node.key_ids(id).is_some_and(|keys| keys.contains(key));
        // Include the members that are reported as down only because of flap damping, since they receive the
        // key too.
        let is_live = |member: &Member<'_>| member.state.is_live() || node.probation(member.id).is_some();
        let lacking = |live: bool| {
            let members = node.members().filter(move |member| {
                member.state != MemberState::Left && is_live(member) == live && is_missing_key(member.id)
            });
            members.map(|member| node_label(node, member.id)).collect()
        };
        let has_key = |id: KeyId| node.keyring().is_some_and(|keyring| keyring.ids().any(|held| held == id));

        Self {
            key: key.to_string(),
            replaces: replaces.iter().map(|id| id.to_string()).collect(),
            members: node.members().filter(is_live).count(),
            lacking: lacking(true),
            away: lacking(false),
            replaced_for_ms: (retire == Retire::Later).then(|| millis(node.config().membership.forget_after)),
            ended: !replaces.iter().any(has_key),
        }
    }

    pub(crate) fn text(&self) -> String {
        let Self { key, replaces, members, lacking, away, replaced_for_ms, ended } = self;
        let replaces = replaces.join(", ");
        let mut text = format!("generated {key}, which replaces {replaces}\n");
        text += &format!("{} of {members} live members have it", members - lacking.len());

        match replaced_for_ms {
            _ if !lacking.is_empty() => text += &format!("; missing on: {}\n", lacking.join(", ")),
            None if *ended => text += ", and the old keys are retired\n",
            None => text += "; the old keys are retired once this agent has run with peers for ten minutes\n",
            Some(left) => {
                text += &format!(
                    "\nOffline members can rejoin automatically for another {}. New members need a copy of \
                     a current member's key file.\n",
                    format_ms(*left)
                );
            }
        }

        if replaced_for_ms.is_none() {
            for name in away {
                text += &format!(
                    "{name} is down and is missing the new key: copy the key file to it before restarting it\n"
                );
            }
        }
        text
    }
}
