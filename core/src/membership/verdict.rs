//! News of other members, and its consequences. Which news wins is decided in [`rules`]; this file applies it (rule B1).

use core::net::SocketAddr;

use super::id_claim::identity::Signed;
use super::rules::{self, Claim, Outcome, Visibility, Witness};
use super::table::{Entry, Renewal, Update};
use super::{Arrival, Members, Membership, Reply, Source, Timer};
use crate::api::action::{Member, MemberChange, Notice};
use crate::base::id::{Incarnation, MemberState, NodeId};
use crate::base::time::nanos;
use crate::config::{Config, Hearsay, SHARED_FIELDS};
use crate::context::{Ctx, Signal};
use crate::error::Misbehavior;
use crate::reconcile::{Fingerprints as _, MEMBERS};
use crate::wire::{Alive, Delta, Messages, Record, RecordBuffer, Trust, Verdict};

impl Members {
    /// Prepares the table for the records among these messages.
    #[inline]
    pub(crate) fn expect_records(&self, messages: &Messages<'_>) {
        self.table.read_ahead(messages.records().filter_map(Record::peek).map(|(id, _)| id));
    }

    /// Takes the records that come next, as far as nothing in them is new but their numbers. Returns how many there were.
    pub(crate) fn take_repeated(
        &mut self,
        arrival: &Arrival,
        messages: &mut Messages<'_>,
        cx: &mut Ctx<'_>,
    ) -> usize {
        let spreads = !arrival.source.delta;
        let (mut taken, mut renewed) = (0, 0);
        while let Some((record, behind)) = messages.next_record() {
            match self.table.renew(record, self.own.held, spreads, cx.now) {
                Renewal::Known => {}
                Renewal::Renewed => renewed += 1,
                Renewal::Differs => break,
            }
            (*messages, taken) = (behind, taken + 1);
        }
        if spreads && renewed > 0 {
            self.schedule_gossip(cx);
        } else {
            (0..renewed).for_each(|_| self.note_found(cx));
        }
        taken
    }

    /// Whether the address in this record must first send back a number that this node sends there: the address is new
    /// here, and the sender is not a member whose own address is known (rule B10).
    fn is_to_be_echoed(&self, record: Record<'_>, source: &Source) -> bool {
        let (held, mut buffer) = (self.table.get(record.id()), RecordBuffer::new());
        source.standing < Trust::Validated
            && !source.answers_join
            && held.and_then(Entry::addr) != Some(record.addr())
            && rules::is_newer(record, held.and_then(|held| held.record(&mut buffer)))
    }

    /// Adds a member that was not known, unless the table is full.
    fn add_member(&mut self, record: Record<'_>, source: &Source, cx: &mut Ctx<'_>) {
        let id = record.id();
        if !self.has_room(cx) {
            return;
        }
        let claim = Claim::new(record.incarnation(), MemberState::Alive);
        self.table.insert(id, claim, cx.now.as_nanos());
        self.take_content(record, MemberState::Alive, cx);
        self.enqueue_heard(id, Update::Record, source, cx);
    }

    /// Replaces the record of a member, and reports to the application what has changed since the member was in the state
    /// `before`.
    fn take_content(&mut self, record: Record<'_>, before: MemberState, cx: &mut Ctx<'_>) {
        let id = record.id();
        let mut buffer = RecordBuffer::new();
        let held = self.table.get(id).and_then(|entry| entry.record(&mut buffer));
        if held.is_none_or(|held| held.incarnation().epoch != record.incarnation().epoch) {
            cx.signals.push(Signal::MemberKnown(id));
        }
        let change = held.and_then(|held| rules::content_change(held, record)).filter(|_| before.is_live());
        let mismatch = held.map(Record::shared) != Some(record.shared());
        let (least, greatest) = cx.config.membership.protocol;
        let theirs = record.protocol();
        let foreign = theirs.1 < least || theirs.0 > greatest;
        if foreign && held.map(Record::protocol) != Some(theirs) {
            let Member { name, addr, protocol, .. } =
                Member::new(&record.parts(), record.incarnation(), before).into_owned();
            cx.out.notify(Notice::OtherProtocol { id, name, addr, protocol });
        }
        if foreign && before.is_live() {
            self.hide_foreign(id, cx);
        }
        self.table.set_content(id, record, foreign);
        self.table.enter_order(id, &mut self.rng);
        if foreign {
            self.table.touch(id, cx.now);
            self.table.expire_at(id, cx.now + cx.config.membership.forget_after);
            self.arm_expiry(cx);
        }
        if mismatch && record.shared() != self.own.shared() {
            self.compare_settings(id, record.shared(), cx);
        }
        change.into_iter().for_each(|change| self.notify(id, change, cx));
        self.announce(id, before, cx);
    }

