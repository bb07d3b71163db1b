//! The state that is collected while a datagram is processed: its source and the pending response.

use core::net::SocketAddr;

use super::table::Update;
use crate::base::id::NodeId;
use crate::transport::reconcile::Peer;
use crate::wire::{self, Accused, Trust};

/// The sender of a datagram, and its trust level.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    pub(super) from: SocketAddr,
    pub(super) sender: NodeId,
    /// The sender's boot number.
    pub(super) boot: u64,
    pub(super) trust: Trust,
    /// Whether the remaining updates in the datagram respond to a reconciliation or a Join. Such updates are
    /// not gossiped.
    pub(super) delta: bool,
    /// Whether the datagram responds to this node's Join. Its records are then accepted at any trust level.
    pub(super) answers_join: bool,
    /// Whether the sender counts as live only because of this datagram's header.
    pub(super) is_revived: bool,
}

impl Source {
    pub(super) const fn peer(&self) -> Peer {
        Peer { id: self.sender, addr: self.from }
    }
}

/// A datagram that is being read.
#[derive(Debug)]
pub(crate) struct IncomingDatagram {
    pub(super) source: Source,
    pub(super) reply: Reply,
    /// The length of the datagram in bytes.
    pub(super) len: usize,
    /// Whether the sender's accusations are used. This is false if the header has no incarnation, because the
    /// sender is waiting for its id or the datagram is a replay (rule F5).
    pub(super) can_accuse: bool,
}

impl IncomingDatagram {
    pub(crate) const fn trust(&self) -> Trust {
        self.source.trust
    }

    /// Returns the sender's boot number.
    pub(crate) const fn boot(&self) -> u64 {
        self.source.boot
    }

    /// The sender, at the address that the datagram came from.
    pub(crate) const fn peer(&self) -> Peer {
        self.source.peer()
    }
}

/// The pending response to a datagram. It is sent as one datagram, unless it is empty.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reply {
    /// The sequence number of the ping to be acked.
    pub(super) ack: Option<u32>,
    /// Whether the ping carried a KV root hash, so that the ack may carry one too.
    pub(super) has_kv: bool,
    /// The accusation to send, if the sender's table entry contradicts its header.
    pub(super) accused: Option<Accused>,
    /// The update about this node that the sender needs.
    pub(super) local_update: Option<Update>,
    /// The cookie that the sender must echo from its advertised address before its record is accepted (rule
    /// B10). It is omitted if an ack is due, because an ack without root hashes makes the sender introduce
    /// itself again.
    pub(super) challenge: Option<Challenge>,
    /// Whether this node requests the sender's record.
    pub(super) wants_record: bool,
    /// The member whose verdict the response must include, because the sender has missed that member's
    /// tombstone (rule B3) or refutation (rule B1).
    pub(super) verdict: Option<NodeId>,
    /// The member that the sender has just reported as Down or Left, unless the local table disagrees. If that
    /// member's record follows, it needs no correction, and is no sign that the member is alive.
    pub(super) known_tombstone: Option<NodeId>,
}

/// A cookie that a Join must echo to validate the address `to`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Challenge {
    pub(super) to: SocketAddr,
    pub(super) cookie: u64,
}

/// Returns the maximum number of message bytes in a response to `len` bytes from an unvalidated address (rule
/// F6).
pub(super) const fn response_limit(len: usize) -> usize {
    len - wire::HEADER_BYTES - wire::CRC_BYTES
}
