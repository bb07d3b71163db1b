//! The entries of a send queue, and how each becomes messages.

use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::limits::FRAGMENT_BYTES;
use crate::base::time::Time;
use crate::data::broadcast::log::cache::{Cache, Cached, Handle};
use crate::data::broadcast::store_payload::encode_age;
use crate::transport::congestion::INITIAL_WINDOW_BYTES;
use crate::transport::congestion::Path;
use crate::wire::{
    Content, ForwardTask, MESSAGE_BYTES, Message, PUBLISH_BYTES, Publish, RegisterBatch, fragments_from,
};

/// A message that waits to be sent to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::data::broadcast) struct Transmission {
    /// The cache handle of the payload, which may be evicted while the transmission is queued.
    pub(in crate::data::broadcast) handle: Handle,
    pub(in crate::data::broadcast) task: ForwardTask,
    /// A bit mask of the unsent fragments. If it is zero, only the message id is sent (an offer).
    pub(in crate::data::broadcast) fragment_mask: u128,
}

/// What the sender of a transfer knows about the path to a member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransferPath {
    /// The congestion window, in bytes.
    pub(crate) window: usize,
    /// The number of queued datagrams of transfers.
    pub(crate) queued: usize,
    /// Whether transfers are queued, and the member still reports their arrival.
    pub(crate) is_sending: bool,
    /// Whether the member has recently reported an arrival, so that the direct link works in both directions.
    pub(crate) delivers: bool,
}

impl TransferPath {
    pub(crate) const UNUSED: Self =
        Self { window: INITIAL_WINDOW_BYTES, queued: 0, is_sending: false, delivers: false };
}

/// The register messages of one datagram of a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(crate) struct TransferBatch {
    /// The origin of the sender's generation.
    pub(crate) origin: u64,
    pub(crate) bytes: Vec<u8>,
}

/// A message that passes through the congestion window, but is not cached or repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::data::broadcast) enum Transfer {
    Registers(TransferBatch),
    /// An encoded anti-entropy message of the KV store.
    Comparison(Vec<u8>),
}

impl Transfer {
    pub(super) const fn len(&self) -> usize {
        let (Self::Registers(TransferBatch { bytes, .. }) | Self::Comparison(bytes)) = self;
        bytes.len()
    }

    pub(super) fn message(&self) -> Message<'_> {
        match self {
            Self::Registers(batch) => RegisterBatch { origin: batch.origin, bytes: &batch.bytes }.into(),
            Self::Comparison(bytes) => {
                Message::decode(bytes[0], &bytes[MESSAGE_BYTES..]).expect("this node has encoded it")
            }
        }
    }
}

/// The status of an unacknowledged transmission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::data::broadcast) enum TransmissionStatus {
    /// The transmission is queued here or in the network, so a retransmission would only queue behind it.
    Delayed {
        /// How long the member has not echoed a marker.
        silence: Duration,
    },
    /// The transmission or its acknowledgement is probably lost.
    Lost,
    /// The transmission was dropped, because the member has stopped responding.
    Abandoned,
}

fn publish_bytes(publish: &Publish<'_>) -> usize {
    let content = match publish.content {
        Content::Offer => 0,
        Content::Whole(item) => item.bytes().len(),
        Content::Piece(fragment) => fragment.bytes.len(),
    };
    PUBLISH_BYTES + content
}

impl Transmission {
    /// Creates a response to a repair request. The message's age is filled in when the response is sent.
    pub(in crate::data::broadcast) const fn repair(handle: Handle, fragment_mask: u128) -> Self {
        Self { handle, task: ForwardTask::Keep { age: u32::MAX }, fragment_mask }
    }

    /// Whether this queued transmission keeps a local message pending. Relay transmissions do not, because
    /// the relay tracks them itself. Nor do repairs, which could wait indefinitely for an unresponsive
    /// member.
    const fn keeps_pending(&self) -> bool {
        !self.is_relayed_or_requested()
    }

    pub(super) const fn is_relayed_or_requested(&self) -> bool {
        matches!(self.task, ForwardTask::Relay { .. } | ForwardTask::Keep { age: u32::MAX })
    }

    pub(super) fn pin(&self, cache: &mut Cache) {
        if self.keeps_pending() {
            cache.hold(self.handle);
        }
    }

    pub(super) fn unpin(&self, cache: &mut Cache) {
        if self.keeps_pending() {
            cache.release(self.handle);
        }
    }

    /// Adds what fits to a datagram, and counts it on the path. Returns whether the transmission is complete.
    pub(super) fn send(
        &mut self,
        to: NodeId,
        path: &mut Path,
        cache: &mut Cache,
        now: Time,
        push: &mut impl FnMut(&Message<'_>) -> bool,
    ) -> bool {
        let mut push_counted = |publish: Publish<'_>| {
            let fits = push(&publish.into());

            // A multicast group does not answer probes, so it has no congestion window.
            if fits && to != NodeId::NOBODY {
                path.on_sent(publish_bytes(&publish), now);
            }
            fits
        };

        let is_complete =
            cache.get(self.handle).is_none_or(|cached| self.pack(cached, now, &mut push_counted));
        if is_complete {
            self.unpin(cache);
        }
        is_complete
    }

    /// Adds the message, or its next fragments, to a datagram. Returns whether the transmission is complete.
    fn pack(&mut self, cached: &Cached, now: Time, push: &mut impl FnMut(Publish<'_>) -> bool) -> bool {
        let id = cached.id.into();
        let task = match self.task {
            ForwardTask::Keep { .. } => {
                ForwardTask::Keep { age: u32::try_from(cached.age(now).as_millis()).unwrap_or(u32::MAX) }
            }
            task @ (ForwardTask::Relay { .. } | ForwardTask::Push { .. } | ForwardTask::Collect) => task,
        };
        let age = if cached.id.is_broadcast() { None } else { encode_age(cached.age(now)) };
        let hops = age.unwrap_or_else(|| cached.hops.saturating_add(1));
        let publish = |content| Publish { id, hops, errand: task, content };

        let item = cached.item();
        if self.fragment_mask == 0 {
            return push(publish(Content::Offer));
        }
        if item.bytes().len() <= FRAGMENT_BYTES {
            return push(publish(Content::Whole(item)));
        }

        let first = self.fragment_mask.trailing_zeros() as usize;
        for fragment in fragments_from(item.bytes(), first).into_iter().flatten() {
            let bit = 1 << fragment.index;
            if self.fragment_mask & bit != 0 {
                if !push(publish(Content::Piece(fragment))) {
                    return false;
                }
                self.fragment_mask &= !bit;
            }
        }
        true
    }
}
