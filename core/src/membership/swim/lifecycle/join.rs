//! Joining through seeds (rules A6, B10, B13).
//!
//! ```text
//! joiner                              member
//!   │ Join { cookie: 0, record }        │
//!   │ ────────────────────────────────► │   nothing is kept: the cookie is a keyed hash
//!   │     JoinEcho { cookie, seen }     │   sent to the address that the record claims
//!   │ ◄──────────────────────────────── │
//!   │ Join { cookie, record }           │
//!   │ ────────────────────────────────► │   announced to the cluster
//!   │     JoinAnswer, recent records    │
//!   │ ◄──────────────────────────────── │
//!   │ reconciliation brings the rest    │
//! ```

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::join_targets::{JoinTarget, TRIES_MIN, TemporaryPortDatagram};
use super::multicast::is_multicast_join;
use crate::api::boot::Phase;
use crate::api::error::Field;
use crate::api::notice::Notice;
use crate::base::id::{MemberState, NodeId, is_multicast_or_broadcast, is_reachable};
use crate::membership::swim::id_claim::identity::UpdateWithBoot;
use crate::membership::swim::own_addr::UNKNOWN_ADDR;
use crate::membership::swim::sender::UNANSWERED_INTRODUCTIONS_MAX;
use crate::membership::swim::source::Challenge;
use crate::membership::swim::table::Entry;
use crate::membership::swim::updates::{accusation_to, live_verdict_of};
use crate::membership::swim::{Members, Membership, Reply, Source, Timer};
use crate::transport::context::{Ctx, Signal};
use crate::wire::{
    Alive, Datagram, Header, Holder, Join, JoinAnswer, JoinEcho, JoinRefusal, Message, NameState, Record,
    RecordBuffer, Swim, Trust,
};

/// The number of unanswered Joins after which a node omits its address from the record, because the responses
/// may be going to an unreachable address.
const TRIES_WITH_ADDRESS: u32 = 3;

/// An unanswered Join is first repeated after this fraction of `join_interval`.
const FIRST_REPEAT_DIVISOR: u32 = 16;

/// A node with more seeds than this makes no quick repetitions.
const REPEATED_SEEDS_MAX: usize = 8;

/// Marks the cookie for the source of an introduction. Unlike that of a Join, its port is never temporary.
const MAIN_PORT_MASK: u64 = 0x6d61_696e_706f_7274;

impl Members {
    /// Returns whether this node has no address yet, or only a learned loopback address that `other` cannot
    /// reach.
    fn needs_address_for(&self, other: SocketAddr) -> bool {
        let addr = self.local.addr.ip();
        addr.is_unspecified()
            || self.local.has_learned_addr && addr.is_loopback() && !other.ip().is_loopback()
    }

    /// Returns whether an unsolicited JoinEcho counts as an observation of this node at `seen` (rule A6).
    ///
    /// A member sends the echo to the source address only if it considers this node live, or if this node has
    /// omitted its address. Any other echo went to the advertised address, and `seen` may have been spoofed.
    fn is_observation(&self, seen: SocketAddr, name: NameState) -> bool {
        seen == self.local.addr
            || matches!(name, NameState::Held(holder) if holder.state.is_live())
            || self.local.unanswered_introductions > UNANSWERED_INTRODUCTIONS_MAX
    }

    /// Returns whether an unsolicited JoinEcho shows that a member has forgotten this node, and that a NAT
    /// has mapped the learned address to another port. The member accepts a Join only with that port (rule
    /// B18).
    fn is_forgotten_behind_nat(&self, seen: SocketAddr, name: NameState) -> bool {
        let local = &self.local;
        local.has_learned_addr
            && local.unanswered_introductions > UNANSWERED_INTRODUCTIONS_MAX
            && !matches!(name, NameState::Held(holder) if holder.state.is_live())
            && seen.ip() == local.addr.ip()
            && seen != local.addr
    }

    /// Informs a joiner that its entry in the local table has a higher incarnation, or is Down or Left. The
    /// joiner must take a higher incarnation than the entry's before it can join (rule A4).
    fn reject_join(&self, source: &Source, boot: u64, cx: &mut Ctx<'_>) {
        let Some(entry) = self.table.get(source.sender) else { return };
        let mut datagram = cx.datagram(source.from, source.sender);
        datagram.push(&accusation_to(boot, entry).into());
        datagram.send_alone();
    }
}

