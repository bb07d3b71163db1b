//! The send queue of one member, which releases payloads as the congestion window allows (rule C16).

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::num::NonZeroU64;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::{NodeId, hash64};
use crate::base::limits::FRAGMENT_BYTES;
use crate::base::time::Time;
use crate::broadcast::log::cache::{Cache, Cached, Handle};
use crate::congestion::Path;
use crate::wire::{
    Content, ForwardTask, KvEntries, KvPurpose, Message, PUBLISH_BYTES, Progress, Publish, RegisterBatch,
    RingArc, StoreWrite, fragments,
};

/// A message that waits to be sent to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::data::broadcast) struct Transmission {
    /// The cache handle of the payload, which may be evicted while the transmission is queued.
    pub(in crate::data::broadcast) handle: Handle,
    pub(in crate::data::broadcast) task: ForwardTask,
    /// A bit mask of the unsent fragments. If it is zero, only the message id is sent (an offer).
    pub(in crate::data::broadcast) fragment_mask: u128,
}

/// The register messages of one datagram of a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TransferBatch {
    /// The origin of the sender's generation.
    pub(crate) origin: u64,
    pub(crate) bytes: Vec<u8>,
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

/// Generates the tags of markers. An off-path attacker cannot guess the tags (rule C12).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct MarkerTags(pub(super) u64);

impl MarkerTags {
    fn next(&mut self) -> u32 {
        self.0 = self.0.wrapping_add(1);
        u32::try_from(hash64(&self.0.to_le_bytes()) >> 32).expect("32 bits fit in a u32")
    }
}

/// The send queue of one member. Transmissions are numbered from 1, in the order in which they are queued.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PeerQueue {
    /// The next send time, or `None` if the queue is idle.
    pub(super) due: Option<Time>,
    /// The times at which the last acknowledgement and the last payload were sent.
    pub(super) ack_sent_at: Time,
    pub(super) payload_sent_at: Time,
    /// Datagrams to this member are not batched until this time.
    pub(super) unbatched_until: Time,
    /// Datagrams to this member have the minimum MTU until this time.
    pub(super) short_until: Time,
    pub(super) acks: Vec<(u32, Progress)>,
    /// The round trip that probes have measured, which sets the interval between acknowledgements.
    pub(super) round_trip_micros: u32,
    /// The queued transmissions. A cancelled one becomes `None`, so that later ones keep their numbers.
    pub(super) transmissions: VecDeque<Option<Transmission>>,
    /// The number of a short store payload that is sent ahead of the other transmissions.
    overtaking: Option<NonZeroU64>,
    /// The number of complete transmissions when a payload last overtook others.
    overtook_at: u64,
    /// The number of the last store payload that waits for its turn.
    last_store_payload: u64,
    /// The broadcasts that the member has requested. They have no numbers, because the member repeats its
    /// request after a loss.
    pub(super) repairs: VecDeque<Transmission>,
    /// The number of consecutive datagrams that have begun with a repair.
    repair_datagrams: u8,
    pub(super) transfers: VecDeque<TransferBatch>,
    /// Whether a transfer has used the previous datagram, so that the next one is for the transmissions.
    has_served_transfer: bool,
    pub(super) path: Path,
    /// The number of the last transmission for which the relay needs to know whether it has arrived.
    pub(super) awaited: u64,
    /// The last transmission that responds to a request for store entries.
    pub(super) last_repair: u64,
    /// The time since which the queue has continuously held repair responses.
    pub(super) repair_since: Time,
    /// The last transmission that was dropped because the member was unreachable.
    pub(super) abandoned: u64,
    /// The start of the current period in which data has waited for the congestion window, and the time of
    /// the latest wait.
    pub(super) blocked: Option<(Time, Time)>,
}

/// A member no longer counts as blocked once no data has waited for its congestion window for this long.
pub(super) const UNBLOCKED_AFTER: Duration = Duration::from_secs(2);

/// While repairs wait, other payloads get one datagram after this many. Repairs go ahead because the caches
/// evict their messages first.
const REPAIR_DATAGRAMS_MAX: u8 = 3;

/// How long only short datagrams are sent while a small MTU is suspected, and once it is confirmed.
const SHORT_TRIAL: Duration = Duration::from_secs(1);
const SHORT_PERIOD: Duration = Duration::from_secs(30);

impl PeerQueue {
    /// Returns the number of queued transmissions, including repairs.
    pub(super) fn len(&self) -> usize {
        self.transmissions.len() + self.repairs.len()
    }

    pub(super) fn has_payloads(&self) -> bool {
        self.len() > 0
    }

    pub(super) fn has_data(&self) -> bool {
        self.has_payloads() || !self.transfers.is_empty()
    }

