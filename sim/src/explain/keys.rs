//! Tracks which KV writes each member has received.

use std::collections::BTreeMap;

use bruit_core::kv::{Change, Cursor};

use super::Input;
use crate::base::Index;
use crate::checks::timeline::describe_payload;
use crate::kernel::Cluster;
use crate::process::Process;

/// The most keys of one change that are named.
const KEYS_MAX: usize = 6;

/// How far the changes of each member were told.
#[derive(Debug, Default)]
pub(crate) struct Keys(BTreeMap<Index, Cursor>);

impl Keys {
    /// The [`changes`](Self::changes) of a member, and the datagram that has brought them.
    pub(super) fn changes_by<P: Process>(
        &mut self,
        node: Index,
        input: &Input,
        cluster: &Cluster<P>,
    ) -> Option<String> {
        let changes = self.changes(node, cluster)?;
        Some(match input {
            Input::Heard { from, sent, .. } => {
                format!("{changes}, carried by the datagram that {from} sent at {sent}")
            }
            Input::Own => changes,
        })
    }

    /// The changes of a member since the last call, in a sentence.
    pub(crate) fn changes<P: Process>(&mut self, node: Index, cluster: &Cluster<P>) -> Option<String> {
        let keys = cluster.node(node)?.kv();
        let since = self.0.insert(node, keys.cursor());
        // A member that has restarted had no keys.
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