    /// Reports a member as Left that the application knows, and that speaks no protocol version of this node from now on: the
    /// view does not show it any more (rule B5). If it returns to one, it is reported as Up.
    fn hide_foreign(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        let Some(entry) = self.table.get(id).filter(|entry| !entry.is_foreign()) else { return };
        if entry.is_on_probation() || entry.visibility() == Visibility::Announced {
            self.notify(id, MemberChange::Left, cx);
            self.end_probation(id, Visibility::Admitted);
        }
    }

    /// Reports each setting that must be equal on all members and differs between the member and this node (rule G4).
    fn compare_settings(&self, id: NodeId, shared: u64, cx: &mut Ctx<'_>) {
        let (ours, theirs) = (self.own.shared().to_le_bytes(), shared.to_le_bytes());
        for (field, (ours, theirs)) in SHARED_FIELDS.into_iter().zip(ours.into_iter().zip(theirs)) {
            if ours != theirs {
                cx.out.notify(Notice::ConfigMismatch { id, field });
            }
        }
    }

    /// Notes what the sender of a verdict is owed for it. If it does not hold a member alive that has refuted that, it has
    /// missed the refutation, which is the answer: the copies that reach it on their own may all be sent already.
    pub(super) fn answer_verdict(&self, verdict: &Verdict, reply: &mut Reply, config: &Config) {
        let heard = Claim::new(verdict.incarnation, verdict.state);
        reply.gone = None;
        let Some(entry) = self.table.get(verdict.id) else { return };
        if !entry.is_live() && entry.claim() == heard {
            reply.gone = Some(verdict.id);
        } else if config.membership.hearsay == Hearsay::Doubt && rules::is_refuted(heard, entry.claim()) {
            reply.verdict = Some(verdict.id);
        }
    }

    /// Whether a correct member with this id can be at this incarnation, as far as this node can tell (rule A3).
    pub(super) fn is_credible(&self, id: NodeId, incarnation: Incarnation) -> bool {
        let held = self.table.get(id).map_or(0, |entry| entry.incarnation().epoch);
        incarnation.is_sane() && self.own.identity.is_credible(incarnation.epoch, held)
    }

    /// The reason to believe a Down about this member that was passed `age` nanoseconds ago.
    fn witness(&self, entry: Entry<'_>, age: u64, cx: &Ctx<'_>) -> Witness {
        let asks = cx.config.membership.last_word;
        let suspicion = self.suspicions.get(&entry.id());
        let silent =
            suspicion.is_some_and(|suspicion| suspicion.bears_out(age, entry.last_heard(), asks, cx.now));
        if entry.is_foreign() {
            Witness::Foreign
        } else if cx.config.membership.hearsay == Hearsay::Believe {
            Witness::Hearsay
        } else if silent {
            Witness::Silence
        } else {
            Witness::Nothing
        }
    }

    /// Keeps a terminal verdict about a member that is not known, so that an older Alive is not accepted later (rules
    /// B2, B3 and B11).
    fn keep_tombstone(&mut self, verdict: &Verdict, age: u64, source: &Source, cx: &mut Ctx<'_>) {
        let Verdict { id, incarnation, state, removed, .. } = *verdict;
        if state.is_live() || age >= nanos(cx.config.membership.forget_after) / 2 {
            return;
        }
        if self.table.guards() >= cx.config.membership.tombstones_max as usize {
            cx.stats.ignored_table_full += 1;
            return;
        }
        self.table.insert(id, Claim::new(incarnation, state), cx.now.as_nanos().wrapping_sub(age));
        if removed && state == MemberState::Left {
            self.table.set_removed(id);
        }
        self.schedule_expiry(id, age, cx);
        self.enqueue_heard(id, Update::Verdict, source, cx);
    }

