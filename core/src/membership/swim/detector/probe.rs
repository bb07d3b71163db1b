//! Periodic probes. In each period, one member is pinged directly, and after a timeout again and through k
//! helpers (SWIM §3.1). The timing follows Lifeguard's local health (LHA-Probe), and helpers send nacks.
//! After a failed probe, several members are probed per period, because detecting the loss of a whole site
//! one member at a time would take minutes (rule C11).
//!
//! SWIM probes in shuffled rounds, so a failed member may go unprobed for several periods. Here, most probes
//! go to the live successor on the id ring (`ring_probes`), so every member is monitored almost continuously.
//!
//! ```text
//! period ─► ping ── probe_timeout ─► ping again, k × ping-req ── … ─► ping again ── end of period ─► suspect
//!                                          └► helper: ping ─► relayed ack, or a nack at 80 % of the timeout
//! ```

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use serde::Serialize;

use super::backoff::ProbeBackoff;
use super::ping::Pings;
use super::relay::Relays;
use crate::api::error::Misbehavior;
use crate::base::id::{MemberState, NodeId};
use crate::base::round_trip::{RecentRoundTrips, RoundTrip};
use crate::base::time::Time;
use crate::membership::swim::rules::{Claim, Timeout};
use crate::membership::swim::table::{Entry, ProbeAcks, Reachability, Update};
use crate::membership::swim::updates::accusation_of;
use crate::membership::swim::{Detector, Members, Membership, Source, Timer, send};
use crate::transport::context::{Ctx, Signal};
use crate::wire::{Accused, Ping, PingReq, RelayedAck, Trust};

/// The maximum number of members that are queued for an out-of-order probe.
const URGENT_PROBES_MAX: usize = 16;

/// Each failed probe causes this many probes in the next period, up to [`PROBES_MAX`] in total. The number of
/// probes therefore grows while more than a quarter of them fail.
const PROBES_PER_FAILURE: usize = 4;
const PROBES_MAX: usize = 64;

/// The current probes, relayed pings and on-demand pings. They share one sequence number space, so that an
/// ack identifies its ping.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(in crate::membership::swim) struct Prober {
    seq: u32,
    /// The number of consecutive regular probes that have gone to this node's successor on the id ring.
    ring_probes_sent: u8,
    /// The probes of this period, usually exactly one.
    probes: Vec<Probe>,
    /// The number of direct retries that remain for each probe.
    retries: u8,
    /// The interval between retries.
    retry_interval: Duration,
    /// The number of failed probes in the last period.
    failed: usize,
    /// The members to probe next, because they did not respond to another subsystem or to the last probe.
    urgent: VecDeque<NodeId>,
    /// The preferred intermediary for indirect probes, and the member that it reached when this node
    /// could not (rule B17).
    pub(in crate::membership::swim) intermediary: Option<(NodeId, NodeId)>,
    /// The earliest time of the next `NotReachedBy` notice.
    pub(in crate::membership::swim) next_notice_at: Time,
    /// The round-trip estimate from probes that were acknowledged without a retry.
    pub(in crate::membership::swim) round_trip: RoundTrip,
    pub(in crate::membership::swim) recent_round_trips: RecentRoundTrips,
    backoff: ProbeBackoff,
    pub(in crate::membership::swim) relays: Relays,
    pub(in crate::membership::swim) pings: Pings,
    /// Until this time, an ack may respond to a call.
    pub(super) reports_acks_until: Time,
}

/// A probe of this period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Probe {
    target: NodeId,
    /// The target's advertised address when the probe started. If the address has changed since, a missing
    /// ack proves nothing.
    addr: Option<SocketAddr>,
    /// The sequence number of pings to the advertised address. Pings to the target's alternative address
    /// (`path`) use the next number.
    seq: u32,
    path: Option<SocketAddr>,
    /// The send time of the first ping, or `None` after a retry.
    sent: Option<Time>,
    acks: ProbeAcks,
    /// The member that relayed the target's ack in an indirect probe.
    helper: Option<NodeId>,
    helpers: u8,
    nacks: u8,
}

impl Probe {
    const fn is_acked(self) -> bool {
        self.acks.record || self.acks.path || self.helper.is_some()
    }

