//! Claims this node's id, and resolves conflicts between processes that use the same id (rules A2a, A2b and
//! A2c).
//!
//! [`waiting`] makes the decisions before this process has claimed the id, and [`identity`] afterwards.
//! Neither performs I/O: this file sends their messages and applies their decisions.

pub(super) mod identity;
mod waiting;

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::rules::Visibility;
use super::source::answer_room;
use super::table::Entry;
use super::{Members, Membership, Source, Timer};
use crate::api::action::Notice;
use crate::api::boot::Phase;
use crate::api::command::Answer as Answered;
use crate::api::roster_ref::RosterRef;
use crate::base::id::{Incarnation, MemberState, NodeId, Rank, is_group};
use crate::base::limits::{NAME_RELAYS_MAX, RIVALS_TOLD_MAX};
use crate::base::rng::{Rng, Stream};
use crate::base::time::Time;
use crate::context::{Ctx, Signal};
use crate::error::{Misbehavior, Rejected};
use crate::reconcile::Partner;
use crate::wire::{Accused, Ask, Claim, Datagram, Header, Holder, Message, NameState, Swim, Trust};
use identity::{Answer, NAME_ASK, Reaction, Route, Signed, Step};
use waiting::{Next, WaitContext, Waiting};

/// The epochs from here on are refused while a process waits for its id, unless its own clock makes them credible (rule A3).
const WAITING_EPOCH_END: u64 = 1 << 62;

/// The window in which at most [`RIVALS_TOLD_MAX`] duplicate processes are reported to the application.
const DUPLICATE_PAUSE: Duration = Duration::from_secs(60);

/// The seniority in the question of a process that has not taken its id yet.
const NOT_TAKEN: u64 = u64::MAX;

/// The state of this process's claim to its node id.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct IdClaim {
    /// Present while this node waits for its id.
    pub(super) waiting: Option<Waiting>,
    /// Present while this node waits for a new seed.
    pub(super) redraw: Option<PendingReseed>,
    /// Whether this process has published a record, now or before it left.
    pub(super) has_published: bool,
    /// The time at which this process was created, which is when its first epoch was read from the wall clock.
    pub(super) created: Time,
    duplicates: Duplicates,
    /// The processes that were reported as [`Notice::IdWanted`].
    claimants: Duplicates,
    pub(super) relays: NameRelays,
}

impl IdClaim {
    pub(super) fn new(now: Time) -> Self {
        Self { created: now, ..Self::default() }
    }
}

/// Id requests that this node has relayed for other members, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct NameRelays {
    open: VecDeque<NameRelay>,
    /// Until this time no question is passed on: it may have waited with this node.
    void_until: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct NameRelay {
    id: NodeId,
    nonce: u64,
    asker: SocketAddr,
    until: Time,
}

/// The state needed to resume after this node has detected a clone of itself, once the driver supplies a new
/// random seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PendingReseed {
    pub(super) heard: Incarnation,
    pub(super) below: Option<Rank>,
    pub(super) route: Route,
    /// The time at which the driver was asked.
    pub(super) since: Time,
    /// The time allowed for the leave that the application has asked for meanwhile.
    pub(super) leave: Option<Duration>,
}

/// The boot numbers of duplicate processes that need no report, because they were already reported or
/// belonged to this process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Duplicates {
    known: VecDeque<(u64, Time)>,
}

impl Duplicates {
    /// Notes a boot, in place of the oldest if there are too many. Returns false if it is known, or if all that are known
    /// are younger than a minute: so many processes of one id are invented.
    fn note(&mut self, boot: u64, now: Time) -> bool {
        if self.known.iter().any(|(known, _)| *known == boot) {
            return false;
        }
        if self.known.len() == RIVALS_TOLD_MAX {
            if self.known.front().is_some_and(|(_, at)| now.since(*at) < DUPLICATE_PAUSE) {
                return false;
            }
            self.known.pop_front();
        }
        self.known.push_back((boot, now));
        true
    }
}

impl PendingReseed {
    pub(super) const fn new(heard: Incarnation, now: Time) -> Self {
        Self { heard, below: None, route: Route { addr: None, via: None }, since: now, leave: None }
    }
}

impl NameRelays {
    /// Notes that this node is called late, so that whatever it reads now may be old (rule B7). Its asker repeats a question
    /// that is still open.
    pub(super) fn void(&mut self, now: Time) {
        self.void_until = now + NAME_ASK;
    }

