//! The ids of relayed payloads, which are either broadcasts or store writes.
//!
//! Both are sent in a [`Publish`](super::Publish). The id of a store write has the highest epoch bit set,
//! which is never set in a member's epoch (rule A3).

use core::fmt;

use serde::Serialize;

use crate::base::id::{Incarnation, MessageId, NodeId, hash64};

/// The id of a relayed payload. It is serialised as a [`MessageId`], as on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
#[serde(from = "MessageId", into = "MessageId")]
pub(crate) enum Payload {
    /// An application's broadcast.
    Broadcast(MessageId),
    /// A batch of member map entries or of KV entries.
    StoreWrite(StoreWrite),
}

/// The id of a relayed store write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
#[serde(from = "MessageId", into = "MessageId")]
pub(crate) struct StoreWrite {
    /// The owner of the map, or the sender of the KV entries.
    pub(crate) owner: NodeId,
    /// The owner's epoch at the time of the write.
    pub(crate) epoch: u64,
    /// A random number that distinguishes the owner's writes.
    number: u64,
}

impl StoreWrite {
    /// Creates an id from a random number, which is mapped to a valid sequence number: non-zero and below
    /// 2⁶³.
    pub(crate) const fn new(owner: NodeId, epoch: u64, random: u64) -> Self {
        Self { owner, epoch, number: random >> 1 | 1 }
    }

    /// Creates the id of a payload with this content. A process that resumes from a snapshot repeats its
    /// random numbers, and a receiver would combine the fragments of two payloads with one id (rule C8).
    pub(crate) fn for_content(owner: NodeId, epoch: u64, random: u64, content: &[u8]) -> Self {
        Self::new(owner, epoch, random ^ hash64(content))
    }
}

impl From<MessageId> for StoreWrite {
    fn from(MessageId { origin, epoch, seq }: MessageId) -> Self {
        Self { owner: origin, epoch: epoch & !Incarnation::EPOCH_END, number: seq }
    }
}

impl From<StoreWrite> for MessageId {
    fn from(StoreWrite { owner, epoch, number }: StoreWrite) -> Self {
        Self { origin: owner, epoch: epoch | Incarnation::EPOCH_END, seq: number }
    }
}

impl Payload {
    /// Returns the payload's origin and epoch.
    pub(crate) const fn issued_by(self) -> (NodeId, u64) {
        match self {
            Self::Broadcast(id) => (id.origin, id.epoch),
            Self::StoreWrite(write) => (write.owner, write.epoch),
        }
    }

    /// Returns the member that issued the payload.
    pub(crate) const fn origin(self) -> NodeId {
        self.issued_by().0
    }

    pub(crate) const fn is_broadcast(self) -> bool {
        matches!(self, Self::Broadcast(_))
    }
}

impl From<MessageId> for Payload {
    fn from(id: MessageId) -> Self {
        if id.epoch >= Incarnation::EPOCH_END { Self::StoreWrite(id.into()) } else { Self::Broadcast(id) }
    }
}

impl From<Payload> for MessageId {
    fn from(payload: Payload) -> Self {
        match payload {
            Payload::Broadcast(id) => id,
            Payload::StoreWrite(write) => write.into(),
        }
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broadcast(id) => id.fmt(f),
            Self::StoreWrite(StoreWrite { owner, epoch, number }) => {
                write!(f, "{owner}:{epoch}:write-{:x}", number >> 48)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payload_id_serialises_as_its_message_id() {
        let broadcast = MessageId { origin: NodeId(1), epoch: 7, seq: 3 };
        let write = MessageId { epoch: 7 | 1 << 63, ..broadcast };
        let payloads = [broadcast, write].map(Payload::from);
        assert!(payloads[0].is_broadcast() && !payloads[1].is_broadcast());

        for (payload, id) in payloads.into_iter().zip([broadcast, write]) {
            assert_eq!((payload.issued_by(), MessageId::from(payload)), ((NodeId(1), 7), id));
            let bytes = postcard::to_vec(&payload).expect("serialisation succeeds");
            assert_eq!(bytes, postcard::to_vec(&id).expect("serialisation succeeds"));
        }
    }
}