    /// Returns which of the target's addresses have acknowledged the probe. `addr` is the address that the
    /// target advertises now.
    ///
    /// If the probed alternative address has become the advertised one, its ack counts for the advertised
    /// address. The target may have a new, untested alternative address by now.
    fn acks_for(self, addr: Option<SocketAddr>) -> ProbeAcks {
        let is_published = self.path.is_some() && self.path == addr;
        if self.acks.path && is_published { ProbeAcks { record: true, path: false } } else { self.acks }
    }

    /// Returns whether the helpers' silence points to this node's link. `bystanders` is the number of live
    /// members that could have helped.
    const fn is_silent(self, bystanders: usize) -> bool {
        let has_no_response = self.nacks == 0 && self.helper.is_none();
        match self.helpers {
            0 => false,
            // One silent helper may have failed itself, so it counts only if nobody else could be asked, and
            // the target is silent too.
            1 => has_no_response && bystanders <= 1 && !self.is_acked(),
            _ => has_no_response,
        }
    }

    /// Returns the local health penalty if the probe fails. Each helper that did not even send a nack
    /// suggests a local fault (Lifeguard §IV-A).
    const fn health_penalty(self) -> u8 {
        if self.helpers > 0 { self.helpers.saturating_sub(self.nacks) } else { 1 }
    }
}

/// The action after a probe timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Retry {
    pings: bool,
    /// The time until the next retry; `None` if this is the last one.
    next: Option<Duration>,
}

impl Prober {
    pub(in crate::membership::swim) const fn next_seq(&mut self) -> u32 {
        self.seq = self.seq.wrapping_add(1);
        self.seq
    }

    /// Reserves `count` consecutive sequence numbers and returns the first.
    pub(in crate::membership::swim) fn next_seqs(&mut self, count: u8) -> u32 {
        let first = self.next_seq();
        self.seq = self.seq.wrapping_add(u32::from(count) - 1);
        first
    }

    /// Registers a probe of `target` at its advertised address, and at its `path` if it has one.
    fn begin(
        &mut self,
        target: NodeId,
        addr: Option<SocketAddr>,
        path: Option<SocketAddr>,
        now: Time,
    ) -> Probe {
        let seq = self.next_seqs(1 + u8::from(path.is_some()));
        let probe = Probe {
            target,
            addr,
            seq,
            path,
            sent: Some(now),
            acks: ProbeAcks::default(),
            helper: None,
            helpers: 0,
            nacks: 0,
        };
        self.probes.push(probe);
        probe
    }

    /// Queues a member for an out-of-order probe.
    pub(in crate::membership::swim) fn probe_soon(&mut self, id: NodeId) {
        if self.urgent.len() < URGENT_PROBES_MAX && !self.urgent.contains(&id) {
            self.urgent.push_back(id);
        }
    }

    /// Takes no sample from the pings in flight, whose acks would measure a pause of this node (rule B27).
    pub(in crate::membership::swim) fn discard_samples(&mut self) {
        self.backoff.forget_overdue();
        for probe in &mut self.probes {
            probe.sent = None;
        }
    }

    /// Abandons the probes and relayed pings when the node stops.
    pub(in crate::membership::swim) fn stop(&mut self) {
        self.probes.clear();
        self.relays = Relays::default();
    }

    pub(in crate::membership::swim) fn has_unacked_probes(&self) -> bool {
        self.probes.iter().any(|probe| !probe.is_acked())
    }

    /// How many members are probed in the next period.
    fn probes_per_period(&self) -> usize {
        (self.failed * PROBES_PER_FAILURE).clamp(1, PROBES_MAX)
    }

    /// Consumes one retry. Returns `None` if all probes were acknowledged.
    fn on_timeout(&mut self) -> Option<Retry> {
        if !self.has_unacked_probes() {
            return None;
        }

        // After a retry, an ack no longer gives a reliable round trip.
        for probe in &mut self.probes {
            probe.sent = None;
        }

        let retries = self.retries;
        self.retries = retries.saturating_sub(1);
        Some(Retry { pings: retries > 0, next: (retries > 1).then_some(self.retry_interval) })
    }

    /// Records that a member has echoed a cookie from its alternative address. The echo counts as an ack.
    pub(in crate::membership::swim) fn note_path_validated(&mut self, target: NodeId) {
        if let Some(probe) = self.probes.iter_mut().find(|probe| probe.target == target) {
            probe.acks.path = true;
        }
    }

