//! The log: everything that is known of the broadcasts of all origins (rules C1, C4 and C5).
//!
//! ```text
//! origin ─► at most two open epochs ─► Seen: a highest number, and what is missing below it
//!                                   ├► Ages: since when the numbers are known
//!                                   └► the payloads that are kept
//! ```
//!
//! The log sends nothing and draws no random numbers. The consequences of a change are left as [`Event`]s, which its owner
//! pops in the order in which they arose.
//!
//! Files: [`epoch`] (one epoch), [`seen`] (sequence numbers), [`ages`] (times), [`cache`] (payloads),
//! [`reassembly`] (fragmented items), [`disk`] (the persisted seen set), [`store_payloads`] (data relayed for
//! other subsystems).

mod ages;
pub(super) mod cache;
mod disk;
mod epoch;
mod reassembly;
pub(super) mod seen;
mod store_payloads;

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::by_member::ByMember;
use crate::base::id::{Incarnation, MessageId, NodeId, hash64};
use crate::base::limits::ABSENT_MAX;
use crate::base::time::Time;
use crate::config::{BroadcastConfig, History, Order, PersistSeen};
use crate::context::Ctx;
use crate::wire::{Payload, Run, State};
use cache::{Cache, Cached, Fresh, Handle};
use disk::SeenSet;
pub(super) use epoch::Epoch;
use reassembly::Reassembly;
use seen::{Seen, Take};
use store_payloads::StorePayloads;

/// What was sent so soon after this node has joined may have been sent before: the times of two members differ by that of a datagram.
const SAME_MOMENT: Duration = Duration::from_millis(50);

/// The time for which the clock of a snapshot is taken to have stood still.
const STOOD_STILL: Duration = Duration::from_secs(24 * 3_600);

/// Everything that this node knows of the broadcasts of all origins.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Log {
    me: NodeId,
    /// The epoch in which this process sends.
    epoch: u64,
    /// The number of the last own message in that epoch.
    seq: u64,
    /// The time at which this node joined.
    joined: Time,
    /// For how long its clock may have stood still since then.
    stood_still: Duration,
    origins: ByMember<Origin>,
    /// The origins that are no members here, because they were forgotten or are only known from the disk. What was seen of them
    /// is kept, so that nothing is delivered again when they return.
    absent: VecDeque<NodeId>,
    /// The origin whose payloads take the most bytes, and the most that any other one has taken since that was found.
    largest: (NodeId, usize),
    pub(super) cache: Cache,
    pub(super) reassembly: Reassembly,
    pub(super) parcels: StorePayloads,
    pub(super) disk: SeenSet,
    events: VecDeque<Event>,
}

/// The last two epochs of one origin (rule C1).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Origin {
    /// The epochs, in ascending order. Only an origin that has restarted has two.
    epochs: SmallVec<[Epoch; 1]>,
    /// The bytes that the payloads take in the cache.
    bytes: usize,
}

/// The result of inserting a message into the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InsertResult {
    /// The message is new, and kept from now on.
    New(Handle),
    /// The message has been received before, or is not wanted.
    Known,
    /// The message cannot be taken now. It stays missing.
    Full,
}

/// A consequence of a change of the log, which the owner of the log carries out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Event {
    /// Something new is known of this origin: that messages exist, or that an epoch does.
    News(NodeId),
    /// The messages of this origin's new epoch wait for the last ones of the former epoch.
    Waits(NodeId),
    /// Others have messages of this process's epoch that it has not sent: a former self of it did (rule A1).
    EpochUsed,
    /// This origin publishes below an epoch in which a former self of it did (rule A1).
    IsBelow(NodeId),
    /// These messages will never be delivered, and the application must be told.
    Lost(Run),
    /// This message is the next one to be handed to the application.
    Ready(Handle),
    /// These bytes must be written to disk as the seen set with this serial.
    Store { serial: u64, bytes: Vec<u8> },
}

impl Log {
    /// Makes an empty log for a process that sends in `epoch`.
    pub(super) fn new(me: NodeId, epoch: u64) -> Self {
        Self {
            me,
            epoch,
            seq: 0,
            joined: Time::ZERO,
            stood_still: Duration::ZERO,
            origins: ByMember::default(),
            absent: VecDeque::new(),
            largest: (me, 0),
            cache: Cache::default(),
            reassembly: Reassembly::new(),
            parcels: StorePayloads::default(),
            disk: SeenSet::default(),
            events: VecDeque::new(),
        }
    }

