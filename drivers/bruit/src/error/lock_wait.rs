//! Why a lock has not been granted. Plain data.

use std::fmt;
use std::time::Duration;

use crate::base::text::span;

/// The class of a [`LockWait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockWaitKind {
    /// The leader has not responded yet.
    NoResponse,
    /// The lock has a holder.
    Held,
    /// There is no leader, or the leader still waits for the locks of an earlier one.
    Unknown,
    /// This member has not joined, or the cluster has no roster yet.
    NotReady,
}

/// Why a lock has not been granted. Its message names the cause, and the remaining time if that is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockWait {
    kind: LockWaitKind,
    reason: String,
    /// The remaining time, after the words that introduce it.
    remaining: Option<(&'static str, Duration)>,
}

impl fmt::Display for LockWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)?;
        self.remaining.map_or(Ok(()), |(words, time)| write!(f, "{words} {}", span(time)))
    }
}

impl LockWait {
    /// Returns the class of the cause.
    #[must_use]
    pub const fn kind(&self) -> LockWaitKind {
        self.kind
    }

    /// Returns the message without the remaining time.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Returns for how long the cause normally lasts from now on, if that is known.
    #[must_use]
    pub fn remaining(&self) -> Option<Duration> {
        self.remaining.map(|(_, time)| time)
    }

    #[doc(hidden)]
    pub fn new(kind: LockWaitKind, reason: impl Into<String>) -> Self {
        Self { kind, reason: reason.into(), remaining: None }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn with_time(self, words: &'static str, time: Duration) -> Self {
        Self { remaining: Some((words, time)), ..self }
    }
}