    /// Whether a question that comes now may have waited with this node for longer than it is open.
    fn may_be_old(&self, now: Time) -> bool {
        now < self.void_until
    }

    /// Notes a question. Returns false if too many are open.
    fn open(&mut self, relay: NameRelay, now: Time) -> bool {
        self.open.retain(|open| open.until > now);
        if self.open.len() == NAME_RELAYS_MAX {
            return false;
        }
        self.open.push_back(relay);
        true
    }

    /// The address of the asker of this question.
    fn asker(&self, id: NodeId, nonce: u64, now: Time) -> Option<SocketAddr> {
        let is_it = |open: &&NameRelay| open.id == id && open.nonce == nonce && open.until > now;
        self.open.iter().find(is_it).map(|open| open.asker)
    }
}

impl Members {
    fn question(&self, nonce: u64) -> Ask {
        let mut rank = self.own.identity.rank();
        if self.phase == Phase::Waiting {
            rank.seniority = NOT_TAKEN;
        }
        Ask { id: self.own.id, nonce, rank }
    }

    fn send_ask(&self, to: SocketAddr, receiver: NodeId, nonce: u64, cx: &mut Ctx<'_>) {
        let ask = self.question(nonce);
        let mut datagram = cx.datagram(to, receiver);
        datagram.push(&ask.into());
        datagram.send_alone();
    }

    /// A random other member.
    fn any_member(&mut self) -> Option<Partner> {
        let chosen = self.choose(1, self.own.id);
        let any =
            chosen.first().and_then(|id| Some(Partner { id: *id, addr: self.table.get(*id)?.reached_at()? }));
        self.chosen = chosen;
        any
    }
}

impl Membership {
    /// Starts to wait for the id. Without an address to ask, the id is taken at once.
    pub(super) fn start_waiting(&mut self, cx: &mut Ctx<'_>) {
        self.members.phase = Phase::Waiting;
        self.contacts.begin(cx.now);
        self.start_discovery(cx);
        cx.link.set_incarnation(Incarnation::NONE);
        self.name.waiting = Some(Waiting::new(cx.now));
        self.go_on_waiting(None, cx);
    }

    /// Takes the next steps of a process that waits. `seen` is the address at which a member has just seen it.
    pub(super) fn go_on_waiting(&mut self, seen: Option<SocketAddr>, cx: &mut Ctx<'_>) {
        loop {
            let nonce = self.members.draw(cx.now);
            let (own, boot) =
                ([self.members.own.addr, seen.unwrap_or(self.members.own.addr)], self.members.own.boot());
            let (groups, contacts): (Vec<SocketAddr>, Vec<SocketAddr>) = self
                .contacts
                .others(self.members.own.addr)
                .map(|contact| contact.addr)
                .partition(|addr| is_group(addr.ip()));
            let Some(waiting) = &mut self.name.waiting else { return };
            let (asks_group, settings) = (!groups.is_empty(), &cx.config.membership);
            let is_resolving = self.discovery.is_resolving();
            let place =
                WaitContext { own: &own, contacts: &contacts, asks_group, is_resolving, boot, settings };
            match waiting.step(place, cx.now, nonce) {
                Next::Sleep(until) => return self.members.deadlines.arm(Timer::Name, until, cx.now),
                Next::Poll => self.ask_contacts(cx),
                Next::Ask { to, nonce } => self.members.send_ask(to, self.members.own.id, nonce, cx),
                Next::TellHeld(Holder { addr, boot, incarnation, .. }) => {
                    cx.out.notify(Notice::NameHeld { addr, boot, incarnation });
                }
                Next::Take => return self.take_name(cx),
                Next::GiveUp(Holder { addr, boot, incarnation, .. }) => {
                    self.name.waiting = None;
                    cx.out.notify(Notice::NameTaken { addr, boot, incarnation });
                    return self.stop(Phase::Ended, cx);
                }
            }
        }
    }

    /// Asks every seed for its state of this node's id. A Join without a cookie adds nothing to the
    /// receiver's table.
    fn ask_contacts(&mut self, cx: &mut Ctx<'_>) {
        let contacts: Vec<_> = self.contacts.others(self.members.own.addr).collect();
        contacts.iter().for_each(|contact| self.send_join(contact.addr, 0, cx));
    }

