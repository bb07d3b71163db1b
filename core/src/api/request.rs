//! The requests to shards, their ids and their results. Plain data.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::error::Rejected;
use crate::base::id::NodeId;
use crate::base::time::Time;

/// Identifies a request. Its sender and the owner that takes it see the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RequestId {
    /// The member that has sent the request.
    pub sender: NodeId,
    /// The boot number of its process.
    pub boot: u64,
    /// The number of the request within that process.
    pub number: u64,
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.sender, self.number)
    }
}

/// A request to the owner of a key's shard, for [`Command::Request`](crate::Command::Request).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ShardRequest {
    /// The name of the shard set, which this member must have open.
    pub set: String,
    /// The key that selects the shard.
    pub key: Vec<u8>,
    /// The payload. With the key, it may have `limits::REQUEST_BYTES_MAX` (64 KiB) bytes.
    pub payload: Vec<u8>,
    /// How long to wait for the response.
    pub within: Duration,
}

impl ShardRequest {
    /// The default timeout. It covers a hand-over, but not always the crash of an owner.
    pub const TIMEOUT: Duration = Duration::from_secs(10);

    /// Creates a request with the default timeout.
    #[must_use]
    pub fn new(set: impl Into<String>, key: impl Into<Vec<u8>>, payload: impl Into<Vec<u8>>) -> Self {
        Self { set: set.into(), key: key.into(), payload: payload.into(), within: Self::TIMEOUT }
    }

    /// Sets the timeout.
    #[must_use]
    pub const fn within(mut self, within: Duration) -> Self {
        self.within = within;
        self
    }
}

/// A request that the application has taken from a shard's queue. No other member or task receives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TakenRequest {
    /// The id for [`Command::AnswerRequest`](crate::Command::AnswerRequest).
    pub id: RequestId,
    /// The key by which the request was routed.
    pub key: Vec<u8>,
    /// The payload.
    pub payload: Vec<u8>,
    /// The name of the shard set.
    #[serde(default)]
    pub set: String,
    /// The number of the shard.
    #[serde(default)]
    pub shard: u16,
    /// The time on this node's clock after which a response would probably arrive too late.
    #[serde(default)]
    pub deadline: Time,
}

impl TakenRequest {
    /// Returns the time that is left for the response. Use it as the timeout of the requests that this one causes.
    #[must_use]
    pub const fn remaining(&self, now: Time) -> Duration {
        self.deadline.since(now)
    }
}

/// The application's reply to a request that it has taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RequestReply {
    /// The response. If it exceeds the limit, the sender gets [`RequestFailure::Failed`] instead.
    Response(Vec<u8>),
    /// The request has failed for this reason, which is truncated to 1,024 bytes.
    Failed(String),
    /// There will be no response. The sender gets [`RequestFailure::Unknown`].
    Dropped,
}

/// The reason why a request has no response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RequestFailure {
    /// No owner took the request in time. It was not handled, and never will be.
    Unavailable,
    /// A queue or the path to the owner is full. The request was not handled, and never will be.
    Overloaded,
    /// The set is closed, this node is stopping, or the request is too long for the owner's release. The
    /// request was not handled, and never will be.
    Rejected(Rejected),
    /// The owner has replied with this failure.
    Failed(String),
    /// **The request may have been handled, or may still be.**
    Unknown,
}

impl RequestFailure {
    /// Returns whether no owner has taken the request or ever will, so that it can be repeated safely.
    #[must_use]
    pub const fn is_unhandled(&self) -> bool {
        matches!(self, Self::Unavailable | Self::Overloaded | Self::Rejected(_))
    }
}
