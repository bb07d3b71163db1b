//! Expiry times for tombstones and for members with an incompatible protocol (rules B3 and B5).

use alloc::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::time::Time;

/// The expiry schedule, with at most one time per entry.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Expiries {
    by_id: BTreeMap<NodeId, Expiry>,
    by_time: BTreeSet<(Time, NodeId)>,
    /// The tombstones that may be evicted, in eviction order: Left before Down, and then by expiry time.
    evictable: BTreeSet<(bool, Time, NodeId)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Expiry {
    at: Time,
    evictable: Option<Evictable>,
}

/// Marks a member that may be evicted before it expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Evictable {
    pub(super) is_down: bool,
}

impl Expiries {
    pub(super) fn at(&self, id: NodeId) -> Option<Time> {
        self.by_id.get(&id).map(|expiry| expiry.at)
    }

    pub(super) fn set(&mut self, id: NodeId, at: Time, evictable: Option<Evictable>) {
        self.clear(id);
        self.by_id.insert(id, Expiry { at, evictable });
        self.by_time.insert((at, id));
        if let Some(Evictable { is_down }) = evictable {
            self.evictable.insert((is_down, at, id));
        }
    }

    pub(super) fn clear(&mut self, id: NodeId) {
        let Some(Expiry { at, evictable }) = self.by_id.remove(&id) else { return };
        self.by_time.remove(&(at, id));
        if let Some(Evictable { is_down }) = evictable {
            self.evictable.remove(&(is_down, at, id));
        }
    }

    /// Returns the earliest expiry.
    pub(super) fn first(&self) -> Option<(Time, NodeId)> {
        self.by_time.first().copied()
    }

    /// Returns the member to evict from a full table.
    pub(super) fn first_evictable(&self) -> Option<NodeId> {
        self.evictable.first().map(|(_, _, id)| *id)
    }

    pub(super) fn len(&self) -> usize {
        self.by_time.len()
    }

    /// Checks that the collections are consistent. `may_evict` returns whether an entry may be evicted.
    pub(super) fn check(&self, may_evict: impl Fn(NodeId) -> bool) {
        assert_eq!(self.by_time.len(), self.by_id.len(), "an entry expires once");
        let evictable: usize = self.by_id.values().filter(|expiry| expiry.evictable.is_some()).count();
        assert_eq!(evictable, self.evictable.len(), "each evictable entry is listed once");
        let is_valid = |(_, _, id): &(bool, Time, NodeId)| may_evict(*id);
        assert!(self.evictable.iter().all(is_valid), "only retired tombstones are evictable");
    }
}