    /// Takes the id: from here on this node publishes its record (rule B12).
    fn take_name(&mut self, cx: &mut Ctx<'_>) {
        let Some(waiting) = self.name.waiting.take() else { return };
        let (rejoins, number, random) =
            (self.name.has_published, self.members.draw(cx.now), self.members.draw(cx.now));
        let epoch = self.members.own.incarnation().epoch;
        if rejoins {
            self.members.own.identity.advance();
        }
        let above = waiting.heard().filter(|heard| *heard >= self.members.own.incarnation());
        if above.is_some_and(|heard| !self.members.own.identity.jump(heard, random)) {
            return self.stop(Phase::Ended, cx);
        }
        let held_by = waiting.holder().map_or(0, |holder| holder.boot);
        if held_by != 0 {
            // Questions of the process that had the id may still arrive.
            self.name.duplicates.note(held_by, cx.now);
        }

        // A leave ends the lease and the locks of its boot, and may still be spreading (rule E28). Without a
        // roster there are neither, and a new boot would needlessly look like a restart.
        let was_replaced = ![0, self.members.own.boot()].contains(&held_by);
        if rejoins && (was_replaced || self.members.own.held != RosterRef::NONE) {
            self.members.own.identity.renew(number);
            cx.link.set_boot(number);
        }
        if !rejoins || was_replaced {
            self.members.own.identity.take(waiting.seniority());
        }
        self.members.phase = Phase::Running;
        self.contacts.since = cx.now;
        self.name.has_published = true;
        self.members.table.set_visibility(self.members.own.id, Visibility::Hidden);
        self.members.hold_own_record(cx);
        self.members.announce_self(cx);
        self.members.store_epoch(cx);
        if self.members.own.incarnation().epoch != epoch {
            cx.signals.push(Signal::NewEpoch(self.members.own.incarnation().epoch));
        }
        if rejoins || self.members.own.incarnation().epoch != epoch {
            cx.out.notify(Notice::Reincarnated { incarnation: self.members.own.incarnation() });
        }
        self.run(rejoins, cx);
        self.go_on_asking(cx);
    }

    /// Handles a datagram sent under this node's id, and every datagram while the node waits for its id. It
    /// uses only messages about the id and responses from the addresses that it has asked.
    pub(crate) fn on_name_datagram(
        &mut self,
        datagram: &Datagram<'_>,
        from: SocketAddr,
        len: usize,
        cx: &mut Ctx<'_>,
    ) {
        let header = &datagram.header;
        let source = Source {
            from,
            sender: header.sender,
            boot: header.boot,
            standing: Trust::Stale,
            delta: false,
            answers_join: false,
        };
        let is_own = header.sender == self.members.own.id;
        if is_own && !self.on_own_id(header, from, cx) {
            return;
        }
        let runs = is_own && header.incarnation != Incarnation::NONE;
        for (place, message) in datagram.messages.enumerate() {
            let alone = message.as_ref().is_ok_and(|message| message.kind().stands_alone());
            if alone && place > 0 {
                cx.stats.dropped_invalid += 1;
                continue;
            }
            if is_own && matches!(message, Ok(Message::Swim(Swim::Join(_) | Swim::Ask(_)))) {
                self.report_claimant(header.boot, from, cx);
            }
            match message {
                Ok(Message::Swim(Swim::Join(_))) if runs => self.answer_own_id(header, from, len, cx),
                Ok(Message::Swim(Swim::Join(join))) => self.on_join(&source, &join, cx),
                Ok(Message::Swim(Swim::JoinEcho(echo))) => self.on_join_echo(&source, echo, cx),
                Ok(Message::Swim(Swim::Ask(ask))) => self.on_ask(header.sender, from, ask, cx),
                Ok(Message::Swim(Swim::Claim(claim))) => self.on_claim(header.sender, from, claim, cx),
                Ok(_) => {}
                Err(error) => cx.stats.count_undecodable(error),
            }
            if alone || !self.is_listening() {
                return;
            }
        }
        if runs {
            self.answer_own_id(header, from, len, cx);
        }
    }

    /// Reports another process that wants this node's id. A NAT can reflect this node's own datagrams.
    fn report_claimant(&mut self, boot: u64, by: SocketAddr, cx: &mut Ctx<'_>) {
        let is_other = self.members.phase == Phase::Running && boot != self.members.own.boot();
        if is_other && self.name.claimants.note(boot, cx.now) {
            cx.out.notify(Notice::IdWanted { by });
        }
    }

