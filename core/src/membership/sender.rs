//! The sender of a datagram: how far it is believed, and the answer that it gets
//! (rules A2, A4, A6, B9, B16 and F6).

use alloc::collections::VecDeque;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::lifecycle::local::NOWHERE;
use super::rules::Claim;
use super::source::{Arrival, Reply, Source, answer_room};
use super::table::{Entry, Update};
use super::updates::{accusation_to, refutation_of};
use super::{Members, Membership, send};
use crate::api::boot::Phase;
use crate::base::id::{Incarnation, MemberState, NodeId};
use crate::base::limits::TURNS_MAX;
use crate::base::time::Time;
use crate::context::Ctx;
use crate::error::Misbehavior;
use crate::reconcile::MEMBERS;
use crate::wire::{self, Ack, Alive, Header, Join, Record, Trust, Want};

/// So many introductions in a row may get no answer before this node asks where it is seen.
const INTRODUCTIONS: u8 = 8;

/// Limits an action to once per member and interval: an accusation (rule A4), or a Join that completes
/// address validation (rule B10).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PerMemberLimit {
    recent: VecDeque<(NodeId, Time)>,
}

impl PerMemberLimit {
    /// Whether it is the turn of this member; if so, the time is noted. If too many members had their turn within the
    /// interval, further ones have to wait.
    pub(super) fn take(&mut self, id: NodeId, interval: Duration, now: Time) -> bool {
        self.recent.retain(|(_, at)| now.since(*at) < interval);
        if self.recent.len() == TURNS_MAX || self.recent.iter().any(|(other, _)| *other == id) {
            return false;
        }
        self.recent.push_back((id, now));
        true
    }
}

impl Members {
    /// Classifies a sender whose header differs from what this node holds: either the sender or this node has news for
    /// the other (rule A3).
    fn classify_changed(
        &mut self,
        header: &Header,
        from: SocketAddr,
        reply: &mut Reply,
        cx: &mut Ctx<'_>,
    ) -> Trust {
        let Some(entry) = self.table.get(header.sender) else { return Trust::Unknown };
        let held = entry.claim();
        let accused = accusation_to(header.boot, entry);
        // A refutation does not change the record, so another process with the same record number is not the same one.
        let same = held.incarnation.published() == header.incarnation.published() && accused.boot != 0;
        let other_boot = same && accused.boot != header.boot;
        let accuses = other_boot || held > Claim::new(header.incarnation, MemberState::Alive);
        let at_its_address = entry.is_at(from);
        reply.accused = accuses.then_some(accused);
        if header.incarnation.epoch < held.incarnation.epoch {
            return Trust::Stale;
        }
        if header.incarnation > held.incarnation && self.may_be_live(header.sender, cx) {
            if !self.own.identity.is_credible(header.incarnation.epoch, held.incarnation.epoch) {
                cx.stats.count_misbehavior(Misbehavior::Incarnation);
                return Trust::Unknown;
            }
            let claim = Claim::new(header.incarnation, MemberState::Alive);
            self.set_verdict(header.sender, claim, cx.now.as_nanos(), cx);
            self.table.set_heard_boot(header.sender, header.boot);
            self.enqueue_update(header.sender, Update::Verdict, cx);
            if at_its_address {
                self.sync_with_returned(header.sender, from, cx);
            }
            reply.wants_record = true;
        }
        let live = self.table.get(header.sender).is_some_and(Entry::is_live);
        if live { Trust::Member } else { Trust::Unknown }
    }

    /// Sends the local record to a member whose ack shows that it does not have this node alive at its
    /// current address. The record goes to the member's validated address.
    pub(super) fn introduce(&mut self, source: &Source, cx: &mut Ctx<'_>) {
        let held = self.table.get(source.sender);
        let is_there = held.is_some_and(|entry| entry.is_at(source.from));
        let to = if is_there { Some(source.from) } else { held.and_then(Entry::reached_at) };
        let Some(to) = to.filter(|_| source.standing >= Trust::Member && self.phase == Phase::Running) else {
            return;
        };
        self.own.introduced = self.own.introduced.saturating_add(1);
        // A configured address is probably right, so every second introduction still names it (rule B18).
        let omits_addr = self.own.has_learnt_addr || self.own.introduced % 2 == 1;
        if self.own.introduced > INTRODUCTIONS && omits_addr {
            // Its answers go to an address at which this node is not reached. One to a Join without an address
            // comes to the source.
            let (record, cluster) = (self.own.record_at(NOWHERE), &cx.config.cluster);
            let join = Join { cookie: 0, cluster, record: Record::trusted(&record) };
            let mut datagram = cx.datagram(to, NodeId::NOBODY);
            datagram.push(&join.into());
            return datagram.send_alone();
        }
        let record = self.own.record();
        send(to, source.sender, &[Alive(Record::trusted(&record)).into()], cx);
    }
}

impl Membership {
    /// Handles the header of a datagram of `len` bytes: takes the news that the header proves by itself, and decides
    /// how far the sender is believed.
    pub(crate) fn on_header(
        &mut self,
        header: &Header,
        from: SocketAddr,
        len: usize,
        cx: &mut Ctx<'_>,
    ) -> Arrival {
        let source = Source {
            from,
            sender: header.sender,
            boot: header.boot,
            standing: Trust::Unknown,
            delta: false,
            answers_join: false,
        };
        let accuses = header.incarnation != Incarnation::NONE;
        let mut arrival = Arrival { source, reply: Reply::default(), len, accuses };
        arrival.source.standing = self.classify_sender(header, from, &mut arrival.reply, cx);
        arrival
    }

