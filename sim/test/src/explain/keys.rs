//! Tracks which KV writes each member has received.

use bruit_core::Node;
use bruit_core::kv::{Change, Cursor};
use bruit_core::sorted::SortedMap;

use super::Input;
use crate::base::Index;
use crate::kernel::Cluster;
use crate::process::Process;
use crate::timeline::describe_payload;

/// The maximum number of keys that one line lists.
const KEYS_MAX: usize = 6;

/// A new value of a key, or its deletion.
#[derive(Debug)]
pub(crate) struct KeyChange {
    pub(crate) key: String,
    /// The key with its value, for a timeline.
    pub(crate) text: String,
}

impl KeyChange {
    pub(super) fn new(key: &str, value: Option<&[u8]>) -> Self {
        let value = value.map_or_else(|| " deleted".to_owned(), |bytes| describe_payload("", bytes));
        Self { key: key.to_owned(), text: format!("{key}{value}") }
    }

    /// Lists the first few changes, and counts the rest.
    pub(super) fn list(changes: &[Self]) -> String {
        let mut texts: Vec<String> =
            changes.iter().take(KEYS_MAX).map(|change| change.text.clone()).collect();
        if changes.len() > KEYS_MAX {
            texts.push(format!("{} more", changes.len() - KEYS_MAX));
        }
        texts.join(", ")
    }
}

/// A cursor into each member's KV changes. The explanation already describes the changes before the cursor.
#[derive(Debug, Default)]
pub(crate) struct Keys(SortedMap<Index, Cursor>);

impl Keys {
    /// Describes the [`changes`](Self::changes) of a member, and the datagram that caused them.
    pub(super) fn changes_with_source<P: Process>(
        &mut self,
        node: Index,
        input: &Input,
        cluster: &Cluster<P>,
    ) -> Option<String> {
        let changes = self.changes(node, cluster);
        if changes.is_empty() {
            return None;
        }

        let changes = format!("has {}", KeyChange::list(&changes));
        Some(match input {
            Input::Datagram { from, sent, .. } => {
                format!("{changes}, carried by the datagram that {from} sent at {sent}")
            }
            Input::Local | Input::MapWrite => changes,
        })
    }

    /// Returns the KV changes of a member since the last call.
    pub(crate) fn changes<P: Process>(&mut self, node: Index, cluster: &Cluster<P>) -> Vec<KeyChange> {
        let Some(keys) = cluster.node(node).map(Node::kv) else { return Vec::new() };
        let since = self.0.insert(node, keys.cursor());

        // A restarted member has no valid cursor, so all its keys count as new.
        let all =
            || keys.list("").map(|entry| Change { key: entry.key.clone(), value: Some(entry) }).collect();
        let changes: Vec<Change<'_>> =
            since.and_then(|since| keys.changes("", since).ok()).unwrap_or_else(all);
        changes
            .iter()
            .map(|change| KeyChange::new(&change.key, change.value.as_ref().map(|entry| &*entry.bytes)))
            .collect()
    }

    pub(crate) fn forget(&mut self, node: Index) {
        self.0.remove(&node);
    }
}
