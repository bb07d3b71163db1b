//! Reassembly of fragmented items (rule C8).

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::limits::{FRAGMENT_BYTES, FRAGMENTS_MAX, REASSEMBLIES_MAX};
use crate::base::time::Time;
use crate::data::broadcast::incomplete;
use crate::transport::context::Ctx;
use crate::wire::{Fragment, Payload};

/// The unfinished items of one receiver.
///
/// At most [`REASSEMBLIES_MAX`] are kept, within [`incomplete::bytes_max`]. Fragments of further items are
/// dropped unless a stale item can be evicted, so that some items complete even if many arrive concurrently.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::data::broadcast) struct Reassembly {
    oldest_first: VecDeque<PartialItem>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct PartialItem {
    id: Payload,
    /// The number of fragments that the item has.
    count: u8,
    /// One bit for each fragment that was received.
    received_mask: u128,
    bytes: Vec<u8>,
    /// The length of the last fragment, once it was received.
    last_len: usize,
    /// The times at which the first and the latest fragment arrived.
    first_fragment_at: Time,
    last_fragment_at: Time,
}

/// An item may be evicted after this long without a fragment.
const STALE_AFTER: Duration = Duration::from_secs(1);

impl Reassembly {
    /// Creates an empty reassembly buffer.
    #[must_use]
    pub(in crate::data::broadcast) fn new() -> Self {
        Self::default()
    }

    /// Adds a fragment, and returns the whole item once none of its fragments is missing.
    ///
    /// A duplicate fragment has no effect. A fragment that contradicts earlier fragments restarts the
    /// reassembly, so that an invalid fragment cannot block the item, and two items with one id rarely mix.
    pub(in crate::data::broadcast) fn add(
        &mut self,
        id: Payload,
        fragment: &Fragment<'_>,
        cx: &mut Ctx<'_>,
    ) -> Option<Vec<u8>> {
        let known = |partial: &PartialItem| partial.id == id && partial.agrees_with(fragment);
        let index = match self.oldest_first.iter().rposition(known) {
            Some(index) => index,
            None => self.begin(id, fragment, cx)?,
        };

        let partial = &mut self.oldest_first[index];
        partial.last_fragment_at = cx.now;
        let start = usize::from(fragment.index) * FRAGMENT_BYTES;
        partial.bytes[start..start + fragment.bytes.len()].copy_from_slice(fragment.bytes);
        partial.received_mask |= 1 << fragment.index;
        if fragment.index + 1 == fragment.count {
            partial.last_len = fragment.bytes.len();
        }

        if partial.missing() != 0 {
            return None;
        }

        let mut whole = self.oldest_first.remove(index)?;
        whole.bytes.truncate((usize::from(whole.count) - 1) * FRAGMENT_BYTES + whole.last_len);
        Some(whole.bytes)
    }

    /// One bit for each missing fragment of an unfinished item; `None` if no fragment of the item was
    /// received.
    #[must_use]
    pub(in crate::data::broadcast) fn missing(&self, id: Payload) -> Option<u128> {
        let partial = self.oldest_first.iter().find(|partial| partial.id == id)?;
        Some(partial.missing())
    }

    /// Returns the sequence numbers of an epoch's partial messages, and whether each got a fragment recently.
    pub(in crate::data::broadcast) fn partial_messages(
        &self,
        origin: NodeId,
        epoch: u64,
        now: Time,
    ) -> impl Iterator<Item = (u64, bool)> {
        self.oldest_first.iter().filter_map(move |partial| match partial.id {
            Payload::Broadcast(id) if (id.origin, id.epoch) == (origin, epoch) => {
                Some((id.seq, now.since(partial.last_fragment_at) < STALE_AFTER))
            }
            Payload::Broadcast(_) | Payload::StoreWrite(_) => None,
        })
    }

    /// Whether a store payload of this owner had begun to arrive by `time`, and got a fragment recently.
    pub(in crate::data::broadcast) fn is_receiving(&self, owner: NodeId, time: Time, now: Time) -> bool {
        self.oldest_first.iter().any(|partial| {
            matches!(partial.id, Payload::StoreWrite(id) if id.owner == owner)
                && partial.first_fragment_at <= time
                && now.since(partial.last_fragment_at) < STALE_AFTER
        })
    }

    /// Drops an unfinished item.
    #[inline]
    pub(in crate::data::broadcast) fn remove(&mut self, id: Payload) {
        if !self.oldest_first.is_empty() {
            self.oldest_first.retain(|partial| partial.id != id);
        }
    }

    /// Drops all unfinished items.
    pub(in crate::data::broadcast) fn clear(&mut self) {
        *self = Self::new();
    }

    /// Drops the expired items, and returns when the next one expires.
    pub(in crate::data::broadcast) fn expire(&mut self, cx: &mut Ctx<'_>) -> Option<Time> {
        let before = self.len();
        self.oldest_first.retain(|partial| partial.expires_at() > cx.now);
        self.oldest_first.shrink_to_fit();
        cx.stats.incomplete_dropped += (before - self.len()) as u64;

        self.oldest_first.iter().map(PartialItem::expires_at).min()
    }

    /// The number of unfinished items.
    #[must_use]
    pub(in crate::data::broadcast) fn len(&self) -> usize {
        self.oldest_first.len()
    }

    /// Whether an item with `count` fragments fits. An empty buffer accepts any item.
    fn has_room(&self, count: u8, cx: &Ctx<'_>) -> bool {
        let used: usize = self.oldest_first.iter().map(|partial| partial.bytes.len()).sum();
        let fits = used + usize::from(count) * FRAGMENT_BYTES <= incomplete::bytes_max(cx.config);
        self.oldest_first.is_empty() || fits && self.len() < REASSEMBLIES_MAX
    }