    /// Takes the news that a header proves by itself: its sender is running, at this incarnation (rules A4 and B2).
    /// Returns how far the sender is believed.
    fn classify_sender(
        &mut self,
        header: &Header,
        from: SocketAddr,
        reply: &mut Reply,
        cx: &mut Ctx<'_>,
    ) -> Trust {
        if header.incarnation == Incarnation::NONE {
            return Trust::Stale;
        }
        let held = self.members.table.hear(header.sender, header.incarnation, header.boot, from, cx.now);
        let is_at = match held {
            Some(is_at) => is_at,
            None => {
                let standing = self.members.classify_changed(header, from, reply, cx);
                if standing != Trust::Member {
                    return standing;
                }
                let Some(is_at) = self.members.table.heard(header.sender, from, cx.now) else {
                    return Trust::Unknown;
                };
                is_at
            }
        };
        if is_at {
            self.members.table.note_source(header.sender, from);
        }
        if self.detector.health.on_heard(cx.now) {
            self.members.extend_suspicions(cx);
        }
        self.first_contact(header.sender, cx);
        if is_at { Trust::Validated } else { Trust::Member }
    }

    /// Whether it is this member's turn to be sent an ack that it has not asked for.
    fn may_call(&mut self, id: NodeId, cx: &Ctx<'_>) -> bool {
        self.calls.take(id, cx.config.membership.probe_interval, cx.now)
    }

    pub(super) fn may_accuse(&mut self, id: NodeId, cx: &Ctx<'_>) -> bool {
        self.accusations.take(id, cx.config.membership.probe_interval, cx.now)
    }

    /// Answers a datagram after all of it was read. An address that is not validated is sent no more bytes than came
    /// from it (rule F6).
    pub(crate) fn answer(&mut self, arrival: &Arrival, cx: &mut Ctx<'_>) {
        let Arrival { source, ref reply, len, .. } = *arrival;
        let Reply { ack, has_kv, own, wants_record, verdict, challenge, .. } = *reply;
        if ack.is_some() && self.members.leaves_too(source.sender) {
            return self.members.answer_leaver(&source, answer_room(len), cx);
        }
        if let Some(challenge) = challenge.filter(|_| ack.is_none()) {
            return self.send_challenge(&source, challenge, Some(answer_room(len)), cx);
        }
        let validated = source.standing == Trust::Validated;
        // An accusation for which a short datagram leaves no room is made with the next one.
        let has_room = validated || answer_room(len) >= wire::MESSAGE_BYTES + wire::ACCUSED_BYTES;
        let accused = reply.accused.filter(|_| has_room && self.may_accuse(source.sender, cx));
        // A sender at an unexpected address that sends no ping is periodically asked to introduce itself.
        let fits = answer_room(len) >= wire::MESSAGE_BYTES + wire::SHORT_ACK_BYTES;
        let is_called = fits && ack.is_none() && accused.is_none() && self.members.wants_path(&source);
        let ack = ack.or_else(|| (is_called && self.may_call(source.sender, cx)).then_some(0));
        if ack.is_none() && accused.is_none() && own.is_none() && !wants_record && verdict.is_none() {
            return self.members.note_candidate(&source, len, cx);
        }
        let known = accused.is_none() && matches!(source.standing, Trust::Member | Trust::Validated);
        // Each ping is an occasion to ask again, because an earlier answer may have been lost.
        let wants_record = (wants_record || ack.is_some() && known)
            && self.members.table.get(source.sender).is_some_and(Entry::lacks_content);
        // An ack without roots makes the sender introduce itself, and is shorter than its ping.
        let is_elsewhere = self.members.wants_path(&source) || self.members.is_new_candidate(&source);
        let roots = (known && !wants_record && !is_elsewhere).then(|| self.members.roots(cx));
        let kv = cx.kv.to_answer(has_kv);
        let (credit, now) = (cx.config.membership.reconcile_credit, cx.now);
        let own = own.filter(|_| self.members.phase == Phase::Running);
        let record = (own == Some(Update::Record)).then(|| self.members.own.record());
        let refutation =
            own.and_then(|_| self.members.table.get(self.members.own.id)).and_then(refutation_of);
        let mut datagram = cx.datagram(source.from, source.sender);
        if !validated {
            datagram.limit(answer_room(len));
        }
        if let Some(seq) = ack {
            datagram.push(&Ack { seq, roots, kv }.into());
            if validated {
                self.members.note_caller(source.sender);
            }
        }
        if let Some(accused) = accused {
            datagram.push(&accused.into());
        }
        if let Some(record) = &record {
            datagram.push(&Alive(Record::trusted(record)).into());
        } else if let Some(refutation) = refutation {
            datagram.push(&refutation.into());
        }
        if wants_record && ack.is_none() {
            let id = source.sender.0.to_le_bytes();
            datagram.push(&Want::of(MEMBERS, credit, &id).into());
        }
        if validated && let Some(verdict) = verdict.and_then(|id| self.members.verdict_of(id, now)) {
            datagram.push(&verdict.into());
        }
        if datagram.is_empty() {
            return;
        }
        if validated { datagram.send() } else { datagram.send_alone() }
    }
}
