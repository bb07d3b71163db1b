//! Tracks which KV writes each member has received.

use std::collections::BTreeMap;

use bruit_core::kv::{Change, Cursor};

use super::Input;
use crate::base::Index;
use crate::checks::timeline::describe_payload;
use crate::kernel::Cluster;
use crate::process::Process;

/// The maximum number of keys that one line lists.
const KEYS_MAX: usize = 6;

/// A cursor into each member's KV changes. The explanation already describes the changes before the cursor.
#[derive(Debug, Default)]
pub(crate) struct Keys(BTreeMap<Index, Cursor>);

impl Keys {
    /// Describes the [`changes`](Self::changes) of a member, and the datagram that caused them.
    pub(super) fn changes_with_source<P: Process>(
        &mut self,
        node: Index,
        input: &Input,
        cluster: &Cluster<P>,
    ) -> Option<String> {
        let changes = self.changes(node, cluster)?;
        Some(match input {
            Input::Datagram { from, sent, .. } => {
                format!("{changes}, carried by the datagram that {from} sent at {sent}")
            }
            Input::Local => changes,
        })
    }

    /// Describes the KV changes of a member since the last call.
    pub(crate) fn changes<P: Process>(&mut self, node: Index, cluster: &Cluster<P>) -> Option<String> {
        let keys = cluster.node(node)?.kv();
        let since = self.0.insert(node, keys.cursor());

        // A restarted member has no valid cursor, so all its keys count as new.
        let all =
            || keys.list("").map(|entry| Change { key: entry.key.clone(), value: Some(entry) }).collect();
        let changes: Vec<Change<'_>> =
            since.and_then(|since| keys.changes("", since).ok()).unwrap_or_else(all);

        let name = |change: &Change<'_>| match &change.value {
            Some(entry) => format!("{}{}", change.key, describe_payload("", &entry.bytes)),
            None => format!("{} deleted", change.key),
        };
        let mut names: Vec<String> = changes.iter().take(KEYS_MAX).map(name).collect();
        if changes.len() > KEYS_MAX {
            names.push(format!("{} more", changes.len() - KEYS_MAX));
        }
        (!names.is_empty()).then(|| format!("has {}", names.join(", ")))
    }

    pub(crate) fn forget(&mut self, node: Index) {
        self.0.remove(&node);
    }
}
