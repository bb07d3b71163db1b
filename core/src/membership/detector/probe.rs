//! The failure detector: one member a period is pinged directly, then again and through k helpers (SWIM §3.1). The timing
//! follows Lifeguard's local health (LHA-Probe), and the helpers send nacks. After a probe that failed
//! several members are probed in a period: when a whole site goes, one at a time would take minutes
//! (rule C11).
//!
//! SWIM probes all members in shuffled rounds, so for some periods after a failure nobody may have the turn of the member
//! that failed. Here most probes go to the next living member in the order of ids (`ring_probes`): every member is watched
//! by one other nearly all the time.
//!
//! ```text
//! period ─► ping ── probe_timeout ─► ping again, k × ping-req ── … ─► ping again ── end of period ─► suspect
//!                                          └► helper: ping ─► relayed ack, or a nack at 80 % of the timeout
//! ```

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::backoff::Backoff;
use super::ping::Pings;
use super::relay::Relays;
use crate::base::id::{MemberState, NodeId};
use crate::base::round_trip::{RecentRoundTrips, RoundTrip};
use crate::base::time::Time;
use crate::context::Ctx;
use crate::error::Misbehavior;
use crate::membership::rules::{Claim, Timeout};
use crate::membership::table::{Answers, Entry, Reach, Update};
use crate::membership::updates::accusation_of;
use crate::membership::{Detector, Members, Membership, Source, Timer, send};
use crate::wire::{Accused, Ping, PingReq, RelayedAck, Trust};

/// The most members that wait to be probed out of their turn.
const URGENT_MAX: usize = 16;

/// Each failed probe lets so many members be probed in the next period, up to [`PROBES_MAX`]. So their number
/// grows while more than a quarter of them fail.
const PROBES_FOR_FAILED: usize = 4;
const PROBES_MAX: usize = 64;

/// The probes of this period, the pings for other members, and the pings of the application. All of them
/// share one series of sequence numbers, so that the number of an ack names the ping that it answers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::membership) struct Prober {
    seq: u32,
    /// The probes of the next living member on the ring since the last one of the shuffled round.
    on_ring: u8,
    /// The probes of this period. Nearly always it is one.
    open: Vec<Probe>,
    /// The direct pings that may follow the first one of each, and the time between those after the first
    /// retry.
    retries: u8,
    pause: Duration,
    /// The number of probes of the last period that have failed.
    failed: usize,
    /// The members that are probed next, because they have not answered another machine or the last probe.
    urgent: VecDeque<NodeId>,
    /// A helper, and the member that it has reached although that answers this node at no address (rule B17).
    pub(in crate::membership) bridge: Option<(NodeId, NodeId)>,
    /// The time from which on the application is told again that a member does not reach this node.
    pub(in crate::membership) tell_at: Time,
    /// The round trips of the probes that were answered at once.
    pub(in crate::membership) round_trip: RoundTrip,
    pub(in crate::membership) recent_round_trips: RecentRoundTrips,
    backoff: Backoff,
    pub(in crate::membership) relays: Relays,
    pub(in crate::membership) pings: Pings,
}

/// A probe of this period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Probe {
    target: NodeId,
    /// The address in the record. If the member has published another one meanwhile, its silence says nothing.
    addr: Option<SocketAddr>,
    /// The number of the pings to the address in the record. Those to the path have the next one, if there
    /// are any.
    seq: u32,
    path: Option<SocketAddr>,
    /// The time of the first ping, until another one follows.
    sent: Option<Time>,
    answers: Answers,
    /// The helper that has relayed an ack.
    helper: Option<NodeId>,
    helpers: u8,
    nacks: u8,
}

impl Probe {
    const fn is_answered(self) -> bool {
        self.answers.record || self.answers.path || self.helper.is_some()
    }

    /// What has answered, if the record of the target names this address by now. A target that has published its path
    /// has answered there: another path may have come in its place.
    fn answers_at(self, addr: Option<SocketAddr>) -> Answers {
        let is_published = self.path.is_some() && self.path == addr;
        if self.answers.path && is_published { Answers { record: true, path: false } } else { self.answers }
    }

    /// The number of failures that count against the health of this node if the probe was not answered: a
    /// helper that did not even send a nack is a sign that the fault is here (Lifeguard §IV-A).
    const fn blame(self) -> u8 {
        if self.helpers > 0 { self.helpers.saturating_sub(self.nacks) } else { 1 }
    }
}

