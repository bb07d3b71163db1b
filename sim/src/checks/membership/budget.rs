//! CM9: no datagram exceeds the MTU, and no node gossips an update more than λ · ⌈log₁₀(n + 1)⌉ times. In the
//! steady state, each node stays within the byte rate that the configuration implies. That rate excludes lock
//! and register traffic, and two datagrams per healing round to silent addresses.

use core::time::Duration;
use std::collections::{BTreeSet, HashMap};

use bruit_core::wire::{
    Alive, Described, Forwarding, Kind, Message, Record, Swim, Verdict, cluster_tag, describe, open,
};
use bruit_core::{Incarnation, MemberChange, MemberState, NodeId, Notice, Time, broadcast::Repair};

use crate::base::Index;
use crate::checks::context::{CheckContext, change};
use crate::checks::election::has_tiny_limits;
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// The period over which steady-state traffic is measured.
const WINDOW: Duration = Duration::from_secs(20);

/// Checks that traffic stays within its bounds (CM9). The check decodes every datagram that is sent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Budget {
    gossip_counts: HashMap<Index, HashMap<Update, u32>>,
    claims: Claims,
    window: Option<Window>,
    /// The processes whose seeds are all silent. They keep sending join requests until a seed responds.
    joining: BTreeSet<Index>,
    /// The boot and sequence number of each process's latest datagram.
    latest: HashMap<Index, (u64, u64)>,
}

/// The claims about members in the datagram that a node is handling. The node responds directly to an accusation
/// that it can refute (rule B1), and to a record that a retired tombstone supersedes (rule B3).
#[derive(Clone, Debug, Default)]
struct Claims {
    receiver_and_sender: Option<(Index, NodeId)>,
    pending: Vec<(NodeId, Incarnation, MemberState)>,
}

impl Claims {
    fn on_datagram(&mut self, node: Index, bytes: &[u8], cx: &CheckContext<'_>) {
        self.pending.clear();
        let Ok(datagram) = open(bytes, cluster_tag(&cx.config.cluster)) else { return };
        self.receiver_and_sender = Some((node, datagram.header.sender));
        self.pending.extend(datagram.messages.map_while(Result::ok).filter_map(|message| match message {
            Message::Swim(Swim::Verdict(verdict)) => Some((verdict.id, verdict.incarnation, verdict.state)),
            Message::Swim(Swim::Alive(Alive(record))) => {
                Some((record.id(), record.incarnation(), MemberState::Alive))
            }
            _ => None,
        }));
    }

    /// Returns whether a verdict from `node` refutes a pending claim, and removes that claim.
    fn take_refuted(
        &mut self,
        node: Index,
        receiver: NodeId,
        verdict: &Verdict,
        cx: &CheckContext<'_>,
    ) -> bool {
        if self.receiver_and_sender != Some((node, receiver)) {
            return false;
        }

        let is_retired = Duration::from_millis(verdict.age.into()) >= cx.config.membership.forget_after / 2;
        let refutes = |&(id, incarnation, state): &(NodeId, Incarnation, MemberState)| {
            id == verdict.id
                && if state == MemberState::Alive {
                    is_retired && incarnation <= verdict.incarnation
                } else {
                    verdict.state == MemberState::Alive && incarnation < verdict.incarnation
                }
        };
        let Some(position) = self.pending.iter().position(refutes) else { return false };
        self.pending.swap_remove(position);
        true
    }
}

/// The identity of a gossiped update: member, incarnation, state, author of a suspicion, and record digest.
type Update = (NodeId, Incarnation, MemberState, NodeId, u64);

#[derive(Clone, Debug)]
struct Window {
    since: Time,
    bytes: HashMap<Index, u64>,
    /// The number of datagrams that each node sent to Down members and silent seeds.
    contacts: HashMap<Index, u32>,
}

impl Window {
    fn new(since: Time) -> Self {
        Self { since, bytes: HashMap::new(), contacts: HashMap::new() }
    }
}

impl Budget {
    /// Returns whether a datagram repeats the previous one under a different encryption key. All such copies
    /// have the same sequence number.
    pub(super) fn is_repeated(&mut self, from: Index, bytes: &[u8]) -> bool {
        let Ok(Described { header, .. }) = describe(bytes) else { return false };
        let number = (header.boot, header.sequence);
        header.sequence > 0 && self.latest.insert(from, number) == Some(number)
    }

