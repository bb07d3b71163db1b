//! The queue: what waits to be sent to each member, and the limit of the rate at which it is sent (rule G6).
//!
//! A message waits until it is due: at once, or after `batch`. A datagram that is sent to the member earlier carries it as well.
//! What follows closely on something of its kind waits a moment for company, so that a flood shares datagrams. A token bucket limits the bytes per second, so that a flood of
//! broadcasts leaves bandwidth to the other machines; when tokens are short, the members take turns.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::by_member::ByMember;
use super::log::cache::{Cache, Cached, Handle};
use crate::base::id::{NodeId, hash64};
use crate::base::limits::{FRAGMENT_BYTES, QUEUE_MAX};
use crate::base::time::{Time, nanos};
use crate::config::BroadcastConfig;
use crate::context::Ctx;
use crate::wire::{Content, ForwardTask, Message, Progress, Publish, PublishAck, fragments, put_progress};

/// A message that waits to be sent to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Transmission {
    /// The payload, which may have been dropped since.
    pub(super) handle: Handle,
    pub(super) errand: ForwardTask,
    /// The fragments that are still to be sent, one bit for each. Without any the message is offered.
    pub(super) pieces: u128,
}

/// What waits for one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct PeerQueue {
    /// The time at which it is sent; `None` if nothing waits.
    due: Option<Time>,
    /// The times at which answers and messages were sent last.
    answered: Time,
    published: Time,
    /// Until this time its datagrams are not batched.
    unbatched_until: Time,
    answers: Vec<(u32, Progress)>,
    transmissions: VecDeque<Transmission>,
}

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
    /// As many as there would be if nothing that arrives gave tokens back; never below zero.
    steady_tokens: i64,
    reckoned: Time,
    /// What arrives gives no tokens back before this time.
    steady_until: Time,
    /// The member that is served first when not all can be served.
    turn: NodeId,
    /// The addresses to which the last flush sent datagrams that a driver may batch, and its time.
    #[serde(skip)]
    batchable: (Vec<SocketAddr>, Time),
    /// A buffer that is reused while answers are written.
    #[serde(skip)]
    bytes: Vec<u8>,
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

/// The most answers in one message. When a member falls silent in a flood, more are due at once than the length of a message can count.
const ANSWERS_MAX: usize = 256;

/// The number of transmissions at the end of a queue that are searched for the same message.
const SEARCHED_MAX: usize = 64;

/// The hash by which a member counts in a [`AckCount`](crate::wire::AckCount).
pub(super) fn member_hash(id: NodeId) -> u64 {
    hash64(&id.0.to_le_bytes())
}

