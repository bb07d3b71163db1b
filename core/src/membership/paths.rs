//! Paths: how a member is reached that does not answer at the address in its record (rules B16 and B17).
//!
//! A record has one address, and not everybody reaches that: a host has a bridge for containers, a member has
//! moved, an address is translated. Such a member is heard all the same, from another source. This node then
//! lets it prove that it is there, with messages that all members know:
//!
//! ```text
//! member, from another source                 this node
//!   │ Ping                                      │
//!   │ ────────────────────────────────────────► │
//!   │                       Ack without roots   │   who gets that introduces itself
//!   │ ◄──────────────────────────────────────── │
//!   │ Alive                                     │
//!   │ ────────────────────────────────────────► │
//!   │           JoinEcho: a number for the source
//!   │ ◄──────────────────────────────────────── │
//!   │ Join with that number                     │
//!   │ ────────────────────────────────────────► │   the source is the path of the member
//! ```
//!
//! No answer is longer than what came from the source (rule F6). The path is used while the address in the
//! record is silent. A member that answers at neither is probed through the helper that has reached it last.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::detector::suspicion::Suspicion;
use super::lifecycle::contacts::window;
use super::source::{Challenge, answer_room};
use super::table::{Answers, Entry, Reach};
use super::{Detector, Members, Membership, Reply, Source};
use crate::api::action::Notice;
use crate::api::boot::Phase;
use crate::api::route::Route;
use crate::base::id::{MemberState, NodeId, is_reachable};
use crate::base::time::Time;
use crate::context::Ctx;
use crate::wire::{Ack, ENVELOPE_BYTES_MAX, Join, MESSAGE_BYTES, Record, SHORT_ACK_BYTES, Trust};

/// The application is told of a member that does not answer after so many probes in a row.
const TOLD_AFTER: u8 = 3;

/// A learnt address follows what so many members see, or all others if there are fewer.
const WITNESSES: usize = 3;
/// After a change of its address a node keeps the new one for a time, and each time for twice as long: it may
/// have two.
const KEPT_MIN: Duration = Duration::from_secs(1);
const KEPT_MAX: Duration = Duration::from_secs(600);

/// An address, different from the one in the local record, at which members have recently observed this node,
/// and those members (rule A6).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ObservedAddr {
    by: Vec<NodeId>,
    at: Option<SocketAddr>,
    /// Until when this node keeps its address, and how long it kept the previous one.
    until: Time,
    pause: Duration,
}

impl ObservedAddr {
    /// Notes where a member sees this node.
    fn note(&mut self, id: NodeId, seen: SocketAddr) {
        if self.at != Some(seen) {
            (self.at, self.by) = (Some(seen), Vec::new());
        }
        if !self.by.contains(&id) {
            self.by.push(id);
        }
    }

    /// The address at which enough of so many other members see this node.
    fn agreed(&self, others: usize) -> Option<SocketAddr> {
        self.at.filter(|_| self.by.len() >= others.clamp(1, WITNESSES))
    }

    /// Resets the observations, because a member sees this node at its advertised address.
    pub(super) fn contradict(&mut self, id: NodeId) {
        if !self.by.is_empty() && !self.by.contains(&id) {
            (self.at, self.by) = (None, Vec::new());
        }
    }

    /// Takes note of a change, or of telling the application of one that it must make. Returns whether it is
    /// time for one.
    fn take_turn(&mut self, now: Time) -> bool {
        let is_time = now >= self.until;
        if is_time {
            self.pause = (self.pause * 2).clamp(KEPT_MIN, KEPT_MAX);
            self.until = now + self.pause;
            (self.at, self.by) = (None, Vec::new());
        }
        is_time
    }
}

impl Members {
    /// Whether the sender of a datagram, a live member at an address where it is not known to be, is to prove
    /// that it is there. Another process of the member publishes its own record first.
    pub(super) fn wants_path(&self, source: &Source) -> bool {
        self.table.get(source.sender).is_some_and(|entry| entry.boot() == Some(source.boot))
            && self.takes_path(source)
    }

    /// Whether the sender of a datagram is a live member of which another path would be taken.
    pub(super) fn takes_path(&self, source: &Source) -> bool {
        let is_open = |entry: Entry<'_>| entry.is_live() && self.is_open(entry);
        source.standing == Trust::Member
            && self.phase == Phase::Running
            && self.table.get(source.sender).is_some_and(is_open)
    }

    /// Whether another address would be taken as the path of a member. A suspect is not probed, so its silence
    /// shows in the pings of the suspicion.
    fn is_open(&self, entry: Entry<'_>) -> bool {
        entry.reach().is_open() || self.suspicions.get(&entry.id()).is_some_and(Suspicion::is_unanswered)
    }

    /// Whether the sender is a member at a new address that cannot replace its path yet.
    pub(super) fn is_new_candidate(&self, source: &Source) -> bool {
        source.standing == Trust::Member
            && self.table.get(source.sender).is_some_and(|entry| {
                let reach = entry.reach();
                entry.boot() == Some(source.boot) && reach.uses_path && reach.candidate != Some(source.from)
            })
    }