/// The steps to take when some probes are not answered in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Retry {
    pings: bool,
    /// The time until the next retry; `None` if this is the last one.
    next: Option<Duration>,
}

impl Prober {
    pub(in crate::membership) const fn next_seq(&mut self) -> u32 {
        self.seq = self.seq.wrapping_add(1);
        self.seq
    }

    /// Takes `count` consecutive sequence numbers and returns the first one.
    pub(in crate::membership) fn next_seqs(&mut self, count: u8) -> u32 {
        let first = self.next_seq();
        self.seq = self.seq.wrapping_add(u32::from(count) - 1);
        first
    }

    /// Begins the probe of `target` at the address in its record, and perhaps at its `path`.
    fn begin(
        &mut self,
        target: NodeId,
        addr: Option<SocketAddr>,
        path: Option<SocketAddr>,
        now: Time,
    ) -> Probe {
        let seq = self.next_seqs(1 + u8::from(path.is_some()));
        let (sent, answers, helper) = (Some(now), Answers::default(), None);
        let probe = Probe { target, addr, seq, path, sent, answers, helper, helpers: 0, nacks: 0 };
        self.open.push(probe);
        probe
    }

    /// Probes a member next.
    pub(in crate::membership) fn hurry(&mut self, id: NodeId) {
        if self.urgent.len() < URGENT_MAX && !self.urgent.contains(&id) {
            self.urgent.push_back(id);
        }
    }

    /// Gives up the probes and the relayed pings, because the node stops.
    pub(in crate::membership) fn stop(&mut self) {
        self.open.clear();
        self.relays = Relays::default();
    }

    pub(in crate::membership) fn is_open(&self) -> bool {
        self.open.iter().any(|probe| !probe.is_answered())
    }

    /// How many members are probed in the next period.
    fn width(&self) -> usize {
        (self.failed * PROBES_FOR_FAILED).clamp(1, PROBES_MAX)
    }

    /// Spends one retry of the probes, unless all were answered.
    fn on_timeout(&mut self) -> Option<Retry> {
        if !self.is_open() {
            return None;
        }
        self.open.iter_mut().for_each(|probe| probe.sent = None);
        let retries = self.retries;
        self.retries = retries.saturating_sub(1);
        Some(Retry { pings: retries > 0, next: (retries > 1).then_some(self.pause) })
    }

    /// Notes that a member has sent a number back from its path, which is as good as an ack.
    pub(in crate::membership) fn note_proof(&mut self, target: NodeId) {
        if let Some(probe) = self.open.iter_mut().find(|probe| probe.target == target) {
            probe.answers.path = true;
        }
    }

    fn probe_of(&mut self, seq: u32) -> Option<&mut Probe> {
        self.open.iter_mut().find(|probe| probe.seq == seq)
    }

    /// Measures the round trip of a ping that was answered directly, unless it was repeated.
    fn measure(&mut self, author: NodeId, seq: u32, cx: &Ctx<'_>) {
        let probe = self.probe_of(seq).filter(|probe| probe.target == author && !probe.is_answered());
        if let Some(sent) = probe.and_then(|probe| probe.sent) {
            self.round_trip.measure(cx.now.since(sent));
            self.recent_round_trips.measure(author, cx.now.since(sent));
            self.backoff.measure(sent, &cx.config.membership, cx.now);
        } else {
            self.backoff.on_other_ack(author, seq, &cx.config.membership, cx.now);
        }
    }

    /// Notes an ack of `author`, which a helper may have relayed. Returns whether it is the first that
    /// answers a probe (rule A5).
    fn on_ack(&mut self, author: NodeId, seq: u32, helper: Option<NodeId>) -> bool {
        let is_of = |probe: &&mut Probe| {
            probe.target == author
                && (probe.seq == seq || probe.path.is_some() && probe.seq.wrapping_add(1) == seq)
        };
        let Some(probe) = self.open.iter_mut().find(is_of) else { return false };
        let is_first = !probe.is_answered();
        match helper {
            Some(_) => probe.helper = probe.helper.or(helper),
            None if probe.seq == seq => probe.answers.record = true,
            None => probe.answers.path = true,
        }
        is_first
    }