    fn probe_of(&mut self, seq: u32) -> Option<&mut Probe> {
        self.probes.iter_mut().find(|probe| probe.seq == seq)
    }

    /// Measures the round trip of a directly acknowledged ping, unless the ping was retried.
    fn measure(&mut self, author: NodeId, seq: u32, cx: &Ctx<'_>) {
        let probe = self.probe_of(seq).filter(|probe| probe.target == author && !probe.is_acked());
        if let Some(sent) = probe.and_then(|probe| probe.sent) {
            // A ping is retried long before this limit, so a longer sample measures a pause of this node.
            let settings = &cx.config.membership;
            let sample = cx.now.since(sent);
            let interval = settings.probe_interval;
            if sample <= interval || sample <= interval * settings.health_max.into() {
                self.round_trip.measure(sample);
                self.recent_round_trips.measure(author, sample);
            }
            self.backoff.measure(sent, settings, cx.now);
        } else {
            self.backoff.on_overdue_ack(author, seq, &cx.config.membership, cx.now);
        }
    }

    /// Records an ack from `author`, possibly relayed by `helper`. Returns whether it is the probe's first
    /// ack (rule A5).
    fn on_ack(&mut self, author: NodeId, seq: u32, helper: Option<NodeId>) -> bool {
        let matches_ack = |probe: &&mut Probe| {
            let is_for_path = probe.path.is_some() && probe.seq.wrapping_add(1) == seq;
            probe.target == author && (probe.seq == seq || is_for_path)
        };
        let Some(probe) = self.probes.iter_mut().find(matches_ack) else { return false };

        let is_first = !probe.is_acked();
        match helper {
            Some(_) => probe.helper = probe.helper.or(helper),
            None if probe.seq == seq => probe.acks.record = true,
            None => probe.acks.path = true,
        }
        is_first
    }

    pub(in crate::membership::swim) fn on_nack(&mut self, seq: u32) {
        if let Some(probe) = self.probe_of(seq) {
            probe.nacks = probe.nacks.saturating_add(1).min(probe.helpers);
        }
    }
}

impl Members {
    /// Pings a member, at both of its addresses if it is unclear which one works. A ping to a suspect also
    /// carries the suspicion (Lifeguard's buddy system).
    pub(in crate::membership::swim) fn ping_member(&self, id: NodeId, seq: u32, cx: &mut Ctx<'_>) {
        let Some(entry) = self.table.get(id) else { return };
        let to = entry.send_addr();
        let reach = entry.reach();
        let suspicion = self.suspicions.get(&id).filter(|suspicion| suspicion.was_pinged_repeatedly());
        let is_silent = suspicion.is_some_and(|suspicion| suspicion.is_silent(entry.last_heard()));
        if reach.prefers_advertised && !is_silent {
            return self.ping_advertised(id, seq, cx);
        }

        let other = if reach.uses_path { entry.addr() } else { reach.path };
        let other = if suspicion.is_some() || reach.failed_probes > 0 { other } else { None };
        for to in to.into_iter().chain(other) {
            self.ping_unresponsive(to, id, seq, cx);
        }
    }

    /// Pings a member that may have failed. If the member is marked Down, the same datagram tells it so.
    /// Telling it later, in response to its ack, could exceed the size limit for responses (rules B1 and F6).
    fn ping_unresponsive(&self, to: SocketAddr, id: NodeId, seq: u32, cx: &mut Ctx<'_>) {
        let down = self.table.get(id).filter(|entry| entry.state() == MemberState::Down);
        let Some(accused) = down.map(accusation_of) else { return self.ping_at(to, id, seq, cx) };
        send(to, id, &[accused.into(), Ping { seq, roots: self.roots(cx), kv: cx.kv.for_ping() }.into()], cx);
    }

    /// Pings a member at its advertised address.
    fn ping_advertised(&self, id: NodeId, seq: u32, cx: &mut Ctx<'_>) {
        if let Some(to) = self.table.get(id).and_then(Entry::addr) {
            self.ping_at(to, id, seq, cx);
        }
    }

