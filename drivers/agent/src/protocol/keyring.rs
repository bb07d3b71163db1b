//! The distribution of encryption keys among the members, for `bruit keyring`.

use bruit::core::{KeyId, MemberState, Node};
use serde::{Deserialize, Serialize};

use crate::base::label::node_label;
use crate::base::table::table;
use crate::protocol::probation::state_of;

/// An encryption key and the members that have it. The key `unsealed` stands for unencrypted traffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyView {
    pub(crate) key: String,
    /// Whether this agent has the key.
    pub(crate) held: bool,
    /// The number of members that have the key, excluding members that have left.
    pub(crate) members: usize,
    /// The names of the members without the key. The state is appended for members that are not alive.
    pub(crate) lacking: Vec<String>,
}

impl KeyView {
    /// Returns the keys of all members, starting with this agent's keys.
    pub(crate) fn all(node: &Node) -> Vec<Self> {
        let members: Vec<_> = node.members().filter(|member| member.state != MemberState::Left).collect();
        let has_key = |id, key| node.key_ids(id).is_some_and(|keys| keys.contains(key));
        let ids = |id| node.key_ids(id).into_iter().flat_map(|keys| keys.iter().collect::<Vec<_>>());

        let mut keys: Vec<KeyId> = Vec::new();
        for key in ids(node.id()).chain(members.iter().flat_map(|member| ids(member.id))) {
            if !keys.contains(&key) {
                keys.push(key);
            }
        }

        let view = |key: KeyId| {
            let lacking = members.iter().filter(|member| !has_key(member.id, key)).map(|member| {
                let label = node_label(node, member.id);
                let is_alive = member.state == MemberState::Alive;
                if is_alive { label } else { format!("{label} ({})", state_of(node, member)) }
            });
            let lacking: Vec<_> = lacking.collect();
            let held = has_key(node.id(), key);
            Self { key: key.to_string(), held, members: members.len() - lacking.len(), lacking }
        };
        keys.into_iter().map(view).collect()
    }

    pub(crate) fn table(keys: &[Self]) -> String {
        let row = |view: &Self| {
            let Self { key, held, members, lacking } = view;
            let mut notes = Vec::new();
            if !lacking.is_empty() {
                notes.push(format!("missing on: {}", lacking.join(", ")));
            }
            if !held {
                notes.push("not in this agent's keyring".to_owned());
            }

            let can_require_encryption =
                key == "unsealed" && keys.iter().any(|key| key.key != "unsealed" && key.lacking.is_empty());
            if can_require_encryption {
                notes.push("all members have a key: delete this line from the key files".to_owned());
            }
            [key.clone(), format!("{members} of {}", members + lacking.len()), notes.join("; ")]
        };
        table(["KEY", "MEMBERS", "NOTE"], &keys.iter().map(row).collect::<Vec<_>>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(key: &str, members: usize, lacking: &[&str]) -> KeyView {
        let lacking = lacking.iter().map(|name| (*name).to_owned()).collect();
        KeyView { key: key.to_owned(), held: true, members, lacking }
    }

    #[test]
    fn disabling_plaintext_is_suggested_once_all_members_have_a_key() {
        let text = KeyView::table(&[view("81aa03ff", 2, &["web-7 (down)"]), view("unsealed", 3, &[])]);
        assert_eq!(
            text,
            "KEY       MEMBERS  NOTE\n81aa03ff  2 of 3   missing on: web-7 (down)\nunsealed  3 of 3\n"
        );

        let text = KeyView::table(&[view("81aa03ff", 3, &[]), view("unsealed", 3, &[])]);
        assert!(
            text.ends_with(
                "unsealed  3 of 3   all members have a key: delete this line from the key files\n"
            )
        );
    }
}
