//! The source of a datagram, and the answer that it is owed.

use core::net::SocketAddr;

use super::table::Update;
use crate::base::id::NodeId;
use crate::reconcile::Partner;
use crate::wire::{self, Accused, Trust};

/// The sender of a datagram, and how far it is believed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    pub(super) from: SocketAddr,
    pub(super) sender: NodeId,
    /// The boot of the sender's process.
    pub(super) boot: u64,
    pub(super) standing: Trust,
    /// Whether the updates of the sender answer a reconciliation or a Join. Such updates are not spread further.
    pub(super) delta: bool,
    /// Whether the datagram answers a Join of this node. Its records are believed then, whatever the standing.
    pub(super) answers_join: bool,
}

impl Source {
    pub(super) const fn partner(&self) -> Partner {
        Partner { id: self.sender, addr: self.from }
    }
}

/// A datagram that is being read.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(super) source: Source,
    pub(super) reply: Reply,
    /// The length of the datagram in bytes.
    pub(super) len: usize,
    /// Whether the sender may say how it holds this node. A process that waits for its id holds nobody, and a datagram that has come
    /// before names no incarnation either (rule F5).
    pub(super) accuses: bool,
}

impl Arrival {
    pub(crate) const fn standing(&self) -> Trust {
        self.source.standing
    }

    /// The boot of the sender's process.
    pub(crate) const fn boot(&self) -> u64 {
        self.source.boot
    }

    /// The sender, at the address that the datagram came from.
    pub(crate) const fn partner(&self) -> Partner {
        self.source.partner()
    }
}

/// The answer to a datagram. It is one datagram, and is sent only if it has at least one part.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reply {
    /// The sequence number of the ping to be acked.
    pub(super) ack: Option<u32>,
    /// Whether the ping had a fourth root, so that the ack may have one.
    pub(super) has_kv: bool,
    /// The state in which this node holds the sender, if the sender must be told.
    pub(super) accused: Option<Accused>,
    /// What the sender is to learn of this node itself.
    pub(super) own: Option<Update>,
    /// The number that the sender must send back from the address in its record, before its record is taken
    /// (rule B10). It is sent only if the sender is owed no ack: an ack that shows that it is not known here
    /// makes it introduce itself again.
    pub(super) challenge: Option<Challenge>,
    /// Whether this node requests the sender's record.
    pub(super) wants_record: bool,
    /// A member of which this node knows better than the sender: the sender holds it Alive although this node has a
    /// tombstone that overrides that (rule B3), or does not although the member has refuted that (rule B1).
    pub(super) verdict: Option<NodeId>,
    /// The member that the datagram has just called Down or Left as this node does, so that the record behind that verdict
    /// needs no answer.
    pub(super) gone: Option<NodeId>,
}

/// A number for an address, which is to come back in a Join from there.
#[derive(Clone, Copy, Debug)]
pub(super) struct Challenge {
    pub(super) to: SocketAddr,
    pub(super) cookie: u64,
}

/// The number of message bytes in the longest answer to a datagram of `len` bytes whose sender's address is not proven
/// (rule F6).
pub(super) const fn answer_room(len: usize) -> usize {
    len - wire::HEADER_BYTES - wire::CRC_BYTES
}
