//! Tracks the writes to each member map, and how a replica differs from the owner's map.

use std::collections::BTreeMap;

use bruit_core::sorted::SortedMap;
use bruit_core::{Node, NodeId, Version};

use super::Input;
use super::keys::KeyChange;
use crate::base::Index;
use crate::kernel::Cluster;
use crate::process::Process;

/// The maximum number of keys that one line lists.
const KEYS_MAX: usize = 6;

/// The prefix of the keys that bruit writes itself, such as the records of shard sets. Notices show their effects.
const INTERNAL_PREFIX: &str = "bruit.";

type Values = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Debug, Default)]
pub(super) struct Maps {
    /// The version of each replica, by reader and owner.
    versions: SortedMap<(Index, Index), Version>,
    /// The content of each member's own map.
    written: SortedMap<Index, Values>,
}

fn values(reader: &Node, owner: NodeId) -> Values {
    reader.store().map(owner, "").map(|value| (value.key.to_string(), value.bytes.to_vec())).collect()
}

impl Maps {
    /// Describes what a member has written to its own map since the last call.
    pub(super) fn new_writes<P: Process>(&mut self, owner: Index, cluster: &Cluster<P>) -> Option<String> {
        let node = cluster.node(owner)?;
        let version = node.store().version(node.id())?;
        if self.versions.insert((owner, owner), version) == Some(version) {
            return None;
        }

        let mut current = values(node, node.id());
        current.retain(|key, _| !key.starts_with(INTERNAL_PREFIX));
        let before = self.written.remove(&owner).unwrap_or_default();

        let written = current.iter().filter(|(key, value)| before.get(*key) != Some(value));
        let deleted = before.keys().filter(|key| !current.contains_key(*key));
        let changes: Vec<KeyChange> = written
            .map(|(key, value)| KeyChange::new(key, Some(value)))
            .chain(deleted.map(|key| KeyChange::new(key, None)))
            .collect();

        self.written.insert(owner, current);
        (!changes.is_empty()).then(|| format!("has {} in its map", KeyChange::list(&changes)))
    }

    /// Inspects a member's replicas after an input. Returns the owner and a description of each changed
    /// replica that is wrong.
    pub(super) fn poll<P: Process>(
        &mut self,
        reader: Index,
        input: &Input,
        cluster: &Cluster<P>,
    ) -> Vec<(Index, String)> {
        let Some(node) = cluster.node(reader) else { return Vec::new() };
        let mut sentences = Vec::new();
        for owner in cluster.indices().filter(|owner| *owner != reader) {
            let id = cluster.id(owner);
            let Some(version) = node.store().version(id) else { continue };
            let before = self.versions.insert((reader, owner), version);
            if before == Some(version) || version.number == 0 {
                continue;
            }

            let mismatch = cluster
                .node(owner)
                .map_or_else(String::new, |owner_node| difference(node, owner_node, id, owner));
            if mismatch.is_empty() {
                continue;
            }

            let from = match input {
                Input::Datagram { from, sent, .. } => format!("the datagram that {from} sent at {sent}"),
                Input::Local | Input::MapWrite => "its disk".to_owned(),
            };
            let earlier = before.filter(|before| before.number > 0 && before.epoch == version.epoch);
            let earlier =
                earlier.map_or_else(String::new, |before| format!(" after version {}", before.number));
            sentences.push((
                owner,
                format!("has version {} of {owner}'s map{earlier}, from {from}{mismatch}", version.number),
            ));
        }
        sentences
    }
}

/// Describes the keys that are missing or extra in a replica of a member map, although the replica's version
/// is up to date.
fn difference(reader: &Node, owner_node: &Node, id: NodeId, owner: Index) -> String {
    if reader.store().version(id) != owner_node.store().version(id) {
        return String::new();
    }

    let replica = values(reader, id);
    let map = values(owner_node, id);
    let keys_only_in = |one: &Values, other: &Values| {
        let keys =
            one.iter().filter(|(key, value)| other.get(*key) != Some(value)).map(|(key, _)| key.clone());
        keys.take(KEYS_MAX).collect::<Vec<_>>().join(", ")
    };

    match (keys_only_in(&map, &replica), keys_only_in(&replica, &map)) {
        (missing, _) if !missing.is_empty() => {
            format!("; but it is missing {missing}, which {owner} has at that version")
        }
        (_, extra) if !extra.is_empty() => {
            format!("; but it still has {extra}, which {owner} does not have at that version")
        }
        _ => String::new(),
    }
}
