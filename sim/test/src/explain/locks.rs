//! Tracks lock requests. A node issues no notice about a request until a leader has responded.

use bruit_core::locks::LockState;
use bruit_core::sorted::SortedMap;

use crate::base::Index;
use crate::kernel::Cluster;
use crate::process::Process;

/// The locks that each member held or waited for at its latest poll.
#[derive(Debug, Default)]
pub(super) struct Locks(SortedMap<Index, Vec<String>>);

impl Locks {
    /// Returns one sentence for each lock that a member has requested since the last call.
    pub(super) fn poll<P: Process>(&mut self, node: Index, cluster: &Cluster<P>) -> Vec<String> {
        let requests = || cluster.node(node).into_iter().flat_map(|node| node.locks().own());
        let before =
            self.0.insert(node, requests().map(|(name, _)| name.to_owned()).collect()).unwrap_or_default();
        let waits = requests().filter(|(_, state)| matches!(state, LockState::Waiting { .. }));
        let new = waits.filter(|(name, _)| !before.iter().any(|known| known == name));
        new.map(|(name, _)| format!("has requested the lock {name:?}, but does not hold it yet")).collect()
    }
}
