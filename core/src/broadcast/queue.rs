//! The send queues: what waits for each member, and when it is sent (rules C16 and G6).
//!
//! A message is due immediately, or after `batch`. A datagram that is sent to the member earlier carries it
//! too. A message that closely follows another one waits a moment, so that a flood shares datagrams.
//!
//! Each member's congestion window limits its payloads. A token bucket limits their sum to `rate_bytes_max`,
//! and the members take turns when it is empty.

mod peer;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::by_member::ByMember;
use super::log::cache::Cache;
use crate::base::id::{NodeId, hash64};
use crate::base::limits::QUEUE_MAX;
use crate::base::time::{Time, nanos};
use crate::config::BroadcastConfig;
use crate::context::Ctx;
use crate::membership::Peers;
use crate::wire::{ForwardTask, Message, Progress, PublishAck, put_progress};
use peer::{BLOCKED_GAP, MarkerTags, PeerQueue};

pub(super) use peer::{Fate, Transmission};

/// The queues of all members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Queue {
    /// The hash of this node's id, by which its answers are recognised.
    own: u64,
    peers: ByMember<PeerQueue>,
    due: BTreeSet<(Time, NodeId)>,
    /// The number of transmissions that wait.
    transmissions: usize,
    /// The bytes that may be sent at once, as computed at `reckoned`; below zero if the last datagram was longer.
    tokens: i64,
    reckoned: Time,
    /// Whether `rate_bytes_max` is set. Otherwise only multicast, which has no window, needs tokens.
    has_rate_limit: bool,
    tags: MarkerTags,
    /// The member that is served first when not all can be served.
    turn: NodeId,
    /// The addresses to which the last flush sent datagrams that a driver may batch, and its time.
    #[serde(skip)]
    batchable: (Vec<SocketAddr>, Time),
    /// A buffer that is reused while answers are written.
    #[serde(skip)]
    bytes: Vec<u8>,
}

/// How much unacknowledged data a node has on all of its paths, which may share one thin link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    Light,
    Heavy,
}

/// The bucket holds at most the bytes of one second divided by this number.
const BURST: i64 = 8;

/// For how long a member that has missed data gets no batches.
const UNBATCHED_FOR: Duration = Duration::from_secs(10);

/// The time to wait for tokens when there are none.
const REFILL: Duration = Duration::from_millis(5);

/// The time for which an answer waits for others to the same member, if the last ones are not older.
pub(super) const COMPANY_OF_ANSWERS: Duration = Duration::from_millis(2);
/// The same for messages.
const COMPANY: Duration = Duration::from_millis(1);
/// The same for short messages on a busy path, where system calls dominate the sender's CPU time.
const COMPANY_IN_FLOOD: Duration = Duration::from_micros(2_500);

/// The most answers in one message. When a member falls silent in a flood, more are due at once than the length of a message can count.
const ANSWERS_MAX: usize = 256;

/// The number of transmissions at the end of a queue that are searched for the same message.
const SEARCHED_MAX: usize = 64;

/// The hash by which a member counts in a [`AckCount`](crate::wire::AckCount).
pub(super) fn member_hash(id: NodeId) -> u64 {
    hash64(&id.0.to_le_bytes())
}

impl Queue {
    pub(super) fn new(me: NodeId, seed: &[u8], settings: &BroadcastConfig) -> Self {
        Self {
            own: member_hash(me),
            peers: ByMember::default(),
            due: BTreeSet::new(),
            transmissions: 0,
            tokens: i64::from(settings.steady_rate()) / BURST,
            reckoned: Time::ZERO,
            has_rate_limit: !settings.follows_receivers(),
            tags: MarkerTags(hash64(seed)),
            turn: NodeId::NOBODY,
            batchable: (Vec::new(), Time::ZERO),
            bytes: Vec::new(),
        }
    }

    /// The hash of this node's id.
    pub(super) const fn own(&self) -> u64 {
        self.own
    }

    /// The number of transmissions that wait.
    pub(super) const fn len(&self) -> usize {
        self.transmissions
    }

    /// Whether `more` further transmissions may wait.
    pub(super) const fn has_room(&self, more: usize) -> bool {
        self.transmissions + more <= QUEUE_MAX
    }

    pub(super) fn is_empty(&self) -> bool {
        self.due.is_empty()
    }

    pub(super) fn has_for(&self, receiver: NodeId) -> bool {
        self.peers.get(receiver).is_some_and(|peer| peer.due.is_some())
    }

