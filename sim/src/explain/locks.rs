//! Who has asked for which lock. No notice tells of that before a leader has answered.

use std::collections::BTreeMap;

use bruit_core::locks::LockState;

use crate::base::Index;
use crate::kernel::Cluster;
use crate::process::Process;

/// The names that each member held or waited for when it was last looked at.
#[derive(Debug, Default)]
pub(super) struct Locks(BTreeMap<Index, Vec<String>>);

impl Locks {
    /// What a member has asked for since the last call, a sentence for each name.
    pub(super) fn look<P: Process>(&mut self, node: Index, cluster: &Cluster<P>) -> Vec<String> {
        let own = || cluster.node(node).into_iter().flat_map(|node| node.locks().own());
        let before =
            self.0.insert(node, own().map(|(name, _)| name.to_owned()).collect()).unwrap_or_default();
        let waits = own().filter(|(_, state)| matches!(state, LockState::Waiting { .. }));
        let new = waits.filter(|(name, _)| !before.iter().any(|known| known == name));
        new.map(|(name, _)| format!("has requested the lock {name:?}, but does not hold it yet")).collect()
    }
}
