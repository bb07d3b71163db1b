//! The checks of the quorum: CQ1 to CQ5.

mod generations;
mod kept_changes;
mod majority_only;
mod roster_notices;
mod votes;

pub(super) use generations::Generations;
pub(super) use kept_changes::KeptChanges;
pub(super) use majority_only::MajorityOnly;
pub(super) use roster_notices::RosterNotices;
pub(super) use votes::Votes;

use bruit_core::Generation;
use bruit_core::quorum::RosterVersion;

/// Returns whether two rosters belong to the same cluster, which normally means that they descend from the
/// same first roster. If either generation number was derived from the roster itself (its highest bit is 0),
/// equal roster versions also suffice (rule E17).
pub(super) const fn is_same_cluster(
    one: (Generation, RosterVersion),
    other: (Generation, RosterVersion),
) -> bool {
    let is_derived = (one.0.0 & other.0.0) >> 63 == 0;
    one.0.origin() == other.0.origin() || is_derived && one.1.bits() == other.1.bits()
}

#[cfg(test)]
use bruit_core::{Command, Event, Node, NodeId, Time, quorum::NodeStatus};

/// Returns an isolated node with a roster of `voters` voters. It counts `up` of them as up, regardless of its
/// view.
#[cfg(test)]
fn voter(id: u64, voters: u64, up: u64) -> Node {
    let mut node = super::tests::fixture::node(id, 1, super::tests::fixture::config());
    super::tests::fixture::join_with_voters(&mut node, 1..=voters, Time::ZERO);
    for id in (1..=up).map(NodeId).filter(|other| *other != NodeId(id)) {
        node.handle(Event::Command(Command::SetStatus { id, status: NodeStatus::Up }), Time::ZERO);
    }
    node
}
