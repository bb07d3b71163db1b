//! Chooses the delegate of a part, and sends it the message.

use super::ATTEMPTS_MAX;
use super::children::{Child, Children};
use super::ring::{Part, Ring, position};
use super::task::Task;
use super::window::LATE_GRACE;
use crate::base::id::{MessageId, NodeId};
use crate::base::time::Time;
use crate::data::broadcast::log::cache::Cached;
use crate::data::broadcast::queue::{Queue, Transmission, ack_interval};
use crate::data::broadcast::{BroadcastCtx, Timer};
use crate::wire::{ForwardTask, Payload};

/// Whether a child's delegate is an intermediary outside the ring range that it forwards to.
pub(super) fn uses_intermediary(child: &Child, bcx: &BroadcastCtx<'_, '_>) -> bool {
    !child.arc.contains(position(child.to, bcx.peers.zone(child.to)))
}

/// Chooses an intermediary through which to reach a silent member. Prefers the one that the
/// failure detector has found. Otherwise picks any responsive member, unless the silent member is already
/// suspected.
pub(super) fn intermediary_for(silent: NodeId, bcx: &mut BroadcastCtx<'_, '_>) -> Option<NodeId> {
    let now = bcx.cx.now;
    let cutoff = now - bcx.timeout(silent) * u32::from(ATTEMPTS_MAX);
    // Under overload, extra messages only add to the delay (rule D3).
    if bcx.peers.is_heard_since(silent, cutoff) || !bcx.queue.lateness(now).is_zero() {
        return None;
    }

    let BroadcastCtx { peers, links, rng, .. } = bcx;
    let is_eligible = |id| peers.is_responsive(id) && !links.is_silent(id) && peers.has_data(id);
    let any =
        || peers.is_responsive(silent).then(|| peers.random_peer(rng, is_eligible))?.map(|other| other.id);
    peers.intermediary_for(silent).filter(|id| peers.has_data(*id)).or_else(any)
}

/// Chooses the member (the delegate) that forwards a message to a part of the ring. Consecutive messages of
/// an origin use the same delegate, so that they share datagrams. The choice changes every 64 messages to
/// spread the load (rule B17).
pub(super) fn delegate(ring: &Ring, part: &Part, id: Payload, bcx: &BroadcastCtx<'_, '_>) -> NodeId {
    const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    let id = MessageId::from(id);
    let series =
        id.origin.0 ^ id.epoch.rotate_left(32) ^ part.arc.first ^ (id.seq / 64).wrapping_mul(MULTIPLIER);
    let mixed = series.wrapping_mul(MULTIPLIER);
    let random = (mixed ^ mixed >> 32).wrapping_mul(MULTIPLIER);

    let is_behind = |id| bcx.links.is_lagging(id, bcx.cx.now) || bcx.links.is_full(id);
    let is_reachable = |id| {
        bcx.peers.is_responsive(id) && !bcx.links.is_silent(id) && bcx.peers.intermediary_for(id).is_none()
    };
    ring.delegate(part, random, |id| bcx.peers.has_data(id), is_reachable, is_behind)
}

/// Registers a delegated part of a forward task under a unique random tag, and sends the message to its
/// delegate.
pub(super) fn add_child(
    mut child: Child,
    task: &mut Task,
    children: &mut Children,
    bcx: &mut BroadcastCtx<'_, '_>,
) {
    task.open += 1;
    task.on_time += 1;
    task.parts += 1;
    child.is_offer |= task.id.is_broadcast() && bcx.links.is_full(child.to);

    loop {
        let tag = u32::try_from(bcx.rng.next_u64() >> 32).expect("32 bits fit in a u32");
        let is_new = children.add(tag, || {
            send(tag, &mut child, task, None, bcx);
            child
        });
        if is_new {
            return;
        }
    }
}

/// Sends a delegate the whole message, the given fragments, or only the message id. Schedules the retry.
pub(super) fn send(
    tag: u32,
    child: &mut Child,
    task: &Task,
    fragment_mask: Option<u128>,
    bcx: &mut BroadcastCtx<'_, '_>,
) {
    let all = bcx.log.cache.get(task.handle).map_or(0, Cached::fragment_mask);

    // The retry of a fragmented message carries only the id, so that the delegate reports the missing
    // fragments.
    let is_fragmented_retry = child.sends > 0 && all > 1;
    let fragment_mask = fragment_mask.map_or(
        if child.is_offer || child.has_message || is_fragmented_retry { 0 } else { all },
        |requested| requested & all,
    );
    let forward = ForwardTask::Relay { tag, arc: child.arc };
    let transmission = Transmission { handle: task.handle, task: forward, fragment_mask };

    let due = bcx.cx.now + bcx.settings().batch;
    // A first send has a new tag, so it cannot duplicate a queued transmission.
    let is_new = child.sends == 0 && !child.has_message;
    let queue = if is_new { Queue::add } else { Queue::send };
    let start = queue(bcx.queue, child.to, transmission, due, &mut bcx.log.cache);
    bcx.cx.stats.broadcasts_unqueued += u64::from(start.is_none());

    let start = start.unwrap_or(due).max(bcx.cx.now);
    child.transmission = bcx.queue.last(child.to);
    await_ack(child, start, bcx);
}

/// Counts an attempt that begins at `start`, and schedules the retry.
fn await_ack(child: &mut Child, start: Time, bcx: &mut BroadcastCtx<'_, '_>) {
    let timeout = bcx.timeout(child.to);
    let timeout = match child.sends {
        // The first check may run before the timeout. Such an early check does not retransmit.
        0 if !child.has_message => timeout.min(LATE_GRACE),
        0..=2 => timeout,
        3 => timeout * 3 / 2,
        4 => timeout * 2,
        _ => timeout * 3,
    };

    // The delegate may delay its acknowledgement for coalescing.
    let due = start + timeout + ack_interval(bcx.distance(child.to));
    child.sent = start;
    child.sends = child.sends.saturating_add(1);
    child.due = due;
    bcx.arm_by(Timer::Relay, child.due);
}