/// Informs a joiner that the table is full of live members (rule B11).
fn send_refusal(source: &Source, cx: &mut Ctx<'_>) {
    let refusal = JoinRefusal { members_max: cx.config.membership.members_max };
    let mut datagram = cx.datagram(source.from, source.sender);
    datagram.push(&refusal.into());
    datagram.send_alone();
}

impl Membership {
    /// Sends a Join to every seed, and repeats until one responds.
    ///
    /// That seed may be as new as this node, so the silent ones are retried until the initial sync has ended
    /// (rule D12). After that, healing contacts them.
    pub(in crate::membership::swim) fn contact_seeds(&mut self, cx: &mut Ctx<'_>) {
        if self.join_targets.joined {
            return self.contact_silent_seeds(cx);
        }

        let failures = self.join_targets.failures(self.members.local.configured_addr(), cx.now);
        for failure in failures {
            cx.out.notify(failure);
        }

        let join_targets: Vec<_> = self.join_targets.others(self.members.local.configured_addr()).collect();
        for join_target in &join_targets {
            self.send_join(join_target.addr, join_target.cookie, cx);
        }
        if !self.join_targets.has_no_target_except(self.members.local.configured_addr()) {
            self.members.deadlines.arm(Timer::Join, cx.now + cx.config.membership.join_interval, cx.now);
        }
    }

    /// Schedules the quick repetitions of the Joins that are about to be sent.
    ///
    /// A node with many seeds does without them. One of its seeds is likely to be running, and on a network whose
    /// round trip is longer than the pause, every seed would answer every repetition.
    pub(in crate::membership::swim) fn repeat_joins_soon(&mut self, cx: &Ctx<'_>) {
        self.join_targets.repeat_delay = cx.config.membership.join_interval / FIRST_REPEAT_DIVISOR;

        let seeds = self.join_targets.seeds_and_peers(self.members.local.configured_addr()).count();
        if (1..=REPEATED_SEEDS_MAX).contains(&seeds) {
            self.members.deadlines.arm(Timer::JoinRepeat, cx.now + self.join_targets.repeat_delay, cx.now);
        }
    }

    /// Repeats the unanswered Joins, with pauses that double until the regular retries take over.
    ///
    /// Members that start together miss each other's first Joins. A repetition does not count as a try, because
    /// the response may only be slow.
    pub(in crate::membership::swim) fn repeat_joins(&mut self, cx: &mut Ctx<'_>) {
        let is_waiting = self.members.phase == Phase::Waiting;
        let is_joining = is_waiting || self.members.phase == Phase::Running && !self.join_targets.joined;
        let is_unanswered = |target: &JoinTarget| {
            (target.awaits_join_echo || target.awaits_answer && !is_waiting)
                && !target.uses_new_port
                && !is_multicast_or_broadcast(target.addr.ip())
        };

        let unanswered: Vec<_> = self
            .join_targets
            .others(self.members.local.configured_addr())
            .filter(|target| is_joining && is_unanswered(target))
            .collect();
        for target in &unanswered {
            self.write_join(target.addr, if is_waiting { 0 } else { target.cookie }, cx);
        }

        self.join_targets.repeat_delay *= 2;
        let delay = self.join_targets.repeat_delay;
        if !unanswered.is_empty() && delay * 2 < cx.config.membership.join_interval {
            self.members.deadlines.arm(Timer::JoinRepeat, cx.now + delay, cx.now);
        }
    }

    fn contact_silent_seeds(&mut self, cx: &mut Ctx<'_>) {
        if !cx.needs_silent_seeds {
            return;
        }

        let silent: Vec<_> = self.silent_seeds().collect();
        for seed in &silent {
            self.send_join(seed.addr, seed.cookie, cx);
        }
        if !silent.is_empty() {
            self.members.deadlines.arm(Timer::Join, cx.now + cx.config.membership.join_interval, cx.now);
        }
    }

    /// Returns the seeds at which no live member has answered a Join, although one might.
    pub(in crate::membership::swim) fn silent_seeds(&self) -> impl Iterator<Item = JoinTarget> {
        self.join_targets.others(self.members.local.configured_addr()).filter(|seed| {
            let has_answered = self.members.table.get(seed.member).is_some_and(Entry::is_live);
            !has_answered && !seed.is_other_cluster && !is_multicast_or_broadcast(seed.addr.ip())
        })
    }