    /// Remembers the source of a datagram of `len` bytes that gets no response now, so that
    /// [`invite_candidate`](Self::invite_candidate) can send the one response that rule F6 allows.
    pub(super) fn note_candidate(&mut self, source: &Source, len: usize, cx: &Ctx<'_>) {
        if !self.is_new_candidate(source) {
            return;
        }
        // While encryption is being enabled, the response to a forged datagram may be sent with every key.
        let keyring = cx.link.seal.as_ref().map(|seal| seal.keyring()).filter(|keys| keys.reads_unsealed());
        let ack = MESSAGE_BYTES + SHORT_ACK_BYTES;
        let fits = keyring
            .map_or(answer_room(len) >= ack, |keys| len >= keys.lines().len() * (ENVELOPE_BYTES_MAX + ack));
        if let Some(reach) = self.table.get(source.sender).map(Entry::reach).filter(|_| fits) {
            self.table.set_reach(source.sender, Reach { candidate: Some(source.from), ..reach });
        }
    }

    /// Asks a member whose path has stopped responding to introduce itself from its candidate address. It might
    /// otherwise send nothing more to this node before it is marked down.
    pub(super) fn invite_candidate(&mut self, id: NodeId, cx: &mut Ctx<'_>) {
        let reach = self.table.get(id).filter(|entry| self.is_open(*entry)).map(Entry::reach);
        let Some(reach @ Reach { candidate: Some(to), .. }) = reach else { return };
        self.table.set_reach(id, Reach { candidate: None, ..reach });
        let mut datagram = cx.datagram(to, id);
        datagram.push(&Ack { seq: 0, roots: None, kv: None }.into());
        datagram.send_alone();
    }

    /// Takes an address that a live member has validated as its path, unless another path responds. Returns whether
    /// it was taken.
    ///
    /// The path is used at once if the member is silent, or if its advertised address is untried and this node already
    /// reaches another member only by its path. An IPv6-only node would otherwise need one probe for each IPv4 member.
    fn learn_path(&mut self, id: NodeId, addr: SocketAddr) -> bool {
        let Some(entry) = self.table.get(id).filter(|entry| self.is_open(*entry)) else { return false };
        let reach = entry.reach();
        let is_doubtful = reach.silent > 0 || !entry.has_answered() && self.table.depends_on_paths();
        let uses_path = !reach.is_back && (is_doubtful || reach.uses_path);
        let reach = Reach { path: Some(addr), uses_path, silent: 0, is_late: false, is_back: false, ..reach };
        self.table.set_reach(id, Reach { candidate: None, ..reach });
        true
    }

    /// Records a member's ack, regardless of who requested the ping.
    pub(super) fn note_ack(&mut self, source: &Source, cx: &Ctx<'_>) {
        self.table.note_ack(source.sender, source.from);
        if let Some(suspicion) = self.suspicions.get_mut(&source.sender) {
            suspicion.vouched = cx.now;
        }
    }

    /// Takes an address that others have told.
    pub(super) fn take_address(&mut self, addr: SocketAddr, cx: &mut Ctx<'_>) {
        (self.own.addr, self.own.has_learnt_addr) = (addr, true);
        self.publish_change(cx);
        cx.out.notify(Notice::AddressLearnt { addr });
    }

    /// Follows the other members, if enough of those that answer see this node at one other address. An address
    /// that was named stays, and the application is told. Returns whether they agree.
    pub(super) fn follow_sights(&mut self, cx: &mut Ctx<'_>) -> bool {
        let others = self.table.live().saturating_sub(1 + self.table.silent());
        let Some(seen) = self.own.sights.agreed(others) else { return false };
        match (self.own.sights.take_turn(cx.now), self.own.has_learnt_addr) {
            (false, _) => {}
            (true, true) => self.take_address(seen, cx),
            (true, false) => cx.out.notify(Notice::Elsewhere { seen }),
        }
        true
    }

    /// How this node reaches a member, for the application.
    pub(super) fn route_to(entry: Entry<'_>) -> Route {
        match entry.reach() {
            Reach { uses_path: true, silent: 0, path: Some(path), .. } => Route::At(path),
            Reach { silent: TOLD_AFTER.., .. } if entry.state() == MemberState::Alive => Route::ThroughOthers,
            _ if entry.has_answered() => Route::Direct,
            _ => Route::Untried,
        }
    }
}

impl Membership {
    /// Notes where a member sees this node.
    pub(super) fn note_sight(&mut self, id: NodeId, seen: SocketAddr, cx: &mut Ctx<'_>) {
        let own = &mut self.members.own;
        if seen == own.addr || !is_reachable(seen) {
            return own.sights.contradict(id);
        }
        // Translators on the way change the port. What this node calls itself may be a service address, from which
        // answers seem to come.
        if seen == SocketAddr::new(own.addr.ip(), seen.port()) && own.addr.port() == own.port
            || self.contacts.has(seen)
        {
            return;
        }
        own.sights.note(id, seen);
        if !self.members.follow_sights(cx) {
            // Whether others agree is asked at once: most probes go to one member.
            let asked = self.members.choose(WITNESSES - 1, id);
            asked.iter().for_each(|id| self.detector.prober.hurry(*id));
            self.members.chosen = asked;
        }
    }

