//! The members that have ever been voters. Only their faults void the guarantees of leases and locks.

use std::collections::BTreeSet;

use bruit_core::{Config, NodeId, Notice};

use crate::checks::nodes::Nodes;
use crate::kernel::{Happening, Memory};

#[derive(Clone, Debug, Default)]
pub(crate) struct VoterHistory {
    pub(super) ids: BTreeSet<NodeId>,
    has_restarted: bool,
    has_lost_disk: bool,
}

impl VoterHistory {
    pub(super) fn observe(&mut self, event: &Happening<'_>, nodes: &dyn Nodes) {
        match *event {
            // A process votes only if its own roster lists it as a voter.
            Happening::Handled { node } | Happening::Notice { node, notice: Notice::Roster { .. } } => {
                let voter = nodes.node(node).filter(|node| node.quorum().votes(node.id()));
                self.ids.extend(voter.map(bruit_core::Node::id));
            }
            Happening::Restarted { node, memory }
                if nodes.node(node).is_some_and(|node| self.ids.contains(&node.id())) =>
            {
                self.has_restarted = true;
                self.has_lost_disk |= memory != Memory::Disk;
            }
            _ => {}
        }
    }

    /// Returns whether a voter may have forgotten its promises, so that fencing tokens may fall (rule E5).
    pub(crate) const fn may_have_forgotten(&self, config: &Config) -> bool {
        self.has_lost_disk || self.has_restarted && !config.election.durable
    }
}
