//! Applies received records and verdicts to the member table, as decided by [`rules`] (rule B1).

use core::net::SocketAddr;
use core::time::Duration;

use super::id_claim::identity::UpdateWithBoot;
use super::rules::{self, Claim, DownEvidence, Outcome, Visibility};
use super::table::{Entry, RenewResult, Update};
use super::{IncomingDatagram, Members, Membership, Reply, Source, Suspicion, Timer};
use crate::api::config::{Config, Hearsay, SHARED_FIELDS};
use crate::api::error::Misbehavior;
use crate::api::member::{Member, MemberChange};
use crate::api::notice::Notice;
use crate::base::id::{Incarnation, MemberState, NodeId};
use crate::transport::context::{Ctx, Signal};
use crate::transport::reconcile::{Fingerprints as _, MEMBERS};
use crate::wire::{Alive, Capability, Delta, Messages, Record, RecordBuffer, Trust, Verdict};

impl Members {
    /// Prefetches the table entries for the records in `messages`.
    #[inline]
    pub(crate) fn prefetch_records(&self, messages: &Messages<'_>) {
        self.table.prefetch(messages.records().filter_map(Record::peek).map(|(id, _)| id));
    }

    /// Consumes the leading records that differ from the stored ones at most in their incarnation. Returns
    /// their number.
    pub(crate) fn consume_known_records(
        &mut self,
        arrival: &IncomingDatagram,
        messages: &mut Messages<'_>,
        cx: &mut Ctx<'_>,
    ) -> usize {
        let should_gossip = !arrival.source.delta;
        let mut consumed = 0;
        let mut renewed = 0;
        while let Some((record, rest)) = messages.next_record() {
            match self.table.renew(record, self.local.roster_ref, should_gossip, cx.now) {
                RenewResult::Known => {}
                RenewResult::Renewed => renewed += 1,
                RenewResult::Differs => break,
            }
            *messages = rest;
            consumed += 1;
        }

        if should_gossip && renewed > 0 {
            self.schedule_gossip(cx);
        } else {
            for _ in 0..renewed {
                self.note_reconciled_change(cx);
            }
        }
        consumed
    }

    /// Returns whether the record's address must echo a cookie before the record is accepted. That applies to
    /// a new address from a sender that is not validated (rule B10).
    fn needs_validation(&self, record: Record<'_>, source: &Source) -> bool {
        let stored = self.table.get(record.id());
        let mut buffer = RecordBuffer::new();
        source.trust < Trust::Validated
            && !source.answers_join
            && stored.and_then(Entry::addr) != Some(record.addr())
            && rules::is_newer(record, stored.and_then(|stored| stored.record(&mut buffer)))
    }

    /// Adds a member that was not known, if necessary in place of a tombstone. The table must not be full.
    pub(super) fn add_member(&mut self, record: Record<'_>, cx: &mut Ctx<'_>) {
        let claim = Claim::new(record.incarnation(), MemberState::Alive);
        self.table.insert(record.id(), claim, cx.now.as_nanos());
        self.unseen.on_new_member(record.incarnation().epoch, cx);
        self.apply_record(record, MemberState::Alive, cx);
        self.trim_tombstones(cx);
    }

    /// Replaces a member's record, and notifies the application of the changes since the state `before`.
    fn apply_record(&mut self, record: Record<'_>, before: MemberState, cx: &mut Ctx<'_>) {
        let id = record.id();
        let mut buffer = RecordBuffer::new();
        let stored = self.table.get(id).and_then(|entry| entry.record(&mut buffer));
        if stored.is_none_or(|stored| stored.incarnation().epoch != record.incarnation().epoch) {
            cx.signals.push(Signal::MemberKnown(id));
            self.link_flags.on_new_process();
        }

        let change = match stored {
            Some(stored) if before.is_live() => rules::content_change(stored, record),
            _ => None,
        };
        let mismatch = stored.map(Record::shared) != Some(record.shared());

        let has_flag = |record: Record<'_>| record.profile().supports(Capability::BadLink);
        if has_flag(record) && self.uses_link_flags(cx.config) {
            if stored.is_some_and(|stored| !has_flag(stored)) {
                self.link_flags.on_set(id);
            } else {
                self.link_flags.on_found(id);
            }
        }

        let (min_version, max_version) = cx.config.membership.protocol;
        let theirs = record.protocol();
        let incompatible = theirs.1 < min_version || theirs.0 > max_version;
        if incompatible && stored.map(Record::protocol) != Some(theirs) {
            let Member { name, addr, protocol, .. } =
                Member::new(&record.parts(), record.incarnation(), before).into_owned();
            cx.out.notify(Notice::OtherProtocol { id, name, addr, protocol });
        }
        if incompatible && before.is_live() {
            self.hide_incompatible(id, cx);
        }

        self.table.set_content(id, record, incompatible);
        self.table.add_to_probe_order(id, &mut self.rng);
        if incompatible {
            // An incompatible member is not probed, so only an expiry can remove it (rule B5).
            self.table.touch(id, cx.now);
            self.table.expire_at(id, cx.now + cx.config.membership.forget_after);
            self.arm_expiry(cx);
        }
        if mismatch && record.shared() != self.local.shared() {
            self.compare_settings(id, record.shared(), cx);
        }

        if let Some(change) = change {
            self.notify(id, change, cx);
        }
        self.announce(id, before, cx);
    }