    fn ping_at(&self, to: SocketAddr, id: NodeId, seq: u32, cx: &mut Ctx<'_>) {
        let ping = Ping { seq, roots: self.roots(cx), kv: cx.kv.for_ping() };
        let suspicion = self.accusation_for_ping(id, cx);
        let mut datagram = cx.datagram(to, id);
        if let Some(suspicion) = suspicion {
            datagram.push_typed(&suspicion);
        }
        datagram.push_typed(&ping);
        datagram.send();
    }

    /// Asks k other members (the helpers) to ping the target. Returns the number of members asked.
    ///
    /// The helpers are random, but with ring probes they include the target's predecessor, which may be the
    /// only member that a NAT lets through. If k is 0, one helper is still used after a missed probe, because
    /// the target may be reachable only indirectly.
    pub(in crate::membership::swim) fn ask_helpers(
        &mut self,
        target: NodeId,
        seq: u32,
        cx: &mut Ctx<'_>,
    ) -> u8 {
        let settings = &cx.config.membership;
        let was_silent = self.table.get(target).is_some_and(|entry| entry.reach().failed_probes > 0);
        let mut chosen = self.choose(settings.indirect_probes.max(was_silent.into()).into(), target);

        let is_responsive =
            |entry: &Entry<'_>| entry.state() == MemberState::Alive && entry.reach().failed_probes == 0;
        if settings.ring_probes > 0
            && let Some(predecessor) =
                self.table.ring_predecessor(target).filter(is_responsive).map(|entry| entry.id())
            && !chosen.contains(&predecessor)
            && let Some(first) = chosen.first_mut()
        {
            *first = predecessor;
        }

        for helper in &chosen {
            self.ask_helper(*helper, target, seq, false, cx);
        }
        let helpers = u8::try_from(chosen.len()).unwrap_or(u8::MAX);
        self.chosen = chosen;
        helpers
    }

    /// Asks one helper to ping the target. At exponentially growing intervals, the request also asks the
    /// target to ping this node, which reveals the target's source address.
    fn ask_helper(&self, helper: NodeId, target: NodeId, seq: u32, relayed: bool, cx: &mut Ctx<'_>) {
        let Some(to) = self.table.get(helper).and_then(Entry::send_addr) else { return };
        let calls = self.table.get(target).is_some_and(|entry| entry.reach().failed_probes.is_power_of_two());
        send(to, helper, &[PingReq { seq, target, calls, relayed }.into()], cx);
    }

    /// Returns the accusation to send with a ping, if the member is suspected and the buddy system is
    /// enabled.
    pub(in crate::membership::swim) fn accusation_for_ping(
        &self,
        id: NodeId,
        cx: &Ctx<'_>,
    ) -> Option<Accused> {
        if !cx.config.membership.buddy || !self.suspicions.contains_key(&id) {
            return None;
        }
        self.table.get(id).map(accusation_of)
    }
}

impl Detector {
    /// Ends the probes of the last period and starts the next ones.
    pub(in crate::membership::swim) fn start_probes(&mut self, members: &mut Members, cx: &mut Ctx<'_>) {
        self.finish_probes(members, cx);
        members.expire_link_incidents(cx);

        let settings = &cx.config.membership;
        let slowdown = u32::from(self.health.multiplier()).max(cx.backoff);
        // Leave at least a third of the period for the helpers.
        let timeout = settings.probe_timeout.min(settings.probe_interval * 2 / 3);
        let interval = settings.probe_interval * slowdown;
        let timeout = timeout * slowdown;
        members.deadlines.arm(Timer::Probe, cx.now + interval, cx.now);

        let Some(target) = self.next_target(members, settings.ring_probes) else { return };
        self.prober.retries = settings.probe_retries;
        self.prober.retry_interval =
            interval.saturating_sub(timeout) / u32::from(settings.probe_retries.max(1));
        members.deadlines.arm(Timer::ProbeTimeout, cx.now + timeout, cx.now);
        self.probe(members, target, cx);

        if self.prober.failed > 0 && cx.backoff == 1 {
            self.start_extra_probes(members, cx);
        }
    }

