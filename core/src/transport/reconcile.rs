//! Anti-entropy: two nodes find the differences between their tables, at a cost proportional to the
//! differences (rules B4 and B9; range-based set reconciliation, Meyer, SRDS 2023).
//!
//! ```text
//! roots in pings and acks differ for longer than gossip takes ─► Compare: 16 fingerprints of the root
//!                                                                   │
//!      Compare of finer ranges ◄── many items differ ───────────────┤
//!      Items: the fingerprints of single items ◄── few items ───────┤
//!      Delta and the items themselves ◄── the peer has none ────────┘
//!      Want: the ids of missing items
//! ```
//!
//! Every item has an id, and a fingerprint of its version and content. A fixed permutation maps ids to 64-bit
//! positions. A [`KeyRange`](crate::wire::KeyRange) contains the positions with a common prefix, and its
//! fingerprint is the sum of its items' fingerprints. The protocol is stateless, so a lost message only costs
//! a retry.
//!
//! The mechanism is generic over items. It serves member records, map versions, the broadcast's high-water
//! marks and the KV store. Each of these subsystems implements [`Table`] and owns a [`Comparison`], except
//! that membership keeps its own fingerprints and owns only a [`Sync`].
//!
//! Files: [`tree`] (fingerprints), [`exchange`] (messages and byte limits), [`sync`] (when an exchange
//! starts), [`debounce`] (frequently changing items), [`comparison`] (the state of one table).

mod comparison;
mod debounce;
mod exchange;
mod sync;
mod tree;

pub(crate) use comparison::Comparison;
pub(crate) use exchange::Exchange;
pub(crate) use sync::Sync;
pub(crate) use tree::{Fingerprints, Part, Tree, Union, id_at, position};

use core::net::SocketAddr;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::transport::link::DatagramWriter;

pub(crate) use crate::wire::TABLES;

/// The table id of member records.
pub(crate) const MEMBERS: u8 = 0;
/// The table id of member map versions, keyed by owner (rule D2).
pub(crate) const MAP_VERSIONS: u8 = 1;
/// The table id of the broadcast's high-water marks, keyed by origin (rule C3).
pub(crate) const MARKS: u8 = 2;
/// The table id of the KV store (rule D9). Its root hash is sent after those of the other tables, and only if
/// the store is in use.
pub(crate) const KV: u8 = 3;
/// The table id of the KV store including recently changed keys, for the initial sync. Its root is never sent
/// (rule D12).
pub(crate) const KV_RECENT: u8 = 4;
/// The table ids of lists that have the timestamps of the KV store's differing items, instead of their
/// fingerprints.
pub(crate) const KV_TIMESTAMPS: u8 = timestamps_of(KV);
pub(crate) const KV_RECENT_TIMESTAMPS: u8 = timestamps_of(KV_RECENT);

const fn timestamps_of(table: u8) -> u8 {
    table + 2
}

/// Access to the items of a table, implemented by the subsystem that owns them.
pub(crate) trait Table {
    /// Appends the messages that carry one item.
    fn push_item(&self, id: NodeId, now: Time, datagram: &mut DatagramWriter<'_>) -> PushResult;

    /// Returns the timestamp of an item's version, if the peer compares timestamps. Only the later of two
    /// versions is then sent. Otherwise both are.
    fn timestamp(&self, _: NodeId) -> Option<u64> {
        None
    }
}

/// The result of adding an item to a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PushResult {
    /// The whole item is in the datagram.
    Packed,
    /// The item has nothing to send.
    Empty,
    /// The item did not fit. The caller removes the part of it that was added.
    TooLong,
}

/// The peer in an anti-entropy exchange, and its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    pub(crate) addr: SocketAddr,
}

#[cfg(test)]
mod tests;
