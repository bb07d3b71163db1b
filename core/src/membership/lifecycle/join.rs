//! Joining through seeds (rules A6, B10, B13).
//!
//! ```text
//! joiner                              member
//!   │ Join { cookie: 0, record }        │
//!   │ ────────────────────────────────► │   nothing is kept: the cookie is a keyed hash
//!   │     JoinEcho { cookie, seen }     │   sent to the address that the record claims
//!   │ ◄──────────────────────────────── │
//!   │ Join { cookie, record }           │
//!   │ ────────────────────────────────► │   announced to the group
//!   │     JoinAnswer, recent records    │
//!   │ ◄──────────────────────────────── │
//!   │ reconciliation brings the rest    │
//! ```

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::contacts::{Contact, FromNewPort, TRIES_MIN};
use super::local::NOWHERE;
use super::multicast::is_join_to_group;
use crate::api::action::Notice;
use crate::api::boot::Phase;
use crate::base::id::{MemberState, NodeId, is_group, is_reachable};
use crate::context::Ctx;
use crate::error::Field;
use crate::membership::source::Challenge;
use crate::membership::table::Entry;
use crate::membership::updates::{accusation_to, doubt_of};
use crate::membership::{Members, Membership, Reply, Source, Timer};
use crate::wire::{
    Alive, Datagram, Header, Holder, Join, JoinAnswer, JoinEcho, Message, NameState, Record, RecordBuffer,
    Swim, Trust,
};

/// After so many Joins without an answer a node leaves a learnt address out of its record: the answers may go
/// there in vain.
const TRIES_WITH_ADDRESS: u32 = 3;

impl Members {
    /// Whether this node has no address yet, or has learnt one from its own machine that others like `other` cannot reach.
    fn lacks_address_beside(&self, other: SocketAddr) -> bool {
        let addr = self.own.addr.ip();
        addr.is_unspecified() || self.own.has_learnt_addr && addr.is_loopback() && !other.ip().is_loopback()
    }

    /// Tells a joiner that this node holds it at a higher incarnation, or as Down or Left. The joiner must move above
    /// that before it can join (rule A4).
    fn turn_away(&self, source: &Source, boot: u64, cx: &mut Ctx<'_>) {
        let Some(entry) = self.table.get(source.sender) else { return };
        let mut datagram = cx.datagram(source.from, source.sender);
        datagram.push(&accusation_to(boot, entry).into());
        datagram.send_alone();
    }
}

impl Membership {
    /// Sends a Join to every seed until the first has answered. From then on healing contacts them.
    pub(in crate::membership) fn contact_seeds(&mut self, cx: &mut Ctx<'_>) {
        if self.contacts.joined {
            return;
        }
        let failures = self.contacts.failures(self.members.own.addr, cx.now);
        failures.into_iter().for_each(|failure| cx.out.notify(failure));
        let contacts: Vec<_> = self.contacts.others(self.members.own.addr).collect();
        contacts.iter().for_each(|contact| self.send_join(contact.addr, contact.cookie, cx));
        if !self.contacts.only(self.members.own.addr) {
            self.members.deadlines.arm(Timer::Join, cx.now + cx.config.membership.join_interval, cx.now);
        }
    }

    /// Sends a Join to each of the addresses, which were given just now, and goes on until a member has answered.
    pub(in crate::membership) fn contact_new(&mut self, addrs: &[SocketAddr], cx: &mut Ctx<'_>) {
        if self.members.is_dormant() {
            return;
        }
        let own = self.members.own.addr;
        if self.members.phase == Phase::Waiting {
            return addrs.iter().for_each(|addr| self.send_join(*addr, 0, cx));
        }
        addrs.iter().filter(|addr| **addr != own).for_each(|addr| self.send_join(*addr, 0, cx));
        if !self.contacts.joined && self.members.deadlines.at(Timer::Join).is_none() {
            self.members.deadlines.arm(Timer::Join, cx.now + cx.config.membership.join_interval, cx.now);
        }
    }