    /// Pings a member at its advertised address, and at its alternative address if necessary. If the member
    /// missed the last probe, also pings it through the preferred intermediary (rule B16).
    fn probe(&mut self, members: &mut Members, target: NodeId, cx: &mut Ctx<'_>) {
        members.table.seek(target);
        let Some(entry) = members.table.get(target) else { return };
        let reach = entry.reach();
        let Probe { seq, .. } = self.prober.begin(target, entry.addr(), reach.path, cx.now);
        cx.stats.probes += 1;

        members.ping_advertised(target, seq, cx);
        // Ping the alternative address now only if it is needed. Otherwise a retry pings it.
        if reach.needs_path()
            && let Some(path) = reach.path
        {
            members.ping_at(path, target, seq.wrapping_add(1), cx);
        }

        if reach.failed_probes > 0 {
            self.ping_via_intermediary(members, target, seq, false, cx);
        }
        if reach.heard_during_probe {
            members.table.set_reachability(target, Reachability { heard_during_probe: false, ..reach });
        }
    }

    /// Asks the preferred intermediary for indirect probes, if there is one, to ping the target.
    /// `relayed` is true if this node is itself acting as a helper.
    pub(in crate::membership::swim) fn ping_via_intermediary(
        &self,
        members: &Members,
        target: NodeId,
        seq: u32,
        relayed: bool,
        cx: &mut Ctx<'_>,
    ) {
        if let Some((intermediary, _)) =
            self.prober.intermediary.filter(|(intermediary, _)| *intermediary != target)
        {
            members.ask_helper(intermediary, target, seq, relayed, cx);
        }
    }

    /// Probes additional unsuspected members from the shuffled order, because recent probes have failed (rule
    /// B21).
    fn start_extra_probes(&mut self, members: &mut Members, cx: &mut Ctx<'_>) {
        let probes_per_period = self.prober.probes_per_period();
        for _ in 0..members.table.probed() {
            if self.prober.probes.len() >= probes_per_period {
                return;
            }
            let Some(target) = members.table.next_probe_target(&mut members.rng) else { return };
            let is_alive = members.table.get(target).is_some_and(|entry| entry.state() == MemberState::Alive);
            if is_alive && !self.prober.probes.iter().any(|probe| probe.target == target) {
                self.probe(members, target, cx);
            }
        }
    }

    /// Selects the next probe target. Urgent members come first. Otherwise, `ring_probes` probes of the ring
    /// successor alternate with one probe from the shuffled order (rule B20).
    fn next_target(&mut self, members: &mut Members, ring_probes: u8) -> Option<NodeId> {
        while let Some(id) = self.prober.urgent.pop_front() {
            if members
                .table
                .get(id)
                .is_some_and(|entry| entry.state() == MemberState::Alive && !entry.is_incompatible())
            {
                return Some(id);
            }
        }

        if self.prober.ring_probes_sent < ring_probes {
            self.prober.ring_probes_sent += 1;
            return members.table.ring_successor();
        }
        self.prober.ring_probes_sent = 0;
        members.table.next_probe_target(&mut members.rng)
    }

    /// Evaluates the period's probes, and suspects the targets that did not respond.
    fn finish_probes(&mut self, members: &mut Members, cx: &mut Ctx<'_>) {
        members.deadlines.cancel(Timer::ProbeTimeout);

        // A failed probe proves nothing if the target has changed its address, so it is repeated.
        let mut ended = core::mem::take(&mut self.prober.probes);
        ended.retain(|probe| {
            let addr = || members.table.get(probe.target).and_then(Entry::addr);
            let is_conclusive = probe.is_acked() || addr() == probe.addr;
            if !is_conclusive {
                self.prober.probe_soon(probe.target);
            }
            is_conclusive
        });

        // Neither this node nor the target can help.
        let bystanders = members.table.live().saturating_sub(2);
        for probe in ended.iter().copied() {
            if probe.is_silent(bystanders) {
                members.link_monitor.on_silent_probe();
            } else {
                members.link_monitor.on_answered_probe();
            }

            let addr = members.table.get(probe.target).and_then(Entry::addr);

            // An ack from the previous address must not end the use of a path. The new address is untested.
            if probe.acks.record && probe.addr != addr {
                self.prober.probe_soon(probe.target);
            } else {
                self.on_probe_result(members, probe.target, probe.acks_for(addr), probe.helper, cx);
            }
        }

        ended.retain(|probe| !probe.is_acked());
        self.prober.failed = ended.len();
        for probe in &ended {
            let Some(entry) = members.table.get(probe.target).filter(|entry| entry.is_live()) else {
                continue;
            };
            let incarnation = entry.incarnation();
            cx.stats.probes_failed += 1;
            self.health.worsen(probe.health_penalty());
            self.suspect(members, probe.target, incarnation, members.local.id, Timeout::Shrinking, cx);
        }

        // Reuse the allocation.
        ended.clear();
        self.prober.probes = ended;
    }

