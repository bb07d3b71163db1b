//! Store payloads: data that the relay delivers to other members on behalf of another subsystem.

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::Broadcast;
use super::log::cache::Fresh;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::context::Ctx;
use crate::membership::Peers;
use crate::wire::{Payload, StoreWrite, encode_item};

/// Another subsystem's bytes, and their recipient.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StorePayload {
    pub(crate) id: StoreWrite,
    /// The only receiver; all members if there is none.
    pub(crate) to: Option<NodeId>,
    pub(crate) bytes: Vec<u8>,
}

/// The time between two parcels with fresh writes. What is written meanwhile shares one.
const PAUSE: Duration = Duration::from_millis(5);
/// The number of parcels under way from which on the pause grows.
const UNDER_WAY: u32 = 4;

/// How well the members keep up with the store payloads that this node sends to all of them. Lagging members
/// are excluded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flow {
    /// Whether a parcel has not been sent yet, because others are under way.
    pub(super) is_full: bool,
    /// The number of parcels that are under way.
    pub(super) under_way: u32,
    /// The time until the members have one.
    pub(super) took: Duration,
}

/// With several payloads in flight for this long, the relay has a backlog.
const SLOW_RELAY: Duration = Duration::from_millis(500);

impl Flow {
    pub(crate) fn is_backlogged(self) -> bool {
        self.under_way > 1 && self.took >= SLOW_RELAY
    }

    /// The time between two parcels. Where the group is slow, about four are under way, and not ever more.
    fn pause(self) -> Duration {
        if self.under_way < UNDER_WAY { PAUSE } else { PAUSE.max(self.took / UNDER_WAY) }
    }
}

/// Limits the rate at which a table sends new writes to all members. The first write after an idle period is
/// sent immediately (rule D3).
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Pace {
    /// The time at which the last parcel was sent.
    last: Option<Time>,
}

impl Pace {
    /// Whether a parcel is sent now. If earlier ones still wait, it waits as well.
    pub(crate) fn allows(&mut self, flow: Flow, now: Time) -> bool {
        let is_due = !flow.is_full && self.last.is_none_or(|last| now.since(last) >= flow.pause());
        if is_due {
            self.last = Some(now);
        }
        is_due
    }

    /// The time at which to ask again, if there is more.
    pub(crate) fn next(&self, flow: Flow, now: Time) -> Time {
        self.last.map_or(now, |last| last + flow.pause()).max(now + PAUSE)
    }
}

impl Broadcast {
    /// Sends a parcel, until its receivers have it or do not answer any more. One member is sent no more than its share of the rate
    /// (rule C12): what is beyond it is dropped, and asked for again.
    pub(crate) fn send_parcel(&mut self, parcel: &StorePayload, peers: Peers<'_>, cx: &mut Ctx<'_>) {
        let StorePayload { id, to, ref bytes } = *parcel;
        let share = cx.config.broadcast.served_rate();
        // Repairs pin at most half of the budget, so that the rest is free for new writes and for relaying.
        let is_full =
            self.log.cache.parcel_bytes_pending() >= cx.config.broadcast.cache_bytes_max as usize / 2;
        if to.is_some_and(|to| is_full || !self.links.may_serve(to, bytes.len(), share, cx.now)) {
            cx.stats.requests_ignored += 1;
            return;
        }
        let (payload, item) = (Payload::StoreWrite(id), encode_item("", bytes));
        let fresh = Fresh { id: payload, item: &item, age: Duration::ZERO, hops: 0, hidden: true };
        let (machines, tools) = &mut self.parts(peers, cx);
        let handle = tools.log.parcels.keep(id, &fresh, &mut tools.log.cache, tools.cx.now);
        tools.log.cache.begin(handle);
        match to {
            Some(to) => {
                machines.relay.give(payload, handle, &[to], false, tools);
                tools.queue.on_repair(to, tools.cx.now);
            }
            None => machines.relay.submit(payload, handle, None, tools),
        }
        tools.log.cache.release(handle);
        self.settle(peers, cx);
    }

    /// Whether an earlier response to this member still waits for the congestion window (rule C17).
    pub(crate) fn is_repairing(&self, to: NodeId, now: Time) -> bool {
        self.queue.is_repairing(to, now)
    }

    /// Whether responses to this member have waited so long that its pull may be a retry. An earlier pull asks
    /// for the next part of a map, or for another map (rule C17).
    pub(crate) fn is_repair_overdue(&self, to: NodeId, cx: &Ctx<'_>) -> bool {
        self.queue.repair_delay(to, cx.now) > cx.config.broadcast.request_timeout / 2
    }

    /// Whether a repair of the store is arriving. Another request would bring the same entries again.
    pub(crate) fn is_being_repaired(&self, now: Time) -> bool {
        now < self.repair_expected_until
    }

    /// Brings store payloads back within their budget. The store must have read those that have arrived.
    pub(crate) fn evict_parcels(&mut self, cx: &Ctx<'_>) {
        self.log.parcels.evict(cx.config.broadcast.cache_bytes_max as usize, &mut self.log.cache, cx.now);
    }

    /// For how long this node's writes to the store have reached no other member, if that is a stall.
    pub(crate) fn replication_stall(&self, now: Time) -> Option<Duration> {
        self.relay.replication_stall(now)
    }

    /// How the members keep up with the parcels of this node.
    pub(crate) fn flow(&self, now: Time) -> Flow {
        self.relay.flow(now)
    }

    /// Whether parcels have arrived that the store has not seen.
    pub(crate) fn has_arrived(&self) -> bool {
        !self.arrived.is_empty()
    }

    /// Removes the oldest parcel that has arrived, and shows it: the member that sent it to this node, its id and its bytes.
    pub(crate) fn next_arrived(&mut self) -> Option<(NodeId, StoreWrite, &[u8])> {
        let (from, handle) = self.arrived.pop_front()?;
        let cached = self.log.cache.get(handle)?;
        let Payload::StoreWrite(id) = cached.id else { return None };
        Some((from, id, cached.item().payload()))
    }
}
