//! The send queue of one member, which releases payloads as the congestion window allows (rule C16).

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::{NodeId, hash64};
use crate::base::limits::FRAGMENT_BYTES;
use crate::base::time::Time;
use crate::broadcast::congestion::Path;
use crate::broadcast::log::cache::{Cache, Cached, Handle};
use crate::wire::{
    Content, ForwardTask, Message, PUBLISH_BYTES, Progress, Publish, RingArc, StoreWrite, fragments,
};

/// A message that waits to be sent to one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::broadcast) struct Transmission {
    /// The payload, which may have been dropped since.
    pub(in crate::broadcast) handle: Handle,
    pub(in crate::broadcast) errand: ForwardTask,
    /// The fragments that are still to be sent, one bit for each. Without any the message is offered.
    pub(in crate::broadcast) pieces: u128,
}

/// What has become of a transmission that is not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::broadcast) enum Fate {
    /// It is queued here or in the network, so a retransmission would only queue behind it.
    Delayed {
        /// For how long the member has echoed nothing.
        silence: Duration,
    },
    /// It or its acknowledgement is probably lost.
    Lost,
    /// It was dropped, because the member has stopped responding.
    Abandoned,
}

/// Generates the tags of markers, which a sender that cannot see the traffic cannot guess (rule C12).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct MarkerTags(pub(super) u64);

impl MarkerTags {
    fn next(&mut self) -> u32 {
        self.0 = self.0.wrapping_add(1);
        u32::try_from(hash64(&self.0.to_le_bytes()) >> 32).expect("half of the bits")
    }
}

/// What waits for one member. Transmissions are numbered from 1, in the order in which they are queued.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PeerQueue {
    /// The time at which it is sent; `None` if nothing waits.
    pub(super) due: Option<Time>,
    /// The times at which answers and messages were sent last.
    pub(super) answered: Time,
    pub(super) published: Time,
    /// Until this time its datagrams are not batched.
    pub(super) unbatched_until: Time,
    pub(super) answers: Vec<(u32, Progress)>,
    /// A cancelled transmission leaves a gap, so that the others keep their numbers.
    pub(super) transmissions: VecDeque<Option<Transmission>>,
    pub(super) path: Path,
    /// The last transmission whose fate the relay waits for.
    pub(super) awaited: u64,
    /// The last transmission that responds to a request.
    pub(super) last_repair: u64,
    /// Since when responses have been queued without interruption.
    pub(super) repair_since: Time,
    /// The last transmission that was dropped because the member was unreachable.
    pub(super) abandoned: u64,
    /// The first and the latest time of the current period in which data has waited for the window.
    pub(super) blocked: Option<(Time, Time)>,
}

/// A period of waiting ends after this long without any.
pub(super) const BLOCKED_GAP: Duration = Duration::from_secs(2);

impl PeerQueue {
    /// Returns the number of the last transmission that was queued.
    pub(super) fn last(&self) -> u64 {
        self.path.transmissions() + self.transmissions.len() as u64
    }

    /// Returns when there is something to send, if no echo arrives until then.
    pub(super) fn next_wake(&self) -> Option<Time> {
        let has_data = !self.transmissions.is_empty();
        let needs_echo = self.path.is_full() || !self.path.has_passed(self.awaited);

        // At the end of time, each poll would be due immediately (rule G3).
        (has_data || needs_echo).then(|| self.path.next_wake(has_data)).filter(|at| *at < Time::MAX)
    }

    /// Whether this queue depends on an echo that does not come.
    pub(super) fn is_unreachable(&self, now: Time) -> bool {
        self.path.is_unreachable(now) && (!self.path.is_open(now) || !self.path.has_passed(self.awaited))
    }