    /// Retries the unacknowledged probes, directly and through helpers (rule B19).
    pub(in crate::membership::swim) fn on_probe_timeout(&mut self, members: &mut Members, cx: &mut Ctx<'_>) {
        let period_end = members.deadlines.at(Timer::Probe).unwrap_or(cx.now);
        for probe in self.prober.probes.iter().filter(|probe| !probe.is_acked()) {
            if let Some(sent) = probe.sent {
                self.prober.backoff.on_overdue(probe.target, probe.seq, sent, period_end);
            }
        }

        let Some(Retry { pings, next }) = self.prober.on_timeout() else { return };
        if let Some(retry_interval) = next {
            members.deadlines.arm(Timer::ProbeTimeout, cx.now + retry_interval, cx.now);
        }

        for index in 0..self.prober.probes.len() {
            let probe = self.prober.probes[index];
            if probe.is_acked() {
                continue;
            }
            let Probe { target, seq, path, helpers, .. } = probe;

            let reach = members.table.get(target).map(Entry::reach).unwrap_or_default();
            if reach.uses_path {
                members.table.set_reachability(target, Reachability { is_late: true, ..reach });
                members.request_record_at_candidate_addr(target, cx);
            }

            // If the target's alternative address is needed, retries alternate between both addresses.
            // Otherwise only the last retry uses the alternative address, because a previously reachable
            // member may just be slow.
            let tries_path = if reach.needs_path() {
                self.prober.retries.is_multiple_of(2)
            } else {
                self.prober.retries == 0
            };
            if tries_path && let Some(path) = path {
                members.ping_unresponsive(path, target, seq.wrapping_add(1), cx);
            } else if pings && let Some(to) = members.table.get(target).and_then(Entry::addr) {
                members.ping_unresponsive(to, target, seq, cx);
            }

            if helpers == 0 {
                self.prober.probes[index].helpers = members.ask_helpers(target, seq, cx);
                self.ping_via_intermediary(members, target, seq, false, cx);
            }
        }
    }

    fn on_probe_ack(&mut self, members: &mut Members, author: NodeId, seq: u32, helper: Option<NodeId>) {
        if self.prober.on_ack(author, seq, helper) {
            if !self.prober.has_unacked_probes() {
                members.deadlines.cancel(Timer::ProbeTimeout);
            }
            self.health.improve();
        }
    }

    /// Handles an ack that a helper has relayed from the probe's target.
    pub(in crate::membership::swim) fn on_relayed_ack(
        &mut self,
        members: &mut Members,
        helper: NodeId,
        ack: RelayedAck,
        cx: &mut Ctx<'_>,
    ) {
        let RelayedAck { seq, author, incarnation, via } = ack;
        // A helper that failed earlier probes is evidently responding again. Do not wait for its next regular
        // probe, which could be minutes away in a large cluster.
        if members.table.get(helper).is_some_and(|entry| entry.reach().failed_probes > 1) {
            self.prober.probe_soon(helper);
        }

        // For future indirect probes, prefer the member that reached the ack's author directly.
        let helper = if via == NodeId::NOBODY { helper } else { via };
        if !members.is_plausible(author, incarnation) {
            return cx.stats.count_misbehavior(Misbehavior::Incarnation);
        }

        if self.prober.probe_of(seq).is_some_and(|probe| probe.target == author) {
            cx.signals.push(Signal::AckRelayed(author));
        }
        self.on_probe_ack(members, author, seq, Some(helper));
        self.report_ack(author, seq, Some(helper), cx);
        // The relayed ack may arrive after the probe has ended.
        self.remember_intermediary(members, helper, author);
        self.relay_ack(members, author, seq, helper, cx);

        if let Some(suspicion) = members.suspicions.get_mut(&author) {
            suspicion.last_ack = cx.now;
        }
        let revives = members.table.get(author).is_some_and(|entry| incarnation > entry.incarnation());
        if revives && author != members.local.id && members.may_be_live(author, cx) {
            members.set_verdict(author, Claim::new(incarnation, MemberState::Alive), cx.now.as_nanos(), cx);
            members.enqueue_update(author, Update::Verdict, cx);
        }
    }
}