    /// Sets the state and incarnation of a member and does all that follows from it, except queueing it for spreading (rule B14).
    pub(super) fn set_verdict(&mut self, id: NodeId, claim: Claim, stamp: u64, cx: &mut Ctx<'_>) {
        let Some(before) = self.table.get(id).map(Entry::state) else { return };
        self.hold_verdict(id, claim, stamp, cx);
        self.announce(id, before, cx);
        if !claim.state.is_live() {
            self.schedule_expiry(id, cx.now.as_nanos().wrapping_sub(stamp), cx);
        }
    }

    /// Sets the state and incarnation of a member, and ends a suspicion of it. The application is not told yet.
    fn hold_verdict(&mut self, id: NodeId, claim: Claim, stamp: u64, cx: &mut Ctx<'_>) {
        let Some(before) = self.table.get(id).map(Entry::claim) else { return };
        if before.incarnation.epoch != claim.incarnation.epoch {
            cx.signals.push(Signal::MemberEpoch(id));
        }
        self.table.set_verdict(id, claim, stamp);
        if claim.state != MemberState::Suspect && self.suspicions.remove(&id).is_some() {
            self.deadlines.cancel(Timer::Suspicion(id));
            self.deadlines.cancel(Timer::Hearer(id));
        }
        if claim.state.is_live() {
            if before.state == MemberState::Down {
                self.returns.note(id, cx.config.membership.flap_half_life, cx.now);
            }
            self.table.enter_order(id, &mut self.rng);
        }
    }
}

impl Membership {
    /// Handles the record of a member, which says that the member is alive at the record's incarnation.
    pub(super) fn on_record(
        &mut self,
        record: Record<'_>,
        source: &Source,
        reply: &mut Reply,
        cx: &mut Ctx<'_>,
    ) {
        let id = record.id();
        self.members.table.seek(id);
        let heard = Claim::new(record.incarnation(), MemberState::Alive);
        if !self.members.is_credible(id, heard.incarnation) {
            return cx.stats.count_misbehavior(Misbehavior::Incarnation);
        }
        if id == self.members.own.id {
            let (boot, incarnation, rank) = (record.boot(), record.incarnation(), Some(record.rank()));
            let route = self.route(source, Some(record.addr()));
            let differs = record.bytes() != self.members.own.record();
            return self.on_signed(
                Signed { boot, incarnation, rank, state: MemberState::Alive, differs, route },
                cx,
            );
        }
        // A member that is known proves where it is heard (rule B16). Its new address may be out of reach here.
        let is_elsewhere =
            id == source.sender && record.addr() != source.from && self.members.takes_path(source);
        if is_elsewhere {
            reply.challenge = Some(self.challenge_at(source.from, record, cx));
        }
        if self.members.is_to_be_echoed(record, source) {
            if id != source.sender {
                cx.stats.ignored_unknown_sender += 1;
            } else if !is_elsewhere {
                reply.challenge = Some(self.challenge(record, source.from, cx));
            }
            return;
        }
        let Some(entry) = self.members.table.get(id) else {
            return self.members.add_member(record, source, cx);
        };
        let before = entry.state();
        let revives = rules::merge(entry.claim(), heard, Witness::Nothing) == Outcome::Taken;
        if !revives && entry.is_held_back() {
            if reply.gone != Some(id) {
                reply.verdict = Some(id);
            }
            return;
        }
        let mut buffer = RecordBuffer::new();
        let held = entry.record(&mut buffer);
        let newer = rules::is_newer(record, held);
        if let Some(held) = held.filter(|held| rules::are_two_contents(*held, record)) {
            cx.stats.count_misbehavior(Misbehavior::TwoContents);
            let is_loser = !newer && id == source.sender;
            if source.standing == Trust::Validated {
                let to = if is_loser { Some(source.from) } else { entry.reached_at().filter(|_| newer) };
                to.into_iter().for_each(|to| tell_other_record(held, to, cx));
            } else if is_loser && !is_elsewhere {
                // The record comes again in a Join, which proves the address.
                reply.challenge = Some(self.challenge(record, source.from, cx));
            }
        }
        if revives && !self.members.may_be_live(id, cx) {
            return;
        }
        let mut told = before;
        if revives {
            self.members.hold_verdict(id, heard, cx.now.as_nanos(), cx);
            // A member that returns is reported together with its new record.
            if before.is_live() || !newer {
                self.members.announce(id, before, cx);
                told = MemberState::Alive;
            }
        }
        if newer {
            self.members.take_content(record, told, cx);
        }
        if !revives && !newer {
            return;
        }
        // A member that is not alive is spread as its verdict, and so is one whose newest record is still missing. The
        // verdict was queued when it was taken.
        let spreads =
            |entry: Entry<'_>| entry.state() == MemberState::Alive && (revives || !entry.lacks_content());
        if self.members.table.get(id).is_some_and(spreads) {
            self.members.enqueue_heard(id, if newer { Update::Record } else { Update::Verdict }, source, cx);
        } else if source.delta {
            self.members.sync.find(cx);
        }
    }

