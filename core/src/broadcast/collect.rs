//! The collector: small messages go to one member, the hub, which sends all that came within a short time to everybody in one
//! datagram each. So many origins that say little each share datagrams.
//!
//! ```text
//! a ─┐                                a, b and the others get one datagram with all messages of the batch.
//! b ─┼─► hub ── every ──► everybody   An origin that does not see its message in one relays it itself.
//! c ─┘
//! ```

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::log::cache::{Cached, Handle};
use super::queue::{Transmission, member_hash};
use super::relay::Relay;
use super::{BroadcastCtx, Timer};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::wire::{ForwardTask, Payload};

/// The collector of one node, which may be the hub itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Collector {
    /// The messages of the next batch, and the time at which it is sent.
    batch: Vec<(Payload, Handle)>,
    due: Time,
    /// Own messages that were sent to the hub, in the order of the times at which they count as missed, and the hub.
    awaited: VecDeque<(Time, Payload, Handle, NodeId)>,
}

impl Collector {
    pub(super) fn len(&self) -> usize {
        self.batch.len() + self.awaited.len()
    }

    /// Sends an own message to the hub. A long one is relayed at once.
    pub(super) fn submit(
        &mut self,
        id: Payload,
        handle: Handle,
        every: Duration,
        relay: &mut Relay,
        tools: &mut BroadcastCtx<'_, '_>,
    ) {
        let pieces = tools.log.cache.get(handle).map_or(0, Cached::pieces);
        if pieces != 1 {
            return relay.submit(id, handle, None, tools);
        }
        // All members know each other, so they agree on the one with the least hash without a word.
        let is_fit = |id: &NodeId| tools.peers.is_alive(*id) && !tools.links.is_silent(*id);
        let others = tools.peers.receivers().filter(is_fit);
        let hub = others.chain([tools.log.me()]).min_by_key(|id| member_hash(*id)).unwrap_or(tools.log.me());
        if hub == tools.log.me() {
            return self.add(id, handle, every, tools);
        }
        tools.log.cache.hold(handle);
        let transmission = Transmission { handle, errand: ForwardTask::Collect, pieces };
        tools.queue.send(hub, transmission, tools.cx.now, &mut tools.log.cache);
        let late = tools.cx.now + every + tools.settings().ack_timeout;
        let place = self.awaited.partition_point(|(before, ..)| *before <= late);
        self.awaited.insert(place, (late, id, handle, hub));
        tools.arm_by(Timer::Collect, late);
    }

    /// Adds a message to the next batch.
    pub(super) fn add(
        &mut self,
        id: Payload,
        handle: Handle,
        every: Duration,
        tools: &mut BroadcastCtx<'_, '_>,
    ) {
        let due = tools.cx.now + every;
        self.due = if self.batch.is_empty() { due } else { self.due.min(due) };
        tools.arm_by(Timer::Collect, self.due);
        tools.log.cache.hold(handle);
        self.batch.push((id, handle));
    }

    /// Notes that the hub has sent an own message on.
    pub(super) fn on_collected(&mut self, id: Payload, tools: &mut BroadcastCtx<'_, '_>) {
        if let Some(place) = self.awaited.iter().position(|(_, awaited, ..)| *awaited == id) {
            self.awaited.remove(place);
            if let Some(handle) = tools.log.find(id) {
                tools.log.cache.release(handle);
            }
        }
    }

    /// Sends the batch now, because the node leaves.
    pub(super) fn flush(&mut self, relay: &mut Relay, tools: &mut BroadcastCtx<'_, '_>) {
        self.due = tools.cx.now;
        self.on_due(relay, tools);
    }

    /// Sends the batch, and relays own messages that did not come back in one.
    pub(super) fn on_due(&mut self, relay: &mut Relay, tools: &mut BroadcastCtx<'_, '_>) {
        let now = tools.cx.now;
        if !self.batch.is_empty() && self.due <= now {
            let batch = core::mem::take(&mut self.batch);
            for to in tools.peers.receivers() {
                for (id, handle) in &batch {
                    // The origin has its message: the offer of it says that it is on its way.
                    let pieces = u128::from(to != id.origin());
                    let transmission =
                        Transmission { handle: *handle, errand: ForwardTask::Keep { age: 0 }, pieces };
                    tools.queue.send(to, transmission, now, &mut tools.log.cache);
                }
            }
            batch.iter().for_each(|(_, handle)| tools.log.cache.release(*handle));
        }
        while let Some((_, id, handle, hub)) = self.awaited.front().copied().filter(|(late, ..)| *late <= now)
        {
            self.awaited.pop_front();
            tools.links.silence(hub);
            relay.submit(id, handle, None, tools);
            tools.log.cache.release(handle);
        }
        let late = self.awaited.front().map(|(late, ..)| *late);
        let due = (!self.batch.is_empty()).then_some(self.due);
        if let Some(next) = crate::base::deadlines::soonest(late, due) {
            tools.arm_by(Timer::Collect, next);
        }
    }

    /// Forgets everything, because the node stops.
    pub(super) fn stop(&mut self, tools: &mut BroadcastCtx<'_, '_>) {
        let awaited = self.awaited.iter().map(|(_, _, handle, _)| *handle);
        let held = self.batch.iter().map(|(_, handle)| *handle).chain(awaited);
        held.for_each(|handle| tools.log.cache.release(handle));
        *self = Self::default();
    }
}