impl Membership {
    /// Returns the factor by which periodic traffic slows down (rule B27).
    pub(crate) fn backoff(&self) -> u32 {
        self.detector.prober.backoff.factor()
    }

    /// Probes a member next, because it did not respond to another subsystem.
    pub(crate) fn probe_soon(&mut self, id: NodeId) {
        self.detector.prober.probe_soon(id);
    }

    /// Handles an ack that contains root hashes. A member includes them only if it considers this node alive
    /// at this node's current address.
    pub(in crate::membership::swim) fn on_ack_with_roots(
        &mut self,
        source: &Source,
        seq: u32,
        cx: &mut Ctx<'_>,
    ) {
        self.on_ack(source, seq, cx);
        self.members.local.observed_addr.on_advertised_addr_seen(source.sender);
        self.members.local.unanswered_introductions = 0;
    }

    /// Passes an ack to every component that may have sent the ping: probes, on-demand pings, a leave and
    /// relays.
    pub(in crate::membership::swim) fn on_ack(&mut self, source: &Source, seq: u32, cx: &mut Ctx<'_>) {
        self.detector.prober.measure(source.sender, seq, cx);
        if self.backoff() > 1 {
            self.members.link_monitor.on_delay(cx);
        }

        self.detector.on_probe_ack(&mut self.members, source.sender, seq, None);
        self.detector.complete_ping(&mut self.members, source.sender, seq, cx);
        self.detector.report_ack(source.sender, seq, None, cx);
        if source.trust == Trust::Validated {
            if self.members.table.has_reachability_state() {
                self.members.note_ack(source, cx);
            }
            self.on_leave_ack(source.sender, seq, cx);
        }
        self.detector.relay_ack(&mut self.members, source.sender, seq, NodeId::NOBODY, cx);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: NodeId = NodeId(7);

    #[test]
    fn unacked_probe_is_retried_until_retries_are_exhausted() {
        let retry_interval = Duration::from_millis(100);
        let mut prober = Prober { retries: 2, retry_interval, ..Prober::default() };
        let seq = prober.begin(TARGET, None, None, Time::ZERO).seq;
        assert_eq!(prober.on_timeout(), Some(Retry { pings: true, next: Some(retry_interval) }));
        assert_eq!(prober.on_timeout(), Some(Retry { pings: true, next: None }));
        assert_eq!(prober.on_timeout(), Some(Retry { pings: false, next: None }));
        assert!(prober.on_ack(TARGET, seq, None));
        assert_eq!(prober.on_timeout(), None);
    }

    #[test]
    fn missing_nacks_worsen_local_health() {
        let mut prober = Prober::default();
        let seq = prober.begin(TARGET, None, None, Time::ZERO).seq;
        assert_eq!(prober.probes[0].health_penalty(), 1, "no helper was asked");

        prober.probes[0].helpers = 3;
        prober.on_nack(seq + 1);
        assert_eq!(prober.probes[0].health_penalty(), 3);
        for _ in 0..2 {
            prober.on_nack(seq);
        }
        assert_eq!(prober.probes[0].health_penalty(), 1);
    }

    #[test]
    fn probe_is_completed_only_by_the_first_matching_ack() {
        let mut prober = Prober::default();
        let seq = prober.begin(TARGET, None, None, Time::ZERO).seq;
        assert!(!prober.on_ack(NodeId(8), seq, None) && !prober.on_ack(TARGET, seq + 1, None));
        assert!(prober.on_ack(TARGET, seq, None) && !prober.on_ack(TARGET, seq, None));
        assert!(!prober.has_unacked_probes());
    }

    #[test]
    fn ack_still_counts_when_an_alternative_address_becomes_the_advertised_one() {
        let [addr, path] = ["10.0.0.1:7", "10.0.0.2:7"].map(|addr| addr.parse().ok());
        let mut prober = Prober::default();
        let seq = prober.begin(TARGET, addr, path, Time::ZERO).seq;
        assert!(prober.on_ack(TARGET, seq + 1, None));
        let probe = prober.probes[0];
        assert_eq!(probe.acks_for(addr), ProbeAcks { record: false, path: true });
        assert_eq!(probe.acks_for(path), ProbeAcks { record: true, path: false });
    }
}