    /// Sends a Join to each newly added address, and schedules its retries.
    pub(in crate::membership::swim) fn contact_new_addrs(&mut self, addrs: &[SocketAddr], cx: &mut Ctx<'_>) {
        if self.members.is_dormant() {
            return;
        }

        let local = self.members.local.configured_addr();
        if self.members.phase == Phase::Waiting {
            for addr in addrs {
                self.send_join(*addr, 0, cx);
            }
            return;
        }

        for addr in addrs.iter().filter(|addr| **addr != local) {
            self.send_join(*addr, 0, cx);
        }
        let is_retried = !self.join_targets.joined || cx.needs_silent_seeds;
        if is_retried && self.members.deadlines.at(Timer::Join).is_none() {
            self.members.deadlines.arm(Timer::Join, cx.now + cx.config.membership.join_interval, cx.now);
        }
    }

    /// Sends a Join with the local record to an address, and notes that a JoinEcho is expected from there.
    pub(in crate::membership::swim) fn send_join(&mut self, to: SocketAddr, cookie: u64, cx: &mut Ctx<'_>) {
        self.join_targets.update(to, JoinTarget::note_join_sent);

        // Only a Join from the main port can correct the learned port. The response to another one starts the count
        // again, so that every Join without the address could otherwise leave from a new port.
        if self.members.local.has_learned_addr {
            self.join_targets
                .update(to, |target| target.uses_new_port &= target.tries != TRIES_WITH_ADDRESS + 1);
        }
        self.join_targets.last_join_to = Some(to);

        // An address can be both a seed and a hint, and the hint may be dropped before the echo arrives.
        let uses_new_port = self.join_targets.uses_new_port(to);
        self.join_targets.update(to, |join_target| join_target.uses_new_port = uses_new_port);

        // Drop a cookie that gets no response. It is bound to an address, and this node may have moved since.
        let is_unanswered = self
            .join_targets
            .all_with_temporary()
            .any(|join_target| join_target.addr == to && join_target.tries > TRIES_MIN);
        if is_unanswered {
            // Otherwise the next echo, which may carry the same cookie, would be ignored as a repetition.
            self.join_targets.update(to, |join_target| join_target.cookie = 0);
        }

        let cookie = if is_unanswered || uses_new_port { 0 } else { cookie };
        if is_multicast_or_broadcast(to.ip()) {
            self.send_multicast_join(to, cx)
        } else {
            self.write_join(to, cookie, cx)
        }
    }

    pub(in crate::membership::swim) fn write_join(&mut self, to: SocketAddr, cookie: u64, cx: &mut Ctx<'_>) {
        self.join_targets
            .update(to, |join_target| join_target.awaits_answer |= ![0, Join::TO_GROUP].contains(&cookie));

        let local = &self.members.local;
        let own_addr_cookie = self.join_targets.own_addr_cookie(to, Record::trusted(&local.record()));
        let omits_addr = self.omits_learned_addr(to) || self.omits_configured_addr(to);
        let record = if omits_addr { local.record_at(UNKNOWN_ADDR) } else { local.record() };
        let cluster = &cx.config.cluster;
        let sent_cookie = own_addr_cookie.filter(|_| cookie == 0).unwrap_or(cookie);
        let join = Join { cookie: sent_cookie, cluster, record: Record::trusted(&record) }.into();

        if self.join_targets.uses_new_port(to) {
            let bytes = cx.link.standalone_datagram(to, &join);
            return self.join_targets.new_port_joins.push(TemporaryPortDatagram {
                to,
                bytes,
                reuses_port: cookie != 0,
            });
        }

        let mut datagram = cx.datagram(to, self.join_targets.member_hinted_at(to).unwrap_or(NodeId::NOBODY));
        let fits = datagram.push(&join);
        debug_assert!(fits, "the longest Join fits the minimum MTU");
        datagram.send_alone();
    }