    /// Reports an announced member as Left because its protocol has become incompatible, which removes it
    /// from the view (rule B5). If it becomes compatible again, it is reported as Up.
    fn hide_incompatible(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        let Some(entry) = self.table.get(id).filter(|entry| !entry.is_incompatible()) else { return };
        if entry.is_on_probation() || entry.visibility() == Visibility::Announced {
            self.notify(id, MemberChange::Left, cx);
            self.end_probation(id, Visibility::Admitted);
        }
    }

    /// Reports each setting that must be equal on all members and differs between the member and this node
    /// (rule G4).
    fn compare_settings(&self, id: NodeId, shared: u64, cx: &mut Ctx<'_>) {
        let ours = self.local.shared().to_le_bytes();
        let theirs = shared.to_le_bytes();
        for (field, (ours, theirs)) in SHARED_FIELDS.into_iter().zip(ours.into_iter().zip(theirs)) {
            if ours != theirs {
                cx.out.notify(Notice::ConfigMismatch { id, field });
            }
        }
    }

    /// Prepares the response to a verdict. If the verdict has already been refuted, the response contains the
    /// refutation, because the sender has missed it and gossip about it may have ended.
    pub(super) fn prepare_verdict_response(&self, verdict: &Verdict, reply: &mut Reply, config: &Config) {
        let received = Claim::new(verdict.incarnation, verdict.state);
        let stored = self.table.get(verdict.id).map(Entry::claim);
        let is_accepted = !verdict.state.is_live() && stored.is_none_or(|stored| stored == received);
        reply.known_tombstone = is_accepted.then_some(verdict.id);

        let is_refuted = stored.is_some_and(|stored| rules::is_refuted(received, stored));
        if is_refuted && config.membership.hearsay == Hearsay::Doubt {
            reply.verdict = Some(verdict.id);
        }
    }

    /// Returns whether a correct member with this id could plausibly have this incarnation (rule A3).
    pub(super) fn is_plausible(&self, id: NodeId, incarnation: Incarnation) -> bool {
        let stored = self.table.get(id).map_or(0, |entry| entry.incarnation().epoch);
        incarnation.is_sane() && self.local.identity.is_plausible(incarnation.epoch, stored)
    }

    /// Returns the evidence for accepting a Down verdict that was issued `age` nanoseconds ago.
    fn evidence(&self, entry: Entry<'_>, age: u64, cx: &Ctx<'_>) -> DownEvidence {
        let uses_final_pings = cx.config.membership.last_word;
        let suspicion = self.suspicions.get(&entry.id());
        let is_corroborated = suspicion.is_some_and(|suspicion| {
            suspicion.supports_down_verdict(age, entry.last_heard(), uses_final_pings, cx.now)
        });

        if entry.is_incompatible() {
            DownEvidence::Incompatible
        } else if cx.config.membership.hearsay == Hearsay::Believe {
            DownEvidence::Hearsay
        } else if is_corroborated {
            DownEvidence::Silence
        } else {
            DownEvidence::Nothing
        }
    }

    /// Sets a member's state and incarnation, notifies the application and schedules the expiry. It does not
    /// queue the verdict for gossip (rule B14).
    pub(super) fn set_verdict(&mut self, id: NodeId, claim: Claim, timestamp: u64, cx: &mut Ctx<'_>) {
        let Some(before) = self.table.get(id).map(Entry::state) else { return };
        self.store_verdict(id, claim, timestamp, cx);
        self.announce(id, before, cx);
        if !claim.state.is_live() {
            if claim.state != before {
                self.count_departure(id, cx);
            }
            self.on_tombstone(id, cx);
        }
    }

