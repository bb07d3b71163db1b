//! The examples of bimodal-multicast, and the messages that new members get.

use core::time::Duration;

use bruit_core::{
    Answer, Boot, Broadcast, BroadcastConfig, Command, Config, Event, Node, Notice, Outbox, Time,
    broadcast::{FirstPhase, History, Order, Ratio, Repair, Rounds},
};
use bruit_sim::faults::trial::Verdict;
use bruit_sim::scenario::{self, SCENARIOS, Scenario};
use bruit_sim::{BRUIT_PORT, Cluster, Index, Input, Io, Join, NetworkConfig, Process, Sim, Spawn, Violation};

use super::group::{Deliveries, Group, presets, with};
use crate::support::{Checked, link, millis, secs};

/// The settings of the tests of bimodal-multicast: anti-entropy alone, β = 0.3, a round every 100 ms.
fn anti_entropy() -> BroadcastConfig {
    let bimodal = BroadcastConfig::bimodal();
    let Repair::Tell(rounds) = bimodal.repair else { panic!("bimodal multicast repairs by rounds") };
    let rounds = Rounds { beta: Ratio { of: 3, out_of: 10 }, period: millis(100), ..rounds };
    BroadcastConfig {
        first: FirstPhase::None,
        repair: Repair::Tell(rounds),
        request_delay: millis(1),
        ..bimodal
    }
}

fn all() -> impl Iterator<Item = (&'static str, BroadcastConfig)> {
    presets().into_iter().chain([("anti-entropy", anti_entropy())])
}

/// An application that holds a node, and accepts or rejects each message that it is given.
struct App {
    node: Node,
    out: Outbox,
    works: bool,
    failures: usize,
}

impl App {
    fn drive(&mut self, event: Event<'_>, now: Time, io: &mut Io<'_>) {
        let mut out = core::mem::take(&mut self.out);
        self.node.handle_into(event, now, &mut out);
        for notice in io.perform(BRUIT_PORT, &out) {
            if let Notice::Delivered { payload, .. } = notice {
                self.failures += usize::from(self.on_message(&payload).is_err());
            }
        }
        out.clear();
        self.out = out;
    }

    fn on_message(&self, payload: &[u8]) -> Result<(), String> {
        if self.works { Ok(()) } else { Err(format!("no use for {} bytes", payload.len())) }
    }
}

impl Process for App {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        if let Some(event) = input.into_event() {
            self.drive(event, now, io);
        }
    }

    fn next_wake(&self) -> Option<Time> {
        self.node.next_wake()
    }

    fn node(&self) -> Option<&Node> {
        Some(&self.node)
    }
}

fn two_apps(config: &Config, works: bool) -> Result<(Sim<App>, Deliveries), Violation> {
    let config = config.clone();
    let mut sim = Sim::new(300, move |boot: Boot| {
        let node = Node::new(boot, config.clone(), Time::ZERO).expect("valid");
        App { node, out: Outbox::new(), works, failures: 0 }
    });
    let deliveries = Deliveries::default();
    sim.check(deliveries.clone());
    sim.set_network(NetworkConfig::uniform(link()))?;
    for _ in 0..2 {
        sim.spawn(Spawn::new().join(Join::Seeds(Vec::new())))?;
    }
    for (own, other) in [(0, 1), (1, 0)] {
        let addr = sim.cluster().addr(Index(other));
        sim.command(Index(own), Command::AddPeer(addr))?;
    }
    assert!(sim.run_until(secs(10), Cluster::all_know_all)?.is_some());
    Ok((sim, deliveries))
}

#[test]
fn an_application_that_fails_on_each_message_stops_nothing() -> Checked {
    for (name, broadcast) in all() {
        for works in [false, true] {
            let (mut sim, deliveries) = two_apps(&with(broadcast.clone()), works)?;
            for (index, text) in [(0, "1"), (1, "2")] {
                sim.command(Index(index), Command::Broadcast(Broadcast::new("", text)))?;
                sim.run_for(secs(1))?;
                let history = |index: u32| {
                    let node = sim.cluster().node(Index(index)).expect("it runs");
                    let mut texts: Vec<Vec<u8>> =
                        node.recent("").map(|(_, payload)| payload.to_vec()).collect();
                    texts.sort();
                    texts
                };
                let expected: Vec<Vec<u8>> =
                    (1..=index + 1).map(|number| number.to_string().into()).collect();
                for index in 0..2 {
                    assert_eq!(history(index), expected, "{name}, works: {works}");
                    let given = deliveries.of(index).len();
                    assert_eq!(given, expected.len(), "{name}: each once");
                    let app = sim.cluster().process(Index(index)).expect("it runs");
                    assert_eq!(app.failures, if works { 0 } else { given });
                }
            }
        }
    }
    Ok(())
}

/// Ten nodes, of which the first knows the addresses of all others and the second that of the first.
fn ten(broadcast: BroadcastConfig) -> Result<Group, Violation> {
    let mut group = Group::empty(301, &with(broadcast))?;
    for _ in 0..10 {
        group.lan.sim.spawn(Spawn::new().join(Join::Seeds(Vec::new())))?;
    }
    let peers = (1..10).map(|peer| (0, peer)).chain([(1, 0)]);
    for (own, peer) in peers {
        let addr = group.lan.sim.cluster().addr(Index(peer));
        group.lan.sim.command(Index(own), Command::AddPeer(addr))?;
    }
    group.lan.until_all_know_all(secs(30))?;
    Ok(group)
}

