//! How far the copies of the maps in the store are, and what they lack.

use std::collections::BTreeMap;

use bruit_core::{Node, NodeId, Version};

use super::Input;
use crate::base::Index;
use crate::kernel::Cluster;
use crate::process::Process;

/// The most keys that are named.
const KEYS_MAX: usize = 6;

/// The version of each copy that a member has, by reader and owner.
#[derive(Clone, Debug, Default)]
pub(super) struct Maps(BTreeMap<(Index, Index), Version>);

impl Maps {
    /// Looks at the copies of a member after an input. Returns a sentence for each that has changed, with its owner.
    pub(super) fn look<P: Process>(
        &mut self,
        reader: Index,
        input: &Input,
        cluster: &Cluster<P>,
    ) -> Vec<(Index, String)> {
        let Some(node) = cluster.node(reader) else { return Vec::new() };
        let mut told = Vec::new();
        for owner in cluster.indices().filter(|owner| *owner != reader) {
            let id = cluster.id(owner);
            let Some(version) = node.store().version(id) else { continue };
            let before = self.0.insert((reader, owner), version);
            if before == Some(version) || version.number == 0 {
                continue;
            }
            let from = match input {
                Input::Heard { from, sent, .. } => format!("the datagram that {from} sent at {sent}"),
                Input::Own => "its disk".to_owned(),
            };
            let earlier = before.filter(|before| before.number > 0 && before.epoch == version.epoch);
            let earlier =
                earlier.map_or_else(String::new, |before| format!(" after version {}", before.number));
            let lacks = cluster.node(owner).map_or_else(String::new, |own| difference(node, own, id, owner));
            told.push((
                owner,
                format!("has version {} of {owner}'s map{earlier}, from {from}{lacks}", version.number),
            ));
        }
        told
    }
}

/// What a copy lacks, or has too much, if it is as far as the map of the owner.
fn difference(reader: &Node, own: &Node, id: NodeId, owner: Index) -> String {
    if reader.store().version(id) != own.store().version(id) {
        return String::new();
    }
    let values = |node: &Node| -> BTreeMap<String, Vec<u8>> {
        node.store().map(id, "").map(|value| (value.key.to_string(), value.bytes.to_vec())).collect()
    };
    let (copy, map) = (values(reader), values(own));
    let only = |one: &BTreeMap<String, Vec<u8>>, other: &BTreeMap<String, Vec<u8>>| {
        let keys =
            one.iter().filter(|(key, value)| other.get(*key) != Some(value)).map(|(key, _)| key.clone());
        keys.take(KEYS_MAX).collect::<Vec<_>>().join(", ")
    };
    match (only(&map, &copy), only(&copy, &map)) {
        (lacks, _) if !lacks.is_empty() => {
            format!("; but it is missing {lacks}, which {owner} has at that version")
        }
        (_, more) if !more.is_empty() => {
            format!("; but it still has {more}, which {owner} does not have at that version")
        }
        _ => String::new(),
    }
}
