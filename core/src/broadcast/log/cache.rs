//! The payloads that are kept to serve others, bounded in bytes (rule C5). When bytes are needed, the origin that holds
//! the most loses its oldest messages, so a flood costs only its own origin.
//!
//! The payloads lie in a slab. Callers keep a payload's [`Handle`], so that it is looked up only once.

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::base::collections::Slab;
use crate::base::id::NodeId;
use crate::base::limits::FRAGMENT_BYTES;
use crate::base::time::Time;
use crate::broadcast::read::Pending;
use crate::wire::{Item, Payload};

/// The approximate number of bytes that an entry costs beside its item. They are counted, so that a flood of empty
/// messages is bounded too.
pub(crate) const ENTRY_BYTES: usize = 128;
/// An item that is not longer lies in its entry. Most messages are short, and so they need no memory of their own.
const SHORT: usize = 64 + 8;

/// Names a payload. Once that is dropped, the handle leads to nothing: another payload in its place has another number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Handle {
    place: u32,
    number: u32,
}

/// A broadcast that has just come, and may be kept.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fresh<'a> {
    pub(crate) id: Payload,
    pub(crate) item: &'a [u8],
    /// The time since it was sent first.
    pub(crate) age: Duration,
    /// The number of nodes that have sent it on its way here.
    pub(crate) hops: u8,
    /// Whether the application does not see the origin (rule B5).
    pub(crate) hidden: bool,
}

/// A broadcast that is kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cached {
    pub(crate) id: Payload,
    /// The number in its handle.
    number: u32,
    item: SmallVec<[u8; SHORT]>,
    /// The time at which it was received, and its age then.
    received: Time,
    age: Duration,
    /// The number of nodes that have sent the message on its way here.
    pub(crate) hops: u8,
    /// Whether the application does not see the origin (rule B5).
    pub(crate) hidden: bool,
    /// The number of forward tasks that this node was given for the message.
    pub(crate) relays: u8,
    /// The number of members to which this node has forwarded the message as a bridge.
    pub(crate) bridged: u16,
    stage: Stage,
    /// Whether it is an own message in its first phase. What is sent afterwards is repair, which holds nothing.
    begins: bool,
    /// The number of transmissions of the first phase that wait in the queue, and that of those that bring it about.
    holds: u32,
    /// Whether its epoch does not list it, so that it is dropped once it is delivered.
    unlisted: bool,
    /// The places of the messages that were delivered before and after this one.
    older: Option<u32>,
    newer: Option<u32>,
}

/// How far a message is on its way to the application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    /// It waits for its origin's order or for the disk, and must not be dropped.
    Pinned,
    Delivered,
}

impl Fresh<'_> {
    pub(crate) const fn cost(&self) -> usize {
        self.item.len() + ENTRY_BYTES
    }
}

impl Cached {
    fn new(fresh: &Fresh<'_>, number: u32, received: Time) -> Self {
        let Fresh { id, item, age, hops, hidden } = *fresh;
        Self {
            id,
            number,
            item: SmallVec::from_slice(item),
            received,
            age,
            hops,
            hidden,
            relays: 0,
            bridged: 0,
            stage: Stage::Pinned,
            begins: false,
            holds: 0,
            unlisted: false,
            older: None,
            newer: None,
        }
    }

    pub(crate) fn item(&self) -> Item<'_> {
        Item::read(&self.item).expect("an item was read when it was taken")
    }

    /// The length of topic and payload in bytes, as they are sent.
    pub(crate) fn len(&self) -> usize {
        self.item.len()
    }

    /// One bit for each fragment in which the message is sent.
    pub(crate) fn pieces(&self) -> u128 {
        let count = self.len().div_ceil(FRAGMENT_BYTES).max(1);
        u128::MAX >> (u128::BITS as usize - count)
    }

    /// The time since the message was sent first.
    pub(crate) fn age(&self, now: Time) -> Duration {
        now.since(self.received).saturating_add(self.age)
    }

    /// Whether the message has been handed to the application.
    pub(crate) fn is_delivered(&self) -> bool {
        self.stage == Stage::Delivered
    }

    pub(crate) fn cost(&self) -> usize {
        self.item.len() + ENTRY_BYTES
    }
}

/// The payloads of all origins.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cache {
    slab: Slab<Cached>,
    /// The number of the payload that was added last.
    number: u32,
    /// The bytes of broadcasts and of store payloads. Each kind has its own budget.
    bytes: usize,
    parcel_bytes: usize,
    /// The bytes of this node's store payloads that are not sent yet, or not acknowledged.
    parcel_bytes_pending: usize,
    pinned: usize,
    pinned_bytes: usize,
    /// Own messages whose first phase has not ended.
    pending: Pending,
    oldest: Option<u32>,
    newest: Option<u32>,
}

impl Cache {
    pub(crate) fn get(&self, handle: Handle) -> Option<&Cached> {
        self.slab.get(handle.place).filter(|cached| cached.number == handle.number)
    }