    /// The id of this node.
    pub(super) const fn me(&self) -> NodeId {
        self.me
    }

    /// The epoch in which this process sends.
    pub(super) const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Notes that this node joins now. What was restored from the disk counts as known since then, because the disk tells no
    /// ages.
    pub(super) fn join(&mut self, now: Time, settings: &BroadcastConfig) {
        self.joined = now;
        self.stood_still = Duration::ZERO;
        for epoch in self.origins.values_mut().flat_map(|known| &mut known.epochs) {
            epoch.ages.note(epoch.seen.top(), Duration::ZERO, now, settings);
        }
    }

    /// Moves the time of the join to `now`.
    pub(super) const fn postpone_join(&mut self, now: Time) {
        self.joined = now;
    }

    /// Notes that this process may have gone on from a snapshot (rule C4).
    pub(super) const fn resume(&mut self) {
        self.stood_still = STOOD_STILL;
    }

    /// For how long this node has been a member, at most.
    pub(super) fn membership(&self, now: Time) -> Duration {
        now.since(self.joined) + self.stood_still
    }

    /// Issues the id of the next own message.
    pub(super) const fn next_id(&mut self) -> MessageId {
        self.seq += 1;
        MessageId { origin: self.me, epoch: self.epoch, seq: self.seq }
    }

    /// Makes this process send in another epoch, beginning with number 1.
    pub(super) const fn use_epoch(&mut self, epoch: u64) {
        self.epoch = epoch;
        self.seq = 0;
    }

    /// Removes and returns the oldest event.
    pub(super) fn pop_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// The open epochs of an origin, in ascending order.
    pub(super) fn epochs(&self, origin: NodeId) -> &[Epoch] {
        self.origins.get(origin).map_or(&[], |known| &known.epochs)
    }

    /// The open epochs of an origin of which others know, too, and that have messages.
    pub(super) fn published(&self, origin: NodeId) -> impl Iterator<Item = &Epoch> {
        self.epochs(origin).iter().filter(|epoch| epoch.published && epoch.seen.top() > 0)
    }

    /// One open epoch of an origin; `None` if it is not open.
    pub(super) fn get(&self, origin: NodeId, epoch: u64) -> Option<&Epoch> {
        self.epochs(origin).iter().find(|known| known.epoch == epoch)
    }

    fn get_mut(&mut self, origin: NodeId, epoch: u64) -> Option<&mut Epoch> {
        open_epoch(&mut self.origins, origin, epoch)
    }

    /// All open epochs of all origins, in the order of ids and epochs.
    pub(super) fn all(&self) -> impl Iterator<Item = (NodeId, &Epoch)> {
        self.origins.iter().flat_map(|(origin, known)| known.epochs.iter().map(move |epoch| (origin, epoch)))
    }

    /// The payload of a message, if it is kept.
    pub(super) fn find(&self, id: Payload) -> Option<Handle> {
        match id {
            Payload::Broadcast(id) => self.get(id.origin, id.epoch)?.get(id.seq),
            Payload::StoreWrite(id) => self.parcels.find(id),
        }
    }

    /// Whether news of this epoch of an origin are about what this process itself sends, which nobody knows better.
    pub(super) fn is_own(&self, origin: NodeId, epoch: u64) -> bool {
        origin == self.me && epoch >= self.epoch
    }

    /// Whether a message is not wanted from others: it has been received, was given up, or cannot be taken any more.
    pub(super) fn has(&self, id: Payload) -> bool {
        let MessageId { origin, epoch, seq } = match id {
            Payload::Broadcast(id) => id,
            Payload::StoreWrite(id) => return self.parcels.find(id).is_some(),
        };
        let is_closed = || self.is_closed(origin, epoch);
        self.is_own(origin, epoch)
            || self.get(origin, epoch).map_or_else(is_closed, |open| open.seen.has(seq))
    }

    /// Whether an epoch can no longer be opened, because it is older than the two that are open, or never, because it is at
    /// the end of the range (rule A3).
    fn is_closed(&self, origin: NodeId, epoch: u64) -> bool {
        epoch >= Incarnation::EPOCH_END || matches!(self.epochs(origin), [oldest, _] if epoch < oldest.epoch)
    }