    /// Handles the header of a datagram sent under this node's id, by this process, a clone or a duplicate.
    /// Returns whether the messages of the datagram may be used. The source of the datagram can be forged, so
    /// only a contact is asked there (rule F6).
    fn on_own_id(&mut self, header: &Header, from: SocketAddr, cx: &mut Ctx<'_>) -> bool {
        let Header { boot, incarnation, .. } = *header;
        if boot == self.members.own.boot() && incarnation <= self.members.own.incarnation() {
            cx.stats.dropped_own += 1;
        } else if self.members.phase == Phase::Running && incarnation != Incarnation::NONE {
            if self.members.is_credible_of_own(incarnation) {
                let is_contact = self.contacts.has(from);
                let route = Route { addr: is_contact.then_some(from), via: None };
                let news = Signed {
                    boot,
                    incarnation,
                    rank: None,
                    state: MemberState::Alive,
                    differs: false,
                    route,
                };
                self.on_signed(news, cx);
            } else {
                cx.stats.count_misbehavior(Misbehavior::Incarnation);
            }
        }
        self.is_listening()
    }

    /// Returns where to contact a duplicate process that `source` has reported. If the source could be forged
    /// there is no route, and a random member is asked instead (rule F6).
    pub(super) fn route(&self, source: &Source, addr: Option<SocketAddr>) -> Route {
        if source.standing == Trust::Validated || self.contacts.has(source.from) {
            Route { addr, via: Some(source.partner()) }
        } else {
            Route::default()
        }
    }

    /// Responds to a duplicate process, which may know no other member, with a datagram no longer than the
    /// one received. If this node is in doubt, it asks whether the duplicate is running. Otherwise it sends
    /// its higher incarnation (rules A2b and A4).
    fn answer_own_id(&mut self, header: &Header, from: SocketAddr, len: usize, cx: &mut Ctx<'_>) {
        let Header { boot, incarnation, .. } = *header;
        let (id, own, boot_here) =
            (self.members.own.id, self.members.own.incarnation(), self.members.own.boot());
        if self.members.phase != Phase::Running || boot == boot_here {
            return;
        }
        let answer = match self.members.own.identity.question() {
            Some(nonce) => Message::from(self.members.question(nonce)),
            None if incarnation < own && self.may_accuse(id, cx) => {
                let state = MemberState::Alive;
                Accused { incarnation: own, state, removed: false, boot: boot_here }.into()
            }
            None => return,
        };
        let mut datagram = cx.datagram(from, id);
        datagram.limit(answer_room(len));
        if datagram.push(&answer) {
            datagram.send_alone();
        }
    }

    /// What this node holds of an id that somebody wants to take.
    pub(super) fn name_state(&self, id: NodeId, cx: &Ctx<'_>) -> NameState {
        // One that has just taken its id, and has not met the others yet, knows nothing.
        let meets_nobody = !self.contacts.joined && !self.contacts.finds_nobody(self.members.own.addr);
        let is_new = cx.now < self.contacts.since + cx.config.membership.join_wait;
        if self.members.phase == Phase::Waiting || (meets_nobody && is_new) {
            return NameState::NotJoined;
        }
        let Some(entry) = self.members.table.get(id) else { return NameState::Unknown };
        let rank = entry.rank();
        NameState::Held(Holder {
            state: entry.state(),
            incarnation: entry.incarnation(),
            boot: rank.map_or(0, |rank| rank.boot),
            seniority: rank.map_or(u64::MAX, |rank| rank.seniority),
            addr: entry.addr().unwrap_or(Holder::NOWHERE),
        })
    }

    /// Handles a member's state of this node's id.
    pub(super) fn on_name_state(
        &mut self,
        from: SocketAddr,
        seen: SocketAddr,
        name: NameState,
        cx: &mut Ctx<'_>,
    ) {
        let is_credible = match name {
            NameState::Held(Holder { incarnation, .. }) => {
                incarnation.is_sane()
                    && (incarnation.epoch < WAITING_EPOCH_END
                        || self.members.own.identity.is_credible(incarnation.epoch, 0))
            }
            NameState::NotJoined | NameState::Unknown => true,
        };
        if !is_credible {
            return cx.stats.count_misbehavior(Misbehavior::Incarnation);
        }
        if let Some(waiting) = &mut self.name.waiting {
            waiting.on_answer(from, name, cx.now);
            self.go_on_waiting(Some(seen), cx);
        }
    }

