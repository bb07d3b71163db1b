//! Finds the member that serves a destination. No other file of this module reads the shard sets.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::locks;
use crate::shards::{self, Shards};

/// The queue at which a request waits to be taken.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Destination {
    pub(crate) set: String,
    pub(crate) shard: u16,
}

/// What this node knows about the owners of destinations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Routes<'a> {
    pub(crate) shards: &'a Shards,
    pub(crate) locks: locks::View<'a>,
}

impl<'a> Routes<'a> {
    /// Returns a number that changes whenever an owner or a token may have changed.
    pub(super) const fn version(self) -> u64 {
        self.shards.version()
    }

    /// Returns the destination of a key, or `None` unless this node has the set open.
    pub(super) fn destination(self, set: &str, key: &[u8]) -> Option<Destination> {
        Some(Destination { shard: self.set(set)?.shard_of(key), set: set.into() })
    }

    pub(super) fn is_open(self, destination: &Destination) -> bool {
        self.set(&destination.set).is_some()
    }

    /// Returns the member that has published its ownership, which may be outdated.
    pub(super) fn owner(self, destination: &Destination) -> Option<NodeId> {
        self.set(&destination.set)?.owner_of(destination.shard)
    }

    /// Returns this node's fencing token, if it may take the destination's requests at `now`.
    pub(super) fn token(self, destination: &Destination, now: Time) -> Option<u64> {
        self.set(&destination.set)?.token(destination.shard, now)
    }

    fn set(self, name: &str) -> Option<shards::View<'a>> {
        self.shards.view(name, self.locks)
    }
}
