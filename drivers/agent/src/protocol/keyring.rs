//! Which member has which key, for `bruit keyring`.

use bruit_udp::core::{KeyId, MemberState, Node};
use serde::{Deserialize, Serialize};

use crate::base::label::node_label;
use crate::base::table::table;
use crate::protocol::probation::state_of;

/// A key, or `unsealed` for datagrams that are not encrypted, and the members that read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyView {
    pub(crate) key: String,
    /// Whether this agent reads it.
    pub(crate) held: bool,
    /// How many members read it, of all that have not left.
    pub(crate) members: usize,
    /// The members that do not. One that is not alive has its state behind the name.
    pub(crate) lacking: Vec<String>,
}

impl KeyView {
    /// Every key that a member reads; those of this agent come first.
    pub(crate) fn all(node: &Node) -> Vec<Self> {
        let members: Vec<_> = node.members().filter(|member| member.state != MemberState::Left).collect();
        let reads = |id, key| node.key_ids(id).is_some_and(|keys| keys.contains(key));
        let ids = |id| node.key_ids(id).into_iter().flat_map(|keys| keys.iter().collect::<Vec<_>>());
        let mut keys: Vec<KeyId> = Vec::new();
        for key in ids(node.id()).chain(members.iter().flat_map(|member| ids(member.id))) {
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
        let view = |key: KeyId| {
            let lacking = members.iter().filter(|member| !reads(member.id, key)).map(|member| {
                let label = node_label(node, member.id);
                let is_alive = member.state == MemberState::Alive;
                if is_alive { label } else { format!("{label} ({})", state_of(node, member)) }
            });
            let lacking: Vec<_> = lacking.collect();
            let held = reads(node.id(), key);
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
            let is_last_step =
                key == "unsealed" && keys.iter().any(|key| key.key != "unsealed" && key.lacking.is_empty());
            if is_last_step {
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
    fn the_table_says_when_the_last_step_to_an_encrypted_group_may_come() {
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
