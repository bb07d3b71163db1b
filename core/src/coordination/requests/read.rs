//! The read-only view of a node's requests.

use core::time::Duration;

use super::protocol::Protocol;
use super::routes::Destination;
use super::stats::RequestStats;
use crate::api::request::RequestId;
use crate::base::time::Time;

/// A read-only view of the requests that a node sends and receives, returned by
/// [`Node::requests`](crate::Node::requests).
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    pub(super) protocol: Option<&'a Protocol>,
}

impl<'a> View<'a> {
    /// Returns the counters of this node's requests.
    #[must_use]
    pub fn stats(self) -> RequestStats {
        self.protocol.map(|protocol| protocol.sender.stats).unwrap_or_default()
    }

    /// Returns the number of this node's requests that have no result yet.
    #[must_use]
    pub fn outgoing(self) -> usize {
        self.protocol.map_or(0, |protocol| protocol.sender.len())
    }

    /// Returns the number of requests that wait to be taken at this node.
    #[must_use]
    pub fn waiting(self) -> usize {
        self.protocol.map_or(0, |protocol| protocol.owner.waiting())
    }

    /// Returns whether a request that this node has taken still needs its reply. That ends with the reply, or
    /// with [`Notice::RequestCancelled`](crate::Notice::RequestCancelled).
    #[must_use]
    pub fn awaits_reply(self, id: RequestId) -> bool {
        self.protocol.is_some_and(|protocol| protocol.owner.is_taken(id))
    }

    /// Returns the bytes that count towards the four budgets of `limits::REQUEST_BUDGET_BYTES`.
    #[must_use]
    pub fn bytes(self) -> usize {
        self.protocol.map_or(0, |protocol| {
            protocol.sender.bytes() + protocol.owner.bytes() + protocol.channels.bytes()
        })
    }

    /// Returns whether the application should pass [`Command::TakeRequest`](crate::Command::TakeRequest) for a
    /// shard. That command finds nothing if the requests have expired since, or if a response would have no room.
    #[must_use]
    pub fn has_request(self, set: &str, shard: u16) -> bool {
        let destination = Destination::Shard { set: set.into(), shard };
        self.protocol.is_some_and(|protocol| protocol.owner.unserved_since(&destination).is_some())
    }

    /// Returns the set and the number of each shard for which [`has_request`](Self::has_request) is true, with
    /// the time for which the application has not taken anything.
    pub fn unserved(self, now: Time) -> impl Iterator<Item = (&'a str, u16, Duration)> {
        let queues = self.protocol.into_iter().flat_map(|protocol| protocol.owner.unserved());
        queues.filter_map(move |(destination, since)| match destination {
            Destination::Shard { set, shard } => Some((set.as_str(), *shard, now.since(since))),
            Destination::Leader | Destination::Member(_) => None,
        })
    }
}
