//! Reading the locks.

use core::time::Duration;

use super::{LockState, Locks};
use crate::base::time::Time;

/// The locks as [`Node::locks`](crate::Node::locks) shows them.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    pub(crate) locks: &'a Locks,
}

impl<'a> View<'a> {
    /// Returns whether the node has the limits of `Node::with_tiny_limits`.
    #[doc(hidden)]
    #[must_use]
    pub const fn has_tiny_limits(self) -> bool {
        self.locks.places.limits.names < crate::base::limits::LOCKS_MAX
    }

    /// The fencing token under which this node holds a name at the time `now` of its clock. Ask before each step of the work: the answer is right
    /// also after a pause in which the node handled nothing.
    #[must_use]
    pub fn token(self, name: &str, now: Time) -> Option<u64> {
        self.locks.own.get(name)?.token(now)
    }

    /// For how long this node holds a name if no leader confirms it again.
    #[must_use]
    pub fn left(self, name: &str, now: Time) -> Option<Duration> {
        self.token(name, now)?;
        Some(self.locks.own.get(name)?.until.since(now))
    }

    /// What this node has to do with a name; `None` if that is nothing.
    #[must_use]
    pub fn state(self, name: &str) -> Option<LockState> {
        self.locks.own.get(name).filter(|own| !own.is_stopping())?.state
    }

    /// Whether the present leader has answered for a name. One of an earlier version does not.
    #[must_use]
    pub fn is_answered(self, name: &str) -> bool {
        self.locks.own.get(name).is_some_and(|own| own.answered != Time::ZERO)
    }

    /// The names that this node holds or waits for.
    pub fn own(self) -> impl Iterator<Item = (&'a str, LockState)> {
        self.locks
            .own
            .iter()
            .filter(|(_, own)| !own.is_stopping())
            .filter_map(|(name, own)| Some((name.as_str(), own.state?)))
    }
}