    /// Responds to a check of this node's id, or forwards another member's check.
    pub(super) fn on_ask(&mut self, sender: NodeId, from: SocketAddr, ask: Ask, cx: &mut Ctx<'_>) {
        let Ask { id, nonce, .. } = ask;
        if self.members.phase != Phase::Running {
            return;
        }
        if id != self.members.own.id {
            return self.relay_ask(sender, from, ask, cx);
        }
        match self.members.own.identity.on_ask(nonce, self.members.own.addr, cx.now) {
            Answer::Own(reaction) => {
                self.react(reaction, cx);
                self.go_on_asking(cx);
            }
            Answer::Claim => {
                if ask.rank.boot != self.members.own.boot() && ask.rank.seniority != NOT_TAKEN {
                    self.tell_duplicate(ask.rank.boot, cx);
                }
                let claim = Claim { id, nonce, rank: self.members.own.identity.rank() };
                let mut datagram = cx.datagram(from, sender);
                datagram.push(&claim.into());
                datagram.send_alone();
            }
        }
    }

    /// Reports each duplicate process to the application once.
    pub(super) fn tell_duplicate(&mut self, boot: u64, cx: &mut Ctx<'_>) {
        if self.name.duplicates.note(boot, cx.now) {
            cx.out.notify(Notice::IdentityConflict { other: boot, stopped: false });
            cx.signals.push(Signal::Duplicate);
        }
    }

    /// Passes a member's question for its own id on to the address that this node holds for the id, unless another process
    /// may have the id since: then nobody is known to be there. A question that may be old is not passed on: its asker may
    /// have ended, and the process that has the id now would take it for another one that runs.
    fn relay_ask(&mut self, sender: NodeId, from: SocketAddr, ask: Ask, cx: &mut Ctx<'_>) {
        if self.name.relays.may_be_old(cx.now) {
            return;
        }
        let held = self.members.table.get(sender).filter(|entry| ask.id == sender && !entry.lacks_content());
        let Some(to) = held.and_then(Entry::addr) else { return };
        let relay = NameRelay { id: sender, nonce: ask.nonce, asker: from, until: cx.now + NAME_ASK };
        if !self.name.relays.open(relay, cx.now) {
            cx.stats.ignored_relays_full += 1;
            return;
        }
        let mut datagram = cx.datagram(to, sender);
        datagram.push(&ask.into());
        datagram.send_alone();
    }

    /// Takes the answer to a question of this node, or passes it on to the member that asked.
    pub(super) fn on_claim(&mut self, sender: NodeId, from: SocketAddr, claim: Claim, cx: &mut Ctx<'_>) {
        let Claim { id, nonce, rank } = claim;
        if id != self.members.own.id {
            let asker = self.name.relays.asker(id, nonce, cx.now).filter(|_| id == sender);
            let Some(to) = asker else { return };
            let mut datagram = cx.datagram(to, id);
            datagram.push(&claim.into());
            return datagram.send_alone();
        }
        // A claim that matches no open request may be a replay, so it must not trigger an overdue step (rule F5).
        match self.name.waiting.as_mut().map(|waiting| waiting.on_claim(nonce)) {
            Some(true) => self.go_on_waiting(None, cx),
            Some(false) => {}
            None => self.on_own_claim(nonce, rank, (sender == id).then_some(from), cx),
        }
    }

    fn on_own_claim(&mut self, nonce: u64, rank: Rank, addr: Option<SocketAddr>, cx: &mut Ctx<'_>) {
        if self.members.phase == Phase::Running {
            let route = Route { addr, via: None };
            let reaction =
                self.members.own.identity.on_claim(nonce, rank, route, self.members.own.addr, cx.now);
            if reaction != Reaction::Nothing {
                self.react(reaction, cx);
                self.go_on_asking(cx);
            }
        }
    }