    /// The queue of a member, which is sent at `due` at the latest, or a little after what was `last` sent to it (rule C13).
    fn peer(
        &mut self,
        to: NodeId,
        due: Time,
        last: impl FnOnce(&PeerQueue) -> (Time, Duration),
    ) -> &mut PeerQueue {
        let peer = self.peers.of(to);
        let (last, company) = last(peer);
        let due = if due.since(last) < company { last + company } else { due };
        if peer.due.is_none_or(|known| known > due) {
            if let Some(known) = peer.due.replace(due) {
                self.due.remove(&(known, to));
            }
            self.due.insert((due, to));
        }
        peer
    }

    /// Queues a transmission as [`add`](Self::add) does. If the same one waits already, the two are merged.
    pub(super) fn send(
        &mut self,
        to: NodeId,
        transmission: Transmission,
        due: Time,
        cache: &mut Cache,
    ) -> Option<Time> {
        if !self.has_room(1) {
            return None;
        }
        let Transmission { handle, errand, pieces } = transmission;
        let is_same = |other: &&mut Transmission| {
            other.handle == handle
                && (other.errand == errand
                    || matches!((other.errand, errand), (ForwardTask::Keep { .. }, ForwardTask::Keep { .. })))
        };
        let waiting = self.peers.get_mut(to).map(|peer| &mut peer.transmissions);
        match waiting.and_then(|all| all.iter_mut().rev().take(SEARCHED_MAX).flatten().find(is_same)) {
            Some(queued) => {
                queued.pieces |= pieces;
                self.peer(to, due, |peer| (peer.published, COMPANY)).due
            }
            None => self.add(to, transmission, due, cache),
        }
    }

    /// Queues a transmission that does not wait yet, and returns when it is sent; `None` if the queue is full.
    pub(super) fn add(
        &mut self,
        to: NodeId,
        transmission: Transmission,
        due: Time,
        cache: &mut Cache,
    ) -> Option<Time> {
        if !self.has_room(1) {
            return None;
        }

        let peer = self.peer(to, due, |peer| {
            let is_flood = transmission.pieces == 1 && peer.path.is_busy();
            (peer.published, if is_flood { COMPANY_IN_FLOOD } else { COMPANY })
        });
        let at = peer.due;
        peer.transmissions.push_back(Some(transmission));
        self.transmissions += 1;
        transmission.pin(cache);
        at
    }

    /// Makes the queue of a member due at this time, at the latest.
    fn wake(&mut self, to: NodeId, at: Time) -> &mut PeerQueue {
        self.peer(to, at, |_| (Time::ZERO, Duration::ZERO))
    }

    /// Returns the number of transmissions that wait for a member.
    pub(super) fn backlog(&self, to: NodeId) -> usize {
        self.peers.get(to).map_or(0, |peer| peer.transmissions.len())
    }

    /// Returns the number of the last transmission that was queued for a member.
    pub(super) fn last(&mut self, to: NodeId) -> u64 {
        self.peers.get_mut(to).map_or(0, |peer| peer.last())
    }

    /// Returns what has become of a transmission whose acknowledgement is overdue. If it may be in a queue of
    /// the network, the member is polled until that is known.
    pub(super) fn inquire(&mut self, to: NodeId, number: u64, load: Load, now: Time) -> Fate {
        let Some(peer) = self.peers.get_mut(to).filter(|peer| (1..=peer.last()).contains(&number)) else {
            return Fate::Lost;
        };
        if number <= peer.abandoned {
            return Fate::Abandoned;
        }

        // On a quiet path, a retransmission is as cheap as a poll, and saves a round trip.
        let is_queued = number > peer.path.transmissions();
        let may_be_delayed =
            is_queued || number <= peer.awaited || load == Load::Heavy || peer.path.is_busy();
        if peer.path.has_passed(number) || !may_be_delayed {
            return Fate::Lost;
        }

        peer.awaited = peer.awaited.max(number);
        let silence = peer.path.silence(now);
        if let Some(at) = peer.next_wake().filter(|_| peer.due.is_none()) {
            self.wake(to, at.max(now));
        }
        Fate::Delayed { silence }
    }

    /// Reports that a transmission is lost.
    pub(super) fn on_lost(&mut self, to: NodeId, number: u64) {
        if let Some(peer) = self.peers.get_mut(to) {
            peer.path.on_lost(number);
        }
    }

    /// Cancels the relay's transmission with this number and tag, unless it has begun. Returns whether it did.
    pub(super) fn cancel(&mut self, to: NodeId, number: u64, tag: u32) -> bool {
        let Some(peer) = self.peers.get_mut(to) else { return false };
        let index = usize::try_from(number.saturating_sub(peer.path.transmissions() + 1)).unwrap_or(0);
        let has_tag =
            |it: &mut Transmission| matches!(it.errand, ForwardTask::Relay { tag: own, .. } if own == tag);
        index > 0 && peer.transmissions.get_mut(index).and_then(|slot| slot.take_if(has_tag)).is_some()
    }