    fn begin(&mut self, id: Payload, fragment: &Fragment<'_>, cx: &mut Ctx<'_>) -> Option<usize> {
        let now = cx.now;
        self.remove(id);
        while !self.has_room(fragment.count, cx) {
            // Either a stale item or this fragment is dropped.
            cx.stats.incomplete_dropped += 1;
            let stale = self
                .oldest_first
                .iter()
                .position(|partial| now.since(partial.last_fragment_at) >= STALE_AFTER)?;
            self.oldest_first.remove(stale);
        }

        let bytes = alloc::vec![0; usize::from(fragment.count) * FRAGMENT_BYTES];
        let partial = PartialItem {
            id,
            count: fragment.count,
            received_mask: 0,
            bytes,
            last_len: 0,
            first_fragment_at: now,
            last_fragment_at: now,
        };
        self.oldest_first.push_back(partial);
        Some(self.oldest_first.len() - 1)
    }
}

impl PartialItem {
    fn expires_at(&self) -> Time {
        self.last_fragment_at + incomplete::RETENTION
    }

    fn agrees_with(&self, fragment: &Fragment<'_>) -> bool {
        let is_new = self.received_mask & 1 << fragment.index == 0;
        let start = usize::from(fragment.index) * FRAGMENT_BYTES;
        self.count == fragment.count && (is_new || self.bytes[start..].starts_with(fragment.bytes))
    }

    const fn missing(&self) -> u128 {
        !self.received_mask & (u128::MAX >> (u128::BITS - self.count as u32))
    }
}

const _: () = assert!(FRAGMENTS_MAX <= u128::BITS as usize);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::MessageId;
    use crate::tests::lan::with_ctx;
    use crate::wire::fragments;

    const NOW: Time = Time::ZERO;

    const fn id(seq: u64) -> Payload {
        Payload::Broadcast(MessageId { origin: NodeId(1), epoch: 2, seq })
    }

    fn add(reassembly: &mut Reassembly, id: Payload, fragment: &Fragment<'_>, now: Time) -> Option<Vec<u8>> {
        with_ctx(now, |cx| reassembly.add(id, fragment, cx)).0
    }

    #[test]
    fn fragments_are_reassembled_in_any_order() {
        let bytes: Vec<u8> = (0..5_000_u32).map(|i| i.to_le_bytes()[0]).collect();
        let mut shuffled: Vec<_> = fragments(&bytes).expect("short enough").collect();
        assert_eq!(shuffled.len(), 5);

        shuffled.reverse();
        let mut reassembly = Reassembly::new();
        for fragment in &shuffled[..4] {
            assert_eq!(add(&mut reassembly, id(3), fragment, NOW), None);
            assert_eq!(add(&mut reassembly, id(3), fragment, NOW), None, "duplicates are ignored");
        }
        assert_eq!(reassembly.missing(id(3)), Some(1));

        assert_eq!(add(&mut reassembly, id(3), &shuffled[4], NOW), Some(bytes));
        assert_eq!(reassembly, Reassembly::new());

        assert!(fragments(&[]).is_none());
        assert!(fragments(&[0; 73 * 1_024]).is_none());
    }

    #[test]
    fn a_fragment_with_other_content_restarts_the_item() {
        let (earlier, later) = ([1; 3_000], [2; 3_000]);
        let mut reassembly = Reassembly::new();
        for fragment in fragments(&earlier).expect("short enough").take(2) {
            add(&mut reassembly, id(1), &fragment, NOW);
        }

        let later_fragments: Vec<_> = fragments(&later).expect("short enough").collect();
        let results = [0, 2, 1].map(|index| add(&mut reassembly, id(1), &later_fragments[index], NOW));
        assert_eq!(results, [None, None, Some(later.to_vec())]);
    }

    const fn first_of(count: u8) -> Fragment<'static> {
        Fragment { index: 0, count, bytes: &[7; 1_024] }
    }

    #[test]
    fn stale_item_is_evicted_when_buffer_is_full() {
        let mut reassembly = Reassembly::new();
        let excess = REASSEMBLIES_MAX as u64;
        for seq in 0..=excess {
            assert_eq!(add(&mut reassembly, id(seq), &first_of(2), NOW), None);
        }
        assert_eq!(
            (reassembly.missing(id(0)), reassembly.missing(id(excess))),
            (Some(2), None),
            "the item above the limit is dropped"
        );

        add(&mut reassembly, id(excess), &first_of(2), NOW + STALE_AFTER);
        assert_eq!((reassembly.missing(id(0)), reassembly.missing(id(excess))), (None, Some(2)));
    }

    #[test]
    fn item_expires_only_without_progress() {
        let mut reassembly = Reassembly::new();
        let later = NOW + STALE_AFTER;
        add(&mut reassembly, id(1), &first_of(3), NOW);
        add(&mut reassembly, id(2), &first_of(3), NOW);
        add(&mut reassembly, id(1), &Fragment { index: 1, ..first_of(3) }, later);

        let (next, stats) = with_ctx(NOW + incomplete::RETENTION, |cx| reassembly.expire(cx));
        assert_eq!((next, stats.incomplete_dropped), (Some(later + incomplete::RETENTION), 1));
        assert_eq!((reassembly.missing(id(1)), reassembly.missing(id(2))), (Some(4), None));
    }

    // Rule C8.
    #[test]
    fn invalid_fragment_does_not_prevent_reassembly() {
        let mut reassembly = Reassembly::new();
        add(&mut reassembly, id(1), &first_of(9), NOW);
        add(&mut reassembly, id(1), &first_of(2), NOW);
        let last = Fragment { index: 1, count: 2, bytes: &[8] };
        assert_eq!(add(&mut reassembly, id(1), &last, NOW).map(|whole| whole.len()), Some(1_025));
    }
}
