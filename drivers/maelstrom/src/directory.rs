//! The mapping between Maelstrom's names and the core's ids and addresses.
//!
//! Ids and addresses depend only on the name, not on its position in `node_ids`, because each node may
//! receive that list in a different order.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Bound::{Excluded, Unbounded};

use bruit_core::{NodeId, virtual_addr};

/// Returns the virtual address for a node name.
pub(crate) fn address(name: &str) -> SocketAddr {
    virtual_addr(NodeId::from_name(name).0)
}

/// The nodes listed in `init`, including the local node.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    local: SocketAddr,
    names: BTreeMap<SocketAddr, String>,
}

impl Directory {
    pub(crate) fn new(local: &str, nodes: &[String]) -> Self {
        let names = nodes.iter().map(String::as_str).chain([local]);
        let names = names.map(|name| (address(name), name.to_owned())).collect();
        Self { local: address(local), names }
    }

    /// The number of nodes.
    pub(crate) fn len(&self) -> usize {
        self.names.len()
    }

    /// The name of the node with this address.
    pub(crate) fn name(&self, addr: SocketAddr) -> Option<&str> {
        self.names.get(&addr).map(String::as_str)
    }

    /// True if this is the name of a node.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.names.contains_key(&address(name))
    }

    /// Returns this node's seeds: the half of the nodes that follow it in a ring ordered by address.
    ///
    /// In each pair of nodes, usually just one then contacts the other. This saves messages, which Maelstrom
    /// counts: each join takes four.
    pub(crate) fn seeds(&self) -> Vec<SocketAddr> {
        let successors = self.names.range((Excluded(self.local), Unbounded));
        let ring = successors.chain(self.names.range(..self.local)).map(|(addr, _)| *addr);
        ring.take(self.names.len() / 2).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory(local: &str, count: usize) -> Directory {
        let nodes: Vec<String> = (0..count).map(|node| format!("n{node}")).collect();
        Directory::new(local, &nodes)
    }

    #[test]
    fn names_map_to_addresses_and_back() {
        let view = directory("n1", 3);
        assert_eq!(view.name(address("n2")), Some("n2"));
        assert_eq!(view.name(address("c1")), None);
        assert!(view.has("n1") && !view.has("c1"));
        assert_eq!(directory("n9", 3).len(), 4, "a node that is not in the list is added");
    }

    #[test]
    fn seeds_connect_every_pair_of_distinct_nodes() {
        for count in [1, 2, 3, 5, 24, 25] {
            let all: Vec<Directory> = (0..count).map(|node| directory(&format!("n{node}"), count)).collect();
            let contacts = |view: &Directory, other: &Directory| view.seeds().contains(&other.local);
            for view in &all {
                assert!(!contacts(view, view));
                for other in all.iter().filter(|other| other.local != view.local) {
                    assert!(contacts(view, other) || contacts(other, view), "{count}");
                }
            }

            let sum: usize = all.iter().map(|view| view.seeds().len()).sum();
            assert!(sum <= count * count / 2, "{count}");
        }
    }
}