    /// Opens an epoch, unless it is open. Returns false if it can no longer be opened.
    #[inline]
    fn open(&mut self, origin: NodeId, epoch: u64, cx: &Ctx<'_>) -> bool {
        self.get(origin, epoch).is_some() || self.begin(origin, epoch, cx)
    }

    fn begin(&mut self, origin: NodeId, epoch: u64, cx: &Ctx<'_>) -> bool {
        self.compare_with_former(origin);
        if self.is_closed(origin, epoch) {
            return false;
        }
        if let [oldest, _] = self.epochs(origin) {
            self.end(origin, oldest.epoch, cx);
            let epochs = &mut self.origins.of(origin).epochs;
            epochs.remove(0);
            epochs[0].waits = None;
            self.release(origin, cx);
        }
        let epochs = &mut self.origins.of(origin).epochs;
        let place = epochs.partition_point(|older| older.epoch < epoch);
        let mut opened = Epoch::new(epoch, Seen::new(0), 0);
        if place > 0 && origin != self.me && cx.config.broadcast.order == Order::Origin {
            opened.waits = Some(cx.now + cx.config.broadcast.request_timeout * 2);
            self.events.push_back(Event::Waits(origin));
        }
        epochs.insert(place, opened);
        self.events.push_back(Event::News(origin));
        true
    }

    /// Ends an epoch of which nothing can be taken any more: what is missing is lost, and what has waited for it becomes ready.
    /// The payloads are dropped, those that are still to be delivered after that.
    fn end(&mut self, origin: NodeId, epoch: u64, cx: &Ctx<'_>) {
        if let Some(known) = self.get_mut(origin, epoch) {
            known.waits = None;
        }
        self.give_up(origin, epoch, (1, u64::MAX), cx);
        self.release(origin, cx);
        let Some(known) = self.get_mut(origin, epoch) else { return };
        let held = core::mem::take(&mut known.held);
        known.forget_unheld();
        for (_, handle) in held {
            if self.cache.get(handle).is_some_and(Cached::is_delivered) {
                self.drop_payload(origin, handle);
            } else {
                self.discount(origin, handle);
                self.cache.unlist(handle);
            }
        }
        self.disk.change();
    }

    /// Learns that the messages up to `top` exist, and for how long they have at least. Returns whether any is missing.
    pub(super) fn learn(&mut self, id: MessageId, age: Duration, cx: &Ctx<'_>) -> bool {
        let MessageId { origin, epoch, seq: top } = id;
        if (origin, epoch) == (self.me, self.epoch) && top > self.seq {
            self.events.push_back(Event::EpochUsed);
        }
        if self.is_own(origin, epoch) || !self.open(origin, epoch, cx) {
            return false;
        }
        let predates = age > self.horizon(cx);
        // The age is that by another clock, which may be fast. Within a second that is less than a moment.
        let is_early =
            age - age.saturating_sub(Duration::from_secs(1)) / 8 + SAME_MOMENT >= self.membership(cx.now);
        let Some(known) = self.get_mut(origin, epoch) else { return false };
        let news = known.seen.learn(top);
        if is_early {
            known.early = known.early.max(top.min(known.seen.top()));
        }
        if top <= known.seen.top() {
            known.ages.note(top, age, cx.now, &cx.config.broadcast);
        }
        if news {
            self.events.push_back(Event::News(origin));
            self.disk.change();
        }
        if predates {
            self.end_before(origin, epoch, top, cx);
        }
        if self.is_ended(origin, epoch, cx) {
            self.give_up(origin, epoch, (1, u64::MAX), cx);
        }
        self.get(origin, epoch).is_some_and(|known| !known.seen.missing().is_empty())
    }

    /// Notes that the messages up to `before` were sent before this node joined (rule C4): nobody is told if they are lost, and
    /// without [`History::Cached`] they are not wanted.
    pub(super) fn end_before(&mut self, origin: NodeId, epoch: u64, before: u64, cx: &Ctx<'_>) {
        let Some(known) = self.get_mut(origin, epoch) else { return };
        known.before = known.before.max(before.min(known.seen.top()));
        if cx.config.broadcast.history == History::SinceJoin {
            self.give_up(origin, epoch, (1, before), cx);
        }
    }