    /// Takes the next steps of a process that is in doubt whether another one runs under its id.
    pub(super) fn go_on_asking(&mut self, cx: &mut Ctx<'_>) {
        while self.members.phase == Phase::Running && self.name.redraw.is_none() {
            let nonce = self.members.draw(cx.now);
            match self.members.own.identity.step(cx.now, nonce) {
                Step::Sleep(until) => return self.members.deadlines.arm(Timer::Name, until, cx.now),
                Step::Done => return self.members.deadlines.cancel(Timer::Name),
                Step::Jump(heard) => self.members.jump(heard, cx),
                Step::Ask { nonce, route: Route { addr, via } } => {
                    if let Some(to) = addr {
                        self.members.send_ask(to, self.members.own.id, nonce, cx);
                    }
                    let via = via.or_else(|| if addr.is_none() { self.members.any_member() } else { None });
                    if let Some(via) = via {
                        self.members.send_ask(via.addr, via.id, nonce, cx);
                    }
                }
            }
        }
    }

    /// Asks whether this process is where the others reach its id (rule A2c): through a random member, which passes the
    /// question on to the address that it holds.
    pub(super) fn ask_self(&mut self, cx: &mut Ctx<'_>) {
        if self.members.phase != Phase::Running
            || self.awaits_seed()
            || self.members.own.addr.ip().is_unspecified()
        {
            return;
        }
        let Some(via) = self.members.any_member() else { return };
        let nonce = self.members.draw(cx.now);
        if let Some(nonce) = self.members.own.identity.ask_self(cx.now, nonce) {
            self.members.send_ask(via.addr, via.id, nonce, cx);
        }
    }

    /// Handles the deadline of a question.
    pub(super) fn on_name_due(&mut self, cx: &mut Ctx<'_>) {
        match self.members.phase {
            Phase::Waiting => self.go_on_waiting(None, cx),
            Phase::Idle | Phase::Running | Phase::Leaving | Phase::Left | Phase::Ended => {
                self.go_on_asking(cx)
            }
        }
    }

    /// Asks the driver for a new seed, because a copy of this process runs. Until it comes, nothing is sent: whatever this
    /// process drew, its copy could draw as well.
    pub(super) fn ask_for_seed(&mut self, redraw: PendingReseed, cx: &mut Ctx<'_>) {
        if self.name.redraw.is_none() {
            self.name.redraw = Some(redraw);
            cx.out.ask_for_seed();
        }
    }

    /// Whether this node sends nothing before its driver gives it a new seed.
    pub(crate) const fn awaits_seed(&self) -> bool {
        self.name.redraw.is_some()
    }

    /// Keeps a leave until the new seed is there: without it the leave would reach nobody.
    pub(crate) fn leave_later(&mut self, within: Duration) -> Result<Answered, Rejected> {
        let Some(redraw) = self.name.redraw.as_mut().filter(|redraw| redraw.leave.is_none()) else {
            return Err(Rejected::Leaving);
        };
        redraw.leave = Some(within);
        Ok(Answered::Done)
    }

    /// Goes on with new random numbers, under a new boot number (rule A2c). Returns the time allowed for a leave that has
    /// waited for it.
    pub(crate) fn on_seed(&mut self, seed: [u8; 32], cx: &mut Ctx<'_>) -> Option<Duration> {
        let number = Rng::new(seed, Stream::Boot).next_u64();
        self.members.rng = Rng::new(seed, Stream::Membership);
        let heard = self.members.own.incarnation();
        let redraw = self.name.redraw.take().unwrap_or_else(|| PendingReseed::new(heard, cx.now));
        if let Some(late) = self.detector.health.on_late(cx.now.since(redraw.since)) {
            self.postpone_verdicts(late, cx);
        }
        cx.link.set_boot(number);
        // Questions under the former number may still come back.
        self.name.duplicates.note(self.members.own.boot(), cx.now);
        if !self.name.has_published {
            self.members.own.identity.renew(number);
            return redraw.leave;
        }
        self.members.own.identity.redraw(number, redraw.below, redraw.route, cx.now);
        if self.members.phase == Phase::Running {
            self.members.jump(redraw.heard, cx);
            self.go_on_asking(cx);
        }
        redraw.leave
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_request_above_the_limit_is_not_relayed_until_others_expire() {
        let (mut relays, asker, until) = (NameRelays::default(), crate::lan::addr(2), Time::from_secs(1));
        let request = |nonce| NameRelay { id: NodeId(3), nonce, asker, until };
        assert!((0..NAME_RELAYS_MAX as u64).all(|nonce| relays.open(request(nonce), Time::ZERO)));
        assert!(!relays.open(request(1_000), Time::from_millis(999)));
        assert!(relays.open(request(1_000), until));
    }
}
