//! Healing: two parts of a group that have been cut off from each other find together again, however long the cut has
//! lasted (rule B8).

use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::contacts::Contact;
use crate::base::id::{NodeId, is_group};
use crate::context::Ctx;
use crate::membership::table::Entry;
use crate::membership::updates::accusation_of;
use crate::membership::{Members, Membership, Timer, send};
use crate::wire::{Alive, Ping, Record};

/// The order in which Down members and silent seeds are contacted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::membership) struct Healing {
    /// Counts the rounds of healing, from a random start, so that every Down member and every silent seed gets its
    /// turn.
    turn: usize,
}

impl Healing {
    pub(in crate::membership) const fn new(turn: usize) -> Self {
        Self { turn }
    }
}

impl Members {
    /// Whether a contact needs no healing: its address is that of this node, or that in the record of a live member which has
    /// answered from there.
    fn is_answered(&self, contact: &Contact) -> bool {
        let member = self.table.get(contact.member).filter(|entry| entry.is_live());
        contact.addr == self.own.addr || member.and_then(Entry::addr) == Some(contact.addr)
    }

    /// Sets the next healing at a random time within a tenth of the interval around it, so that the members of a group
    /// do not heal at the same moments.
    pub(in crate::membership) fn arm_heal(&mut self, cx: &Ctx<'_>) {
        let interval = cx.config.membership.heal_interval;
        let jitter = self.rng.jitter(interval / 5);
        self.deadlines.arm(Timer::Heal, cx.now + interval * 9 / 10 + jitter, cx.now);
    }
}

impl Membership {
    /// Contacts one Down member, and one seed that is not the address of a live member.
    pub(in crate::membership) fn heal(&mut self, cx: &mut Ctx<'_>) {
        self.members.arm_heal(cx);
        self.store_hints(cx);
        if !self.members.own.identity.has_asked_self(cx.now) {
            self.ask_self(cx);
        }
        self.healing.turn = self.healing.turn.wrapping_add(1);
        let turn = self.healing.turn;
        if let Some((id, addr)) = self.members.table.choose_down(turn) {
            // It may be where it was reached last.
            let path = self.members.table.get(id).and_then(|entry| entry.reach().path);
            let to = path.filter(|_| self.members.rng.below(2) == 0).unwrap_or(addr);
            self.contact_down(id, to, cx);
        }
        let silent: Vec<Contact> =
            self.contacts.all().filter(|contact| !self.members.is_answered(contact)).collect();
        if let Some(contact) = silent.get(turn % silent.len().max(1))
            && (!is_group(contact.addr.ip()) || self.members.is_caller())
        {
            self.send_join(contact.addr, contact.cookie, cx);
        }
    }

    /// Pings a Down member, and tells it how this node holds it, with this node's own record: the member may have forgotten
    /// this node, or never have known it.
    fn contact_down(&mut self, id: NodeId, addr: SocketAddr, cx: &mut Ctx<'_>) {
        let record = self.members.own.record();
        let ping =
            Ping { seq: self.detector.prober.next_seq(), roots: self.members.roots(cx), kv: cx.kv.to_ask() }
                .into();
        let own = Alive(Record::trusted(&record)).into();
        match self.members.table.get(id).map(accusation_of) {
            Some(accused) => send(addr, id, &[own, accused.into(), ping], cx),
            None => send(addr, id, &[own, ping], cx),
        }
    }
}