    /// Returns the round trip if this acknowledgement is the echo of a marker.
    pub(super) fn on_echo(
        &mut self,
        from: NodeId,
        tag: u32,
        peers: Peers<'_>,
        now: Time,
    ) -> Option<Duration> {
        let peer = self.peers.get_mut(from)?;
        peer.path.seed_round_trip(|| peers.unloaded_round_trip(from));

        let was_blocked = !peer.path.is_open(now);
        let round_trip = peer.path.on_echo(tag, self.due.len(), now)?;

        // Data that only waits to share a datagram keeps its time.
        if was_blocked && !peer.transmissions.is_empty() {
            let at = peer.path.next_wake(true);
            self.wake(from, at.max(now));
        }
        Some(round_trip)
    }

    /// Notes that the last transmission for a member responds to its request.
    pub(super) fn on_repair(&mut self, to: NodeId, now: Time) {
        let peer = self.peers.of(to);
        if peer.last_repair <= peer.path.transmissions() {
            peer.repair_since = now;
        }
        peer.last_repair = peer.last();
    }

    /// Returns for how long responses to a member have waited for the window.
    pub(super) fn repair_delay(&self, to: NodeId, now: Time) -> Duration {
        match self.peers.get(to) {
            Some(peer) if self.is_repairing(to, now) => now.since(peer.repair_since),
            Some(_) | None => Duration::ZERO,
        }
    }

    /// Whether an earlier response to a member waits for the window. A request would ask for the same data.
    pub(super) fn is_repairing(&self, to: NodeId, now: Time) -> bool {
        self.peers
            .get(to)
            .is_some_and(|peer| !peer.path.is_open(now) && peer.last_repair > peer.path.transmissions())
    }

    /// Returns the members whose data waits for the window, and for how long that has been so.
    pub(super) fn blocked(&self, now: Time) -> impl Iterator<Item = (NodeId, Duration)> {
        self.peers.iter().filter_map(move |(id, peer)| {
            let (first, latest) = peer.blocked?;
            (now.since(latest) < BLOCKED_GAP).then(|| (id, latest.since(first)))
        })
    }

    /// Queues an answer to a publish of a member.
    pub(super) fn answer(&mut self, to: NodeId, tag: u32, progress: Progress, now: Time) {
        let peer = self.peer(to, now, |peer| (peer.answered, COMPANY_OF_ANSWERS));
        peer.answers.push((tag, progress));
    }

    /// Drops everything that waits for a member.
    pub(super) fn forget(&mut self, id: NodeId, cache: &mut Cache) {
        let Some(mut peer) = self.peers.remove(id) else { return };
        if let Some(due) = peer.due {
            self.due.remove(&(due, id));
        }
        self.transmissions -= peer.transmissions.len();
        peer.abandon(cache);
    }

    /// Drops everything that waits.
    pub(super) fn clear(&mut self, cache: &mut Cache) {
        let all: Vec<NodeId> = self.peers.iter().map(|(to, _)| to).collect();
        all.into_iter().for_each(|to| self.forget(to, cache));
    }

    /// The time at which the next message is due and may be sent.
    pub(super) fn next(&self) -> Option<Time> {
        let (due, _) = *self.due.first()?;
        Some(if self.tokens <= 0 { due.max(self.reckoned + REFILL) } else { due })
    }

    /// For how long messages that are due have waited for tokens (rule D3).
    pub(super) fn lateness(&self, now: Time) -> Duration {
        let first = self.due.first().filter(|_| self.tokens <= 0);
        first.map_or(Duration::ZERO, |(due, _)| now.since(*due))
    }

    /// Makes everything that waits due now, regardless of the windows.
    pub(super) fn hasten(&mut self, now: Time) {
        let waiting: Vec<NodeId> = self.due.iter().map(|(_, to)| *to).collect();
        for to in waiting {
            self.wake(to, Time::ZERO).path.open_for_leave(now);
        }
    }

    fn refill(&mut self, cx: &Ctx<'_>) {
        let rate = cx.config.broadcast.steady_rate();
        let passed = u128::from(nanos(cx.now.since(self.reckoned)));
        let gained = i64::try_from(u128::from(rate) * passed / 1_000_000_000).unwrap_or(i64::MAX);
        if gained > 0 || self.tokens <= 0 {
            self.reckoned = cx.now;
            self.tokens = self.tokens.saturating_add(gained).min(i64::from(rate) / BURST);
        }
    }