    /// Sets a member's state and incarnation, and ends an obsolete suspicion, without notifying the
    /// application.
    fn store_verdict(&mut self, id: NodeId, claim: Claim, timestamp: u64, cx: &mut Ctx<'_>) {
        let Some(entry) = self.table.get(id) else { return };
        let before = entry.claim();
        if before.incarnation.epoch != claim.incarnation.epoch {
            cx.signals.push(Signal::MemberEpoch(id));
        } else if before.state == MemberState::Down && claim.state.is_live() {
            self.unseen.on_contact_restored(Duration::from_nanos(entry.age(cx.now)), cx);
        }

        let is_own = |suspicion: &Suspicion| suspicion.authors.first() == Some(&self.local.id);
        if claim.incarnation.refutations() > before.incarnation.refutations()
            && !self.suspicions.get(&id).is_some_and(is_own)
        {
            self.link_monitor.on_other_refutation();
        }

        if claim.incarnation > before.incarnation {
            self.keep_removal(id, cx);
        }

        self.table.set_verdict(id, claim, timestamp);
        if claim.state != MemberState::Suspect
            && let Some(suspicion) = self.suspicions.remove(&id)
        {
            self.deadlines.cancel(Timer::Suspicion(id));
            self.deadlines.cancel(Timer::ConfirmSuspicion(id));

            if claim.state == MemberState::Alive && claim.incarnation.epoch == before.incarnation.epoch {
                self.slow_refutation = suspicion.slow_refutation(id, cx).or(self.slow_refutation);
            }
        }

        if claim.state.is_live() {
            if before.state == MemberState::Down {
                self.flap_counts.note(id, cx.config.membership.flap_half_life, cx.now);
                self.repeat_outdated_final_pings();
            }
            self.table.add_to_probe_order(id, &mut self.rng);
        }
    }
}

impl Membership {
    /// Handles a record, which implies that its member is Alive at the record's incarnation.
    pub(super) fn on_record(
        &mut self,
        record: Record<'_>,
        source: &Source,
        reply: &mut Reply,
        cx: &mut Ctx<'_>,
    ) {
        let id = record.id();
        self.members.table.seek(id);
        let received = Claim::new(record.incarnation(), MemberState::Alive);
        if !self.members.is_plausible(id, received.incarnation) {
            return cx.stats.count_misbehavior(Misbehavior::Incarnation);
        }

        if id == self.members.local.id {
            let boot = record.boot();
            let incarnation = record.incarnation();
            let rank = Some(record.rank());
            let route = self.route(source, Some(record.addr()));
            let differs = record.bytes() != self.members.local.record();
            return self.on_update_with_boot(
                UpdateWithBoot { boot, incarnation, rank, state: MemberState::Alive, differs, route },
                cx,
            );
        }

        // For a known member, validate the source address, because its newly advertised address may be
        // unreachable from this node (rule B16).
        let is_elsewhere =
            id == source.sender && record.addr() != source.from && self.members.accepts_path_from(source);
        if is_elsewhere {
            reply.challenge = Some(self.challenge_at(source.from, record, cx));
        }

        if self.members.needs_validation(record, source) {
            if id != source.sender {
                cx.stats.ignored_unknown_sender += 1;
            } else if !is_elsewhere {
                reply.challenge = Some(self.challenge_introduction(record, source.from, cx));
            }
            return;
        }

        let Some(entry) = self.members.table.get(id) else {
            return self.on_unknown_record(record, source, reply, cx);
        };
        let before = entry.state();
        let revives = rules::merge(entry.claim(), received, DownEvidence::Nothing) == Outcome::Accepted;
        if !revives && entry.is_retired_tombstone() {
            // Retired tombstones are not gossiped, so the sender must be corrected directly (rule B3).
            if reply.known_tombstone != Some(id) {
                reply.verdict = Some(id);
            }
            return;
        }

        let mut buffer = RecordBuffer::new();
        let stored = entry.record(&mut buffer);
        let newer = rules::is_newer(record, stored);
        if let Some(stored) = stored.filter(|stored| rules::are_conflicting(*stored, record)) {
            cx.stats.count_misbehavior(Misbehavior::TwoContents);
            let sender_lost = !newer && id == source.sender;
            if source.trust == Trust::Validated {
                let to = if sender_lost {
                    Some(source.from)
                } else if newer {
                    entry.send_addr()
                } else {
                    None
                };
                if let Some(to) = to {
                    send_conflicting_record(stored, to, cx);
                }
            } else if sender_lost && !is_elsewhere {
                // The sender will repeat the record in a Join, which validates its address.
                reply.challenge = Some(self.challenge(record, source.from, cx));
            }
        }

        if revives && !self.members.may_be_live(id, cx) {
            return;
        }
        let mut announced_state = before;
        if revives {
            self.members.store_verdict(id, received, cx.now.as_nanos(), cx);
            // A member that returns is reported together with its new record.
            if before.is_live() || !newer {
                self.members.announce(id, before, cx);
                announced_state = MemberState::Alive;
            }
        }
        if newer {
            self.members.apply_record(record, announced_state, cx);
        }

        if !revives && !newer {
            return;
        }

        // Do not gossip the record if it is outdated or its member is not Alive. The member's verdict is
        // gossiped instead, and has already been queued.
        let should_gossip =
            |entry: Entry<'_>| entry.state() == MemberState::Alive && (revives || !entry.needs_record());
        if self.members.table.get(id).is_some_and(should_gossip) {
            self.members.enqueue_received(
                id,
                if newer { Update::Record } else { Update::Verdict },
                source,
                cx,
            );
        } else if source.delta {
            self.members.sync.on_difference_found(cx);
        }
    }

