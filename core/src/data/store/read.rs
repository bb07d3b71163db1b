//! Reading the maps of all members.

use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::Store;
use super::entries::{Entry, is_transient};
use super::replica::Replica;
use crate::base::changes::{Cursor, Resync};
use crate::base::id::{MemberState, NodeId, Version};
use crate::base::sorted::SortedSet;
use crate::base::time::Time;
use crate::membership::quorum::{NodeStatus, Quorum};
use crate::membership::swim::Membership;

/// A read-only view of all member maps, returned by [`Node::store`](crate::Node::store).
///
/// It omits deleted and expired keys, the transient values of processes that are not live, and members hidden by admission control.
#[derive(Clone, Copy, Debug)]
pub struct Maps<'a> {
    store: &'a Store,
    membership: &'a Membership,
    quorum: &'a Quorum,
    now: Time,
}

/// A value in a member map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Value<'a> {
    /// The member that wrote the value.
    pub owner: NodeId,
    /// The key, at most 255 bytes.
    pub key: Cow<'a, str>,
    /// The value.
    pub bytes: Cow<'a, [u8]>,
    /// The version of the owner's map at which the value was written.
    pub version: Version,
    /// The Lamport timestamp of the write, which is greater than that of every value that the writer had seen
    /// (rule D6).
    pub stamp: u64,
    /// The remaining TTL, or `None` if the value does not expire. A [transient](Self::is_transient) value has about
    /// a hundred years.
    #[doc(alias = "TTL")]
    pub life: Option<Duration>,
}

impl Value<'_> {
    /// Returns whether the value [ends with its owner's process](crate::Write::transient).
    #[must_use]
    pub fn is_transient(&self) -> bool {
        self.life.is_some_and(is_transient)
    }

    /// Copies any borrowed data and returns an owned value.
    #[must_use]
    pub fn into_owned(self) -> Value<'static> {
        let Self { owner, key, bytes, version, stamp, life } = self;
        let key = Cow::Owned(key.into_owned());
        let bytes = Cow::Owned(bytes.into_owned());
        Value { owner, key, bytes, version, stamp, life }
    }
}

/// One member's value for a key, with the member's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding<'a> {
    /// The member.
    pub owner: NodeId,
    /// The state of the member in the local view. The map of a failed member stays readable until the member
    /// is forgotten.
    pub state: MemberState,
    /// The member's roster status, or `None` if it is not in the roster.
    pub status: Option<NodeStatus>,
    /// The value, or `None` if the member's map is empty.
    pub value: Option<Value<'a>>,
}

impl Holding<'_> {
    /// Copies any borrowed data and returns an owned holding.
    #[must_use]
    pub fn into_owned(self) -> Holding<'static> {
        let Self { owner, state, status, value } = self;
        Holding { owner, state, status, value: value.map(Value::into_owned) }
    }
}

/// A changed key and its current value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change<'a> {
    /// The member whose map has changed.
    pub owner: NodeId,
    /// The key.
    pub key: Cow<'a, str>,
    /// The current value, or `None` if the key was deleted or has expired, or if the member was forgotten.
    pub value: Option<Value<'a>>,
}

impl Change<'_> {
    /// Copies any borrowed data and returns an owned change.
    #[must_use]
    pub fn into_owned(self) -> Change<'static> {
        let Self { owner, key, value } = self;
        Change { owner, key: Cow::Owned(key.into_owned()), value: value.map(Value::into_owned) }
    }
}

/// Identifies the contents of a member's [current map](Maps::current). Equal revisions mean equal keys and
/// values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revision {
    version: Version,
    /// The number of unexpired values with a TTL. An expiry does not change `version`, so it is detected by
    /// this count (rule D5).
    expiring: usize,
}

/// A point-in-time copy of all member maps.
pub type Snapshot = BTreeMap<NodeId, BTreeMap<String, Value<'static>>>;

impl Store {
    pub(crate) const fn maps<'a>(
        &'a self,
        membership: &'a Membership,
        quorum: &'a Quorum,
        now: Time,
    ) -> Maps<'a> {
        Maps { store: self, membership, quorum, now }
    }
}

