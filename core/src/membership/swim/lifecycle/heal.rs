//! Partition healing: the sides of a partition reconnect, however long the partition has lasted (rule B8).

use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::join_targets::JoinTarget;
use crate::base::id::{NodeId, is_multicast_or_broadcast};
use crate::context::Ctx;
use crate::swim::table::Entry;
use crate::swim::updates::accusation_of;
use crate::swim::{Members, Membership, Timer, send};
use crate::wire::{Alive, Ping, Record};

/// The round-robin position for contacting Down members and unresponsive seeds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::membership::swim) struct HealCursor {
    /// The number of healing rounds, counted from a random start.
    round: usize,
}

impl HealCursor {
    pub(in crate::membership::swim) const fn new(round: usize) -> Self {
        Self { round }
    }
}

impl Members {
    /// Returns whether a join target needs no healing. That is the case if it is this node, or if the member
    /// that responded there is live and advertises that address.
    fn is_connected(&self, join_target: &JoinTarget) -> bool {
        let member = self.table.get(join_target.member).filter(|entry| entry.is_live());
        join_target.addr == self.local.addr || member.and_then(Entry::addr) == Some(join_target.addr)
    }

    /// Schedules the next healing round with a jitter of ±10 %, so that members do not heal in lockstep.
    pub(in crate::membership::swim) fn arm_heal(&mut self, cx: &Ctx<'_>) {
        let interval = cx.config.membership.heal_interval;
        let jitter = self.rng.jitter(interval / 5);
        self.deadlines.arm(Timer::Heal, cx.now + interval * 9 / 10 + jitter, cx.now);
    }
}

impl Membership {
    /// Contacts one Down member, and one seed that is not the address of a live member.
    pub(in crate::membership::swim) fn heal(&mut self, cx: &mut Ctx<'_>) {
        self.members.arm_heal(cx);
        self.store_hints(cx);
        if !self.members.local.identity.has_recent_self_challenge(cx.now) {
            self.challenge_self(cx);
        }

        self.healing.round = self.healing.round.wrapping_add(1);
        let round = self.healing.round;
        if let Some((id, addr)) = self.members.table.choose_down(round) {
            // The member may have moved, so that only its last alternative address works.
            let path = self.members.table.get(id).and_then(|entry| entry.reach().path);
            for to in core::iter::once(addr).chain(path.filter(|path| *path != addr)) {
                self.contact_down_member(id, to, cx);
            }
        }

        let unconnected: Vec<JoinTarget> =
            self.join_targets.all().filter(|join_target| !self.members.is_connected(join_target)).collect();
        if let Some(join_target) = unconnected.get(round % unconnected.len().max(1))
            && (!is_multicast_or_broadcast(join_target.addr.ip()) || self.members.should_heal_by_multicast())
        {
            self.send_join(join_target.addr, join_target.cookie, cx);
        }
    }

    /// Pings a Down member, tells it that it is marked Down, and sends it the local record. The record is
    /// needed because the member may have purged this node or never known it.
    fn contact_down_member(&mut self, id: NodeId, addr: SocketAddr, cx: &mut Ctx<'_>) {
        let record = self.members.local.record();
        let ping = Ping {
            seq: self.detector.prober.next_seq(),
            roots: self.members.roots(cx),
            kv: cx.kv.for_ping(),
        }
        .into();
        let local = Alive(Record::trusted(&record)).into();
        match self.members.table.get(id).map(accusation_of) {
            Some(accused) => send(addr, id, &[local, accused.into(), ping], cx),
            None => send(addr, id, &[local, ping], cx),
        }
    }
}