    /// Handles a Join. A joiner without a valid cookie is sent one at its advertised address, and no state is
    /// kept for it (rules A2a and B10).
    pub(in crate::membership::swim) fn on_join(
        &mut self,
        source: &Source,
        join: &Join<'_>,
        cx: &mut Ctx<'_>,
    ) {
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

        if self.try_validate_path(source, join, cx) {
            // The sender may have moved during its join, so that every earlier answer went to its old address.
            return self.answer_join(source, true, cx);
        }

        let challenge = self.challenge(join.record, source.from, cx);
        let may_admit = self.members.phase == Phase::Running && source.sender != self.members.local.id;
        let validated = if may_admit { self.validated_addr(join, source.from, cx) } else { None };
        let Some(from) = validated else {
            // A known member at a different source address must validate that address (rule B16).
            let is_elsewhere =
                self.members.needs_path_validation(source) && join.record.addr() != source.from;
            let challenge =
                if is_elsewhere { self.challenge_at(source.from, join.record, cx) } else { challenge };
            return self.send_challenge(source, challenge, None, cx);
        };

        let matches_record = |entry: Entry<'_>| {
            entry.boot() == Some(join.record.boot())
                && entry.published().is_some_and(|stored| stored >= join.record.incarnation())
        };
        let stored = self.members.table.get(source.sender);
        let was_known = stored.is_some();
        let was_live = stored.is_some_and(|entry| entry.is_live() && matches_record(entry));

        let source = Source { from, delta: false, trust: Trust::Validated, ..*source };
        let mut reply = Reply::default();
        self.on_record(join.record, &source, &mut reply, cx);

        let stored = self.members.table.get(source.sender);
        if !self.members.has_room_for(source.sender, cx.config) {
            return send_refusal(&source, cx);
        }