    /// Takes a message that was received.
    pub(super) fn take(&mut self, fresh: &Fresh<'_>, cx: &Ctx<'_>) -> InsertResult {
        let id = match fresh.id {
            Payload::Broadcast(id) => id,
            Payload::StoreWrite(id) => {
                if self.parcels.find(id).is_some() {
                    return InsertResult::Known;
                }
                self.reassembly.remove(fresh.id);
                return InsertResult::New(self.parcels.keep(id, fresh, &mut self.cache, cx.now));
            }
        };
        let MessageId { origin, epoch, seq } = id;
        if self.is_own(origin, epoch) || !self.open(origin, epoch, cx) {
            return InsertResult::Known;
        }
        let age = fresh.age;
        let predates = age > Duration::ZERO
            && cx.config.broadcast.history == History::SinceJoin
            && age > self.horizon(cx);
        if predates || self.is_ended(origin, epoch, cx) {
            self.compare_with_former(origin);
            self.learn(id, age, cx);
            return InsertResult::Known;
        }
        // The next message in order may free others, so it has room for longer.
        let [is_full, is_brimful] = [4, 1].map(|share| self.is_full(fresh.cost(), share, cx));
        let Some(known) = self.get_mut(origin, epoch) else { return InsertResult::Known };
        let is_next = seq == known.seen.contiguous() + 1;
        if !known.seen.has(seq) && (is_brimful || is_full && !is_next) {
            return InsertResult::Full;
        }
        let news = seq > known.seen.top();
        match known.seen.take(seq) {
            Take::Known => return InsertResult::Known,
            Take::Full => return InsertResult::Full,
            Take::New => {}
        }
        known.received = known.received.max(seq);
        known.ages.note(seq, age, cx.now, &cx.config.broadcast);
        if news {
            self.events.push_back(Event::News(origin));
        }
        InsertResult::New(self.keep(id, fresh, cx))
    }

    /// Whether so many messages wait for their order or for the disk that one more must not wait, too.
    fn is_full(&self, cost: usize, share: usize, cx: &Ctx<'_>) -> bool {
        let most = cx.config.broadcast.cache_bytes_max as usize / share;
        self.cache.pinned() > 0 && self.cache.pinned_bytes() + cost > most
    }

    /// Takes a new message of this node.
    pub(super) fn take_own(&mut self, id: MessageId, item: &[u8], cx: &Ctx<'_>) -> Handle {
        let MessageId { origin, epoch, seq } = id;
        if self.open(origin, epoch, cx)
            && let Some(known) = self.get_mut(origin, epoch)
        {
            known.seen.take(seq);
            known.received = seq;
            known.ages.note(seq, Duration::ZERO, cx.now, &cx.config.broadcast);
        }
        self.events.push_back(Event::News(origin));
        let payload = Payload::Broadcast(id);
        self.keep(id, &Fresh { id: payload, item, age: Duration::ZERO, hops: 0, hidden: false }, cx)
    }

    fn keep(&mut self, id: MessageId, fresh: &Fresh<'_>, cx: &Ctx<'_>) -> Handle {
        let cost = fresh.cost();
        self.reassembly.remove(fresh.id);
        let handle = self.cache.insert(fresh, cx.now);
        self.disk.change();
        let known = self.origins.get_mut(id.origin);
        let known = known.map(|Origin { epochs, bytes }| (open_of(epochs, id.epoch), bytes));
        if let Some((Some(epoch), bytes)) = known {
            epoch.hold(id.seq, handle);
            *bytes += cost;
            if id.origin != self.largest.0 {
                self.largest.1 = self.largest.1.max(*bytes);
            }
        } else {
            self.cache.unlist(handle);
        }
        match cx.config.broadcast.order {
            Order::Arrival => self.make_ready(handle, cx),
            Order::Origin => self.release(id.origin, cx),
        }
        self.write_ahead(cx);
        handle
    }

    /// With [`Order::Origin`]: makes the messages ready that waited for earlier ones. Those of an epoch wait until nothing is
    /// missing of the former one, and until others had the time to tell of its last messages.
    pub(super) fn release(&mut self, origin: NodeId, cx: &Ctx<'_>) {
        if cx.config.broadcast.order == Order::Arrival {
            return;
        }
        let Some(known) = self.origins.get_mut(origin) else { return };
        let mut ready = Vec::new();
        for epoch in &mut known.epochs {
            if epoch.waits.is_some_and(|until| until > cx.now) {
                break;
            }
            epoch.waits = None;
            let (first, last) = (epoch.released + 1, epoch.seen.contiguous());
            if first <= last {
                epoch.released = last;
                ready.extend(epoch.held(first, last).map(|(_, handle)| handle));
            }
            if last < epoch.seen.top() {
                break;
            }
        }
        let some = !ready.is_empty();
        ready.into_iter().for_each(|handle| self.make_ready(handle, cx));
        if some {
            self.write_ahead(cx);
        }
    }