    /// Adds a marker if one is due.
    ///
    /// A marker offers the receiver a store payload of its own. Every release acknowledges that without
    /// keeping state, so members of earlier releases give the same feedback.
    pub(super) fn pack_marker(
        &mut self,
        to: NodeId,
        tags: &mut MarkerTags,
        now: Time,
        push: &mut impl FnMut(&Message<'_>) -> bool,
    ) {
        let is_waiting = self.transmissions.is_empty() || !self.path.is_open(now);
        let is_poll_due = is_waiting && self.next_wake().is_some_and(|at| at <= now);
        if !is_poll_due && !self.path.needs_marker() {
            return;
        }

        let tag = tags.next();
        let errand = ForwardTask::Relay { tag, arc: RingArc::RING };
        let marker =
            Publish { id: StoreWrite::new(to, 1, 0).into(), hops: 1, errand, content: Content::Offer };
        if push(&marker.into()) {
            self.path.on_marker(tag, now);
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

        while let Some(next) = self.transmissions.front_mut() {
            let mut push_counted = |publish: Publish<'_>| {
                let fits = push(&publish.into());

                // Nobody echoes for a multicast group.
                if fits && to != NodeId::NOBODY {
                    self.path.on_sent(publish_bytes(&publish), now);
                }
                fits
            };

            if let Some(next) = next {
                if cache.get(next.handle).is_some_and(|cached| !next.pack(cached, now, &mut push_counted)) {
                    break;
                }
                next.unpin(cache);
            }
            self.transmissions.pop_front();
            self.path.on_transmitted();
            self.published = now;
        }

        if !self.transmissions.is_empty() && !self.path.is_open(now) {
            let current = self.blocked.filter(|(_, latest)| now.since(*latest) < BLOCKED_GAP);
            self.blocked = Some((current.map_or(now, |(first, _)| first), now));
        }
    }

    /// Drops all queued transmissions. Repair delivers their messages if the member returns.
    pub(super) fn abandon(&mut self, cache: &mut Cache) {
        self.abandoned = self.last();
        for transmission in self.transmissions.drain(..) {
            if let Some(transmission) = transmission {
                transmission.unpin(cache);
            }
            self.path.on_transmitted();
        }
    }
}

fn publish_bytes(publish: &Publish<'_>) -> usize {
    let content = match publish.content {
        Content::Offer => 0,
        Content::Whole(item) => item.bytes().len(),
        Content::Piece(piece) => piece.bytes.len(),
    };
    PUBLISH_BYTES + content
}

impl Transmission {
    /// Returns a response to a repair request. Its age only marks it, and is replaced when it is sent.
    pub(in crate::broadcast) const fn repair(handle: Handle, pieces: u128) -> Self {
        Self { handle, errand: ForwardTask::Keep { age: u32::MAX }, pieces }
    }

    /// Whether a local message stays pending while this is queued. The relay decides that itself, and repairs
    /// for unresponsive members could keep it pending indefinitely.
    const fn keeps_pending(&self) -> bool {
        !matches!(self.errand, ForwardTask::Relay { .. } | ForwardTask::Keep { age: u32::MAX })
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

    /// Puts a message, or its next fragments, into a datagram. Returns whether all of the transmission has been sent.
    fn pack(&mut self, cached: &Cached, now: Time, push: &mut impl FnMut(Publish<'_>) -> bool) -> bool {
        let id = cached.id.into();
        let errand = match self.errand {
            ForwardTask::Keep { .. } => {
                ForwardTask::Keep { age: u32::try_from(cached.age(now).as_millis()).unwrap_or(u32::MAX) }
            }
            errand @ (ForwardTask::Relay { .. } | ForwardTask::Push { .. } | ForwardTask::Collect) => errand,
        };
        let publish = |content| Publish { id, hops: cached.hops.saturating_add(1), errand, content };
        let item = cached.item();
        if self.pieces == 0 {
            return push(publish(Content::Offer));
        }
        if item.bytes().len() <= FRAGMENT_BYTES {
            return push(publish(Content::Whole(item)));
        }
        for piece in fragments(item.bytes()).into_iter().flatten() {
            let bit = 1 << piece.index;
            if self.pieces & bit != 0 {
                if !push(publish(Content::Piece(piece))) {
                    return false;
                }
                self.pieces &= !bit;
            }
        }
        true
    }
}