    fn check_gossip(&mut self, from: Index, bytes: &[u8], cx: &CheckContext<'_>) -> Result<(), Violation> {
        let Ok(datagram) = open(bytes, cluster_tag(&cx.config.cluster)) else { return Ok(()) };

        // The gossip limit excludes responses to anti-entropy, joins and accusations. It also excludes
        // updates about the datagram's sender, and verdicts about its receiver.
        let messages = || datagram.messages.map_while(Result::ok);
        if messages().any(|message| matches!(message.kind(), Kind::Delta | Kind::JoinAnswer)) {
            return Ok(());
        }

        let receiver = datagram.header.receiver;
        let counts = self.gossip_counts.entry(from).or_default();
        for message in messages() {
            let update = match message {
                Message::Swim(Swim::Alive(Alive(record))) => {
                    (record.id(), record.incarnation(), MemberState::Alive, NodeId::NOBODY, digest(record))
                }
                Message::Swim(Swim::Verdict(verdict))
                    if verdict.id != receiver && !self.claims.take_refuted(from, receiver, &verdict, cx) =>
                {
                    let author =
                        if verdict.state == MemberState::Suspect { verdict.author } else { NodeId::NOBODY };
                    (verdict.id, verdict.incarnation, verdict.state, author, 0)
                }
                _ => continue,
            };
            if update.0 == datagram.header.sender {
                continue;
            }

            let count = counts.entry(update).or_insert(0);
            *count += 1;
            // A verdict (a member's state without its record) gets twice the limit. If the record arrives
            // later, the node starts its transmissions again, and also repeats any refutation.
            let is_record = update.4 != 0;
            let limit = cx.bounds.transmissions * if is_record { 1 } else { 2 };
            if *count > limit {
                let (id, incarnation, state, ..) = update;
                let text =
                    format!("gossiped {state:?} {id}@{incarnation} {count} times; the limit is {limit}");
                return Err(cx.violation(from, text));
            }
        }
        Ok(())
    }

    fn check_steady_state(
        &mut self,
        from: Index,
        bytes: &[u8],
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let stable_since = if cx.world.is_fully_connected() { cx.world.stable_since() } else { None };
        // The traffic estimate excludes broadcasts, so it applies only after broadcast traffic has ended.
        let stable_since = stable_since.map(|stable_since| {
            (stable_since + cx.bounds.agreement).max(cx.broadcast_idle_deadline(stable_since))
        });
        if stable_since.is_none_or(|stable_since| stable_since > cx.at) {
            self.discard_window();
            return Ok(());
        }
        self.count(from, bytes, cx)
    }

    pub(super) fn discard_window(&mut self) {
        self.window = None;
    }

    /// Records which processes have had no response from any seed.
    pub(super) fn track_joins(&mut self, event: &Happening<'_>) {
        match *event {
            Happening::Notice { node, notice: Notice::SeedSilent { .. } } => _ = self.joining.insert(node),
            Happening::Notice { node, notice: Notice::Joined { .. } } => _ = self.joining.remove(&node),
            _ => {}
        }
    }

