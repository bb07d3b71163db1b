//! Finds the member that serves a destination. No other file of this module reads the shard sets.

use alloc::string::String;
use alloc::vec::Vec;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::coordination::locks;
use crate::coordination::shards::{self, Shards};

/// The set that an administrative request names. No shard set can have this name.
pub(super) const ADMIN_SET: &str = "";
/// The token of the administrative queues. They need no ownership, because each job checks its own authority.
pub(super) const ADMIN_TOKEN: u64 = 0;

/// The queue at which a request waits to be taken.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) enum Destination {
    Shard {
        set: String,
        shard: u16,
    },
    /// The administration of whichever member leads.
    Leader,
    /// The administration of one member.
    Member(NodeId),
}

impl Destination {
    pub(super) const fn is_shard(&self) -> bool {
        matches!(self, Self::Shard { .. })
    }

    /// Returns the key by which an administrative request names this destination.
    pub(super) fn admin_key(&self) -> Vec<u8> {
        if let Self::Member(id) = self { id.0.to_le_bytes().into() } else { Vec::new() }
    }
}

/// What this node knows about the owners of destinations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Routes<'a> {
    pub(crate) me: NodeId,
    pub(crate) leader: Option<NodeId>,
    pub(crate) shards: &'a Shards,
    pub(crate) locks: locks::View<'a>,
}

impl<'a> Routes<'a> {
    /// Returns a number that changes whenever the owner or the token of a shard may have changed.
    pub(super) const fn version(self) -> u64 {
        self.shards.version()
    }

    /// Returns the destination that a request names, or `None` if it is invalid or its set is not open here.
    pub(super) fn destination(self, set: &str, key: &[u8]) -> Option<Destination> {
        match (set, key) {
            (ADMIN_SET, []) => Some(Destination::Leader),
            (ADMIN_SET, id) => Some(Destination::Member(NodeId(u64::from_le_bytes(id.try_into().ok()?)))),
            _ => self.shard(set, key),
        }
    }

    /// Returns the shard of a key, or `None` unless this node has the set open.
    pub(super) fn shard(self, set: &str, key: &[u8]) -> Option<Destination> {
        Some(Destination::Shard { shard: self.set(set)?.shard_of(key), set: set.into() })
    }

    pub(super) fn is_open(self, destination: &Destination) -> bool {
        match destination {
            Destination::Shard { set, .. } => self.set(set).is_some(),
            Destination::Leader | Destination::Member(_) => true,
        }
    }

    /// Returns the member that serves a destination, as far as this node knows.
    pub(super) fn owner(self, destination: &Destination) -> Option<NodeId> {
        match destination {
            Destination::Shard { set, shard } => self.set(set)?.owner_of(*shard),
            Destination::Leader => self.leader,
            Destination::Member(id) => Some(*id),
        }
    }

    /// Returns whether this node serves a destination. For a shard, it knows that before the routes show it.
    pub(super) fn is_local(self, destination: &Destination, now: Time) -> bool {
        if destination.is_shard() {
            self.token(destination, now).is_some()
        } else {
            self.owner(destination) == Some(self.me)
        }
    }

    /// Returns this node's fencing token, if it may take the destination's requests at `now`.
    pub(super) fn token(self, destination: &Destination, now: Time) -> Option<u64> {
        match destination {
            Destination::Shard { set, shard } => self.set(set)?.token(*shard, now),
            Destination::Leader => Some(ADMIN_TOKEN),
            Destination::Member(id) => (*id == self.me).then_some(ADMIN_TOKEN),
        }
    }

    fn set(self, name: &str) -> Option<shards::View<'a>> {
        self.shards.view(name, self.locks)
    }
}
