//! Filters, with which a test removes selected messages from datagrams.

use core::fmt;
use std::sync::Arc;

use bruit_core::wire::{self, Message};

use crate::base::Index;

/// Decides which protocol messages to keep in each datagram that a node sends, and which to remove. The
/// decision must depend only on the messages that the filter sees.
#[derive(Clone)]
pub struct Filter(Arc<dyn Fn(&Passing<'_>) -> bool + Send + Sync>);

/// A message that is passed to a filter.
#[derive(Clone, Copy, Debug)]
pub struct Passing<'a> {
    /// The sender.
    pub from: Index,
    /// The receiver, or `None` if the address is a multicast group or belongs to no process.
    pub to: Option<Index>,
    /// The message.
    pub message: Message<'a>,
}

impl fmt::Debug for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Filter")
    }
}

impl Filter {
    /// Creates a filter that keeps the messages for which `keeps` returns true.
    pub fn new(keeps: impl Fn(&Passing<'_>) -> bool + Send + Sync + 'static) -> Self {
        Self(Arc::new(keeps))
    }

    /// Creates a filter that removes every message of these kinds.
    #[must_use]
    pub fn without(kinds: &[wire::Kind]) -> Self {
        let kinds = kinds.to_vec();
        Self::new(move |passing| !kinds.contains(&passing.message.kind()))
    }

    /// Returns the datagram without the removed messages, or `None` if no message remains. A datagram that
    /// cannot be decoded is returned unchanged.
    pub(crate) fn apply(&self, from: Index, to: Option<Index>, bytes: &[u8]) -> Option<Vec<u8>> {
        let Ok(described) = wire::describe(bytes) else { return Some(bytes.to_vec()) };
        let Ok(datagram) = wire::open(bytes, described.header.cluster) else { return Some(bytes.to_vec()) };

        let mut kept = Vec::new();
        let mut kept_count = 0;
        let mut removed_count = 0;
        for message in datagram.messages.map_while(Result::ok) {
            if self.0(&Passing { from, to, message }) {
                message.encode(&mut kept);
                kept_count += 1;
            } else {
                removed_count += 1;
            }
        }

        match (kept_count, removed_count) {
            (_, 0) => Some(bytes.to_vec()),
            (0, _) => None,
            _ => Some(wire::compose(&described.header, &kept)),
        }
    }
}