        let Some(entry) = stored else { return };
        if entry.is_live() && matches_record(entry) {
            // A routine Join may come from a temporary port, which must not replace a path that works.
            let has_working_path = was_live && !entry.reach().accepts_new_path();
            if from != join.record.addr() && !has_working_path {
                self.use_join_path(source.sender, from);
            }
            self.answer_join(&source, was_live, cx);
            self.learn_address_from(source.from, cx);
            if !was_live {
                self.members.note_newcomer(source.sender, cx);
            }
            if !was_known {
                self.join_targets.add_joiner(source.sender);
            }
            self.on_joined(source.sender, cx);
        } else {
            self.members.reject_join(&source, join.record.boot(), cx);
        }
    }

    /// Returns the address for which the Join's cookie was issued, if any. The joiner's advertised address is
    /// tried first, and then its source address if that has a different IP (rule B18).
    fn validated_addr(&self, join: &Join<'_>, source: SocketAddr, cx: &Ctx<'_>) -> Option<SocketAddr> {
        let advertised = Some(join.record.addr()).filter(|advertised| is_reachable(*advertised))?;
        let other = Some(source).filter(|source| source.ip() != advertised.ip());
        let is_validated =
            |at: &SocketAddr| self.join_targets.is_valid_cookie(join.cookie, *at, join.record, cx.now);
        let is_main_port =
            || self.join_targets.is_valid_cookie(join.cookie ^ MAIN_PORT_MASK, source, join.record, cx.now);

        [Some(advertised), other]
            .into_iter()
            .flatten()
            .find(is_validated)
            .or_else(|| is_main_port().then_some(source))
    }

    /// Returns the challenge for a member that has introduced itself with its record.
    ///
    /// A symmetric NAT gives that member another port for each peer, so its advertised port may be closed to
    /// this node. A node that has not joined has no other way to learn of it, and uses the source port (rule
    /// B18).
    pub(in crate::membership::swim) fn challenge_introduction(
        &self,
        record: Record<'_>,
        from: SocketAddr,
        cx: &Ctx<'_>,
    ) -> Challenge {
        let has_other_port = record.addr().ip() == from.ip() && record.addr() != from;
        if self.join_targets.joined || !has_other_port {
            return self.challenge(record, from, cx);
        }

        let Challenge { to, cookie } = self.challenge_at(from, record, cx);
        Challenge { to, cookie: cookie ^ MAIN_PORT_MASK }
    }

    /// Returns the cookie that the record's subject must echo from its advertised address. If that address is
    /// not a valid destination, the cookie goes to the source address, and the joiner learns its address from
    /// the echo (rule A6).
    pub(in crate::membership::swim) fn challenge(
        &self,
        record: Record<'_>,
        from: SocketAddr,
        cx: &Ctx<'_>,
    ) -> Challenge {
        let advertised = record.addr();
        self.challenge_at(if is_reachable(advertised) { advertised } else { from }, record, cx)
    }

    /// Sends a JoinEcho if it fits in `limit` message bytes. No state is kept for the receiver.
    pub(in crate::membership::swim) fn send_challenge(
        &self,
        source: &Source,
        challenge: Challenge,
        limit: Option<usize>,
        cx: &mut Ctx<'_>,
    ) {
        let Challenge { to, cookie } = challenge;
        let name = self.id_usage(source.sender, cx);
        let mut datagram = cx.datagram(to, source.sender);
        datagram.limit(limit.unwrap_or(usize::MAX));
        if datagram.push(&JoinEcho { cookie, seen: source.from, name }.into()) {
            datagram.send_alone();
        }
    }

    /// If this node does not know its own address, asks a joiner for it, because the seeds may be dead (rule
    /// A6).
    fn learn_address_from(&mut self, joiner: SocketAddr, cx: &mut Ctx<'_>) {
        let is_unsure = self.members.local.has_guessed_addr && !joiner.ip().is_loopback();
        if (is_unsure || self.members.needs_address_for(joiner))
            && self.join_targets.add_seeds(&[joiner], Field::Seeds).is_ok()
        {
            self.send_join(joiner, 0, cx);
        }
    }

    /// Responds to a Join with the local record. A new or returning member also gets as many recent joiners'
    /// records as fit. A member that was already live does not need them: it contacts its seeds routinely,
    /// and reconciles its table with any seed that responds.
    fn answer_join(&self, source: &Source, was_live: bool, cx: &mut Ctx<'_>) {
        let answer = JoinAnswer {
            seen: source.from,
            shared: self.members.local.shared(),
            members: self.members.cluster_size(),
        };
        let now = cx.now;
        let mut datagram = cx.short_datagram(source.from, source.sender);
        datagram.push(&answer.into());

        let recent = self.join_targets.joiners.iter().rev().copied();
        let recent = recent.filter(|id| !was_live && *id != source.sender);
        for id in core::iter::once(self.members.local.id).chain(recent) {
            let mut buffer = RecordBuffer::new();
            let entry = self.members.table.get(id).filter(|entry| entry.is_live());
            let Some(entry) = entry else { continue };
            if entry.record(&mut buffer).is_some_and(|record| datagram.push(&Alive(record).into()))
                && let Some(verdict) = live_verdict_of(entry, &self.members.suspicions, now)
            {
                datagram.push(&verdict.into());
            }
        }

        datagram.send_alone();
    }

    /// Handles a JoinEcho by returning its cookie in a second Join, once this node has claimed its id. A node
    /// without an address adopts the observed address in the echo (rule A6).
    ///
    /// A repeated cookie gets no immediate response, because Joins and echoes could otherwise loop forever;
    /// the next retry carries it. Only one echo is accepted for each Join that this node initiated, so that
    /// forged echoes cannot make it flood an address (rule F6).
    ///
    /// A known member may also send an echo in response to this node's introduction. Such echoes are accepted
    /// once per member and probe interval.
    pub(in crate::membership::swim) fn on_join_echo(
        &mut self,
        source: &Source,
        echo: JoinEcho,
        cx: &mut Ctx<'_>,
    ) {
        let JoinEcho { cookie, seen, name } = echo;
        let is_running = self.members.phase == Phase::Running;
        let is_waiting = self.members.phase == Phase::Waiting;
        self.join_targets.drop_mismatched_hint(source);
        let from = self.target_of_join_echo(source);

        // A datagram sent from a temporary port reveals nothing about the main port.
        let seen = match self.members.local.addr.port() {
            port if port != 0 && self.join_targets.uses_new_port(from) => SocketAddr::new(seen.ip(), port),
            _ => seen,
        };

        // A Join from a new port may have reached a different process than the previous Join.
        let is_known = self.join_targets.has_cookie(from, cookie) && !self.join_targets.uses_new_port(from);
        let is_new = is_waiting || is_running && !is_known;
        let was_asked = is_new
            && (self.join_targets.take_awaits_join_echo(from)
                || self.join_targets.accept_multicast_responder(from));
        let omitted_learned_addr =
            was_asked && self.omits_learned_addr(from) && !self.members.local.has_guessed_addr;
        let omitted_configured_addr = was_asked && self.omits_configured_addr(from);
        if was_asked {
            self.join_targets.update(from, |join_target| {
                join_target.tries = 0;
                join_target.is_other_cluster = false;
            });
        }

        let is_used = was_asked || is_running && self.accepts_join_echo_from_member(source, name, cx);
        if !is_used {
            cx.stats.ignored_unknown_sender += 1;
            return;
        }

        if source.sender != self.members.local.id {
            self.review_guessed_addr(seen, cx);
        }

        // A load balancer that forwards from its own address appears as both ends.
        let is_balancer =
            seen == from && !self.join_targets.own.contains(seen, self.members.local.configured_addr());

        // Do not adopt a loopback address from this node's own echo, because other hosts cannot reach it.
        let is_own_loopback = source.sender == self.members.local.id && seen.ip().is_loopback();
        if (omitted_learned_addr || self.members.needs_address_for(seen))
            && is_reachable(seen)
            && !is_own_loopback
            && !is_balancer
        {
            if seen != self.members.local.addr {
                self.members.adopt_address(seen, cx);
            }
            // Earlier failures do not count against the new address.
            for join_target in self.join_targets.all_mut() {
                join_target.tries = 0;
            }
            // The cookie is bound to the source address. If that was a temporary port, the next Join gets
            // another echo, with a cookie for the advertised address.
            self.join_targets
                .update(from, |join_target| join_target.awaits_join_echo |= join_target.uses_new_port);
        } else if !was_asked && self.members.is_forgotten_behind_nat(seen, name) {
            if self.members.local.observed_addr.try_change(cx.now) {
                self.members.adopt_address(seen, cx);
            }
        } else if omitted_configured_addr || !was_asked && self.members.is_observation(seen, name) {
            self.on_observed_addr(source.sender, seen, cx);
        }

        self.join_targets.update(from, |join_target| join_target.cookie = cookie);
        if self.members.phase == Phase::Waiting {
            return self.on_id_usage_report(from, seen, name, cx);
        }
        if was_asked && self.reseed_if_cloned(name, source, cx) {
            return;
        }
        if seen != self.members.local.addr {
            self.challenge_self(cx);
        }

        // A member that knows this process would store the temporary port as its path, and lose it when the
        // port closes. The next Join uses the main port.
        let is_known_as_live =
            |holder: Holder| holder.state.is_live() && holder.boot == self.members.local.boot();
        if was_asked
            && self.join_targets.uses_new_port(from)
            && matches!(name, NameState::Held(holder) if is_known_as_live(holder))
        {
            return self.join_targets.update(from, |join_target| join_target.cookie = 0);
        }

        // Respond to a member at its validated address, which differs from its advertised address behind a
        // NAT.
        let stored = self.members.table.get(source.sender).and_then(Entry::send_addr);
        let to = if was_asked { from } else { stored.unwrap_or(from) };
        // Use the temporary port only if the echo responds to a Join from that port.
        self.join_targets.update(to, |join_target| join_target.uses_new_port &= was_asked);
        self.write_join(to, cookie, cx);
    }

    /// Reseeds if a JoinEcho shows this node's boot number at an incarnation that it has not reached, and
    /// returns whether it does (rule A2c). With encryption, the echo is the only response that such a clone
    /// gets, because its datagrams look like replays.
    fn reseed_if_cloned(&mut self, name: NameState, source: &Source, cx: &mut Ctx<'_>) -> bool {
        let NameState::Held(Holder { state, incarnation, boot, addr, .. }) = name else { return false };

        // With this node's address, the record is its own, and a duplicate has raised the incarnation.
        let is_cloned = boot == self.members.local.boot()
            && addr != self.members.local.addr
            && incarnation > self.members.local.incarnation()
            && self.members.is_plausible_for_local(incarnation);

        if is_cloned {
            let route = self.route(source, None);
            let update = UpdateWithBoot { boot, incarnation, rank: None, state, differs: false, route };
            self.on_update_with_boot(update, cx);
        }
        is_cloned
    }

    /// Repeats a rejected Join once this node has raised its incarnation. The next healing round would be too
    /// late: if both members advertise wrong addresses, the sender marks this node Down again before then
    /// (rule B18).
    pub(in crate::membership::swim) fn join_again(&mut self, source: &Source, cx: &mut Ctx<'_>) {
        let to = self.join_targets.answered_by((source.sender, source.boot)).unwrap_or(source.from);
        let pending = self
            .join_targets
            .all_with_temporary()
            .find(|join_target| join_target.addr == to && join_target.awaits_answer);
        let is_elsewhere =
            self.members.table.get(source.sender).is_some_and(|entry| !entry.is_at(source.from));
        if is_elsewhere
            && let Some(join_target) = pending
            && self.join_reply_limiter.try_acquire(source.sender, cx.config.membership.probe_interval, cx.now)
        {
            self.write_join(to, join_target.cookie, cx);
        }
    }

    /// Returns the join target whose Join a JoinEcho answers: the echo's source address, or a join target to
    /// which the sender is attributed. The cookie is returned to that join target instead of the source, so
    /// that a spoofer cannot direct traffic to a victim (rule B18).
    fn target_of_join_echo(&mut self, source: &Source) -> SocketAddr {
        // A member that was Down until this echo may have moved, so that only the join target leads to it.
        let is_reached =
            |entry: Entry<'_>| entry.is_live() && (!source.is_revived || entry.is_at(source.from));
        let is_expected =
            self.join_targets.all_with_temporary().any(|join_target| join_target.addr == source.from)
                || self.join_targets.found.remaining > 0
                || source.sender == self.members.local.id
                || self.members.table.get(source.sender).is_some_and(is_reached);
        if is_expected {
            return source.from;
        }
        self.join_targets
            .match_join_echo_to_target((source.sender, source.boot), &mut self.members.rng)
            .unwrap_or(source.from)
    }

    /// Returns whether a Join to `to` omits the learned address, because it is a guess, or earlier Joins got no response.
    ///
    /// An isolated node contacts one address at a time, so it adds up the unanswered Joins of all its join
    /// targets. A node with live peers still includes its address in every second Join, and in all Joins to
    /// live members (rule B18).
    fn omits_learned_addr(&self, to: SocketAddr) -> bool {
        if !self.members.local.has_learned_addr {
            return false;
        }
        if self.members.local.has_guessed_addr {
            return true;
        }

        let is_isolated = self.join_targets.joined && self.members.cluster_size() <= 1;
        let contacted = self.join_targets.all().filter(|join_target| is_isolated || join_target.addr == to);
        let tries = contacted.map(|join_target| join_target.tries).fold(0, u32::saturating_add);
        let is_known = || self.members.table.live_entries().any(|entry| entry.addr() == Some(to));
        let keeps_addr = self.members.cluster_size() > 1 && (tries.is_multiple_of(2) || is_known());
        tries > TRIES_WITH_ADDRESS && !keeps_addr
    }

    /// Returns whether a Join to `to` omits the configured address, because earlier Joins got no response.
    ///
    /// The receiver then sends its cookie to the Join's source address, so this is never done from a
    /// temporary port. The configured address itself does not change (rule B18).
    fn omits_configured_addr(&self, to: SocketAddr) -> bool {
        let is_silent =
            |join_target: JoinTarget| join_target.addr == to && join_target.tries > TRIES_WITH_ADDRESS;
        !self.members.local.has_learned_addr
            && self.members.phase == Phase::Running
            && !is_multicast_or_broadcast(to.ip())
            && !self.join_targets.uses_new_port(to)
            && self.join_targets.all().any(is_silent)
    }

    /// Returns whether to answer a known member's JoinEcho with a Join. A member sends such an echo after
    /// this node has introduced itself by sending its record. Each member gets at most one Join per probe
    /// interval.
    ///
    /// Without a pending introduction, two kinds of echo are ignored. An echo that already describes this
    /// node correctly comes from behind a load balancer. An echo shortly after the start is a late response
    /// to a multicast Join.
    fn accepts_join_echo_from_member(&mut self, source: &Source, name: NameState, cx: &Ctx<'_>) -> bool {
        let table = &self.members.table;
        let local = &self.members.local;
        let is_up_to_date = |holder: Holder| {
            let incarnation = table.get(local.id).map(Entry::incarnation);
            (holder.state, Some(holder.incarnation), holder.addr)
                == (MemberState::Alive, incarnation, local.addr)
        };
        let is_late = self.join_targets.last_join_to.is_some_and(|to| is_multicast_or_broadcast(to.ip()))
            && cx.now < self.join_targets.since + cx.config.membership.join_interval;
        let is_unrelated = local.unanswered_introductions == 0
            && (is_late || matches!(name, NameState::Held(holder) if is_up_to_date(holder)));

        !is_unrelated
            && table.get(source.sender).and_then(Entry::addr).is_some()
            && self.join_reply_limiter.try_acquire(source.sender, cx.config.membership.probe_interval, cx.now)
    }

    /// Handles a JoinAnswer, and starts a reconciliation with its sender to fetch the remaining records.
    pub(in crate::membership::swim) fn on_join_answer(
        &mut self,
        source: &mut Source,
        answer: &JoinAnswer,
        cx: &mut Ctx<'_>,
    ) {
        let from = self.join_targets.answered_by((source.sender, source.boot)).unwrap_or(source.from);
        if !self.join_targets.take_awaits_answer(from) {
            cx.stats.ignored_unknown_sender += 1;
            return;
        }

        source.answers_join = true;
        if self.join_targets.joined && self.silent_seeds().any(|seed| seed.addr == from) {
            cx.signals.push(Signal::LateSeed(source.sender));
        }

        self.join_targets.reported_members = self.join_targets.reported_members.max(answer.members);
        self.join_targets.drop_hints_unless_at(from);
        self.join_targets.update(from, |join_target| {
            join_target.member = source.sender;
            join_target.awaits_join_echo = false;
        });
        self.on_joined(source.sender, cx);

        if answer.members > 1 || self.members.cluster_size() > 2 {
            self.members.compare_with(source.sender, source.from, cx);
        }
    }

    /// Handles a JoinRefusal. The Joins continue, because the next departure makes room.
    pub(in crate::membership::swim) fn on_join_refusal(
        &mut self,
        source: &Source,
        refusal: JoinRefusal,
        cx: &mut Ctx<'_>,
    ) {
        let addr = self.join_targets.answered_by((source.sender, source.boot)).unwrap_or(source.from);
        if !self.join_targets.take_awaits_answer(addr) {
            cx.stats.ignored_unknown_sender += 1;
            return;
        }

        let JoinRefusal { members_max } = refusal;
        self.join_targets.update(addr, |join_target| join_target.tries = 0);
        cx.signals.push(Signal::JoinRefused(addr));
        if self.join_targets.take_refusal_notice(cx.now) {
            cx.out.notify(Notice::ClusterFull { addr, members_max });
        }
    }

    /// Handles a datagram from another cluster.
    ///
    /// A Join gets an echo without a cookie, no larger than the Join, so that its sender learns of the
    /// mistake. Such a response from a join target is reported to the application once. A multicast Join gets
    /// no response, because clusters may share a group.
    pub(crate) fn on_other_cluster(
        &mut self,
        mut datagram: Datagram<'_>,
        from: SocketAddr,
        cx: &mut Ctx<'_>,
    ) {
        let Header { sender, receiver, .. } = datagram.header;
        if is_multicast_join(&datagram) {
            return;
        }

        if matches!(datagram.messages.next(), Some(Ok(Message::Swim(Swim::Join(_))))) {
            let mut answer = cx.datagram(from, sender);
            answer.push(&JoinEcho { cookie: 0, seen: from, name: NameState::Unknown }.into());
            answer.send_alone();
        } else if self.join_targets.member_hinted_at(from).is_some() {
            // An outdated hint is not a configuration error, so it is not reported.
            self.join_targets.hinted.retain(|hint| hint.addr != from);
        } else if receiver == self.members.local.id
            && !self.join_targets.joined
            && self.join_targets.take_awaits_join_echo(from)
        {
            let was_known = self
                .join_targets
                .all()
                .any(|join_target| join_target.addr == from && join_target.is_other_cluster);
            self.join_targets.update(from, |join_target| {
                join_target.tries = 0;
                join_target.is_other_cluster = true;
            });
            if !was_known {
                cx.out.notify(Notice::SeedOfOtherCluster { addr: from });
            }
        }
    }

    /// Marks this node as joined at its first contact with a member since the start.
    pub(in crate::membership::swim) fn on_joined(&mut self, via: NodeId, cx: &mut Ctx<'_>) {
        if !self.join_targets.joined {
            self.join_targets.joined = true;
            self.members.deadlines.arm_by(Timer::Join, cx.now + cx.config.membership.join_interval, cx.now);
            cx.out.notify(Notice::Joined { via });
        }
    }
}
