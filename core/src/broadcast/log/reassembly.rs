//! Reassembly of items that were cut into fragments (rule C8).

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::limits::{FRAGMENT_BYTES, FRAGMENTS_MAX, REASSEMBLIES_MAX};
use crate::base::time::Time;
use crate::wire::{Fragment, Payload};

/// The unfinished items of one receiver.
///
/// It keeps at most [`REASSEMBLIES_MAX`]. The fragment of a further item is dropped, unless nothing has come of another one for a
/// second, which then gives way: of many items that come at once, some are finished first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::broadcast) struct Reassembly {
    oldest_first: VecDeque<Unfinished>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Unfinished {
    id: Payload,
    /// The number of fragments that the item has.
    count: u8,
    /// One bit for each fragment that was received.
    have: u128,
    bytes: Vec<u8>,
    /// The length of the last fragment, once it was received.
    last_len: usize,
    /// The time at which a fragment came last.
    came: Time,
}

/// An item of which nothing has come for this time gives way to another one.
const STALE: Duration = Duration::from_secs(1);

impl Reassembly {
    /// Makes a reassembly without unfinished items.
    #[must_use]
    pub(in crate::broadcast) fn new() -> Self {
        Self::default()
    }

    /// Adds a fragment, and returns the whole item once none of its fragments is missing.
    ///
    /// A duplicate fragment has no effect. A fragment whose count contradicts earlier fragments restarts the
    /// reassembly, so that an invalid fragment cannot block the item.
    pub(in crate::broadcast) fn add(
        &mut self,
        id: Payload,
        fragment: &Fragment<'_>,
        now: Time,
    ) -> Option<Vec<u8>> {
        let known = |unfinished: &Unfinished| unfinished.id == id && unfinished.count == fragment.count;
        let place = match self.oldest_first.iter().position(known) {
            Some(place) => place,
            None => self.begin(id, fragment, now)?,
        };
        let unfinished = &mut self.oldest_first[place];
        unfinished.came = now;
        let start = usize::from(fragment.index) * FRAGMENT_BYTES;
        unfinished.bytes[start..start + fragment.bytes.len()].copy_from_slice(fragment.bytes);
        unfinished.have |= 1 << fragment.index;
        if fragment.index + 1 == fragment.count {
            unfinished.last_len = fragment.bytes.len();
        }
        if unfinished.missing() != 0 {
            return None;
        }
        let mut whole = self.oldest_first.remove(place)?;
        whole.bytes.truncate((usize::from(whole.count) - 1) * FRAGMENT_BYTES + whole.last_len);
        Some(whole.bytes)
    }

    /// One bit for each missing fragment of an unfinished item; `None` if no fragment of the item was received.
    #[must_use]
    pub(in crate::broadcast) fn missing(&self, id: Payload) -> Option<u128> {
        let unfinished = self.oldest_first.iter().find(|unfinished| unfinished.id == id)?;
        Some(unfinished.missing())
    }

    /// The numbers of the unfinished messages of an epoch, each with whether a fragment of it has come lately.
    pub(in crate::broadcast) fn begun(
        &self,
        origin: NodeId,
        epoch: u64,
        now: Time,
    ) -> impl Iterator<Item = (u64, bool)> {
        self.oldest_first.iter().filter_map(move |unfinished| match unfinished.id {
            Payload::Broadcast(id) if (id.origin, id.epoch) == (origin, epoch) => {
                Some((id.seq, now.since(unfinished.came) < STALE))
            }
            Payload::Broadcast(_) | Payload::StoreWrite(_) => None,
        })
    }

    /// Drops an unfinished item.
    #[inline]
    pub(in crate::broadcast) fn remove(&mut self, id: Payload) {
        if !self.oldest_first.is_empty() {
            self.oldest_first.retain(|unfinished| unfinished.id != id);
        }
    }

    /// The number of unfinished items.
    #[must_use]
    pub(in crate::broadcast) fn len(&self) -> usize {
        self.oldest_first.len()
    }

    fn begin(&mut self, id: Payload, fragment: &Fragment<'_>, now: Time) -> Option<usize> {
        self.remove(id);
        if self.oldest_first.len() == REASSEMBLIES_MAX {
            let stale =
                self.oldest_first.iter().position(|unfinished| now.since(unfinished.came) >= STALE)?;
            self.oldest_first.remove(stale);
        }
        let bytes = alloc::vec![0; usize::from(fragment.count) * FRAGMENT_BYTES];
        let unfinished = Unfinished { id, count: fragment.count, have: 0, bytes, last_len: 0, came: now };
        self.oldest_first.push_back(unfinished);
        Some(self.oldest_first.len() - 1)
    }
}

impl Unfinished {
    const fn missing(&self) -> u128 {
        !self.have & (u128::MAX >> (u128::BITS - self.count as u32))
    }
}

const _: () = assert!(FRAGMENTS_MAX <= u128::BITS as usize);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::MessageId;
    use crate::wire::fragments;

    const NOW: Time = Time::ZERO;

    const fn id(seq: u64) -> Payload {
        Payload::Broadcast(MessageId { origin: NodeId(1), epoch: 2, seq })
    }

    #[test]
    fn an_item_is_cut_and_put_together_in_any_order() {
        let bytes: Vec<u8> = (0..5_000_u32).map(|i| i.to_le_bytes()[0]).collect();
        let mut pieces: Vec<_> = fragments(&bytes).expect("short enough").collect();
        assert_eq!(pieces.len(), 5);
        pieces.reverse();
        let mut reassembly = Reassembly::new();
        for piece in &pieces[..4] {
            assert_eq!(reassembly.add(id(3), piece, NOW), None);
            assert_eq!(reassembly.add(id(3), piece, NOW), None, "a repeated piece changes nothing");
        }
        assert_eq!(reassembly.missing(id(3)), Some(1));
        assert_eq!(reassembly.add(id(3), &pieces[4], NOW), Some(bytes));
        assert_eq!(reassembly, Reassembly::new());
        assert!(fragments(&[]).is_none());
        assert!(fragments(&[0; 73 * 1_024]).is_none());
    }

    const fn first_of(count: u8) -> Fragment<'static> {
        Fragment { index: 0, count, bytes: &[7; 1_024] }
    }

    #[test]
    fn an_item_of_which_nothing_comes_any_more_gives_way() {
        let mut reassembly = Reassembly::new();
        (0..=16).for_each(|seq| assert_eq!(reassembly.add(id(seq), &first_of(2), NOW), None));
        assert_eq!(
            (reassembly.missing(id(0)), reassembly.missing(id(16))),
            (Some(2), None),
            "it is not begun"
        );
        reassembly.add(id(16), &first_of(2), NOW + STALE);
        assert_eq!((reassembly.missing(id(0)), reassembly.missing(id(16))), (None, Some(2)));
    }

    // Rule C8.
    #[test]
    fn a_wrong_fragment_does_not_block_an_item() {
        let mut reassembly = Reassembly::new();
        reassembly.add(id(1), &first_of(9), NOW);
        reassembly.add(id(1), &first_of(2), NOW);
        let last = Fragment { index: 1, count: 2, bytes: &[8] };
        assert_eq!(reassembly.add(id(1), &last, NOW).map(|whole| whole.len()), Some(1_025));
    }
}
