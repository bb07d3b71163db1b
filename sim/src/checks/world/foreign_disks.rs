//! Whether a member with another cluster's disk could recognise that disk as foreign (rule E17).

use std::collections::BTreeSet;

use bruit_core::{Node, Notice, Slot};

use super::voters::VoterHistory;
use crate::base::Index;
use crate::checks::nodes::Nodes;
use crate::kernel::{Happening, Memory};
use crate::process::foreign;

#[derive(Clone, Debug, Default)]
pub(crate) struct ForeignDisks {
    /// The processes that have a foreign disk, and have not archived its state.
    holders: BTreeSet<Index>,
    /// The processes that have a roster on their disks.
    stored_rosters: BTreeSet<Index>,
    /// Whether a holder has run while the members that it could reach showed no other roster.
    was_unopposed: bool,
}

impl ForeignDisks {
    pub(super) fn observe(&mut self, event: &Happening<'_>, voters: &VoterHistory, nodes: &dyn Nodes) {
        match *event {
            Happening::Restarted { node, memory: Memory::ForeignDisk } => {
                self.holders.insert(node);
            }
            Happening::Durable { node, slot: Slot::Roster, .. } => {
                self.stored_rosters.insert(node);
            }
            Happening::Notice { node, notice: Notice::LeftAside { .. } } => {
                self.holders.remove(&node);
            }
            Happening::Handled { node } if self.holders.contains(&node) => {
                let shows_roster = |other: &Index| {
                    // With `election.durable`, a member advertises its roster only once it is stored (rule
                    // E2).
                    let is_advertised = |node: &Node| {
                        voters.is_confirmed(node)
                            && (!node.config().election.durable || self.stored_rosters.contains(other))
                    };
                    let has_roster = nodes
                        .node(*other)
                        .is_some_and(|node| node.quorum().roster().is_some() && is_advertised(node));
                    has_roster && !self.holders.contains(other) && nodes.connected(*other, node)
                };
                let opponents: Vec<Index> = (0..).take(nodes.len()).map(Index).filter(shows_roster).collect();
                self.was_unopposed |= opponents.is_empty() || has_joined_other_group(node, &opponents, nodes);
            }
            _ => {}
        }
    }

    /// Returns whether a value may have come from a foreign disk that nothing contradicted.
    pub(crate) fn explains(&self, value: &[u8]) -> bool {
        self.was_unopposed && value == foreign::VALUE.as_bytes()
    }
}

/// Returns whether `holder` has joined members that know none of `opponents`. Members that start together
/// behind a load balancer can form such a separate group, until a heal round merges it with the others.
fn has_joined_other_group(holder: Index, opponents: &[Index], nodes: &dyn Nodes) -> bool {
    let processes = || (0..).take(nodes.len()).map(Index);
    let knows = |observer: Index, subject: Index| {
        let Some(record) = nodes.node(subject).and_then(|node| nodes.member(observer, node.id())) else {
            return false;
        };

        // The record may describe a duplicate, which has another disk.
        let has_record = |node: &Node| (node.id(), node.boot()) == (record.id, record.boot);
        !processes().any(|other| other != subject && nodes.node(other).is_some_and(has_record))
    };
    let group: Vec<Index> = processes().filter(|other| *other == holder || knows(holder, *other)).collect();

    group.len() > 1 && !group.iter().any(|member| opponents.iter().any(|opponent| knows(*member, *opponent)))
}