    /// Whether a response to a request for broadcasts or store entries is queued.
    pub(super) fn has_repairs(&self) -> bool {
        !self.repairs.is_empty() || self.last_repair > self.path.transmissions()
    }

    /// Handles an echo, and returns its round trip. Returns `None` if no marker has this tag.
    pub(super) fn on_marker_echo(&mut self, tag: u32, paths: usize, now: Time) -> Option<Duration> {
        let long_losses = self.path.long_losses();
        let round_trip = self.path.on_marker_echo(tag, paths, now)?;
        if self.path.may_drop_long_datagrams() && self.path.long_losses() != long_losses {
            self.try_short_datagrams(now);
        }
        Some(round_trip)
    }

    /// Sends only short datagrams for a while. Long ones are then tried again, because the route may change.
    pub(super) fn try_short_datagrams(&mut self, now: Time) {
        let period = if self.path.drops_long_datagrams() { SHORT_PERIOD } else { SHORT_TRIAL };
        self.short_until = self.short_until.max(now + period);
        self.path.test_long_datagrams();
    }

    /// Returns the number of the last transmission that was queued.
    pub(super) fn last(&self) -> u64 {
        self.path.transmissions() + self.transmissions.len() as u64
    }

    /// Queues a transmission. A short store payload overtakes the broadcasts, so that a write does not wait
    /// behind a flood (rule C13). Only KV writes overtake other store payloads, because member maps apply
    /// in order. They take turns with those payloads, which would otherwise starve.
    pub(super) fn push(&mut self, transmission: Transmission, cache: &Cache) {
        let is_behind_others = !self.transmissions.is_empty();
        self.transmissions.push_back(Some(transmission));

        let Some(cached) = cache.get(transmission.handle).filter(|cached| !cached.id.is_broadcast()) else {
            return;
        };
        let sent = self.path.transmissions();
        let is_kv_write = || {
            KvEntries::read(cached.item().payload()).is_ok_and(|entries| entries.purpose == KvPurpose::Fresh)
        };
        let may_overtake = cached.len() <= FRAGMENT_BYTES
            && (self.last_store_payload <= sent || self.overtook_at < sent && is_kv_write());

        if is_behind_others && self.overtaking.is_none() && may_overtake {
            self.overtaking = NonZeroU64::new(self.last());
            self.overtook_at = sent;
        } else {
            self.last_store_payload = self.last();
        }
    }

    /// Returns the next send time, assuming that the member echoes no marker before then.
    pub(super) fn next_wake(&self) -> Option<Time> {
        let has_data = self.has_data();
        let needs_echo = self.path.is_full() || !self.path.has_passed(self.awaited);

        // Never wake at `Time::MAX`. Time cannot advance from there, so the queue would probe endlessly (rule
        // G3).
        (has_data || needs_echo).then(|| self.path.next_wake(has_data)).filter(|at| *at < Time::MAX)
    }

    /// Whether this queue is waiting for a member that has stopped echoing markers.
    pub(super) fn is_unreachable(&self, now: Time) -> bool {
        self.path.is_unreachable(now) && (!self.path.is_open(now) || !self.path.has_passed(self.awaited))
    }