    pub(in crate::membership) fn on_nack(&mut self, seq: u32) {
        if let Some(probe) = self.probe_of(seq) {
            probe.nacks = probe.nacks.saturating_add(1).min(probe.helpers);
        }
    }
}

impl Members {
    /// Pings a member, and at both of its addresses if it is in doubt where it answers. If the member is
    /// suspected, the same datagram carries the suspicion (Lifeguard's buddy system).
    pub(in crate::membership) fn ping_member(&self, id: NodeId, seq: u32, cx: &mut Ctx<'_>) {
        let Some(entry) = self.table.get(id) else { return };
        let (to, reach) = (entry.reached_at(), entry.reach());
        let suspicion = self.suspicions.get(&id).filter(|suspicion| suspicion.is_asked_again());
        let is_silent = suspicion.is_some_and(|suspicion| suspicion.is_silent(entry.last_heard()));
        if reach.is_back && !is_silent {
            return self.ping_at_record(id, seq, cx);
        }
        let other = if reach.uses_path { entry.addr() } else { reach.path };
        let other = other.filter(|_| suspicion.is_some() || reach.silent > 0);
        to.into_iter().chain(other).for_each(|to| self.ping_again(to, id, seq, cx));
    }

    /// Pings a member that is in doubt. If it has been declared Down meanwhile, it is told so: its answer may be too
    /// short for an accusation in return (rules B1 and F6).
    fn ping_again(&self, to: SocketAddr, id: NodeId, seq: u32, cx: &mut Ctx<'_>) {
        let down = self.table.get(id).filter(|entry| entry.state() == MemberState::Down);
        let Some(accused) = down.map(accusation_of) else { return self.ping_at(to, id, seq, cx) };
        send(to, id, &[accused.into(), Ping { seq, roots: self.roots(cx), kv: cx.kv.to_ask() }.into()], cx);
    }

    /// Pings a member at the address in its record.
    fn ping_at_record(&self, id: NodeId, seq: u32, cx: &mut Ctx<'_>) {
        if let Some(to) = self.table.get(id).and_then(Entry::addr) {
            self.ping_at(to, id, seq, cx);
        }
    }

    fn ping_at(&self, to: SocketAddr, id: NodeId, seq: u32, cx: &mut Ctx<'_>) {
        let ping = Ping { seq, roots: self.roots(cx), kv: cx.kv.to_ask() };
        let suspicion = self.suspicion_to_tell(id, cx);
        let mut datagram = cx.datagram(to, id);
        if let Some(suspicion) = suspicion {
            datagram.push_known(&suspicion);
        }
        datagram.push_known(&ping);
        datagram.send();
    }

    /// Asks k other members to ping the target: the one that does so anyway, if most probes go to the next on the
    /// ring, and random ones. A translator may let nobody else in. If k is 0, one is asked for a member that the last
    /// probe did not reach either: perhaps only others reach it. Returns their number.
    pub(in crate::membership) fn ask_helpers(&mut self, target: NodeId, seq: u32, cx: &mut Ctx<'_>) -> u8 {
        let settings = &cx.config.membership;
        let was_silent = self.table.get(target).is_some_and(|entry| entry.reach().silent > 0);
        let mut chosen = self.choose(settings.indirect_probes.max(was_silent.into()).into(), target);
        let reaches = |entry: &Entry<'_>| entry.state() == MemberState::Alive && entry.reach().silent == 0;
        if settings.ring_probes > 0
            && let Some(watcher) = self.table.watcher_of(target).filter(reaches).map(|entry| entry.id())
            && !chosen.contains(&watcher)
            && let Some(place) = chosen.first_mut()
        {
            *place = watcher;
        }
        chosen.iter().for_each(|helper| self.ask_helper(*helper, target, seq, false, cx));
        let helpers = u8::try_from(chosen.len()).unwrap_or(u8::MAX);
        self.chosen = chosen;
        helpers
    }

    /// Asks one member to ping the target. Now and then the target is to ping this node as well, which then
    /// learns from where it is heard.
    fn ask_helper(&self, helper: NodeId, target: NodeId, seq: u32, relayed: bool, cx: &mut Ctx<'_>) {
        let Some(to) = self.table.get(helper).and_then(Entry::reached_at) else { return };
        let calls = self.table.get(target).is_some_and(|entry| entry.reach().silent.is_power_of_two());
        send(to, helper, &[PingReq { seq, target, calls, relayed }.into()], cx);
    }