    /// Whether a message of a later epoch was delivered in the order of the origin, so that none of this one may follow.
    fn is_ended(&self, origin: NodeId, epoch: u64, cx: &Ctx<'_>) -> bool {
        let begun = |later: &Epoch| later.epoch > epoch && later.released > 0;
        cx.config.broadcast.order == Order::Origin && self.epochs(origin).last().is_some_and(begun)
    }

    /// The origins whose messages wait for the last ones of a former epoch, and the times until which they do.
    pub(super) fn waiting(&self) -> impl Iterator<Item = (NodeId, Time)> {
        self.all().filter_map(|(origin, epoch)| Some((origin, epoch.waits?)))
    }

    /// Ends the time for which messages wait for the last ones of the former epoch, because a member knows no later ones.
    pub(super) fn end_waiting(&mut self, origin: NodeId, cx: &Ctx<'_>) {
        if let Some(known) = self.origins.get_mut(origin) {
            known.epochs.iter_mut().for_each(|epoch| epoch.waits = None);
            self.release(origin, cx);
        }
    }

    /// Makes a message ready for the application, at once or when the seen set that contains it is durable (rule C2).
    fn make_ready(&mut self, handle: Handle, cx: &Ctx<'_>) {
        if cx.config.broadcast.persist_seen == PersistSeen::BeforeDelivery {
            self.disk.wait(handle);
        } else {
            self.events.push_back(Event::Ready(handle));
        }
    }

    /// Writes the seen set if messages wait for it.
    fn write_ahead(&mut self, cx: &Ctx<'_>) {
        if cx.config.broadcast.persist_seen == PersistSeen::BeforeDelivery {
            self.write(cx);
        }
    }

    /// Writes the seen set to disk if it has changed. If a write is under way, the next one follows it.
    pub(super) fn write(&mut self, cx: &Ctx<'_>) {
        if let Some(serial) = self.disk.begin_write(cx.config.broadcast.persist_seen) {
            let bytes = self.encode_seen(cx.config.broadcast.order);
            self.events.push_back(Event::Store { serial, bytes });
        }
    }

    /// Makes the messages ready that have waited until the seen set with this serial was durable.
    pub(super) fn on_stored(&mut self, serial: u64, cx: &Ctx<'_>) {
        self.disk.end_write(serial);
        while let Some(handle) = self.disk.pop_waiting(serial) {
            self.events.push_back(Event::Ready(handle));
        }
        self.write(cx);
    }

    /// Ends the wait for the missing messages in a range. The application is told which are lost, except those that were sent
    /// before this node joined.
    pub(super) fn give_up(&mut self, origin: NodeId, epoch: u64, (first, last): (u64, u64), cx: &Ctx<'_>) {
        let Some(known) = open_epoch(&mut self.origins, origin, epoch) else { return };
        let given_up = known.seen.give_up(first, last);
        if given_up.is_empty() {
            return;
        }
        let before = known.before.max(known.early);
        for (first, last) in given_up {
            known.unheld.add(first, last);
            if last > before {
                let first = first.max(before + 1);
                self.events.push_back(Event::Lost(Run { origin, epoch, first, last }));
            }
        }
        known.forget_unheld();
        self.disk.change();
        self.release(origin, cx);
        self.write_ahead(cx);
    }

    /// Evicts broadcasts until they fit in the cache (rule C5).
    pub(super) fn evict(&mut self, settings: &BroadcastConfig) {
        let most = settings.cache_bytes_max as usize;
        // A small cache may have less than one message per origin, so fair shares would evict the newest ones.
        while settings.is_compact()
            && self.cache.bytes() > most
            && self.cache.oldest_spare_origin().is_some_and(|origin| self.drop_oldest(origin))
        {}
        self.shrink(most);
    }

