//! Records the leaders over time.

use bruit_core::Time;

use crate::base::Index;
use crate::kernel::{Cluster, Happening};
use crate::process::Process;

/// An interval during which a member was the leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    pub(super) node: Index,
    pub(super) token: u64,
    pub(super) from: Time,
    pub(super) until: Option<Time>,
}

/// All leases so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Leases {
    pub(super) all: Vec<Lease>,
    /// The positions in `all` of the leases that have not ended.
    open: Vec<usize>,
}

impl Leases {
    pub(super) fn observe<P: Process>(&mut self, happening: &Happening<'_>, cluster: &Cluster<P>) {
        let (Happening::Handled { node } | Happening::Crashed { node }) = *happening else { return };
        let now = cluster.now();
        let token = |index: Index| {
            let node = cluster.node(index)?;
            node.election().token(cluster.local_now(index))
        };

        let all = &mut self.all;
        // Poll every open lease, because a paused leader's lease expires without an event.
        self.open.retain(|position| {
            let lease = &mut all[*position];
            let is_leader = token(lease.node) == Some(lease.token);
            lease.until = (!is_leader).then_some(now);
            is_leader
        });

        if self.open.iter().any(|position| all[*position].node == node) {
            return;
        }
        if let Some(token) = token(node) {
            self.open.push(all.len());
            all.push(Lease { node, token, from: now, until: None });
        }
    }
}