    /// Handles the record of a member that has no entry (rule B11).
    fn on_unknown_record(&mut self, record: Record<'_>, source: &Source, reply: &Reply, cx: &mut Ctx<'_>) {
        let id = record.id();
        let follows_refused_verdict = reply.known_tombstone == Some(id);
        if follows_refused_verdict || !self.members.may_be_live(id, cx) {
            return;
        }

        if id != source.sender && self.members.may_lack_tombstone(record.incarnation().epoch, cx.config) {
            return self.request_confirmation(record, source, cx);
        }
        self.members.add_member(record, cx);
        self.members.enqueue_received(id, Update::Record, source, cx);
    }

    /// Handles a verdict that `source` has issued or relayed.
    pub(super) fn on_verdict(&mut self, verdict: &Verdict, source: &Source, cx: &mut Ctx<'_>) {
        let Verdict { id, incarnation, state, removed, age, author } = *verdict;
        self.members.table.seek(id);
        if !self.members.is_plausible(id, incarnation) {
            return cx.stats.count_misbehavior(Misbehavior::Incarnation);
        }

        let received = Claim::new(incarnation, state);
        if id == self.members.local.id {
            if removed && self.members.has_held(incarnation) {
                return self.on_removed(cx);
            }
            return self.on_update_without_boot(received, cx);
        }
        if source.trust == Trust::Unknown && !source.answers_join {
            cx.stats.ignored_unknown_sender += 1;
            return;
        }

        let age = if state.is_live() { 0 } else { u64::from(age) * 1_000_000 };
        let Some(entry) = self.members.table.get(id) else {
            return self.members.keep_tombstone(verdict, age, source, cx);
        };
        let was_live = entry.is_live();
        let stored_age = entry.age(cx.now);
        // Evidence is irrelevant for an Alive verdict.
        let evidence = if state == MemberState::Alive {
            DownEvidence::Nothing
        } else {
            self.members.evidence(entry, age, cx)
        };
        let outcome = rules::merge(entry.claim(), received, evidence);

        let author = if author == NodeId::NOBODY { source.sender } else { author };
        let timestamp = cx.now.as_nanos().wrapping_sub(age);
        match outcome {
            Outcome::Ignored => {}
            Outcome::Repeated if stored_age < age => {
                self.members.table.set_verdict(id, received, timestamp);
                self.members.on_tombstone(id, cx);
            }
            Outcome::Repeated => {}
            Outcome::Accepted if state.is_live() && !self.members.may_be_live(id, cx) => {}
            Outcome::Accepted => {
                if was_live && state == MemberState::Down {
                    self.members.record_failure_report(id, incarnation, author, timestamp, cx);
                }
                self.members.set_verdict(id, received, timestamp, cx);
                if self.members.table.get(id).is_some_and(|entry| !entry.is_retired_tombstone()) {
                    self.members.enqueue_received(id, Update::Verdict, source, cx);
                }
            }
            Outcome::Suspected(timeout) => {
                self.detector.suspect(&mut self.members, id, incarnation, author, timeout, cx)
            }
        }

        if removed
            && state == MemberState::Left
            && self.members.table.get(id).map(Entry::claim) == Some(received)
        {
            self.members.table.set_removed(id);
        }
    }
}

/// Sends a member its earlier record after it has published a different one at the same incarnation. A
/// process that resumed from a snapshot does not know the earlier record, and must take a higher incarnation
/// than both (rule A2c). The record is sent in a Delta message, so that it is not gossiped.
fn send_conflicting_record(record: Record<'_>, to: SocketAddr, cx: &mut Ctx<'_>) {
    let mut datagram = cx.datagram(to, record.id());
    datagram.push(&Delta { table: MEMBERS }.into());
    datagram.push(&Alive(record).into());
    datagram.send_alone();
}