    /// The suspicion of a member, if the member is suspected and the settings say that it is told.
    pub(in crate::membership) fn suspicion_to_tell(&self, id: NodeId, cx: &Ctx<'_>) -> Option<Accused> {
        self.suspicions.get(&id).filter(|_| cx.config.membership.buddy)?;
        self.table.get(id).map(accusation_of)
    }
}

impl Detector {
    /// Ends the probes of the last period and starts the next ones.
    pub(in crate::membership) fn start_probes(&mut self, members: &mut Members, cx: &mut Ctx<'_>) {
        self.finish_probes(members, cx);
        let settings = &cx.config.membership;
        let stretch = u32::from(self.health.multiplier()).max(cx.backoff);
        // The helpers need time as well.
        let timeout = settings.probe_timeout.min(settings.probe_interval * 2 / 3);
        let (interval, timeout) = (settings.probe_interval * stretch, timeout * stretch);
        members.deadlines.arm(Timer::Probe, cx.now + interval, cx.now);
        let Some(target) = self.next_target(members, settings.ring_probes) else { return };
        self.prober.retries = settings.probe_retries;
        self.prober.pause = interval.saturating_sub(timeout) / u32::from(settings.probe_retries.max(1));
        members.deadlines.arm(Timer::ProbeTimeout, cx.now + timeout, cx.now);
        self.probe(members, target, cx);
        if self.prober.failed > 0 && cx.backoff == 1 {
            self.probe_more(members, cx);
        }
    }

    /// Pings a member at the address in its record, at its path if that may be needed, and through the bridge
    /// if it was silent (rule B16).
    fn probe(&mut self, members: &mut Members, target: NodeId, cx: &mut Ctx<'_>) {
        members.table.seek(target);
        let Some(entry) = members.table.get(target) else { return };
        let reach = entry.reach();
        let Probe { seq, .. } = self.prober.begin(target, entry.addr(), reach.path, cx.now);
        cx.stats.probes += 1;
        members.ping_at_record(target, seq, cx);
        // Else a retry goes to the path.
        let path = reach.path.filter(|_| reach.needs_path());
        path.into_iter().for_each(|path| members.ping_at(path, target, seq.wrapping_add(1), cx));
        if reach.silent > 0 {
            self.ask_bridge(members, target, seq, false, cx);
        }
        if reach.is_heard {
            members.table.set_reach(target, Reach { is_heard: false, ..reach });
        }
    }

    /// Asks the helper that has last reached a member that this node does not, if there is one. `relayed`
    /// says that this node itself was asked by another member.
    pub(in crate::membership) fn ask_bridge(
        &self,
        members: &Members,
        target: NodeId,
        seq: u32,
        relayed: bool,
        cx: &mut Ctx<'_>,
    ) {
        if let Some((bridge, _)) = self.prober.bridge.filter(|(bridge, _)| *bridge != target) {
            members.ask_helper(bridge, target, seq, relayed, cx);
        }
    }

    /// Probes further members of the shuffled round that nobody suspects, because some of the last ones have
    /// not answered (rule B21).
    fn probe_more(&mut self, members: &mut Members, cx: &mut Ctx<'_>) {
        let width = self.prober.width();
        for _ in 0..members.table.probed() {
            if self.prober.open.len() >= width {
                return;
            }
            let Some(target) = members.table.next_probed(&mut members.rng) else { return };
            let is_alive = members.table.get(target).is_some_and(|entry| entry.state() == MemberState::Alive);
            if is_alive && !self.prober.open.iter().any(|probe| probe.target == target) {
                self.probe(members, target, cx);
            }
        }
    }

    /// The member to probe: the next living one on the ring, and after so many probes of it the next of the shuffled round (rule B20).
    fn next_target(&mut self, members: &mut Members, ring_probes: u8) -> Option<NodeId> {
        while let Some(id) = self.prober.urgent.pop_front() {
            if members
                .table
                .get(id)
                .is_some_and(|entry| entry.state() == MemberState::Alive && !entry.is_foreign())
            {
                return Some(id);
            }
        }
        if self.prober.on_ring < ring_probes {
            self.prober.on_ring += 1;
            return members.table.next_on_ring();
        }
        self.prober.on_ring = 0;
        members.table.next_probed(&mut members.rng)
    }

