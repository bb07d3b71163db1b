//! What a [`Context`](super::Context) remembers between callbacks. This is not a stable API.

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::deferred::Deferred;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::data::kv::Cursor;
use crate::node::Node;
use crate::wire::AppDatagram;

/// The state that a host or the simulator keeps for one application.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct AppState {
    /// The deadline of the application's timer.
    pub wake: Option<Time>,
    pub(super) is_starting: bool,
    pub(super) deferred: Deferred,
    pub(super) kv_cursor: Option<Cursor>,
    /// The members that accept datagrams, sorted by address, so that a send does not visit all members.
    receivers: Vec<(SocketAddr, NodeId)>,
    /// The root hash of the member table and the version of the view from which `receivers` was built.
    receivers_of: Option<(u64, u64)>,
}

impl AppState {
    /// Returns whether commands wait for the join. The next context passes them to the node, if it has
    /// joined.
    #[must_use]
    pub const fn has_deferred_commands(&self) -> bool {
        !self.deferred.commands.is_empty()
    }

    /// Returns the member at this address, which may be this one, if the nodes can carry a datagram to it.
    pub(super) fn receiver(&mut self, to: SocketAddr, len: usize, node: &Node) -> Option<NodeId> {
        if len > AppDatagram::bytes_max(node.config().mtu) {
            return None;
        }
        if to == node.addr() {
            return Some(node.id());
        }

        let membership = node.membership();
        let version = (membership.members.root(), membership.peers().version());
        if self.receivers_of.replace(version) != Some(version) {
            self.receivers = membership.datagram_receivers().collect();
            self.receivers.sort_by_key(|(addr, _)| *addr);
        }

        let end = self.receivers.partition_point(|(addr, _)| *addr <= to);
        self.receivers[..end].last().filter(|(addr, _)| *addr == to).map(|(_, id)| *id)
    }
}
