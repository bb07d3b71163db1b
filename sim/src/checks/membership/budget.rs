//! CM9: no datagram is longer than the mtu; no node passes on an update more than λ · ⌈log₁₀(n + 1)⌉ times; and in a settled
//! cluster no node sends more bytes a second than the configuration promises, beside those of locks and two datagrams in each healing to those that
//! do not answer.

use core::time::Duration;
use std::collections::{BTreeSet, HashMap};

use bruit_core::wire::{Alive, Described, Kind, Message, Record, Swim, Verdict, cluster_tag, describe, open};
use bruit_core::{Incarnation, MemberChange, MemberState, NodeId, Notice, Time, broadcast::Repair};

use crate::base::Index;
use crate::checks::election::has_tiny_limits;
use crate::checks::scene::{CheckContext, change};
use crate::kernel::{Check, Happening, Violation};
use crate::network::BRUIT_PORT;

/// The time over which the bytes of a settled node are counted.
const WINDOW: Duration = Duration::from_secs(20);

/// CM9: decodes every datagram that is sent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Budget {
    passed_on: HashMap<Index, HashMap<Update, u32>>,
    doubts: Doubts,
    window: Option<Window>,
    /// The processes whose seeds are all silent. They ask them all the time, until one answers.
    joining: BTreeSet<Index>,
    /// The boot and the number of the latest datagram of each process.
    latest: HashMap<Index, (u64, u64)>,
}

/// The doubts in the datagram that a node handles now: what its sender says of members that it does not hold alive. Who knows
/// of a refutation owes the sender one answer to each (rule B1).
#[derive(Clone, Debug, Default)]
struct Doubts {
    heard_by: Option<(Index, NodeId)>,
    of: Vec<(NodeId, Incarnation)>,
}

impl Doubts {
    fn hear(&mut self, node: Index, bytes: &[u8], scene: &CheckContext<'_>) {
        self.of.clear();
        let Ok(datagram) = open(bytes, cluster_tag(&scene.config.cluster)) else { return };
        self.heard_by = Some((node, datagram.header.sender));
        self.of.extend(datagram.messages.map_while(Result::ok).filter_map(|message| match message {
            Message::Swim(Swim::Verdict(it)) if it.state != MemberState::Alive => {
                Some((it.id, it.incarnation))
            }
            _ => None,
        }));
    }

    /// Whether a verdict of `node` answers a doubt; if so, the doubt is answered.
    fn answers(&mut self, node: Index, receiver: NodeId, verdict: &Verdict) -> bool {
        let refutes = |(id, incarnation): &(NodeId, Incarnation)| {
            (*id, verdict.state) == (verdict.id, MemberState::Alive) && *incarnation < verdict.incarnation
        };
        let place = self.of.iter().position(refutes).filter(|_| self.heard_by == Some((node, receiver)));
        place.map(|place| self.of.swap_remove(place)).is_some()
    }
}

/// An update as gossip counts it: member, incarnation, state, author of a suspicion, and digest of a record.
type Update = (NodeId, Incarnation, MemberState, NodeId, u64);

#[derive(Clone, Debug)]
struct Window {
    since: Time,
    bytes: HashMap<Index, u64>,
    /// The datagrams with which each node contacted members that are Down, and silent seeds.
    contacts: HashMap<Index, u32>,
}

impl Window {
    fn new(since: Time) -> Self {
        Self { since, bytes: HashMap::new(), contacts: HashMap::new() }
    }
}

impl Budget {
    /// Whether a datagram is the same as the one before, under another key. All forms of one have one number.
    pub(super) fn is_repeated(&mut self, from: Index, bytes: &[u8]) -> bool {
        let Ok(Described { header, .. }) = describe(bytes) else { return false };
        let number = (header.boot, header.sequence);
        header.sequence > 0 && self.latest.insert(from, number) == Some(number)
    }