impl<'a> Maps<'a> {
    fn value(
        &self,
        owner: NodeId,
        replica: &'a Replica,
        key: &'a str,
        entry: &'a Entry,
    ) -> Option<Value<'a>> {
        let bytes =
            entry.live(self.now).filter(|_| !entry.is_transient(self.now) || self.is_running(owner))?;
        Some(Value {
            owner,
            key: Cow::Borrowed(key),
            bytes: Cow::Borrowed(bytes),
            version: Version { epoch: replica.map.epoch, number: entry.version },
            stamp: entry.stamp,
            life: (entry.expires_at < Time::MAX).then(|| entry.expires_at.since(self.now)),
        })
    }

    /// Returns whether the process that has written a member's map is live.
    fn is_running(self, owner: NodeId) -> bool {
        let is_live = || self.membership.members.shown_state(owner).is_some_and(MemberState::is_live);
        owner == self.store.me || is_live() && self.current_replica(owner).is_some()
    }

    /// The maps of the members that the local view shows, and their states.
    fn visible(self) -> impl Iterator<Item = (NodeId, MemberState, &'a Replica)> {
        let membership = self.membership;
        let me = self.store.me;
        let state =
            move |id| if id == me { Some(MemberState::Alive) } else { membership.members.shown_state(id) };
        self.store.maps.iter().filter_map(move |(owner, replica)| Some((*owner, state(*owner)?, replica)))
    }

    fn replica(self, owner: NodeId) -> Option<&'a Replica> {
        let is_visible = owner == self.store.me || self.membership.members.shown_state(owner).is_some();
        if is_visible { self.store.maps.get(&owner) } else { None }
    }

    /// Returns one member's value for a key.
    #[must_use]
    pub fn get(self, owner: NodeId, key: &str) -> Option<Value<'a>> {
        let replica = self.replica(owner)?;
        let (key, entry) = replica.map.find(key)?;
        self.value(owner, replica, key, entry)
    }

    /// Returns every member's value for a key, ordered by member id.
    ///
    /// A member with an empty map appears without a value. A member whose map contains other keys but not
    /// this key is omitted.
    pub fn get_all(self, key: &str) -> impl Iterator<Item = Holding<'a>> {
        let ids = self.membership.members.members().map(|member| (member.id, member.state));
        ids.filter_map(move |(owner, state)| {
            let value = self.get(owner, key);
            (value.is_some() || self.map(owner, "").next().is_none()).then_some(Holding {
                owner,
                state,
                status: self.quorum.status(owner),
                value,
            })
        })
    }

    /// Returns the most recently written value for a key across all members.
    ///
    /// The greatest Lamport timestamp wins, and the greatest member id breaks ties (rule D6). This order
    /// follows causality, not the wall clock: if a member has seen a value, its next write has a greater
    /// timestamp. A restarted member learns the other members' timestamps when it has fetched their maps.
    #[must_use]
    pub fn latest(self, key: &str) -> Option<Value<'a>> {
        let values = self.visible().filter_map(|(owner, _, _)| self.get(owner, key));
        values.max_by_key(|value| (value.stamp, value.owner))
    }

    /// Returns one member's values whose keys start with `prefix`, in key order.
    pub fn map(self, owner: NodeId, prefix: &str) -> impl Iterator<Item = Value<'a>> {
        self.replica(owner).into_iter().flat_map(move |replica| {
            replica.map.range(prefix).filter_map(move |(key, entry)| self.value(owner, replica, key, entry))
        })
    }

    /// Like [`map`](Self::map), but returns only what the member's current process has published.
    ///
    /// After a restart, the other methods return the previous process's map until the new map arrives. This
    /// method returns nothing in that time, so its result always belongs to the [`boot`](crate::Member::boot)
    /// that the view shows (rule D17). Values that the new process has restored from its disk are omitted
    /// until it writes them again.
    ///
    /// Read it again after [`Notice::Member`](crate::Notice::Member) and
    /// [`Notice::StoreChanged`](crate::Notice::StoreChanged).
    pub fn current(self, owner: NodeId, prefix: &str) -> impl Iterator<Item = Value<'a>> {
        let restored_stamp = if owner == self.store.me {
            self.store.local.restored_stamp
        } else {
            self.membership.peers().restored_stamp(owner)
        };

        let values = self.current_replica(owner).into_iter().flat_map(move |_| self.map(owner, prefix));
        values.filter(move |value| value.stamp > restored_stamp)
    }

    /// Returns the revision of a member's [`current`](Self::current) map, or `None` if there is no such map.
    /// Compare revisions to avoid copying a map that has not changed.
    #[must_use]
    pub fn current_revision(self, owner: NodeId) -> Option<Revision> {
        let map = &self.current_replica(owner)?.map;
        Some(Revision {
            version: Version { epoch: map.epoch, number: map.version },
            expiring: map.expiring(),
        })
    }

    fn current_replica(self, owner: NodeId) -> Option<&'a Replica> {
        let replica = self.replica(owner)?;
        let is_current =
            owner == self.store.me || replica.is_written_by(self.membership.peers().process(owner)?);
        is_current.then_some(replica)
    }

    /// Returns all members' values whose keys start with `prefix`, ordered by member and key.
    pub fn values(self, prefix: &str) -> impl Iterator<Item = Value<'a>> {
        self.visible().flat_map(move |(owner, _, _)| self.map(owner, prefix))
    }

    /// Returns the keys that start with `prefix` and have a value in any member map.
    #[must_use]
    pub fn keys(self, prefix: &str) -> BTreeSet<&'a str> {
        let keys = self.visible().flat_map(|(owner, _, replica)| {
            let entries = replica.map.range(prefix);
            entries.filter(move |(key, entry)| self.value(owner, replica, key, entry).is_some())
        });
        keys.map(|(key, _)| key).collect()
    }

    /// Returns a cursor positioned after the latest change.
    #[must_use]
    pub fn cursor(self) -> Cursor {
        self.store.changes.end()
    }

    /// Returns the keys with this prefix that have changed since a cursor, with their current values.
    ///
    /// The keys are ordered by their last change. To watch for changes, save [`cursor`](Self::cursor) before
    /// each call, and pass it to the next call when [`Notice::StoreChanged`](crate::Notice::StoreChanged)
    /// arrives.
    ///
    /// # Errors
    /// Returns [`Resync`] if the cursor is more than `limits::CHANGES_MAX` changes behind or comes from a
    /// different process.
    #[doc(alias = "watch")]
    pub fn changes(self, prefix: &str, since: Cursor) -> Result<Vec<Change<'a>>, Resync> {
        let changes = self.store.changes.since(since)?.map(|(owner, key)| (*owner, key.as_str()));
        let mut seen = SortedSet::new();
        let latest =
            changes.rev().filter(|(owner, key)| key.starts_with(prefix) && seen.insert((*owner, *key)));
        let mut latest: Vec<Change<'a>> = latest
            .map(|(owner, key)| Change { owner, key: Cow::Borrowed(key), value: self.get(owner, key) })
            .collect();
        latest.reverse();
        Ok(latest)
    }

    /// Returns the version of the local replica of a member's map, or `None` if there is no replica.
    #[must_use]
    pub fn version(self, owner: NodeId) -> Option<Version> {
        self.replica(owner).map(|replica| Version { epoch: replica.map.epoch, number: replica.map.version })
    }

    /// Returns a hash of the local replica of a member's map, including tombstones, or `None` if there is no
    /// replica. Replicas with the same [`version`](Self::version) have the same hash.
    #[must_use]
    pub fn fingerprint(self, owner: NodeId) -> Option<u64> {
        self.replica(owner).map(|replica| replica.map.fingerprint(owner))
    }

    /// Returns a copy of all member maps.
    #[must_use]
    pub fn snapshot(self) -> Snapshot {
        let maps = self.visible().map(|(owner, _, _)| {
            let values =
                self.map(owner, "").map(|value| (value.key.clone().into_owned(), value.into_owned()));
            (owner, values.collect())
        });
        maps.collect()
    }

    /// Returns whether the disk has the changes from before the [`FlushMap`](crate::Command::FlushMap) that has
    /// answered this number. That is true at once if this node's map is not persisted.
    #[must_use]
    pub const fn is_stored(self, flush: u64) -> bool {
        self.store.local.disk.log.is_stored(flush)
    }

    /// Returns the current memory use of the member maps.
    #[must_use]
    pub fn usage(self) -> Usage {
        let maps = &self.store.maps;
        Usage {
            maps: maps.len(),
            entries: maps.values().map(|replica| replica.map.len()).sum(),
            bytes: maps.values().map(Replica::bytes).sum(),
            missing: self.store.pulls.len(),
        }
    }
}

/// The memory use and replication backlog of the member maps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The number of maps.
    pub maps: usize,
    /// The number of keys in all maps, including tombstones.
    pub entries: usize,
    /// The bytes of all maps, as they count against the quota.
    pub bytes: usize,
    /// The number of maps whose local replica is incomplete.
    pub missing: usize,
}