    /// Suspects the members whose probes have not been answered.
    fn finish_probes(&mut self, members: &mut Members, cx: &mut Ctx<'_>) {
        members.deadlines.cancel(Timer::ProbeTimeout);
        let mut ended = core::mem::take(&mut self.prober.open);
        ended.retain(|probe| {
            let addr = || members.table.get(probe.target).and_then(Entry::addr);
            let is_judged = probe.is_answered() || addr() == probe.addr;
            if !is_judged {
                self.prober.hurry(probe.target);
            }
            is_judged
        });
        for probe in ended.iter().copied() {
            let answers = probe.answers_at(members.table.get(probe.target).and_then(Entry::addr));
            self.note_answers(members, probe.target, answers, probe.helper, cx);
        }
        ended.retain(|probe| !probe.is_answered());
        self.prober.failed = ended.len();
        for probe in &ended {
            let Some(entry) = members.table.get(probe.target).filter(|entry| entry.is_live()) else {
                continue;
            };
            let incarnation = entry.incarnation();
            cx.stats.probes_failed += 1;
            self.health.worsen(probe.blame());
            self.suspect(members, probe.target, incarnation, members.own.id, Timeout::Shrinking, cx);
        }
        ended.clear();
        self.prober.open = ended;
    }

    /// Pings the members that have not answered in time once more, and through helpers (rule B19).
    pub(in crate::membership) fn on_probe_timeout(&mut self, members: &mut Members, cx: &mut Ctx<'_>) {
        let period_end = members.deadlines.at(Timer::Probe).unwrap_or(cx.now);
        for probe in self.prober.open.iter().filter(|probe| !probe.is_answered()) {
            if let Some(sent) = probe.sent {
                self.prober.backoff.on_overdue(probe.target, probe.seq, sent, period_end);
            }
        }

        let Some(Retry { pings, next }) = self.prober.on_timeout() else { return };
        if let Some(pause) = next {
            members.deadlines.arm(Timer::ProbeTimeout, cx.now + pause, cx.now);
        }
        for place in 0..self.prober.open.len() {
            let probe = self.prober.open[place];
            if probe.is_answered() {
                continue;
            }
            let Probe { target, seq, path, helpers, .. } = probe;
            // The two addresses take turns, or the last ping goes to the path: a member that was reached so far may
            // just be slow.
            let reach = members.table.get(target).map(Entry::reach).unwrap_or_default();
            if reach.uses_path {
                members.table.set_reach(target, Reach { is_late: true, ..reach });
                members.invite_candidate(target, cx);
            }
            let tries_path = if reach.needs_path() {
                self.prober.retries.is_multiple_of(2)
            } else {
                self.prober.retries == 0
            };
            match path.filter(|_| tries_path) {
                Some(path) => members.ping_again(path, target, seq.wrapping_add(1), cx),
                None if pings => {
                    let to = members.table.get(target).and_then(Entry::addr);
                    to.into_iter().for_each(|to| members.ping_again(to, target, seq, cx));
                }
                _ => {}
            }
            if helpers == 0 {
                self.prober.open[place].helpers = members.ask_helpers(target, seq, cx);
                self.ask_bridge(members, target, seq, false, cx);
            }
        }
    }

    fn answer_probe(&mut self, members: &mut Members, author: NodeId, seq: u32, helper: Option<NodeId>) {
        if self.prober.on_ack(author, seq, helper) {
            if !self.prober.is_open() {
                members.deadlines.cancel(Timer::ProbeTimeout);
            }
            self.health.improve();
        }
    }