    /// Handles the verdict that `source` holds or passes on about a member.
    pub(super) fn on_verdict(&mut self, verdict: &Verdict, source: &Source, cx: &mut Ctx<'_>) {
        let Verdict { id, incarnation, state, removed, age, author } = *verdict;
        self.members.table.seek(id);
        if !self.members.is_credible(id, incarnation) {
            return cx.stats.count_misbehavior(Misbehavior::Incarnation);
        }
        let heard = Claim::new(incarnation, state);
        if id == self.members.own.id {
            if removed && incarnation == self.members.own.incarnation() {
                return self.on_removed(cx);
            }
            return self.on_unsigned(heard, cx);
        }
        if source.standing == Trust::Unknown && !source.answers_join {
            cx.stats.ignored_unknown_sender += 1;
            return;
        }
        let age = if state.is_live() { 0 } else { u64::from(age) * 1_000_000 };
        let Some(entry) = self.members.table.get(id) else {
            return self.members.keep_tombstone(verdict, age, source, cx);
        };
        let (was_live, held_age) = (entry.is_live(), entry.age(cx.now));
        // Who is said to live needs no witness.
        let witness =
            if state == MemberState::Alive { Witness::Nothing } else { self.members.witness(entry, age, cx) };
        let outcome = rules::merge(entry.claim(), heard, witness);
        let author = if author == NodeId::NOBODY { source.sender } else { author };
        let stamp = cx.now.as_nanos().wrapping_sub(age);
        match outcome {
            Outcome::Ignored => {}
            Outcome::Repeated if held_age < age => {
                self.members.table.set_verdict(id, heard, stamp);
                self.members.schedule_expiry(id, age, cx);
            }
            Outcome::Repeated => {}
            Outcome::Taken if state.is_live() && !self.members.may_be_live(id, cx) => {}
            Outcome::Taken => {
                if was_live && state == MemberState::Down {
                    self.members.record_obituary(id, incarnation, author, stamp, cx);
                }
                self.members.set_verdict(id, heard, stamp, cx);
                if self.members.table.get(id).is_some_and(|entry| !entry.is_held_back()) {
                    self.members.enqueue_heard(id, Update::Verdict, source, cx);
                }
            }
            Outcome::Suspected(timeout) => {
                self.detector.suspect(&mut self.members, id, incarnation, author, timeout, cx)
            }
        }
        if removed
            && state == MemberState::Left
            && self.members.table.get(id).map(Entry::claim) == Some(heard)
        {
            self.members.table.set_removed(id);
        }
    }
}

/// Sends a member the one of its two records that was held here, as a difference that is not spread. A process that has gone on from a
/// snapshot knows nothing of it, and must move above both (rule A2c).
fn tell_other_record(record: Record<'_>, to: SocketAddr, cx: &mut Ctx<'_>) {
    let mut datagram = cx.datagram(to, record.id());
    datagram.push(&Delta { table: MEMBERS }.into());
    datagram.push(&Alive(record).into());
    datagram.send_alone();
}