    /// Adds a datagram to the current window, and compares a complete window with the budget.
    pub(super) fn count(
        &mut self,
        from: Index,
        bytes: &[u8],
        cx: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let window = self.window.get_or_insert_with(|| Window::new(cx.at));
        if self.joining.contains(&from) {
            return Ok(());
        }

        if is_contact_attempt(bytes, &cx.config.cluster) {
            *window.contacts.entry(from).or_insert(0) += 1;
        } else {
            let counted = bytes.len() - lock_summary_bytes(bytes, &cx.config.cluster);
            *window.bytes.entry(from).or_insert(0) += counted as u64;
        }

        let length = cx.at.since(window.since);
        if length < WINDOW {
            return Ok(());
        }

        // Attempts to heal a partition are at least 90 % of the configured interval apart.
        let healing_rounds =
            length.as_millis() * 10 / (cx.config.membership.heal_interval.as_millis() * 9) + 1;
        let contacts = window.contacts.iter().max_by_key(|(node, count)| (**count, **node));
        if let Some((node, count)) = contacts.filter(|(_, count)| u128::from(**count) > 2 * healing_rounds) {
            let text = format!(
                "contacted {count} silent addresses in {healing_rounds} heal intervals of {length:.0?}"
            );
            return Err(cx.violation(*node, text));
        }

        let voters = cx.node(from).and_then(|node| node.quorum().roster());
        let voters =
            voters.map_or(0, |roster| roster.nodes.values().filter(|seat| seat.voter).count() as u64);
        let per_second = cx.bounds.settled_bytes_per_second + lease_bytes_per_second(voters, cx) * voters;
        let cap = per_second * (length.as_secs() + 1);

        let worst = window
            .bytes
            .iter()
            .max_by_key(|(node, bytes)| (**bytes, **node))
            .map(|(node, bytes)| (*node, *bytes));
        self.window = None;
        match worst {
            Some((node, bytes)) if bytes > cap => {
                let text = format!("sent {bytes} bytes in {length:.0?} of steady state; the limit is {cap}");
                Err(cx.violation(node, text))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the traffic budget for the lease renewals to one voter. A leader renews three times per lease.
/// With `lease_term` set and at least three voters, it renews ten times per term instead.
fn lease_bytes_per_second(voters: u64, cx: &CheckContext<'_>) -> u64 {
    let default_rate = cx.bounds.lease_bytes_per_second;
    if voters < 3 {
        return default_rate;
    }

    let terms = cx.world.indices().filter_map(|index| cx.node(index)?.extended_config().election.lease_term);
    let Some(term) = terms.min() else { return default_rate };

    let bytes =
        (u128::from(default_rate) * cx.config.election.lease.as_nanos() * 10).div_ceil(term.as_nanos() * 3);
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

/// Returns whether a datagram asks for a message to be forwarded. Direct queries do not count: they have no
/// acknowledgement, so they are retried on all routes until the application responds (rule C15).
/// Neither do register messages, whose responses wait for a quorum.
fn requests_forwarding(bytes: &[u8], cluster: &str) -> bool {
    let Ok(datagram) = open(bytes, cluster_tag(cluster)) else { return false };
    datagram.messages.flatten().any(|message| {
        let Message::Forwarding(Forwarding::Forward(envelope)) = message else { return false };
        ![Kind::DirectQuery.tag(), Kind::RegisterBatch.tag()].contains(&envelope.message.first().copied())
    })
}

/// Reports a forwarded message as a violation if forwarding was unnecessary, because all direct links have
/// been lossless for long enough (rule B24).
fn check_forwarding(from: Index, cx: &CheckContext<'_>) -> Result<(), Violation> {
    // A leader with a full lock table does not respond, which looks like a broken link to the requester.
    if cx.nodes.loss_ppm() > 0 || !cx.world.is_fully_connected() || has_tiny_limits(from, cx) {
        return Ok(());
    }

    // Allow time after a link recovers, because a member keeps forwarding until its next direct probe
    // succeeds.
    let Some(before) = cx.at.since(Time::ZERO).checked_sub(cx.bounds.agreement) else { return Ok(()) };
    if cx.steady_since(Time::ZERO + before).is_none_or(|steady| steady.has_broken_link) {
        return Ok(());
    }
    Err(cx.violation(
        from,
        "sent a message through a forwarder in a steady cluster without loss or broken links",
    ))
}

/// Returns whether a datagram starts with a Join or the sender's own record. A node contacts silent seeds and
/// Down members in this way.
fn is_contact_attempt(bytes: &[u8], cluster: &str) -> bool {
    let Ok(mut datagram) = open(bytes, cluster_tag(cluster)) else { return false };
    match datagram.messages.next() {
        Some(Ok(Message::Swim(Swim::Join(_)))) => true,
        Some(Ok(Message::Swim(Swim::Alive(Alive(record))))) => record.id() == datagram.header.sender,
        _ => false,
    }
}

/// Returns how many bytes of a datagram summarise the held locks. These bytes count as lock traffic.
fn lock_summary_bytes(bytes: &[u8], cluster: &str) -> usize {
    let Ok(mut datagram) = open(bytes, cluster_tag(cluster)) else { return 0 };
    let messages = core::iter::from_fn(|| datagram.messages.next_whole()?.ok());
    messages
        .map(|message| if let Message::WithSummary(_, trailer) = message { trailer.summary.len() } else { 0 })
        .sum()
}

/// Returns the digest of a record. Different records with the same incarnation count as separate updates.
fn digest(record: Record<'_>) -> u64 {
    record
        .bytes()
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

impl Check<CheckContext<'_>> for Budget {
    fn observe(&mut self, event: &Happening<'_>, cx: &CheckContext<'_>) -> Result<(), Violation> {
        // After a leave, a process may gossip the same updates again.
        if let Happening::Crashed { node } | Happening::Notice { node, notice: Notice::Departed { .. } } =
            *event
        {
            self.gossip_counts.remove(&node);
        }
        if let Some((observer, MemberChange::Forgotten, member)) = change(event) {
            // Reset the member's gossip counts, because its updates count as new if it reappears.
            if let Some(counts) = self.gossip_counts.get_mut(&observer) {
                counts.retain(|update, _| update.0 != member.id);
            }
        }

        match *event {
            Happening::Delivered { to, bytes, port: BRUIT_PORT, .. } => {
                self.claims.on_datagram(to, bytes, cx)
            }
            Happening::Handled { .. } => self.claims.pending.clear(),
            _ => {}
        }
        self.track_joins(event);

        let Happening::Sent { from, bytes, port: BRUIT_PORT, .. } = *event else {
            return Ok(());
        };
        if self.is_repeated(from, bytes) {
            return Ok(());
        }

        let mtu = usize::from(cx.config.mtu);
        if bytes.len() > mtu {
            let text = format!("sent a datagram of {} bytes, above the mtu of {mtu}", bytes.len());
            return Err(cx.violation(from, text));
        }

        cx.count_evaluation();
        self.check_gossip(from, bytes, cx)?;

        // The estimate excludes lock and register traffic, which depends on the application, and the periodic
        // digests of pull repair.
        let pulls = matches!(cx.config.broadcast.repair, Repair::Ask(_));
        let is_extra = |kind| {
            matches!(kind, Kind::Lock | Kind::RegisterBatch | Kind::Forward | Kind::Forwarded)
                || pulls && kind == Kind::States
        };
        let is_counted = !describe(bytes).is_ok_and(|datagram| datagram.kinds().any(is_extra));
        if !is_counted && requests_forwarding(bytes, &cx.config.cluster) {
            check_forwarding(from, cx)?;
        }
        if is_counted { self.check_steady_state(from, bytes, cx) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::fixture::{Fixture, incarnation};
    use crate::network::forge;
    use bruit_core::wire::{Alive, Forward, Kind, Record, Verdict};
    use bruit_core::{MemberState, NodeId};
    use core::time::Duration;

    /// Returns a suspicion of member 3 by member 1, sent to `receiver`.
    fn suspicion(receiver: u64) -> Vec<u8> {
        verdict(1, receiver, 0, MemberState::Suspect)
    }

    /// Returns a datagram from `sender` to `receiver` with a verdict about member 3.
    fn verdict(sender: u64, receiver: u64, counter: u32, state: MemberState) -> Vec<u8> {
        let incarnation = incarnation(1, counter);
        let author = NodeId(1);
        let verdict = Verdict { id: NodeId(3), incarnation, state, removed: false, age: 0, author };
        forge::datagram(&forge::header("fixture", NodeId(sender), NodeId(receiver)), &[verdict.into()])
    }

    /// Returns the datagram with which member 1 contacts a Down member.
    fn contact() -> Vec<u8> {
        let record = forge::record(1, incarnation(1, 0)).encode();
        let header = forge::header("fixture", NodeId(1), NodeId(2));
        forge::datagram(&header, &[Alive(Record::read(&record).expect("the record was just encoded")).into()])
    }

    #[test]
    fn datagram_above_the_mtu_is_detected() {
        Fixture::new(2, "CM9").sends(0, &[0; 1_401]).assert_violation("1401 bytes");
    }

    #[test]
    fn excessive_gossip_of_an_update_is_detected() {
        let mut history = Fixture::new(3, "CM9");
        for _ in 0..2 * history.bounds().transmissions {
            history.sends(0, &suspicion(2)).assert_passes();
        }
        history.sends(0, &suspicion(2)).assert_violation("Suspect n3@1.0");
    }

    #[test]
    fn first_reply_that_refutes_a_suspicion_is_exempt_from_the_gossip_limit() {
        let refutation = |counter| verdict(1, 2, counter, MemberState::Alive);
        let mut history = Fixture::new(3, "CM9");
        for _ in 0..100 {
            history
                .delivers(1, 0, &verdict(2, 1, 0, MemberState::Suspect))
                .sends(0, &refutation(1))
                .assert_passes();
            history.handles(0);
        }

        for _ in 0..history.bounds().transmissions {
            history.delivers(1, 0, &verdict(2, 1, 0, MemberState::Suspect));
            history.sends(0, &refutation(1)).sends(0, &refutation(1)).assert_passes();
            history.handles(0).sends(0, &refutation(1)).assert_passes();
        }
        history.sends(0, &refutation(1)).assert_violation("Alive n3@1.0+1");
    }

    #[test]
    fn gossip_limit_applies_to_replies_that_fail_to_refute_a_suspicion() {
        let mut history = Fixture::new(3, "CM9");
        for _ in 0..=2 * history.bounds().transmissions {
            history.delivers(1, 0, &verdict(2, 1, 1, MemberState::Suspect));
            history.sends(0, &verdict(1, 2, 1, MemberState::Alive)).handles(0);
        }
        history.assert_violation("Alive n3@1.0+1");
    }

    #[test]
    fn excessive_steady_state_traffic_is_detected() {
        let mut history = Fixture::new(2, "CM9");
        let bound = history.bounds().agreement;
        history.after(bound);
        for _ in 0..300 {
            history.after(Duration::from_millis(100)).sends(0, &[0; 1_000]);
        }
        history.assert_violation("steady state");
    }

    #[test]
    fn excessive_traffic_to_unresponsive_addresses_is_detected() {
        let mut history = Fixture::new(2, "CM9");
        let bound = history.bounds().agreement;
        history.after(bound);
        for _ in 0..30 {
            history.after(Duration::from_secs(5)).sends(0, &contact());
        }
        history.assert_passes();

        for _ in 0..30 {
            history.after(Duration::from_secs(1)).sends(0, &contact());
        }
        history.assert_violation("silent addresses");
    }

    #[test]
    fn suspicion_sent_to_the_suspect_is_exempt_from_the_gossip_limit() {
        let mut history = Fixture::new(3, "CM9");
        for _ in 0..100 {
            history.after(Duration::from_secs(1)).sends(0, &suspicion(3)).assert_passes();
        }
    }

    #[test]
    fn forwarding_without_a_broken_link_is_detected() {
        let envelope = Forward { to: NodeId(3), message: &[0; 8] };
        let datagram = forge::datagram(&forge::header("fixture", NodeId(1), NodeId(2)), &[envelope.into()]);
        let mut history = Fixture::new(3, "CM9");
        let bound = history.bounds().agreement;

        history
            .without_timers()
            .all_members_up()
            .partitions(0, 2)
            .after(bound)
            .sends(0, &datagram)
            .assert_passes();
        history.heals().sends(0, &datagram).assert_passes();
        history.after(bound).sends(0, &datagram).assert_violation("through a forwarder");
    }

    #[test]
    fn only_direct_queries_may_be_forwarded_while_all_links_work() {
        let forwarded = |kind: Kind| {
            // The check reads only the tag of the enclosed message.
            let mut message = [0; 8];
            message[0] = kind.tag().expect("a known kind has a tag");
            let envelope = Forward { to: NodeId(3), message: &message };
            forge::datagram(&forge::header("fixture", NodeId(1), NodeId(2)), &[envelope.into()])
        };
        let mut history = Fixture::new(3, "CM9");
        let bound = history.bounds().agreement;
        history.without_timers().all_members_up().after(bound * 2);

        history.sends(0, &forwarded(Kind::DirectQuery)).assert_passes();
        history.sends(0, &forwarded(Kind::Lock)).assert_violation("through a forwarder");
    }
}
