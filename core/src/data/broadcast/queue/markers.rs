//! The markers that a queue sends to one member, and its receipts for that member's markers (rule C16).

use serde::{Deserialize, Serialize};

use crate::base::id::{NodeId, hash64};
use crate::wire::{
    Content, ForwardTask, MESSAGE_BYTES, Marker, Message, PUBLISH_BYTES, Publish, Receipt, RingArc,
    StoreWrite,
};

/// A receipt is not delayed beyond this many markers, so that each of them is in two receipts.
const UNREPORTED_MAX: u8 = 64;

/// Generates the first number of each sequence of markers. An off-path attacker cannot guess it (rule C12).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct MarkerTags(pub(super) u64);

impl MarkerTags {
    fn next(&mut self) -> u32 {
        self.0 = self.0.wrapping_add(1);
        u32::try_from(hash64(&self.0.to_le_bytes()) >> 32).expect("32 bits fit in a u32")
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Markers {
    /// Whether the member is known to send receipts.
    pub(super) has_receipts: bool,
    next: Option<u32>,
    /// The member's markers that have arrived, and the number of them since the last receipt.
    arrived: Option<Receipt>,
    unreported: u8,
}

impl Markers {
    /// Returns the room that a marker needs.
    pub(super) const fn marker_bytes(&self) -> usize {
        if self.has_receipts { MESSAGE_BYTES + size_of::<u32>() } else { PUBLISH_BYTES }
    }

    /// Adds the next marker to a datagram, and returns its number if it has fitted.
    pub(super) fn pack_marker(
        &mut self,
        to: NodeId,
        tags: &mut MarkerTags,
        push: impl FnOnce(&Message<'_>) -> bool,
    ) -> Option<u32> {
        let number = *self.next.get_or_insert_with(|| tags.next());
        let marker = if self.has_receipts { Marker { number }.into() } else { legacy_marker(to, number) };
        if !push(&marker) {
            return None;
        }

        self.next = Some(number.wrapping_add(1));
        Some(number)
    }

    /// Starts a new sequence. The member may take the numbers of this one for late, as after a snapshot.
    pub(super) const fn restart(&mut self) {
        self.next = None;
    }

    pub(super) fn on_marker(&mut self, number: u32) {
        self.arrived.get_or_insert(Receipt::of(number)).insert(number);
        self.unreported = self.unreported.saturating_add(1);
    }

    pub(super) const fn owes_receipt(&self) -> bool {
        self.unreported > 0
    }

    pub(super) const fn is_receipt_urgent(&self) -> bool {
        self.unreported >= UNREPORTED_MAX
    }

    /// Adds a receipt to a datagram if one is owed, and returns whether it did.
    pub(super) fn pack_receipt(&mut self, push: impl FnOnce(&Message<'_>) -> bool) -> bool {
        let is_packed = self.owes_receipt() && self.arrived.is_some_and(|receipt| push(&receipt.into()));
        if is_packed {
            self.unreported = 0;
        }
        is_packed
    }
}

/// Returns a marker for a member without receipts. It announces the id of a store payload that the receiver itself
/// owns, which every release acknowledges without keeping state.
fn legacy_marker(to: NodeId, tag: u32) -> Message<'static> {
    let task = ForwardTask::Relay { tag, arc: RingArc::RING };
    Publish { id: StoreWrite::new(to, 1, 0).into(), hops: 1, errand: task, content: Content::Offer }.into()
}