    /// Sends a Join with the local record to an address, and accepts that address's echo.
    pub(in crate::membership) fn send_join(&mut self, to: SocketAddr, cookie: u64, cx: &mut Ctx<'_>) {
        self.contacts.update(to, Contact::call);
        self.contacts.called = Some(to);
        // Its answers go to the address that the number was made for, and this node may have moved since.
        let is_in_vain =
            self.contacts.all_and_found().any(|contact| contact.addr == to && contact.tries > TRIES_MIN);
        let cookie = if is_in_vain || self.contacts.leaves_anew(to) { 0 } else { cookie };
        if is_group(to.ip()) { self.call_group(to, cx) } else { self.write_join(to, cookie, cx) }
    }

    pub(in crate::membership) fn write_join(&mut self, to: SocketAddr, cookie: u64, cx: &mut Ctx<'_>) {
        self.contacts.update(to, |contact| contact.echoed |= ![0, Join::TO_GROUP].contains(&cookie));
        let own = &self.members.own;
        let asks_at_source = self.fails_through(to) || self.is_named_in_vain(to);
        let record = if asks_at_source { own.record_at(NOWHERE) } else { own.record() };
        let cluster = &cx.config.cluster;
        let join = Join { cookie, cluster, record: Record::trusted(&record) }.into();
        if self.contacts.leaves_anew(to) {
            let bytes = cx.link.datagram_apart(to, &join);
            return self.contacts.anew.push(FromNewPort { to, bytes, again: cookie != 0 });
        }
        let mut datagram = cx.datagram(to, self.contacts.hinted_at(to).unwrap_or(NodeId::NOBODY));
        let fits = datagram.push(&join);
        debug_assert!(fits, "the longest join fits the least mtu");
        datagram.send_alone();
    }

