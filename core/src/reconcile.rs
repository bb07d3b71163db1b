//! Reconciliation: two nodes find out what differs between their tables at a cost in proportion to the differences
//! (rules B4 and B9; range-based set reconciliation, Meyer, SRDS 2023).
//!
//! ```text
//! every ping and ack: the roots ── they differ for longer than gossip takes ─► Compare: 16 fingerprints of the root
//!     equal: nothing                                                              │
//!                    Compare of finer ranges ◄── many items differ ───────────────┤
//!                    Items: the fingerprints of single items ◄── few items ───────┤
//!                    Delta and the items themselves ◄── the other has none ───────┘
//!                    Want: the ids that the other lacks
//! ```
//!
//! Every item has an id and a fingerprint of its version and content. Ids are spread over a 64-bit line by a fixed
//! permutation. A [`KeyRange`](crate::wire::KeyRange) is a prefix of that line, and the fingerprint of a range is the
//! sum of the fingerprints of its items. No message needs memory of an earlier one, so a lost message costs a
//! repetition and nothing else.
//!
//! This code does not know what an item is: members, the frontiers of the store, the marks of the broadcast
//! and the KV store are tables of one mechanism. A machine that has a table implements [`Table`] and holds a
//! [`Comparison`]. Membership has fingerprints of its own, and holds a [`Sync`].
//!
//! Files: [`tree`] (fingerprints), [`exchange`] (what the messages carry, and how much a partner gets), [`sync`] (when
//! an exchange starts), [`debounce`] (items that change all the time), [`comparison`] (the state of one table).

mod comparison;
mod debounce;
mod exchange;
mod sync;
mod tree;

pub(crate) use comparison::Comparison;
pub(crate) use exchange::Exchange;
pub(crate) use sync::Sync;
#[cfg(test)]
pub(crate) use tree::id_at;
pub(crate) use tree::{Fingerprints, Part, Tree, position};

use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::link::DatagramWriter;

pub(crate) use crate::wire::TABLES;

/// The number of the table of member records.
pub(crate) const MEMBERS: u8 = 0;
/// The number of the table of the store's frontiers: owner → version of its map (rule D2).
pub(crate) const FRONTIERS: u8 = 1;
/// The number of the table of the broadcast's marks: origin → highest numbers (rule C3).
pub(crate) const MARKS: u8 = 2;
/// The number of the table of the cluster's keys (rule D9). Its root travels behind those of the others, and only where it is used.
pub(crate) const KV: u8 = 3;
/// The same keys, those included that have changed a moment ago. Members that have just started ask about this table, and no
/// root of it travels (rule D12).
pub(crate) const KV_RECENT: u8 = 4;

/// The items of a table. The machine that owns the table implements it.
pub(crate) trait Table {
    /// Appends the messages that carry one item.
    fn push_item(&self, id: NodeId, now: Time, datagram: &mut DatagramWriter<'_>) -> ItemFate;
}

/// The result of adding an item to a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ItemFate {
    /// The whole item is in the datagram.
    Packed,
    /// There is nothing to send of the item.
    Empty,
    /// The item did not fit. The caller removes the part of it that was added.
    TooLong,
}

/// A member to exchange with, and its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Partner {
    pub(crate) id: NodeId,
    pub(crate) addr: SocketAddr,
}

#[cfg(test)]
mod tests;
