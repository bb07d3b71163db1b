//! Tracks the version of each member map replica, and how the replica differs from the owner's map.

use std::collections::BTreeMap;

use bruit_core::{Node, NodeId, Version};

use super::Input;
use crate::base::Index;
use crate::kernel::Cluster;
use crate::process::Process;

/// The maximum number of keys that one line lists.
const KEYS_MAX: usize = 6;

/// The version of each replica, by reader and owner.
#[derive(Clone, Debug, Default)]
pub(super) struct Maps(BTreeMap<(Index, Index), Version>);

impl Maps {
    /// Inspects a member's replicas after an input. Returns the owner and a description of each changed
    /// replica.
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
            let before = self.0.insert((reader, owner), version);
            if before == Some(version) || version.number == 0 {
                continue;
            }

            // A member's record of a shard set changes with every move, which the notices already show.
            let mismatch = cluster
                .node(owner)
                .map_or_else(String::new, |owner_node| difference(node, owner_node, id, owner));
            if mismatch.is_empty() && has_only_shard_records(node, id) {
                continue;
            }

            let from = match input {
                Input::Datagram { from, sent, .. } => format!("the datagram that {from} sent at {sent}"),
                Input::Local => "its disk".to_owned(),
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

fn has_only_shard_records(reader: &Node, owner: NodeId) -> bool {
    let is_participant = |set: &&str| reader.shard_participants(set).iter().any(|member| member.id == owner);
    let records = reader.shard_set_names().into_iter().filter(is_participant).count();
    records > 0 && reader.store().map(owner, "").count() <= records
}

/// Describes the keys that are missing or extra in a replica of a member map, although the replica's version
/// is up to date.
fn difference(reader: &Node, owner_node: &Node, id: NodeId, owner: Index) -> String {
    if reader.store().version(id) != owner_node.store().version(id) {
        return String::new();
    }

    let values = |node: &Node| -> BTreeMap<String, Vec<u8>> {
        node.store().map(id, "").map(|value| (value.key.to_string(), value.bytes.to_vec())).collect()
    };
    let replica = values(reader);
    let map = values(owner_node);
    let keys_only_in = |one: &BTreeMap<String, Vec<u8>>, other: &BTreeMap<String, Vec<u8>>| {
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