    /// Adds a marker if one is due.
    pub(super) fn pack_marker(
        &mut self,
        to: NodeId,
        tags: &mut MarkerTags,
        now: Time,
        push: &mut impl FnMut(&Message<'_>) -> bool,
    ) {
        let is_waiting = !self.has_data() || !self.path.is_open(now);
        let is_poll_due = is_waiting && self.next_wake().is_some_and(|at| at <= now);
        if !is_poll_due && !self.path.needs_marker() {
            return;
        }

        let tag = tags.next();
        if push(&marker(to, tag)) {
            self.path.on_marker(tag, now);
        }
    }

    /// Adds the next part of a register transfer, if the window is open. A transfer gets every second
    /// datagram while `may_send_payloads` and payloads are waiting.
    pub(super) fn pack_transfer(
        &mut self,
        may_send_payloads: bool,
        now: Time,
        push: &mut impl FnMut(&Message<'_>) -> bool,
    ) {
        let Some(batch) = self.transfers.front().filter(|_| self.path.is_open(now)) else { return };
        if core::mem::take(&mut self.has_served_transfer) && may_send_payloads && self.has_payloads() {
            return;
        }

        if push(&RegisterBatch { origin: batch.origin, bytes: &batch.bytes }.into()) {
            self.path.on_sent(batch.bytes.len(), now);
            self.transfers.pop_front();
            self.has_served_transfer = true;
        }
    }

    /// Fills one datagram with payloads, if the window is open.
    pub(super) fn pack_payloads(
        &mut self,
        to: NodeId,
        cache: &mut Cache,
        now: Time,
        push: &mut impl FnMut(&Message<'_>) -> bool,
    ) {
        if !self.path.is_open(now) {
            return;
        }

        if let Some(number) = self.overtaking.map(NonZeroU64::get) {
            let index = usize::try_from(number - self.path.transmissions() - 1).expect("it is a queue index");
            if !self.pack_transmission(index, to, cache, now, push) {
                return;
            }
            self.overtaking = None;
        }

        // The second queue gets the room that the first one leaves.
        if self.repair_datagrams < REPAIR_DATAGRAMS_MAX {
            self.repair_datagrams += u8::from(!self.repairs.is_empty());
            if self.pack_repairs(to, cache, now, push) {
                self.pack_transmissions(to, cache, now, push);
            }
        } else {
            self.repair_datagrams = 0;
            if self.pack_transmissions(to, cache, now, push) {
                self.pack_repairs(to, cache, now, push);
            }
        }

        if self.has_payloads() && !self.path.is_open(now) {
            let current = self.blocked.filter(|(_, latest)| now.since(*latest) < UNBLOCKED_AFTER);
            self.blocked = Some((current.map_or(now, |(first, _)| first), now));
        }
    }

    /// Adds repairs to a datagram, and returns whether all have fitted.
    fn pack_repairs(
        &mut self,
        to: NodeId,
        cache: &mut Cache,
        now: Time,
        push: &mut impl FnMut(&Message<'_>) -> bool,
    ) -> bool {
        while self.repairs.front_mut().is_some_and(|next| next.send(to, &mut self.path, cache, now, push)) {
            self.repairs.pop_front();
            self.payload_sent_at = now;
        }

        // Repairs are rare, and a small device cannot afford a buffer for each member.
        if self.repairs.is_empty() {
            self.repairs.shrink_to_fit();
        }
        self.repairs.is_empty()
    }

    /// Adds the numbered transmissions to a datagram, and returns whether all have fitted.
    fn pack_transmissions(
        &mut self,
        to: NodeId,
        cache: &mut Cache,
        now: Time,
        push: &mut impl FnMut(&Message<'_>) -> bool,
    ) -> bool {
        while !self.transmissions.is_empty() && self.pack_transmission(0, to, cache, now, push) {
            self.transmissions.pop_front();
            self.path.on_transmitted();
            self.payload_sent_at = now;
        }
        self.transmissions.is_empty()
    }

    /// Adds the transmission at `index` to a datagram. Returns whether it is complete, and then empties its
    /// slot.
    fn pack_transmission(
        &mut self,
        index: usize,
        to: NodeId,
        cache: &mut Cache,
        now: Time,
        push: &mut impl FnMut(&Message<'_>) -> bool,
    ) -> bool {
        let slot = &mut self.transmissions[index];
        slot.take_if(|next| next.send(to, &mut self.path, cache, now, push));
        slot.is_none()
    }

    /// Drops all queued transmissions. Repair delivers their messages if the member returns.
    pub(super) fn abandon(&mut self, cache: &mut Cache) {
        self.transfers.clear();
        self.repairs.clear();
        self.overtaking = None;
        self.abandoned = self.last();
        for transmission in self.transmissions.drain(..) {
            if let Some(transmission) = transmission {
                transmission.unpin(cache);
            }
            self.path.on_transmitted();
        }
    }
}

/// Returns a marker. On the wire, it announces the id of a store payload that the receiver itself owns. Every
/// release acknowledges such an announcement without keeping state.
pub(super) fn marker(to: NodeId, tag: u32) -> Message<'static> {
    let task = ForwardTask::Relay { tag, arc: RingArc::RING };
    Publish { id: StoreWrite::new(to, 1, 0).into(), hops: 1, errand: task, content: Content::Offer }.into()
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
        !matches!(self.task, ForwardTask::Relay { .. } | ForwardTask::Keep { age: u32::MAX })
    }

    pub(super) fn pin(&self, cache: &mut Cache) {
        if self.keeps_pending() {
            cache.hold(self.handle);
        }
    }

    fn unpin(&self, cache: &mut Cache) {
        if self.keeps_pending() {
            cache.release(self.handle);
        }
    }

    /// Adds what fits to a datagram, and counts it on the path. Returns whether the transmission is complete.
    fn send(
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
        let publish = |content| Publish { id, hops: cached.hops.saturating_add(1), errand: task, content };

        let item = cached.item();
        if self.fragment_mask == 0 {
            return push(publish(Content::Offer));
        }
        if item.bytes().len() <= FRAGMENT_BYTES {
            return push(publish(Content::Whole(item)));
        }

        for fragment in fragments(item.bytes()).into_iter().flatten() {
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