impl Queue {
    pub(super) fn new(me: NodeId, settings: &BroadcastConfig) -> Self {
        Self {
            own: member_hash(me),
            peers: ByMember::default(),
            due: BTreeSet::new(),
            transmissions: 0,
            tokens: i64::from(settings.steady_rate()) / BURST,
            steady_tokens: i64::from(settings.steady_rate()) / BURST,
            reckoned: Time::ZERO,
            steady_until: Time::ZERO,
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
        match waiting.and_then(|all| all.iter_mut().rev().take(SEARCHED_MAX).find(is_same)) {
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
        let peer = self.peer(to, due, |peer| (peer.published, COMPANY));
        let at = peer.due;
        peer.transmissions.push_back(transmission);
        self.transmissions += 1;
        cache.hold(transmission.handle);
        at
    }

    /// Whether this message waits for this member.
    pub(super) fn is_waiting(&self, to: NodeId, handle: Handle) -> bool {
        let mut waiting = self.peers.get(to).into_iter().flat_map(|peer| &peer.transmissions);
        waiting.any(|waiting| waiting.handle == handle)
    }

    /// Queues an answer to a publish of a member.
    pub(super) fn answer(&mut self, to: NodeId, tag: u32, progress: Progress, now: Time) {
        let peer = self.peer(to, now, |peer| (peer.answered, COMPANY_OF_ANSWERS));
        peer.answers.push((tag, progress));
    }

    /// Drops everything that waits for a member.
    pub(super) fn forget(&mut self, id: NodeId, cache: &mut Cache) {
        let Some(peer) = self.peers.remove(id) else { return };
        if let Some(due) = peer.due {
            self.due.remove(&(due, id));
        }
        self.transmissions -= peer.transmissions.len();
        peer.transmissions.iter().for_each(|waiting| cache.release(waiting.handle));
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

    /// Makes everything that waits due now.
    pub(super) fn hasten(&mut self) {
        let waiting: Vec<NodeId> = self.due.iter().map(|(_, to)| *to).collect();
        waiting.into_iter().for_each(|to| _ = self.peer(to, Time::ZERO, |_| (Time::ZERO, Duration::ZERO)));
    }

    fn refill(&mut self, cx: &Ctx<'_>) {
        let rate = cx.config.broadcast.steady_rate();
        let passed = u128::from(nanos(cx.now.since(self.reckoned)));
        let gained = i64::try_from(u128::from(rate) * passed / 1_000_000_000).unwrap_or(i64::MAX);
        if gained > 0 || self.tokens <= 0 {
            self.reckoned = cx.now;
            for tokens in [&mut self.tokens, &mut self.steady_tokens] {
                *tokens = tokens.saturating_add(gained).min(i64::from(rate) / BURST);
            }
        }
    }

    /// Takes the tokens for `bytes` bytes that are sent.
    pub(super) fn charge(&mut self, bytes: usize) {
        self.tokens = self.tokens.saturating_sub(bytes as i64);
        self.steady_tokens = self.steady_tokens.saturating_sub(bytes as i64).max(0);
    }

    /// Takes the tokens for a repetition that is left out, so that the member gains time, and not the sender. What is owed for these holds
    /// the others up for some 30 ms at most (rule C13).
    pub(super) fn charge_spared(&mut self, bytes: usize, settings: &BroadcastConfig) {
        if self.tokens > -i64::from(settings.steady_rate()) / BURST / 4 {
            self.charge(bytes);
        }
    }

    /// Takes back the tokens of what has arrived at once, so that the rate follows the receivers (rule C13).
    pub(super) fn on_arrived(&mut self, bytes: usize, settings: &BroadcastConfig, now: Time) {
        if settings.follows_receivers() && now >= self.steady_until {
            let most = i64::from(settings.steady_rate()) / BURST;
            self.tokens = self.tokens.saturating_add(bytes as i64).min(most);
        }
    }

    /// Falls back to the steady rate, because a member lags. At the pace of the others, what it lacks would leave the cache too soon.
    pub(super) fn slow_down(&mut self, until: Time) {
        self.tokens = self.tokens.min(self.steady_tokens);
        self.steady_until = self.steady_until.max(until);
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
            while self.may_send(to) {
                let now = cx.now;
                let mut datagram = cx.datagram(addr, to);
                self.pack(to, cache, now, |message| datagram.push(message));
                if datagram.is_empty() {
                    break;
                }
                let len = datagram.len();
                datagram.send();
                self.charge(len);
            }
            if self.has_for(to) {
                turn = turn.or(Some(to));
            } else if cx.config.broadcast.is_compact()
                && self.peers.get(to).is_some_and(|idle| idle.unbatched_until <= cx.now)
            {
                self.forget(to, cache);
            }
        }
        self.turn = turn.unwrap_or(self.turn);
    }

    /// Whether anything that waits for a member may be sent now. Answers always may: who lacks them sends its messages again.
    fn may_send(&self, to: NodeId) -> bool {
        self.peers
            .get(to)
            .is_some_and(|peer| peer.due.is_some() && (self.tokens > 0 || !peer.answers.is_empty()))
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
        while let Some(waiting) = peer.transmissions.front_mut().filter(|_| self.tokens > 0) {
            if cache.get(waiting.handle).is_some_and(|cached| !waiting.pack(cached, now, &mut push)) {
                break;
            }
            cache.release(waiting.handle);
            peer.transmissions.pop_front();
            self.transmissions -= 1;
            peer.published = now;
        }
        if peer.answers.is_empty()
            && peer.transmissions.is_empty()
            && let Some(due) = peer.due.take()
        {
            self.due.remove(&(due, to));
        }
    }
}

impl Transmission {
    /// Puts a message, or its next fragments, into a datagram. Returns whether all of the transmission has been sent.
    fn pack(&mut self, cached: &Cached, now: Time, push: &mut impl FnMut(&Message<'_>) -> bool) -> bool {
        let id = cached.id.into();
        let errand = match self.errand {
            ForwardTask::Keep { .. } => {
                ForwardTask::Keep { age: u32::try_from(cached.age(now).as_millis()).unwrap_or(u32::MAX) }
            }
            errand @ (ForwardTask::Relay { .. } | ForwardTask::Push { .. } | ForwardTask::Collect) => errand,
        };
        let publish = |content| Publish { id, hops: cached.hops.saturating_add(1), errand, content }.into();
        let item = cached.item();
        if self.pieces == 0 {
            return push(&publish(Content::Offer));
        }
        if item.bytes().len() <= FRAGMENT_BYTES {
            return push(&publish(Content::Whole(item)));
        }
        for piece in fragments(item.bytes()).into_iter().flatten() {
            let bit = 1 << piece.index;
            if self.pieces & bit != 0 {
                if !push(&publish(Content::Piece(piece))) {
                    return false;
                }
                self.pieces &= !bit;
            }
        }
        true
    }
}