    fn gossip(&mut self, from: Index, bytes: &[u8], scene: &CheckContext<'_>) -> Result<(), Violation> {
        let Ok(datagram) = open(bytes, cluster_tag(&scene.config.cluster)) else { return Ok(()) };
        // Answers to a reconciliation, a join or a doubt are not gossip, nor are verdicts that are sent to their subject,
        // nor updates that a member sends about itself.
        let messages = || datagram.messages.map_while(Result::ok);
        if messages().any(|message| matches!(message.kind(), Kind::Delta | Kind::JoinAnswer)) {
            return Ok(());
        }
        let receiver = datagram.header.receiver;
        let counts = self.passed_on.entry(from).or_default();
        for message in messages() {
            let update = match message {
                Message::Swim(Swim::Alive(Alive(record))) => {
                    (record.id(), record.incarnation(), MemberState::Alive, NodeId::NOBODY, digest(record))
                }
                Message::Swim(Swim::Verdict(verdict))
                    if verdict.id != receiver && !self.doubts.answers(from, receiver, &verdict) =>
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
            // The record that belongs to a verdict may arrive after it, and restarts its transmissions; a refutation is sent
            // once more behind the record.
            let is_record = update.4 != 0;
            let limit = scene.bounds.transmissions * if is_record { 1 } else { 2 };
            if *count > limit {
                let (id, incarnation, state, ..) = update;
                let text =
                    format!("gossiped {state:?} {id}@{incarnation} {count} times; the limit is {limit}");
                return Err(scene.violation(from, text));
            }
        }
        Ok(())
    }

    fn settled(&mut self, from: Index, bytes: &[u8], scene: &CheckContext<'_>) -> Result<(), Violation> {
        let calm = scene.world.calm().filter(|_| scene.world.is_whole());
        // The estimate does not include broadcasts.
        let calm = calm.map(|calm| (calm + scene.bounds.agreement).max(scene.quiet_from(calm)));
        if calm.is_none_or(|calm| calm > scene.at) {
            self.discard_window();
            return Ok(());
        }
        self.count(from, bytes, scene)
    }

    pub(super) fn discard_window(&mut self) {
        self.window = None;
    }

    /// Records which processes have only silent seeds.
    pub(super) fn track_joins(&mut self, happening: &Happening<'_>) {
        match *happening {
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
        scene: &CheckContext<'_>,
    ) -> Result<(), Violation> {
        let window = self.window.get_or_insert_with(|| Window::new(scene.at));
        if self.joining.contains(&from) {
            return Ok(());
        }
        if is_contact(bytes, &scene.config.cluster) {
            *window.contacts.entry(from).or_insert(0) += 1;
        } else {
            let counted = bytes.len() - summary_bytes(bytes, &scene.config.cluster);
            *window.bytes.entry(from).or_insert(0) += counted as u64;
        }
        let length = scene.at.since(window.since);
        if length < WINDOW {
            return Ok(());
        }
        // The shortest pause between two healings is nine tenths of the interval.
        let healings = length.as_millis() * 10 / (scene.config.membership.heal_interval.as_millis() * 9) + 1;
        let contacts = window.contacts.iter().max_by_key(|(node, count)| (**count, **node));
        if let Some((node, count)) = contacts.filter(|(_, count)| u128::from(**count) > 2 * healings) {
            let text =
                format!("contacted {count} silent addresses in {healings} heal intervals of {length:.0?}");
            return Err(scene.violation(*node, text));
        }
        let voters = scene.node(from).and_then(|node| node.quorum().roster());
        let voters =
            voters.map_or(0, |roster| roster.nodes.values().filter(|seat| seat.voter).count() as u64);
        let per_second =
            scene.bounds.settled_bytes_per_second + lease_bytes_per_second(voters, scene) * voters;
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
                Err(scene.violation(node, text))
            }
            _ => Ok(()),
        }
    }
}