fn all_get_exactly(group: Group, sent: &[(u32, &str)], name: &str) -> Checked {
    let mut group = group;
    let mut ids = Vec::new();
    for (index, text) in sent {
        ids.push(group.broadcasts(*index, text)?);
    }
    let took = group.until_all_have(&ids, secs(1))?;
    let mut expected: Vec<&str> = sent.iter().map(|(_, text)| *text).collect();
    expected.sort_unstable();
    for index in 0..10 {
        assert_eq!(group.deliveries.texts(index), expected, "{name} at n{}, after {took:?}", index + 1);
    }
    group.rest()
}

#[test]
#[ignore = "deep"]
fn ten_nodes_one_message_at_a_random_node() -> Checked {
    all().try_for_each(|(name, broadcast)| all_get_exactly(ten(broadcast)?, &[(7, "a")], name))
}

#[test]
#[ignore = "deep"]
fn ten_nodes_three_messages_at_one_node() -> Checked {
    let sent = [(4, "a"), (4, "b"), (4, "c")];
    all().try_for_each(|(name, broadcast)| all_get_exactly(ten(broadcast)?, &sent, name))
}

#[test]
#[ignore = "deep"]
fn ten_nodes_one_message_at_each_of_three() -> Checked {
    let sent = [(2, "a"), (4, "b"), (6, "c")];
    all().try_for_each(|(name, broadcast)| all_get_exactly(ten(broadcast)?, &sent, name))
}

#[test]
#[ignore = "deep"]
fn seven_nodes_and_two_newcomers_end_with_one_history() {
    use bruit_sim::BroadcastPreset::{Bimodal, Collected, Pull, PushAck, Relay};
    let (_, text) = SCENARIOS.iter().find(|(name, _)| *name == "broadcast-merge").expect("it is built in");
    let mut merge = Scenario::parse(text).expect("a valid scenario");
    for broadcast in [Bimodal, Collected, Pull, PushAck, Relay] {
        merge.broadcast = broadcast;
        for seed in 1..4 {
            let verdict = scenario::run(&merge, seed, Vec::new()).verdict;
            assert_eq!(verdict, Verdict::Passed, "{broadcast:?}, seed {seed}");
        }
    }
}

/// A late comer joins five members that have sent twenty messages, and gets `expected` of them.
fn comes_late(name: &str, broadcast: &BroadcastConfig, history: History, expected: usize) -> Checked {
    let mut group = Group::of(302, 5, BroadcastConfig { history, ..broadcast.clone() })?;
    let mut ids = Vec::new();
    for number in 0..4 {
        ids.push(group.broadcasts(number, "the first")?);
    }
    group.until_all_have(&ids, secs(20))?;
    for number in 0..16 {
        ids.push(group.broadcasts(number % 4, &format!("m{number}"))?);
    }
    group.until_all_have(&ids, secs(20))?;
    group.lan.sim.run_for(secs(5))?;
    group.lan.sim.spawn_many(1)?;
    let within = group.lan.bounds().broadcast.repair;
    group.lan.sim.run_for(within)?;
    assert_eq!(group.deliveries.of(5).len(), expected, "{name}, {history:?}");
    let lost = group.deliveries.lost(5);
    assert_eq!(lost, [], "{name}, {history:?}: earlier messages are not reported as lost");
    let new = group.broadcasts(0, "new")?;
    group.until_all_have(&[new], secs(20))?;
    group.rest()
}

#[test]
#[ignore = "deep"]
fn a_late_comer_gets_what_is_cached_or_nothing_as_it_likes() -> Checked {
    for (name, broadcast) in presets() {
        comes_late(name, &broadcast, History::Cached, 20)?;
        comes_late(name, &broadcast, History::SinceJoin, 0)?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn in_the_order_of_each_origin_where_that_is_asked_for() -> Checked {
    for (name, broadcast) in presets() {
        let config = with(BroadcastConfig { order: Order::Origin, ..broadcast });
        let mut group = Group::configured(303, 6, &config)?;
        group.lan.sim.set_network(NetworkConfig::uniform(link().with_loss(80_000)))?;
        let mut ids = Vec::new();
        for number in 0..60 {
            ids.push(group.broadcasts(number % 2, &format!("m{number}"))?);
            group.lan.sim.run_for(millis(20))?;
        }
        group.until_all_have(&ids, secs(120))?;
        for index in 0..6 {
            for origin in 1..=2 {
                let own = group.deliveries.of(index).into_iter().filter(|id| id.origin.0 == origin);
                let seqs: Vec<u64> = own.map(|id| id.seq).collect();
                assert_eq!(seqs, (1..=30).collect::<Vec<_>>(), "{name}: n{origin} at n{}", index + 1);
            }
        }
    }
    Ok(())
}

#[test]
fn before_the_first_contact_it_is_refused_and_alone_it_is_not() -> Checked {
    let mut group = Group::empty(304, &with(BroadcastConfig::relay()))?;
    // No process has this address.
    let nobody = "10.9.9.9:7569".parse().expect("an address");
    group.lan.sim.spawn(Spawn::new().join(Join::Seeds(vec![nobody])))?;
    group.lan.sim.spawn(Spawn::new().join(Join::Seeds(Vec::new())))?;
    let answer = group.submit(0, Broadcast::new("", "a"))?;
    assert_eq!(answer, Err(bruit_core::Rejected::NotJoined));
    let answer = group.submit(1, Broadcast::new("", "a"))?;
    assert!(matches!(answer, Ok(Answer::Sent(_))), "{answer:?}");
    group.lan.sim.run_for(Duration::from_secs(5))?;
    assert_eq!(group.deliveries.of(0), []);
    assert_eq!(group.deliveries.texts(1), ["a"]);
    Ok(())
}