    /// The number that the sender of this record must send back from the address from which it was heard.
    pub(super) fn challenge_at(&self, at: SocketAddr, record: Record<'_>, cx: &Ctx<'_>) -> Challenge {
        Challenge { to: at, cookie: self.contacts.cookie(at, record, window(cx.now)) }
    }

    /// Takes a Join that proves at which other address a known member is, and its record. Returns whether it is
    /// one.
    pub(super) fn takes_as_path(&mut self, source: &Source, join: &Join<'_>, cx: &mut Ctx<'_>) -> bool {
        let (at, record) = (source.from, join.record);
        let is_held = |entry: Entry<'_>| {
            let is_news = entry.published() < Some(record.incarnation());
            entry.is_live() && (is_news || entry.boot() == Some(record.boot())) && entry.addr() != Some(at)
        };
        // What comes from the address in its own record is an ordinary Join.
        let is_proof = at != record.addr()
            && join.cookie > Join::TO_GROUP
            && self.members.table.get(record.id()).is_some_and(is_held)
            && self.contacts.is_cookie(join.cookie, at, record, cx.now);
        if is_proof && self.members.learn_path(record.id(), at) {
            if self.members.table.get(record.id()).is_some_and(|entry| entry.reach().uses_path) {
                self.detector.prober.note_proof(record.id());
            }
            self.on_silent(record.id());
            let source = Source { standing: Trust::Validated, delta: false, ..*source };
            self.on_record(record, &source, &mut Reply::default(), cx);
        } else if is_proof {
            // The address has echoed a cookie, so the size of the response is not limited.
            self.members.note_candidate(source, usize::MAX, cx);
        }
        is_proof
    }
}

impl Membership {
    /// Takes the address at which a member has answered a Join as its path, if that is not in its record. A
    /// newcomer may know nobody else who reaches the others, and whether the record is right shows soon.
    pub(super) fn take_answered_path(&mut self, source: &Source) {
        let (id, at) = (source.sender, source.from);
        let is_elsewhere = |entry: Entry<'_>| entry.is_live() && !entry.is_at(at);
        let was_asked = self.contacts.all_and_found().any(|asked| (asked.addr, asked.member) == (at, id));
        if was_asked && self.members.table.get(id).is_some_and(is_elsewhere) {
            self.contacts.update(at, |contact| contact.is_shared = true);
            self.take_first_path(id, at);
        }
    }

    /// Uses a path before the address in the record has been tried, because a Join has gone that way.
    pub(super) fn take_first_path(&mut self, id: NodeId, at: SocketAddr) {
        self.members.table.set_reach(id, Reach { path: Some(at), uses_path: true, ..Reach::default() });
        self.on_silent(id);
    }
}

impl Detector {
    /// Remembers a member that has news of one that this node does not reach: it may reach that one, or know
    /// who does.
    pub(super) fn note_bridge(&mut self, members: &Members, helper: NodeId, target: NodeId) {
        let is_live = |id| members.table.get(id).is_some_and(Entry::is_live);
        let is_silent = || members.table.get(target).is_some_and(|entry| entry.reach().silent > 0);
        if !self.prober.bridge.is_some_and(|(bridge, _)| is_live(bridge)) && is_silent() {
            self.prober.bridge = Some((helper, target));
        }
    }

    /// Notes how the target of a probe has answered, and probes it next if it was silent for the first time.
    pub(super) fn note_answers(
        &mut self,
        members: &mut Members,
        target: NodeId,
        answers: Answers,
        helper: Option<NodeId>,
        cx: &mut Ctx<'_>,
    ) {
        members.table.seek(target);
        let Some(entry) = members.table.get(target).filter(|entry| entry.is_live()) else { return };
        let (before, addr, has_answered) = (entry.reach(), entry.addr(), entry.has_answered());
        if answers.record && !has_answered {
            members.table.set_answered(target);
        }
        let mut after = before.after(answers);
        if after.silent == 0 && self.prober.bridge.is_some_and(|(_, member)| member == target) {
            self.prober.bridge = None;
        }
        // One that has answered for a member that was silent before is asked first from now on.
        if let Some(helper) =
            helper.filter(|_| after.silent > 0 && (self.prober.bridge.is_none() || before.silent > 0))
        {
            self.prober.bridge = Some((helper, target));
        }
        if after.silent == 1 {
            self.prober.hurry(target);
        }
        if let Some(addr) = addr {
            let path = after.path.filter(|_| after.uses_path && after.silent == 0);
            let is_reached = path.is_some() || helper.is_some();
            if !after.is_told && after.missed >= TOLD_AFTER && is_reached {
                after.is_told = true;
                cx.out.notify(Notice::Unreached { id: target, addr, path, via: helper });
            } else if before.is_told && !after.is_told {
                cx.out.notify(Notice::ReachedAgain { id: target, addr });
            }
        }
        if after != before {
            members.table.set_reach(target, after);
            // The others that still answer may agree on where this node is.
            if after.silent > 0 {
                members.follow_sights(cx);
            }
        }
    }
}