/// Returns the budget for the renewals to one voter. A leader renews three times per lease, or ten times per
/// term if it has one and there are at least three voters.
fn lease_bytes_per_second(voters: u64, scene: &CheckContext<'_>) -> u64 {
    let usual = scene.bounds.lease_bytes_per_second;
    let terms =
        scene.world.indices().filter_map(|index| scene.node(index)?.extended_config().election.lease_term);
    let Some(term) = terms.min().filter(|_| voters >= 3) else { return usual };

    let bytes =
        (u128::from(usual) * scene.config.election.lease.as_nanos() * 10).div_ceil(term.as_nanos() * 3);
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

/// Rejects a request to forward a message, if every direct link has long worked without loss (rule B24).
fn check_forwarding(from: Index, scene: &CheckContext<'_>) -> Result<(), Violation> {
    // A full lock table does not respond, which looks like a broken link.
    if scene.nodes.loss_ppm() > 0 || !scene.world.is_whole() || has_tiny_limits(from, scene) {
        return Ok(());
    }

    // A member uses a forwarder until its next probe of the receiver succeeds.
    let Some(before) = scene.at.since(Time::ZERO).checked_sub(scene.bounds.agreement) else { return Ok(()) };
    if scene.steady_since(Time::ZERO + before).is_none_or(|steady| steady.has_broken_link) {
        return Ok(());
    }
    Err(scene.violation(
        from,
        "sent a message through a forwarder in a steady cluster without loss or broken links",
    ))
}

/// Whether a datagram begins with a Join, or with the sender's own record: so are silent seeds and Down members contacted.
fn is_contact(bytes: &[u8], cluster: &str) -> bool {
    let Ok(mut datagram) = open(bytes, cluster_tag(cluster)) else { return false };
    match datagram.messages.next() {
        Some(Ok(Message::Swim(Swim::Join(_)))) => true,
        Some(Ok(Message::Swim(Swim::Alive(Alive(record))))) => record.id() == datagram.header.sender,
        _ => false,
    }
}

/// The size of the summaries of held locks in a datagram, which count as lock traffic.
fn summary_bytes(bytes: &[u8], cluster: &str) -> usize {
    let Ok(mut datagram) = open(bytes, cluster_tag(cluster)) else { return 0 };
    let messages = core::iter::from_fn(|| datagram.messages.next_whole()?.ok());
    messages.map(|it| if let Message::WithSummary(_, trailer) = it { trailer.summary.len() } else { 0 }).sum()
}

/// The digest of a record. Two records of one incarnation are two updates.
fn digest(record: Record<'_>) -> u64 {
    record
        .bytes()
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

impl Check<CheckContext<'_>> for Budget {
    fn observe(&mut self, happening: &Happening<'_>, scene: &CheckContext<'_>) -> Result<(), Violation> {
        // After a leave, a process may gossip the same updates again.
        if let Happening::Crashed { node } | Happening::Notice { node, notice: Notice::Departed { .. } } =
            *happening
        {
            self.passed_on.remove(&node);
        }
        if let Some((observer, MemberChange::Forgotten, member)) = change(happening) {
            // If the member appears again, its updates are new.
            if let Some(counts) = self.passed_on.get_mut(&observer) {
                counts.retain(|update, _| update.0 != member.id);
            }
        }
        match *happening {
            Happening::Delivered { to, bytes, port: BRUIT_PORT, .. } => self.doubts.hear(to, bytes, scene),
            Happening::Handled { .. } => self.doubts.of.clear(),
            _ => {}
        }
        self.track_joins(happening);
        let Happening::Sent { from, bytes, port: BRUIT_PORT, .. } = *happening else {
            return Ok(());
        };
        if self.is_repeated(from, bytes) {
            return Ok(());
        }
        let mtu = usize::from(scene.config.mtu);
        if bytes.len() > mtu {
            let text = format!("sent a datagram of {} bytes, above the mtu of {mtu}", bytes.len());
            return Err(scene.violation(from, text));
        }
        scene.judges();
        self.gossip(from, bytes, scene)?;
        // The estimate includes neither locks, which cost those that use them, nor the questions of a pull, which never end.
        let pulls = matches!(scene.config.broadcast.repair, Repair::Ask(_));
        let is_extra = |kind| {
            matches!(kind, Kind::Lock | Kind::Forward | Kind::Forwarded) || pulls && kind == Kind::States
        };
        let is_counted = !describe(bytes).is_ok_and(|it| it.kinds().any(is_extra));
        if !is_counted && describe(bytes).is_ok_and(|it| it.kinds().any(|kind| kind == Kind::Forward)) {
            check_forwarding(from, scene)?;
        }
        if is_counted { self.settled(from, bytes, scene) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use crate::checks::fixture::{Fixture, incarnation};
    use crate::network::forge;
    use bruit_core::wire::{Alive, Forward, Record, Verdict};
    use bruit_core::{MemberState, NodeId};
    use core::time::Duration;

    /// A suspicion of member 3 by member 1, sent to `receiver`.
    fn suspicion(receiver: u64) -> Vec<u8> {
        verdict(1, receiver, 0, MemberState::Suspect)
    }

    /// What `sender` tells `receiver` of the state of member 3.
    fn verdict(sender: u64, receiver: u64, counter: u32, state: MemberState) -> Vec<u8> {
        let (incarnation, author) = (incarnation(1, counter), NodeId(1));
        let verdict = Verdict { id: NodeId(3), incarnation, state, removed: false, age: 0, author };
        forge::datagram(&forge::header("fixture", NodeId(sender), NodeId(receiver)), &[verdict.into()])
    }

    /// The record of member 1 itself, as a Down member receives it.
    fn contact() -> Vec<u8> {
        let record = forge::record(1, incarnation(1, 0)).encode();
        let header = forge::header("fixture", NodeId(1), NodeId(2));
        forge::datagram(&header, &[Alive(Record::read(&record).expect("it is one")).into()])
    }

    #[test]
    fn a_datagram_above_the_mtu_is_found() {
        Fixture::new(2, "CM9").sends(0, &[0; 1_401]).fires("1401 bytes");
    }

    #[test]
    fn an_update_that_is_passed_on_too_often_is_found() {
        let mut history = Fixture::new(3, "CM9");
        for _ in 0..2 * history.bounds().transmissions {
            history.sends(0, &suspicion(2)).is_silent();
        }
        history.sends(0, &suspicion(2)).fires("Suspect n3@1.0");
    }

    #[test]
    fn a_refutation_is_an_answer_once_for_each_doubt_and_at_once() {
        let refutation = |counter| verdict(1, 2, counter, MemberState::Alive);
        let mut history = Fixture::new(3, "CM9");
        for _ in 0..100 {
            history
                .delivers(1, 0, &verdict(2, 1, 0, MemberState::Suspect))
                .sends(0, &refutation(1))
                .is_silent();
            history.handles(0);
        }
        for _ in 0..history.bounds().transmissions {
            history.delivers(1, 0, &verdict(2, 1, 0, MemberState::Suspect));
            history.sends(0, &refutation(1)).sends(0, &refutation(1)).is_silent();
            history.handles(0).sends(0, &refutation(1)).is_silent();
        }
        history.sends(0, &refutation(1)).fires("Alive n3@1.0+1");
    }

    #[test]
    fn what_is_no_refutation_is_no_answer_to_a_doubt() {
        let mut history = Fixture::new(3, "CM9");
        for _ in 0..=2 * history.bounds().transmissions {
            history.delivers(1, 0, &verdict(2, 1, 1, MemberState::Suspect));
            history.sends(0, &verdict(1, 2, 1, MemberState::Alive)).handles(0);
        }
        history.fires("Alive n3@1.0+1");
    }

    #[test]
    fn too_many_bytes_in_a_settled_cluster_are_found() {
        let mut history = Fixture::new(2, "CM9");
        let bound = history.bounds().agreement;
        history.after(bound);
        for _ in 0..300 {
            history.after(Duration::from_millis(100)).sends(0, &[0; 1_000]);
        }
        history.fires("steady state");
    }

    #[test]
    fn silent_addresses_that_are_contacted_too_often_are_found() {
        let mut history = Fixture::new(2, "CM9");
        let bound = history.bounds().agreement;
        history.after(bound);
        for _ in 0..30 {
            history.after(Duration::from_secs(5)).sends(0, &contact());
        }
        history.is_silent();
        for _ in 0..30 {
            history.after(Duration::from_secs(1)).sends(0, &contact());
        }
        history.fires("silent addresses");
    }

    #[test]
    fn verdicts_that_are_sent_to_their_subject_are_fine() {
        let mut history = Fixture::new(3, "CM9");
        for _ in 0..100 {
            history.after(Duration::from_secs(1)).sends(0, &suspicion(3)).is_silent();
        }
    }

    #[test]
    fn forwarding_without_a_broken_link_is_found() {
        let envelope = Forward { to: NodeId(3), message: &[0; 8] };
        let datagram = forge::datagram(&forge::header("fixture", NodeId(1), NodeId(2)), &[envelope.into()]);
        let mut history = Fixture::new(3, "CM9");
        let bound = history.bounds().agreement;

        history.without_timers().acquainted().cut(0, 2).after(bound).sends(0, &datagram).is_silent();
        history.heals().sends(0, &datagram).is_silent();
        history.after(bound).sends(0, &datagram).fires("through a forwarder");
    }
}
