//! Simulates how applications respond to queries: mostly immediately, but sometimes late, with an error or
//! not at all.

use core::time::Duration;

use bruit_core::{Command, MessageId, NodeId, Reply};

use super::op::Op;
use super::payload::payload;
use super::sim::Sim;
use crate::base::{Index, mix};
use crate::process::Process;

/// A member's response to a query. Its content identifies the member and the query.
#[doc(hidden)]
pub fn reply(from: NodeId, query: MessageId) -> Reply {
    let MessageId { origin, epoch, seq } = query;
    if seq.is_multiple_of(5) {
        return Reply::Nothing;
    }
    match mix(seq, from.0) % 8 {
        0 => Reply::Failed(format!("{from} has no answer to {query}")),
        _ => Reply::Payload(payload(from, mix(mix(origin.0, epoch), seq), 0)),
    }
}

/// Returns the delay of a member's response to a query, or `None` if the member never responds.
#[doc(hidden)]
pub fn responds_after(id: NodeId, query: MessageId) -> Option<Duration> {
    let hash = mix(id.0, query.seq);
    match hash % 8 {
        0 => None,
        1 => Some(Duration::from_millis(hash >> 32 & 0x1fff)),
        _ => Some(Duration::ZERO),
    }
}

impl<P: Process> Sim<P> {
    /// Schedules the simulated application's responses to the queries that the node has just received.
    pub(super) fn respond(&mut self, index: Index) {
        let id = self.cluster.id(index);
        for query in core::mem::take(&mut self.engine.delivered_queries) {
            let Some(after) = responds_after(id, query) else { continue };
            let command = Command::Respond { query, response: reply(id, query) };
            self.schedule(self.cluster.now + after, Op::Command { node: index, command });
        }
    }
}