    /// Takes the tokens for bytes that were sent to a member, or to the multicast group.
    pub(super) fn charge(&mut self, to: NodeId, bytes: usize) {
        if self.has_rate_limit || to == NodeId::NOBODY {
            self.tokens = self.tokens.saturating_sub(bytes as i64);
        }
    }

    /// Stops batching datagrams to a member for a while. Some network paths lose every batch without an error.
    pub(super) fn suspend_batching(&mut self, to: NodeId, now: Time) {
        self.peers.of(to).unbatched_until = now + UNBATCHED_FOR;
    }

    /// The addresses whose datagrams of the call at `now` may be batched.
    pub(super) fn batch_receivers(&self, now: Time) -> &[SocketAddr] {
        if self.batchable.1 == now { &self.batchable.0 } else { &[] }
    }

    /// Sends what is due, as far as the tokens go.
    pub(super) fn flush(
        &mut self,
        cache: &mut Cache,
        address: impl Fn(NodeId) -> Option<SocketAddr>,
        cx: &mut Ctx<'_>,
    ) {
        if self.next().is_none_or(|due| due > cx.now) {
            return;
        }
        self.refill(cx);
        let due = self.due.iter().take_while(|(due, _)| *due <= cx.now);
        let mut receivers: SmallVec<[NodeId; 16]> = due.map(|(_, to)| *to).collect();
        receivers.sort_unstable();
        let first = receivers.partition_point(|to| *to < self.turn);
        receivers.rotate_left(first);
        let mut turn = None;
        self.batchable.0.clear();
        self.batchable.1 = cx.now;
        for to in receivers {
            let Some(addr) = address(to) else {
                self.forget(to, cache);
                continue;
            };
            if self.peers.get(to).is_some_and(|peer| peer.unbatched_until <= cx.now) {
                self.batchable.0.push(addr);
            }
            while self.may_send(to, cx.now) {
                let now = cx.now;
                let mut datagram = cx.datagram(addr, to);
                self.pack(to, cache, now, |message| datagram.push(message));
                if datagram.is_empty() {
                    break;
                }
                let len = datagram.len();
                datagram.send();
                self.charge(to, len);
            }

            let Some(peer) = self.peers.get(to) else { continue };
            let is_idle = peer.due.is_none() && peer.unbatched_until <= cx.now && peer.path.is_unused();
            if peer.due.is_some_and(|due| due <= cx.now) {
                turn = turn.or(Some(to));
            } else if is_idle && cx.config.broadcast.is_compact() {
                self.forget(to, cache);
            }
        }
        self.turn = turn.unwrap_or(self.turn);
    }

    /// Whether anything that waits for a member may be sent now. Answers always may: who lacks them sends its messages again.
    fn may_send(&self, to: NodeId, now: Time) -> bool {
        self.peers.get(to).is_some_and(|peer| {
            peer.due.is_some_and(|due| due <= now) && (self.tokens > 0 || !peer.answers.is_empty())
        })
    }

    /// Offers what waits for `to` to a datagram; `push` returns whether a message fitted.
    pub(super) fn pack(
        &mut self,
        to: NodeId,
        cache: &mut Cache,
        now: Time,
        mut push: impl FnMut(&Message<'_>) -> bool,
    ) {
        let Some(peer) = self.peers.get_mut(to) else { return };
        let mut count = peer.answers.len().min(ANSWERS_MAX);
        while count > 0 {
            self.bytes.clear();
            let some = peer.answers.iter().take(count);
            some.for_each(|(tag, progress)| put_progress(&mut self.bytes, *tag, progress, self.own));
            if push(&PublishAck::of(&self.bytes).into()) {
                peer.answers.drain(..count);
                peer.answered = now;
                break;
            }
            count /= 2;
        }

        let queued = peer.transmissions.len();
        if peer.is_unreachable(now) {
            peer.abandon(cache);
            peer.path.on_unreachable(now);
        }

        // A marker that did not fit into the previous datagram goes first.
        peer.pack_marker(to, &mut self.tags, now, &mut push);
        if self.tokens > 0 {
            peer.pack_payloads(to, cache, now, &mut push);
        }
        peer.pack_marker(to, &mut self.tags, now, &mut push);
        self.transmissions -= queued - peer.transmissions.len();

        // The queue stays due while it can send more. Otherwise it waits for an echo, or for the next poll.
        let next = peer.next_wake();
        if peer.answers.is_empty() && next.is_none_or(|next| next > now) && next != peer.due {
            if let Some(due) = core::mem::replace(&mut peer.due, next) {
                self.due.remove(&(due, to));
            }
            self.due.extend(next.map(|due| (due, to)));
        }
    }
}