    /// Evicts broadcasts until they take at most `most` bytes. Undelivered messages stay, and so do this
    /// node's messages during their first phase.
    fn shrink(&mut self, most: usize) {
        while self.cache.bytes() > most {
            let (largest, others) = self.largest;
            let bytes = self.origins.get(largest).map_or(0, |known| known.bytes);
            if (bytes == 0 || bytes < others || !self.drop_oldest(largest)) && !self.drop_any() {
                return;
            }
        }
    }

    /// Drops the oldest payload of the origin that has the most bytes and one that may be dropped.
    fn drop_any(&mut self) -> bool {
        let mut by_bytes: Vec<(usize, NodeId)> =
            self.origins.iter().map(|(origin, known)| (known.bytes, origin)).collect();
        by_bytes.sort_unstable_by(|one, other| other.cmp(one));
        let second = by_bytes.get(1).map_or(0, |(bytes, _)| *bytes);
        self.largest = by_bytes.first().map_or((self.me, 0), |(_, origin)| (*origin, second));
        by_bytes.into_iter().take_while(|(bytes, _)| *bytes > 0).any(|(_, origin)| self.drop_oldest(origin))
    }

    /// Drops the first payload of an origin that may be dropped. Returns false if there is none.
    fn drop_oldest(&mut self, origin: NodeId) -> bool {
        let Some(known) = self.origins.get_mut(origin) else { return false };
        for epoch in &mut known.epochs {
            let spare = epoch.held.iter().position(|(_, handle)| self.cache.is_spare(*handle));
            let Some((seq, handle)) = spare.and_then(|place| epoch.held.remove(place)) else { continue };
            epoch.unheld.add(seq, seq);
            epoch.forget_unheld();
            self.drop_payload(origin, handle);
            return true;
        }
        false
    }

    /// Removes a payload that its epoch does not list any more.
    fn drop_payload(&mut self, origin: NodeId, handle: Handle) {
        self.discount(origin, handle);
        self.disk.forget(handle);
        self.cache.remove(handle);
    }

    /// No longer counts a payload among those of its origin.
    fn discount(&mut self, origin: NodeId, handle: Handle) {
        let cost = self.cache.get(handle).map_or(0, Cached::cost);
        if let Some(known) = self.origins.get_mut(origin) {
            known.bytes -= cost;
        }
    }

    /// The ranges of an epoch that have been missing for at least `delay`.
    pub(super) fn missing_for(
        &self,
        origin: NodeId,
        epoch: u64,
        delay: Duration,
        now: Time,
    ) -> impl DoubleEndedIterator<Item = (u64, u64)> {
        let known = self.get(origin, epoch);
        known.into_iter().flat_map(move |known| known.seen.missing().within(1, known.ages.top_at(delay, now)))
    }

    /// The greatest age of a message that was sent since this node joined. Clocks run at different speeds, and a message is
    /// under way for a while, so it is a little longer than this node has been a member.
    pub(super) fn horizon(&self, cx: &Ctx<'_>) -> Duration {
        let joined = self.membership(cx.now);
        joined + joined / 8 + cx.config.broadcast.request_timeout
    }

    /// What this node has of an epoch, for a member that has been in the group for `age` and asks for numbers `from` this one.
    pub(super) fn answer(&self, origin: NodeId, known: &Epoch, age: Duration, from: u64, now: Time) -> State {
        // If not all gaps can be listed, those are that the other one asks about.
        let all = known.state(origin, 0, now);
        let state = if all.more { known.state(origin, from, now) } else { all };
        // The other one has joined so much later that what may have been sent before this node has joined was sent before that one did.
        let before = if now.since(self.joined) >= age { known.before.max(known.early) } else { 0 };
        State { before: known.ages.top_at(age, now).max(before).min(state.top), ..state }
    }

    /// The fingerprint of an origin's marks, which are its open epochs with their highest numbers; `None` if others know of no
    /// open epoch of it, or if it is no member here.
    pub(super) fn fingerprint(&self, origin: NodeId) -> Option<u64> {
        let mut bytes = [0; 40];
        bytes[32..].copy_from_slice(&origin.0.to_le_bytes());
        let mut chunks = bytes.chunks_exact_mut(16);
        let mut some = false;
        for epoch in self.published(origin) {
            let Some(chunk) = chunks.next() else { break };
            chunk[..8].copy_from_slice(&epoch.epoch.to_le_bytes());
            chunk[8..].copy_from_slice(&epoch.seen.top().to_le_bytes());
            some = true;
        }
        some.then(|| hash64(&bytes))
    }