    pub(crate) fn get_mut(&mut self, handle: Handle) -> Option<&mut Cached> {
        self.slab.get_mut(handle.place).filter(|cached| cached.number == handle.number)
    }

    /// The number of messages.
    pub(crate) const fn len(&self) -> usize {
        self.slab.len()
    }

    /// The bytes of broadcasts.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The bytes of store payloads.
    pub(crate) const fn parcel_bytes(&self) -> usize {
        self.parcel_bytes
    }

    /// The bytes of this node's store payloads that may not be evicted yet.
    pub(crate) const fn parcel_bytes_pending(&self) -> usize {
        self.parcel_bytes_pending
    }

    const fn bytes_of(&mut self, id: Payload) -> &mut usize {
        if id.is_broadcast() { &mut self.bytes } else { &mut self.parcel_bytes }
    }

    /// The number and the bytes of own messages whose first phase has not ended.
    pub(crate) const fn pending(&self) -> Pending {
        self.pending
    }

    /// The number of messages that wait for their origin's order or for the disk.
    pub(crate) const fn pinned(&self) -> usize {
        self.pinned
    }

    /// The bytes of these messages.
    pub(crate) const fn pinned_bytes(&self) -> usize {
        self.pinned_bytes
    }

    /// Adds a message that waits to be delivered.
    pub(crate) fn insert(&mut self, fresh: &Fresh<'_>, now: Time) -> Handle {
        self.number = self.number.wrapping_add(1);
        *self.bytes_of(fresh.id) += fresh.cost();
        self.pinned += 1;
        self.pinned_bytes += fresh.cost();
        let place = self.slab.insert(Cached::new(fresh, self.number, now));
        Handle { place, number: self.number }
    }

    /// Removes a message.
    pub(super) fn remove(&mut self, handle: Handle) {
        if self.get(handle).is_none() {
            return;
        }
        self.unlink(handle.place);
        let Some(cached) = self.slab.remove(handle.place) else { return };
        *self.bytes_of(cached.id) -= cached.cost();
        if cached.stage == Stage::Pinned {
            self.unpin(cached.cost());
        }
        if cached.holds > 0 {
            self.end_pending(cached.id, cached.len());
        }
    }

    const fn end_pending(&mut self, id: Payload, len: usize) {
        if id.is_broadcast() {
            self.pending.messages -= 1;
            self.pending.bytes -= len;
        } else {
            self.parcel_bytes_pending -= len;
        }
    }

    const fn unpin(&mut self, cost: usize) {
        self.pinned -= 1;
        self.pinned_bytes -= cost;
    }

    /// Puts a message at the end of the order of delivery.
    pub(crate) fn deliver(&mut self, handle: Handle) {
        let older = self.newest;
        let Some(cached) = self.get_mut(handle).filter(|cached| cached.stage == Stage::Pinned) else {
            return;
        };
        (cached.stage, cached.older) = (Stage::Delivered, older);
        let cost = cached.cost();
        self.unpin(cost);
        self.newest = Some(handle.place);
        match older.and_then(|older| self.slab.get_mut(older)) {
            Some(older) => older.newer = Some(handle.place),
            None => self.oldest = Some(handle.place),
        }
    }

    /// Notes that no epoch lists a message that waits to be delivered: it is dropped after that.
    pub(super) fn unlist(&mut self, handle: Handle) {
        if let Some(cached) = self.get_mut(handle) {
            cached.unlisted = true;
        }
    }

    /// Drops a message that has been delivered, if no epoch lists it.
    pub(crate) fn drop_unlisted(&mut self, handle: Handle) {
        if self.get(handle).is_some_and(|cached| cached.unlisted) {
            self.remove(handle);
        }
    }

    /// Takes a message out of the order of delivery.
    fn unlink(&mut self, place: u32) {
        let Some(cached) = self.slab.get(place).filter(|cached| cached.is_delivered()) else { return };
        let (older, newer) = (cached.older, cached.newer);
        match older.and_then(|older| self.slab.get_mut(older)) {
            Some(older) => older.newer = newer,
            None => self.oldest = newer,
        }
        match newer.and_then(|newer| self.slab.get_mut(newer)) {
            Some(newer) => newer.older = older,
            None => self.newest = older,
        }
    }

    /// An own message in its first phase.
    fn own(&mut self, handle: Handle) -> Option<&mut Cached> {
        self.get_mut(handle).filter(|cached| cached.begins)
    }

    /// Begins the first phase of an own message, and [holds](Self::hold) it. It is pending, and is not dropped, as long as
    /// something does.
    pub(crate) fn begin(&mut self, handle: Handle) {
        let Some(cached) = self.get_mut(handle) else { return };
        (cached.begins, cached.holds) = (true, 1);
        let len = cached.len();
        if cached.id.is_broadcast() {
            self.pending.messages += 1;
            self.pending.bytes += len;
        } else {
            self.parcel_bytes_pending += len;
        }
    }

    /// Counts a transmission of the first phase that waits, or what brings the phase about.
    pub(crate) fn hold(&mut self, handle: Handle) {
        if let Some(cached) = self.own(handle) {
            cached.holds += 1;
        }
    }