    /// Takes a Join. A joiner without the right cookie is sent one, at the address that its record claims, and nothing is
    /// kept of it (rules A2a and B10).
    pub(in crate::membership) fn on_join(&mut self, source: &Source, join: &Join<'_>, cx: &mut Ctx<'_>) {
        if !matches!(self.members.phase, Phase::Waiting | Phase::Running) {
            cx.stats.dropped_stopped += 1;
            return;
        }
        if join.cluster != cx.config.cluster {
            cx.stats.dropped_other_cluster += 1;
            return;
        }
        if join.record.id() != source.sender {
            cx.stats.dropped_invalid += 1;
            return;
        }
        if self.takes_as_path(source, join, cx) {
            return;
        }
        let challenge = self.challenge(join.record, source.from, cx);
        let admits = self.members.phase == Phase::Running && source.sender != self.members.own.id;
        let Some(from) = self.proven_by(join, source.from, cx).filter(|_| admits) else {
            // A member that is known, and is elsewhere, proves where it is (rule B16).
            let is_elsewhere = self.members.wants_path(source) && join.record.addr() != source.from;
            let challenge =
                if is_elsewhere { self.challenge_at(source.from, join.record, cx) } else { challenge };
            return self.send_challenge(source, challenge, None, cx);
        };
        let is_of_record = |entry: Entry<'_>| {
            entry.boot() == Some(join.record.boot())
                && entry.published().is_some_and(|held| held >= join.record.incarnation())
        };
        let held = self.members.table.get(source.sender);
        let (was_known, was_live) =
            (held.is_some(), held.is_some_and(|entry| entry.is_live() && is_of_record(entry)));
        let standing = Trust::Validated;
        let source = Source { from, delta: false, standing, ..*source };
        let mut reply = Reply::default();
        self.on_record(join.record, &source, &mut reply, cx);
        let Some(entry) = self.members.table.get(source.sender) else { return };
        if entry.is_live() && is_of_record(entry) {
            if from != join.record.addr() {
                self.take_first_path(source.sender, from);
            }
            self.answer_join(&source, was_live, cx);
            self.learn_address_from(source.from, cx);
            if !was_known {
                self.contacts.add_joiner(source.sender);
            }
            self.first_contact(source.sender, cx);
        } else {
            self.members.turn_away(&source, join.record.boot(), cx);
        }
    }

    /// The address at which a joiner has shown by its cookie that it reads: that in its record, or else the source, if that is
    /// another one of its host (rule B18).
    fn proven_by(&self, join: &Join<'_>, source: SocketAddr, cx: &Ctx<'_>) -> Option<SocketAddr> {
        let claimed = Some(join.record.addr()).filter(|claimed| is_reachable(*claimed))?;
        let other = Some(source).filter(|source| source.ip() != claimed.ip());
        let is_proven = |at: &SocketAddr| self.contacts.is_cookie(join.cookie, *at, join.record, cx.now);
        [Some(claimed), other].into_iter().flatten().find(is_proven)
    }

    /// The number that the subject of this record must send back from the address in it. If no datagram can be sent there,
    /// the number goes to the source, which then learns its address (rule A6).
    pub(in crate::membership) fn challenge(
        &self,
        record: Record<'_>,
        from: SocketAddr,
        cx: &Ctx<'_>,
    ) -> Challenge {
        let claimed = record.addr();
        self.challenge_at(if is_reachable(claimed) { claimed } else { from }, record, cx)
    }

    /// Sends a JoinEcho of at most `limit` bytes of messages; nothing is kept of its receiver.
    pub(in crate::membership) fn send_challenge(
        &self,
        source: &Source,
        challenge: Challenge,
        limit: Option<usize>,
        cx: &mut Ctx<'_>,
    ) {
        let Challenge { to, cookie } = challenge;
        let name = self.name_state(source.sender, cx);
        let mut datagram = cx.datagram(to, source.sender);
        datagram.limit(limit.unwrap_or(usize::MAX));
        if datagram.push(&JoinEcho { cookie, seen: source.from, name }.into()) {
            datagram.send_alone();
        }
    }

    /// Asks a joiner for this node's address if it is unknown, because the seeds may be dead (rule A6).
    fn learn_address_from(&mut self, joiner: SocketAddr, cx: &mut Ctx<'_>) {
        if self.members.lacks_address_beside(joiner)
            && self.contacts.add_seeds(&[joiner], Field::Seeds).is_ok()
        {
            self.send_join(joiner, 0, cx);
        }
    }

    /// Responds to a Join with the local record. Unless the sender was already alive here, it adds as many
    /// recent joiners as fit. Members contact their seeds indefinitely, and reconcile with any that responds.
    fn answer_join(&self, source: &Source, was_live: bool, cx: &mut Ctx<'_>) {
        let answer = JoinAnswer {
            seen: source.from,
            shared: self.members.own.shared(),
            members: self.members.group_size(),
        };
        let now = cx.now;
        let mut datagram = cx.datagram(source.from, source.sender);
        datagram.push(&answer.into());
        let recent = self.contacts.joiners.iter().rev().copied();
        let recent = recent.filter(|id| !was_live && *id != source.sender);
        for id in core::iter::once(self.members.own.id).chain(recent) {
            let mut buffer = RecordBuffer::new();
            let entry = self.members.table.get(id).filter(|entry| entry.is_live());
            let Some(entry) = entry else { continue };
            if entry.record(&mut buffer).is_some_and(|record| datagram.push(&Alive(record).into()))
                && let Some(doubt) = doubt_of(entry, &self.members.suspicions, now)
            {
                datagram.push(&doubt.into());
            }
        }
        datagram.send_alone();
    }

    /// Handles a JoinEcho: sends the cookie back in a second Join, once this node has its id. A cookie that
    /// has come before is not answered: it goes out with the next Join, and an answer to each echo could go
    /// on without end. Of the echoes from one address only one is used for each Join that was sent there on
    /// this node's initiative, so that forged echoes do not make this node flood it (rule F6). A node without
    /// an address takes the one that the echo reports (rule A6).
    ///
    /// The echo of a member answers the record with which this node has introduced itself. It is used once in a probe
    /// interval for each member.
    pub(in crate::membership) fn on_join_echo(&mut self, source: &Source, echo: JoinEcho, cx: &mut Ctx<'_>) {
        let JoinEcho { cookie, seen, name } = echo;
        let (runs, waits) = (self.members.phase == Phase::Running, self.members.phase == Phase::Waiting);
        self.contacts.drop_hint_of_another(source);
        let from = self.asked_for(source);
        // A datagram sent from a temporary port reveals nothing about the main port.
        let seen = match self.members.own.addr.port() {
            port if port != 0 && self.contacts.leaves_anew(from) => SocketAddr::new(seen.ip(), port),
            _ => seen,
        };
        // A Join from a new port may have reached another process than the last one.
        let is_known = self.contacts.has_cookie(from, cookie) && !self.contacts.leaves_anew(from);
        let is_news = waits || runs && !is_known;
        let was_asked = is_news && (self.contacts.take_asked(from) || self.contacts.take_found(from));
        let fails = was_asked && self.fails_through(from);
        let is_in_vain = was_asked && self.is_named_in_vain(from);
        if was_asked {
            self.contacts.update(from, |contact| (contact.tries, contact.foreign) = (0, false));
        }
        let is_used = was_asked || runs && self.is_introduced_to(source, name, cx);
        if !is_used {
            cx.stats.ignored_unknown_sender += 1;
            return;
        }
        // A loopback address that works on this host says nothing about other hosts.
        let by_itself = source.sender == self.members.own.id && seen.ip().is_loopback();
        if (fails || self.members.lacks_address_beside(seen)) && is_reachable(seen) && !by_itself {
            if seen != self.members.own.addr {
                self.members.take_address(seen, cx);
            }
            // What has failed so far has failed without this address.
            self.contacts.all_mut().for_each(|contact| contact.tries = 0);
            // The number was for the source. If that was a new port, the Join that follows gets another one
            // for the address.
            self.contacts.update(from, |contact| contact.asked |= contact.is_anew);
        } else if !was_asked || is_in_vain {
            self.note_sight(source.sender, seen, cx);
        }
        self.contacts.update(from, |contact| contact.cookie = cookie);
        if self.members.phase == Phase::Waiting {
            return self.on_name_state(from, seen, name, cx);
        }
        if seen != self.members.own.addr {
            self.ask_self(cx);
        }
        // A member behind an address translator is reached where it has proven to be.
        let held = self.members.table.get(source.sender).and_then(Entry::reached_at);
        let to = held.filter(|_| !was_asked).unwrap_or(from);
        // Only the answer to a Join from a new port goes the same way.
        self.contacts.update(to, |contact| contact.is_anew &= was_asked);
        self.write_join(to, cookie, cx);
    }

    /// Repeats a Join that the sender has turned away, after this node has moved above the accusation. Healing would repeat it too
    /// late: if neither record says where its member is, the sender holds this node Down again by then (rule B18).
    pub(in crate::membership) fn join_again(&mut self, source: &Source, cx: &mut Ctx<'_>) {
        let to = self.contacts.answered_by((source.sender, source.boot)).unwrap_or(source.from);
        let open = self.contacts.all_and_found().find(|contact| contact.addr == to && contact.echoed);
        let is_elsewhere =
            self.members.table.get(source.sender).is_some_and(|entry| !entry.is_at(source.from));
        if let Some(contact) = open.filter(|_| is_elsewhere)
            && self.introductions.take(source.sender, cx.config.membership.probe_interval, cx.now)
        {
            self.write_join(to, contact.cookie, cx);
        }
    }

    /// The address that was asked for this echo: the source, or that of a contact for which the sender stands
    /// in. The number of the echo goes there and not to the source, so that nobody can make this node send
    /// something to a victim (rule B18).
    fn asked_for(&mut self, source: &Source) -> SocketAddr {
        let is_expected = self.contacts.all_and_found().any(|contact| contact.addr == source.from)
            || self.contacts.found.room > 0
            || source.sender == self.members.own.id
            || self.members.table.get(source.sender).is_some_and(Entry::is_live);
        if is_expected {
            return source.from;
        }
        self.contacts.stand_in((source.sender, source.boot), &mut self.members.rng).unwrap_or(source.from)
    }

    /// Whether this Join to an address leaves the learnt address out of the record, because no answer has come to
    /// it. A member that is cut off calls one address at a time, so all of its calls count. One that has others
    /// keeps its address in every other Join, and in all to members that it has (rule B18).
    fn fails_through(&self, to: SocketAddr) -> bool {
        if !self.members.own.has_learnt_addr {
            return false;
        }
        let is_cut_off = self.contacts.joined && self.members.group_size() <= 1;
        let called = self.contacts.all().filter(|contact| is_cut_off || contact.addr == to);
        let tries = called.map(|contact| contact.tries).fold(0, u32::saturating_add);
        let is_known = || self.members.table.iter().any(|entry| entry.is_live() && entry.addr() == Some(to));
        let keeps = self.members.group_size() > 1 && (tries.is_multiple_of(2) || is_known());
        tries > TRIES_WITH_ADDRESS && !keeps
    }

    /// Whether this Join to an address leaves the named address out of the record, because no answer has come to it. The address stays
    /// that of this node, which then joins with the number for its source. That must be no port that is soon closed (rule B18).
    fn is_named_in_vain(&self, to: SocketAddr) -> bool {
        let is_silent = |contact: Contact| contact.addr == to && contact.tries > TRIES_WITH_ADDRESS;
        !self.members.own.has_learnt_addr
            && self.members.phase == Phase::Running
            && !is_group(to.ip())
            && !self.contacts.leaves_anew(to)
            && self.contacts.all().any(is_silent)
    }

    /// Whether the sender may be sent a Join because it has been sent the local record: its address is held,
    /// and it has had none in this probe interval. Unless a member has called for the record, an echo may
    /// answer something else: one that holds this node as it is comes from behind a service address, and one
    /// just after the start is late for the call to a group.
    fn is_introduced_to(&mut self, source: &Source, name: NameState, cx: &Ctx<'_>) -> bool {
        let (table, own) = (&self.members.table, &self.members.own);
        let is_as_it_is = |it: Holder| {
            let incarnation = table.get(own.id).map(Entry::incarnation);
            (it.state, Some(it.incarnation), it.addr) == (MemberState::Alive, incarnation, own.addr)
        };
        let is_late = self.contacts.called.is_some_and(|called| is_group(called.ip()))
            && cx.now < self.contacts.since + cx.config.membership.join_interval;
        let is_other =
            own.introduced == 0 && (is_late || matches!(name, NameState::Held(it) if is_as_it_is(it)));
        !is_other
            && table.get(source.sender).and_then(Entry::addr).is_some()
            && self.introductions.take(source.sender, cx.config.membership.probe_interval, cx.now)
    }

    /// Handles the answer to a Join, and fetches from its sender the records that the answer leaves out.
    pub(in crate::membership) fn on_join_answer(
        &mut self,
        source: &mut Source,
        answer: &JoinAnswer,
        cx: &mut Ctx<'_>,
    ) {
        let from = self.contacts.answered_by((source.sender, source.boot)).unwrap_or(source.from);
        if !self.contacts.take_echoed(from) {
            cx.stats.ignored_unknown_sender += 1;
            return;
        }
        source.answers_join = true;
        self.contacts.drop_hints_unless_at(from);
        self.contacts.update(from, |contact| (contact.member, contact.asked) = (source.sender, false));
        self.first_contact(source.sender, cx);
        if answer.members > 1 || self.members.group_size() > 2 {
            self.members.compare_with(source.sender, source.from, cx);
        }
    }

    /// Takes a datagram of another cluster. A Join is answered by an echo without a cookie, which is not longer than the Join, so
    /// that its sender learns of the mistake. The application is told once of such an answer from an address that was asked. A
    /// Join to a multicast group gets no answer, because clusters may share a group.
    pub(crate) fn on_other_cluster(
        &mut self,
        mut datagram: Datagram<'_>,
        from: SocketAddr,
        cx: &mut Ctx<'_>,
    ) {
        let Header { sender, receiver, .. } = datagram.header;
        if is_join_to_group(&datagram) {
            return;
        }
        if matches!(datagram.messages.next(), Some(Ok(Message::Swim(Swim::Join(_))))) {
            let mut answer = cx.datagram(from, sender);
            answer.push(&JoinEcho { cookie: 0, seen: from, name: NameState::Unknown }.into());
            answer.send_alone();
        } else if self.contacts.hinted_at(from).is_some() {
            // An outdated hint is no mistake of the operator.
            self.contacts.hinted.retain(|hint| hint.addr != from);
        } else if receiver == self.members.own.id && !self.contacts.joined && self.contacts.take_asked(from) {
            let was_known = self.contacts.all().any(|contact| contact.addr == from && contact.foreign);
            self.contacts.update(from, |contact| (contact.tries, contact.foreign) = (0, true));
            if !was_known {
                cx.out.notify(Notice::SeedOfOtherCluster { addr: from });
            }
        }
    }

    /// Notes that this node is in contact with the member `via`. With the first contact since the start, this node has
    /// joined.
    pub(in crate::membership) fn first_contact(&mut self, via: NodeId, cx: &mut Ctx<'_>) {
        if !self.contacts.joined {
            self.contacts.joined = true;
            self.members.deadlines.cancel(Timer::Join);
            cx.out.notify(Notice::Joined { via });
        }
    }
}