    /// Notes that an origin is no member here any more. Its payloads are dropped, and what was seen of it is kept as long as
    /// there is room.
    pub(super) fn on_absent(&mut self, origin: NodeId, cx: &Ctx<'_>) {
        let epochs: SmallVec<[u64; 2]> = self.epochs(origin).iter().map(|known| known.epoch).collect();
        if epochs.is_empty() {
            return;
        }
        epochs.into_iter().for_each(|epoch| self.end(origin, epoch, cx));
        self.origins.of(origin).epochs.iter_mut().for_each(|known| known.published = false);
        if !self.absent.contains(&origin) {
            self.absent.push_back(origin);
        }
        if self.absent.len() > ABSENT_MAX
            && let Some(forgotten) = self.absent.pop_front()
        {
            self.origins.remove(forgotten);
        }
    }

    /// Notes that an origin is a member here, and which of its epochs `is_published`. Returns whether others know now of more epochs than
    /// before (rule C3).
    pub(super) fn on_present(&mut self, origin: NodeId, is_published: impl Fn(u64) -> bool) -> bool {
        self.absent.retain(|absent| *absent != origin);
        let Some(known) = self.origins.get_mut(origin) else { return false };
        let new = known.epochs.iter_mut().filter(|epoch| !epoch.published && is_published(epoch.epoch));
        let has_more = new.map(|epoch| epoch.published = true).count() > 0;
        self.compare_with_former(origin);
        has_more
    }

    /// The last epoch of an origin, if the record of the origin names an earlier one.
    pub(super) fn above_record(&self, origin: NodeId) -> Option<u64> {
        self.epochs(origin).last().filter(|last| !last.published).map(|last| last.epoch)
    }

    /// Notes whether an origin that is a member here publishes below a former epoch of it.
    fn compare_with_former(&mut self, origin: NodeId) {
        if self.above_record(origin).is_some() {
            self.events.push_back(Event::IsBelow(origin));
        }
    }

    /// Checks the invariants between the numbers and the payloads.
    pub(super) fn check(&self) {
        self.cache.check();
        let mut held = 0;
        for (_, known) in self.origins.iter() {
            assert!(known.epochs.is_sorted_by_key(|epoch| epoch.epoch), "epochs ascend");
            assert!(known.epochs.len() <= 2, "two epochs are open");
            let mut bytes = 0;
            for epoch in &known.epochs {
                epoch.seen.check();
                assert!(epoch.held.iter().is_sorted(), "payloads are listed in order");
                let low = epoch.held.front().map_or(u64::MAX, |(seq, _)| *seq);
                let listed = epoch
                    .unheld
                    .within(low, u64::MAX)
                    .chain(epoch.seen.missing().within(low, epoch.seen.top()));
                let others = listed.map(|(first, last)| last - first + 1).sum::<u64>();
                let all = (epoch.seen.top() + 1).saturating_sub(low);
                assert_eq!(others + epoch.held.len() as u64, all, "what is not held is missing or listed");
                for (seq, handle) in &epoch.held {
                    let cached = self.cache.get(*handle).expect("what is listed is in the cache");
                    let id = MessageId::from(cached.id);
                    assert!(id.seq == *seq && epoch.seen.has(*seq), "{} has been received", cached.id);
                    bytes += cached.cost();
                    held += 1;
                }
            }
            assert_eq!(bytes, known.bytes, "the bytes of each origin are counted");
        }
        let ended = self.cache.all().filter(|cached| self.find(cached.id).is_none());
        let ended = ended.map(|cached| assert!(!cached.is_delivered(), "{} is dropped", cached.id)).count();
        let listed = held + self.parcels.len();
        assert_eq!(listed + ended, self.cache.len(), "each payload is listed, or still to be delivered");
        assert!(self.events.is_empty(), "what follows from a change has been done");
    }
}

fn open_epoch(origins: &mut ByMember<Origin>, origin: NodeId, epoch: u64) -> Option<&mut Epoch> {
    open_of(&mut origins.get_mut(origin)?.epochs, epoch)
}

fn open_of(epochs: &mut [Epoch], epoch: u64) -> Option<&mut Epoch> {
    epochs.iter_mut().find(|known| known.epoch == epoch)
}

#[cfg(test)]
mod tests;