    /// Handles an ack of the probe's target that a helper has relayed.
    pub(in crate::membership) fn on_relayed_ack(
        &mut self,
        members: &mut Members,
        helper: NodeId,
        ack: RelayedAck,
        cx: &mut Ctx<'_>,
    ) {
        let RelayedAck { seq, author, incarnation, via } = ack;
        // The helper responds again. In a large cluster, its next regular probe could be minutes away.
        if members.table.get(helper).is_some_and(|entry| entry.reach().silent > 1) {
            self.prober.hurry(helper);
        }
        // Who has reached the author itself is asked from now on.
        let helper = if via == NodeId::NOBODY { helper } else { via };
        if !members.is_credible(author, incarnation) {
            return cx.stats.count_misbehavior(Misbehavior::Incarnation);
        }
        self.answer_probe(members, author, seq, Some(helper));
        // Its answer may come after the end of the probe.
        self.note_bridge(members, helper, author);
        self.answer_relay(members, author, seq, helper, cx);
        if let Some(suspicion) = members.suspicions.get_mut(&author) {
            suspicion.vouched = cx.now;
        }
        let revives = members.table.get(author).is_some_and(|entry| incarnation > entry.incarnation());
        if revives && author != members.own.id && members.may_be_live(author, cx) {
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

    /// Probes a member next, because it has not answered another machine.
    pub(crate) fn on_silent(&mut self, id: NodeId) {
        self.detector.prober.hurry(id);
    }

    /// Handles an ack with roots: its sender holds this node alive at its address.
    pub(in crate::membership) fn on_own_ack(&mut self, source: &Source, seq: u32, cx: &mut Ctx<'_>) {
        self.on_ack(source, seq, cx);
        self.members.own.sights.contradict(source.sender);
        self.members.own.introduced = 0;
    }

    /// Passes an ack to everything that may have sent its ping: the probe, the application's pings, a leave, and the
    /// relays.
    pub(in crate::membership) fn on_ack(&mut self, source: &Source, seq: u32, cx: &mut Ctx<'_>) {
        self.detector.prober.measure(source.sender, seq, cx);
        self.detector.answer_probe(&mut self.members, source.sender, seq, None);
        self.detector.answer_ping(&mut self.members, source.sender, seq, cx);
        if source.standing == Trust::Validated {
            if self.members.table.are_any_astray() {
                self.members.note_ack(source, cx);
            }
            self.on_leave_ack(source.sender, seq, cx);
        }
        self.detector.answer_relay(&mut self.members, source.sender, seq, NodeId::NOBODY, cx);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: NodeId = NodeId(7);

    #[test]
    fn unanswered_probes_are_repeated_until_their_retries_are_spent() {
        let pause = Duration::from_millis(100);
        let mut prober = Prober { retries: 2, pause, ..Prober::default() };
        let seq = prober.begin(TARGET, None, None, Time::ZERO).seq;
        assert_eq!(prober.on_timeout(), Some(Retry { pings: true, next: Some(pause) }));
        assert_eq!(prober.on_timeout(), Some(Retry { pings: true, next: None }));
        assert_eq!(prober.on_timeout(), Some(Retry { pings: false, next: None }));
        assert!(prober.on_ack(TARGET, seq, None));
        assert_eq!(prober.on_timeout(), None);
    }

    #[test]
    fn missing_nacks_count_against_the_health_of_this_node() {
        let mut prober = Prober::default();
        let seq = prober.begin(TARGET, None, None, Time::ZERO).seq;
        assert_eq!(prober.open[0].blame(), 1, "no helper was asked");
        prober.open[0].helpers = 3;
        prober.on_nack(seq + 1);
        assert_eq!(prober.open[0].blame(), 3);
        (0..2).for_each(|_| prober.on_nack(seq));
        assert_eq!(prober.open[0].blame(), 1);
    }

    #[test]
    fn only_the_targets_first_ack_with_the_right_number_answers_a_probe() {
        let mut prober = Prober::default();
        let seq = prober.begin(TARGET, None, None, Time::ZERO).seq;
        assert!(!prober.on_ack(NodeId(8), seq, None) && !prober.on_ack(TARGET, seq + 1, None));
        assert!(prober.on_ack(TARGET, seq, None) && !prober.on_ack(TARGET, seq, None));
        assert!(!prober.is_open());
    }

    #[test]
    fn a_target_that_has_published_its_path_has_answered_at_its_record() {
        let [addr, path] = ["10.0.0.1:7", "10.0.0.2:7"].map(|addr| addr.parse().ok());
        let mut prober = Prober::default();
        let seq = prober.begin(TARGET, addr, path, Time::ZERO).seq;
        assert!(prober.on_ack(TARGET, seq + 1, None));
        let probe = prober.open[0];
        assert_eq!(probe.answers_at(addr), Answers { record: false, path: true });
        assert_eq!(probe.answers_at(path), Answers { record: true, path: false });
    }
}
