//! The push: a member that learns a message sends it to a few random others, and those to whom it is new acknowledge it. If too
//! few do, it is offered to more (gogossip's PullSync).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::log::cache::{Cached, Handle};
use super::queue::Transmission;
use super::relay::Relay;
use super::{BroadcastCtx, Timer};
use crate::api::action::Notice;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::wire::{ForwardTask, Payload};

/// The most pushes that wait for acknowledgements; a further one does not wait.
const OPEN_MAX: usize = 4_096;

/// The pushes of one node whose acknowledgements are awaited, by their numbers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Pushes {
    open: BTreeMap<u32, Push>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Push {
    id: Payload,
    handle: Handle,
    contacted: Vec<NodeId>,
    acked: Vec<NodeId>,
    ends: Time,
}

impl Pushes {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    /// Sends a message to `fanout` random members other than its origin and the member that it came from.
    pub(super) fn push(
        &mut self,
        id: Payload,
        handle: Handle,
        from: Option<NodeId>,
        fanout: u8,
        tools: &mut BroadcastCtx<'_, '_>,
    ) {
        let mut contacted = Vec::new();
        tools
            .peers
            .choose(fanout.into(), tools.rng, &mut contacted, |to| Some(to) != from && to != id.origin());
        let tag = u32::try_from(tools.rng.next_u64() >> 32).expect("half of the bits");
        let pieces = tools.log.cache.get(handle).map_or(0, Cached::pieces);
        let due = tools.cx.now + tools.settings().batch;
        let transmission = Transmission { handle, errand: ForwardTask::Push { tag }, pieces };
        for to in &contacted {
            tools.queue.send(*to, transmission, due, &mut tools.log.cache);
        }
        if self.open.len() < OPEN_MAX {
            let ends = due + tools.settings().ack_timeout;
            self.open.insert(tag, Push { id, handle, contacted, acked: Vec::new(), ends });
            tools.arm_by(Timer::Push, ends);
        }
    }

    /// Notes that a message was new to a member. Returns false if no push has this number.
    pub(super) fn on_new(&mut self, from: NodeId, tag: u32, tools: &mut BroadcastCtx<'_, '_>) -> bool {
        let Some(push) = self.open.get_mut(&tag) else { return false };
        if push.contacted.contains(&from) && !push.acked.contains(&from) {
            push.acked.push(from);
        }
        if push.acked.len() * 2 > push.contacted.len()
            && let Some(push) = self.open.remove(&tag)
        {
            push.tell(tools);
        }
        true
    }

    /// Ends the pushes that too few members have acknowledged in time, and offers their messages to twice as many others.
    pub(super) fn on_due(&mut self, relay: &mut Relay, tools: &mut BroadcastCtx<'_, '_>) {
        let is_late = |(_, push): &(&u32, &Push)| push.ends <= tools.cx.now;
        let late: Vec<u32> = self.open.iter().filter(is_late).map(|(tag, _)| *tag).collect();
        for push in late.into_iter().filter_map(|tag| self.open.remove(&tag)) {
            push.tell(tools);
            let Push { id, handle, contacted, acked, .. } = push;
            let mut chosen = Vec::new();
            let is_other = |to| to != id.origin() && !contacted.contains(&to);
            tools.peers.choose(contacted.len() * 2, tools.rng, &mut chosen, is_other);
            if chosen.is_empty() {
                // All members were contacted, so it is offered to those that have not acknowledged it.
                chosen.extend(contacted.into_iter().filter(|to| !acked.contains(to)));
            }
            relay.give(id, handle, &chosen, true, tools);
        }
        if let Some(next) = self.open.values().map(|push| push.ends).min() {
            tools.arm_by(Timer::Push, next);
        }
    }
}

impl Push {
    /// Tells the application of the end of an own push.
    fn tell(&self, tools: &mut BroadcastCtx<'_, '_>) {
        if self.id.origin() == tools.log.me() {
            let count = |members: &[NodeId]| u8::try_from(members.len()).unwrap_or(u8::MAX);
            let (acked, contacted) = (count(&self.acked), count(&self.contacted));
            tools.cx.out.notify(Notice::Pushed { id: self.id.into(), acked, contacted });
        }
    }
}
