//! The read-only view of a shard set.

use core::time::Duration;

use super::set::{OpenSet, Shard};
use super::{ShardSet, Shards, ShardsState, record};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::coordination::locks;
use crate::membership::placement;

/// A read-only view of an open shard set, returned by [`Node::shards`](crate::Node::shards).
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    set: &'a OpenSet,
    locks: locks::View<'a>,
}

impl Shards {
    pub(crate) fn views<'a>(&'a self, locks: locks::View<'a>) -> impl Iterator<Item = View<'a>> {
        self.sets.values().map(move |set| View { set, locks })
    }

    pub(crate) fn view<'a>(&'a self, name: &str, locks: locks::View<'a>) -> Option<View<'a>> {
        self.sets.get(name).map(|set| View { set, locks })
    }
}

impl ShardSet {
    /// Returns the shard of a key. The result depends only on the key and the number of shards, in every
    /// release.
    #[must_use]
    pub fn shard_of(&self, key: impl AsRef<[u8]>) -> u16 {
        placement::shard_of(key.as_ref(), self.count)
    }
}

impl<'a> View<'a> {
    /// Returns the settings with which the set is open. The weight is 0 while the set is closing.
    #[must_use]
    pub const fn options(self) -> &'a ShardSet {
        &self.set.options
    }

    /// Returns the state that was last reported with [`Notice::Shards`](crate::Notice::Shards).
    #[must_use]
    pub fn state(self) -> ShardsState {
        self.set.state.unwrap_or(ShardsState::Starting)
    }

    /// Returns whether this member can leave without causing a gap: it is [`Drained`](ShardsState::Drained),
    /// or it only routes requests and reports [`OtherCount`](ShardsState::OtherCount).
    #[must_use]
    pub fn is_drained(self) -> bool {
        self.set.is_router && matches!(self.state(), ShardsState::OtherCount { .. })
            || self.state() == ShardsState::Drained
    }

    /// Returns the shard of a key. The result depends only on the key and the number of shards, in every
    /// release.
    #[must_use]
    pub fn shard_of(self, key: impl AsRef<[u8]>) -> u16 {
        self.set.options.shard_of(key)
    }

    /// Returns the member to which requests for a key should be sent. See [`owner_of`](Self::owner_of).
    #[must_use]
    pub fn owner(self, key: impl AsRef<[u8]>) -> Option<NodeId> {
        self.owner_of(self.shard_of(key))
    }

    /// Returns the member that has published its ownership of a shard, even if that member is marked down.
    ///
    /// This is a hint for routing, and can be outdated. The receiver must check its [`token`](Self::token).
    #[must_use]
    pub fn owner_of(self, shard: u16) -> Option<NodeId> {
        self.set.routes.get(usize::from(shard)).copied().filter(|id| *id != NodeId::NOBODY)
    }

    /// Returns the shards that this member has gained and has neither released nor lost, with their tokens.
    /// It includes the shards that must move.
    pub fn owned(self) -> impl Iterator<Item = (u16, u64)> + 'a {
        self.set.shards.iter().filter_map(|(number, shard)| match shard {
            Shard::Owned { token } | Shard::Releasing { token, .. } => Some((*number, *token)),
            Shard::Waiting { .. } | Shard::Stopping { .. } => None,
        })
    }

    /// Returns the fencing token if the application should work on the shard at `now`.
    ///
    /// Call this before each step of the work. The result is `None` once the shard must move or is lost, even
    /// after a pause in which the node handled no events.
    #[doc(alias = "fencing token")]
    #[must_use]
    pub fn token(self, shard: u16, now: Time) -> Option<u64> {
        let is_owned = matches!(self.set.shards.get(&shard), Some(Shard::Owned { .. }));
        if is_owned { self.final_token(shard, now) } else { None }
    }

    /// Returns the fencing token like [`token`](Self::token), but also while the shard must move. Use it for
    /// the last writes before the release.
    #[must_use]
    pub fn final_token(self, shard: u16, now: Time) -> Option<u64> {
        match *self.set.shards.get(&shard)? {
            Shard::Releasing { until, .. } if until <= now => None,
            Shard::Owned { .. } | Shard::Releasing { .. } => self.locks.token(&self.lock(shard), now),
            Shard::Waiting { .. } | Shard::Stopping { .. } => None,
        }
    }

    /// Returns how much longer the shard's lock lasts unless the leader renews it.
    #[must_use]
    pub fn left(self, shard: u16, now: Time) -> Option<Duration> {
        self.final_token(shard, now).and_then(|_| self.locks.left(&self.lock(shard), now))
    }

    /// Returns whether this member holds the shard's lock, which it keeps for a while after it has given the
    /// shard up.
    #[doc(hidden)]
    #[must_use]
    pub fn holds_lock(self, shard: u16, now: Time) -> bool {
        self.locks.token(&self.lock(shard), now).is_some()
    }

    fn lock(self, shard: u16) -> alloc::string::String {
        record::lock(&self.set.options.name, shard)
    }
}