    /// Ends what [`hold`](Self::hold) has begun.
    pub(crate) fn release(&mut self, handle: Handle) {
        let Some(cached) = self.own(handle) else { return };
        cached.holds -= 1;
        cached.begins = cached.holds > 0;
        if !cached.begins {
            let (id, len) = (cached.id, cached.len());
            self.end_pending(id, len);
        }
    }

    /// Whether a message may be dropped to make room.
    pub(super) fn is_spare(&self, handle: Handle) -> bool {
        self.get(handle).is_some_and(|cached| cached.is_delivered() && cached.holds == 0)
    }

    /// The messages that have been delivered, the latest first.
    pub(crate) fn latest(&self) -> impl Iterator<Item = &Cached> {
        let mut next = self.newest;
        core::iter::from_fn(move || {
            let cached = self.slab.get(next?)?;
            next = cached.older;
            Some(cached)
        })
    }

    /// The origin of the first delivered broadcast that may be evicted.
    pub(super) fn oldest_spare_origin(&self) -> Option<NodeId> {
        let first = self.slab.get(self.oldest?);
        core::iter::successors(first, |cached| self.slab.get(cached.newer?)).find_map(|cached| {
            match cached.id {
                Payload::Broadcast(id) if cached.holds == 0 => Some(id.origin),
                Payload::Broadcast(_) | Payload::StoreWrite(_) => None,
            }
        })
    }

    /// All messages.
    pub(super) fn all(&self) -> impl Iterator<Item = &Cached> {
        self.slab.iter().map(|(_, cached)| cached)
    }

    pub(super) fn check(&self) {
        let all = || self.all();
        assert_eq!(all().count(), self.len(), "each place is vacant or not");
        let bytes = self.bytes + self.parcel_bytes;
        assert_eq!(all().map(Cached::cost).sum::<usize>(), bytes, "the bytes of the cache are counted");
        let pinned: Vec<usize> = all().filter(|cached| !cached.is_delivered()).map(Cached::cost).collect();
        assert_eq!((pinned.len(), pinned.iter().sum()), (self.pinned, self.pinned_bytes), "and what waits");
        assert_eq!(
            self.latest().count(),
            self.len() - self.pinned,
            "what was delivered has its place in the order"
        );
        let held = all().filter(|cached| cached.begins);
        let pending = self.pending.bytes + self.parcel_bytes_pending;
        assert_eq!(held.map(Cached::len).sum::<usize>(), pending, "pending bytes are counted");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::{MessageId, NodeId};
    use crate::wire::encode_item;

    const fn id(seq: u64) -> Payload {
        Payload::Broadcast(MessageId { origin: NodeId(1), epoch: 1, seq })
    }

    fn insert(cache: &mut Cache, seq: u64) -> Handle {
        let item = encode_item("t", &[0; 65]);
        let fresh = Fresh { id: id(seq), item: &item, age: Duration::ZERO, hops: 0, hidden: false };
        cache.insert(&fresh, Time::ZERO)
    }

    fn cache(seqs: &[u64]) -> (Cache, Vec<Handle>) {
        let mut cache = Cache::default();
        let handles = seqs.iter().map(|seq| {
            let handle = insert(&mut cache, *seq);
            cache.deliver(handle);
            handle
        });
        let handles = handles.collect();
        (cache, handles)
    }

    fn latest(cache: &Cache) -> Vec<u64> {
        cache.check();
        cache.latest().map(|cached| MessageId::from(cached.id).seq).collect()
    }

    #[test]
    fn the_latest_delivered_comes_first_and_any_can_go() {
        let (mut cache, handles) = cache(&[1, 2, 3, 4]);
        assert_eq!(latest(&cache), [4, 3, 2, 1]);
        cache.remove(handles[2]);
        assert_eq!(latest(&cache), [4, 2, 1]);
        cache.remove(handles[3]);
        cache.remove(handles[0]);
        assert_eq!(latest(&cache), [2]);
        cache.remove(handles[1]);
        assert_eq!((latest(&cache), cache.bytes()), (Vec::new(), 0));
    }

    #[test]
    fn the_handle_of_a_dropped_message_does_not_lead_to_another_one_in_its_place() {
        let (mut cache, handles) = cache(&[1]);
        cache.remove(handles[0]);
        let other = insert(&mut cache, 2);
        assert_eq!(other.place, handles[0].place);
        cache.remove(handles[0]);
        assert!(cache.get(handles[0]).is_none() && cache.get(other).is_some());
    }

    #[test]
    fn an_own_message_is_pending_while_something_holds_it() {
        let (mut cache, handles) = cache(&[1]);
        cache.begin(handles[0]);
        cache.hold(handles[0]);
        cache.release(handles[0]);
        assert_eq!((cache.pending().messages, cache.is_spare(handles[0])), (1, false));
        cache.release(handles[0]);
        cache.hold(handles[0]);
        assert_eq!(
            (cache.pending(), cache.is_spare(handles[0])),
            (Pending::default(), true),
            "repair holds nothing"
        );
    }
}
