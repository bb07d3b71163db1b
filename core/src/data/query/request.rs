//! The state that a requester keeps to retransmit a direct query (rule C15).

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use crate::base::id::{MessageId, NodeId};
use crate::base::time::Time;
use crate::wire::{DirectQuery, ttl_millis};

/// The contents of a direct query, and its retransmission state.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Request {
    pub(super) name: String,
    pub(super) payload: Vec<u8>,
    /// The receivers, each with the boot number that it had when the query started.
    pub(super) receivers: Vec<(NodeId, u64)>,
    /// The time of the next transmission.
    pub(super) next: Time,
    pub(super) sent: u32,
}

impl Request {
    pub(super) fn is_for(&self, id: NodeId) -> bool {
        self.receivers.iter().any(|(receiver, _)| *receiver == id)
    }

    pub(super) fn message(&self, id: MessageId, boot: u64, within: Duration) -> DirectQuery<'_> {
        let within = u32::try_from(ttl_millis(within)).expect("a timeout is at most an hour");
        let others = u8::try_from(self.receivers.len() - 1).expect("the command limits the members");
        let name = self.name.as_str();
        let payload = self.payload.as_slice();
        DirectQuery { epoch: id.epoch, seq: id.seq, boot, within, others, name, payload }
    }
}
