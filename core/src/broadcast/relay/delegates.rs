//! Chooses the delegate of a part, and sends it the message.

use super::TRIES;
use super::children::{Child, Children};
use super::ring::{Part, Ring, position};
use super::task::Task;
use super::window::AWAITED_FOR;
use crate::base::id::{MessageId, NodeId};
use crate::base::time::Time;
use crate::broadcast::log::cache::Cached;
use crate::broadcast::queue::{COMPANY_OF_ANSWERS, Queue, Transmission};
use crate::broadcast::{BroadcastCtx, Timer};
use crate::wire::{ForwardTask, Payload};

/// Whether the delegate of a child is not on its arc, but reaches the members there.
pub(super) fn is_behind(child: &Child, tools: &BroadcastCtx<'_, '_>) -> bool {
    !child.arc.contains(position(child.to, tools.peers.zone(child.to)))
}

/// The member that reaches a silent one for this node. Until the probes have found that one, or have doubts, any member may.
pub(super) fn bridge_to(silent: NodeId, tools: &mut BroadcastCtx<'_, '_>) -> Option<NodeId> {
    let now = tools.cx.now;
    let lately = now - tools.timeout(silent) * u32::from(TRIES);
    // In an overload, more messages make all later still (rule D3).
    if tools.peers.is_heard_since(silent, lately) || !tools.queue.lateness(now).is_zero() {
        return None;
    }
    let BroadcastCtx { peers, links, rng, .. } = tools;
    let is_fit = |id| peers.is_responsive(id) && !links.is_silent(id);
    let any = || peers.is_responsive(silent).then(|| peers.partner(rng, is_fit))?.map(|other| other.id);
    peers.bridge_to(silent).or_else(any)
}

/// The delegate of a part. Consecutive messages of an origin have the same ones, so that they share datagrams; after 64 of
/// them the load moves (rule B17).
pub(super) fn delegate(ring: &Ring, part: &Part, id: Payload, tools: &BroadcastCtx<'_, '_>) -> NodeId {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    let id = MessageId::from(id);
    let series = id.origin.0 ^ id.epoch.rotate_left(32) ^ part.arc.first ^ (id.seq / 64).wrapping_mul(ODD);
    let mixed = series.wrapping_mul(ODD);
    let draw = (mixed ^ mixed >> 32).wrapping_mul(ODD);
    let is_fit = |id| tools.peers.is_responsive(id) && !tools.links.is_silent(id);
    ring.delegate(part, draw, |id| is_fit(id) && tools.peers.bridge_to(id).is_none())
}

/// Adds a child to its forward task under a random number that no other one has, and sends it the message.
pub(super) fn add_child(
    mut child: Child,
    task: &mut Task,
    children: &mut Children,
    tools: &mut BroadcastCtx<'_, '_>,
) {
    task.open += 1;
    task.prompt += 1;
    task.parts += 1;

    loop {
        let tag = u32::try_from(tools.rng.next_u64() >> 32).expect("half of the bits");
        let is_new = children.add(tag, || {
            send(tag, &mut child, task, None, tools);
            child
        });
        if is_new {
            return;
        }
    }
}

/// Sends a child its message, these fragments of it, or an offer, and sets the time of the next try.
pub(super) fn send(
    tag: u32,
    child: &mut Child,
    task: &Task,
    pieces: Option<u128>,
    tools: &mut BroadcastCtx<'_, '_>,
) {
    let all = tools.log.cache.get(task.handle).map_or(0, Cached::pieces);
    // A long message is offered when it is repeated: the member says which fragments it lacks.
    let repeats_long = child.sends > 0 && all > 1;
    let pieces =
        pieces.map_or(if child.offers || child.held || repeats_long { 0 } else { all }, |some| some & all);
    let errand = ForwardTask::Relay { tag, arc: child.arc };
    let transmission = Transmission { handle: task.handle, errand, pieces };
    let due = tools.cx.now + tools.settings().batch;
    // Nothing that waits has the number of a new child.
    let is_new = child.sends == 0 && !child.held;
    let queue = if is_new { Queue::add } else { Queue::send };
    let start = queue(tools.queue, child.to, transmission, due, &mut tools.log.cache);
    tools.cx.stats.broadcasts_unqueued += u64::from(start.is_none());
    let start = start.unwrap_or(due).max(tools.cx.now);
    child.transmission = tools.queue.last(child.to);
    await_answer(child, start, tools);
}

/// Counts a try that begins at `start`, and sets the time of the next one.
fn await_answer(child: &mut Child, start: Time, tools: &mut BroadcastCtx<'_, '_>) {
    let timeout = tools.timeout(child.to);
    let timeout = match child.sends {
        // The first check may come early, and then does not retransmit.
        0 if !child.held => timeout.min(AWAITED_FOR),
        0..=2 => timeout,
        3 => timeout * 3 / 2,
        4 => timeout * 2,
        _ => timeout * 3,
    };
    // The answer may wait for company there.
    let due = start + timeout + COMPANY_OF_ANSWERS;
    (child.sent, child.sends, child.due) = (start, child.sends.saturating_add(1), due);
    tools.arm_by(Timer::Relay, child.due);
}
