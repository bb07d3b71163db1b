//! The example scenarios of the bimodal-multicast library, and the history that joiners receive.

use core::time::Duration;

use bruit_core::{
    Answer, Boot, Broadcast, BroadcastConfig, Command, Config, Event, Node, Notice, Outbox, Time,
    broadcast::{FirstPhase, History, Order, Ratio, Repair, Rounds},
};
use bruit_sim::faults::trial::Verdict;
use bruit_sim::scenario::{self, SCENARIOS, Scenario};
use bruit_sim::{BRUIT_PORT, Cluster, Index, Input, Io, Join, NetworkConfig, Process, Sim, Spawn, Violation};

use super::group::{BroadcastCluster, Deliveries, config_with, presets};
use crate::support::{Checked, link, millis, secs};

/// Returns the settings that the bimodal-multicast library's tests use: only anti-entropy, with β = 0.3 and a
/// round every 100 ms.
fn anti_entropy() -> BroadcastConfig {
    let bimodal = BroadcastConfig::bimodal();
    let Repair::Tell(rounds) = bimodal.repair else { panic!("bimodal multicast repairs by rounds") };
    let rounds = Rounds { beta: Ratio { of: 3, out_of: 10 }, period: millis(100), ..rounds };
    with!(bimodal, first = FirstPhase::None, repair = Repair::Tell(rounds), request_delay = millis(1))
}

fn all_configs() -> impl Iterator<Item = (&'static str, BroadcastConfig)> {
    presets().into_iter().chain([("anti-entropy", anti_entropy())])
}

/// An application whose message handler either always succeeds or always fails.
struct App {
    node: Node,
    out: Outbox,
    succeeds: bool,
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
        if self.succeeds { Ok(()) } else { Err(format!("no use for {} bytes", payload.len())) }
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

fn two_apps(config: &Config, succeeds: bool) -> Result<(Sim<App>, Deliveries), Violation> {
    let config = config.clone();
    let mut sim = Sim::new(300, move |boot: Boot| {
        let node = Node::new(boot, config.clone(), Time::ZERO).expect("the config is valid");
        App { node, out: Outbox::new(), succeeds, failures: 0 }
    });
    let deliveries = Deliveries::default();
    sim.check(deliveries.clone());
    sim.set_network(NetworkConfig::uniform(link()))?;

    for _ in 0..2 {
        sim.spawn(Spawn::new().join(Join::Seeds(Vec::new())))?;
    }
    for (index, other) in [(0, 1), (1, 0)] {
        let addr = sim.cluster().addr(Index(other));
        sim.command(Index(index), Command::AddPeer(addr))?;
    }

    assert!(sim.run_until(secs(10), Cluster::all_know_all)?.is_some());
    Ok((sim, deliveries))
}

#[test]
fn failing_message_handler_does_not_stop_delivery() -> Checked {
    for (name, broadcast) in all_configs() {
        for succeeds in [false, true] {
            let (mut sim, deliveries) = two_apps(&config_with(broadcast.clone()), succeeds)?;
            for (index, text) in [(0, "1"), (1, "2")] {
                sim.command(Index(index), Command::Broadcast(Broadcast::new("", text)))?;
                sim.run_for(secs(1))?;

                let history = |index: u32| {
                    let node = sim.cluster().node(Index(index)).expect("the node is running");
                    let mut texts: Vec<Vec<u8>> =
                        node.recent("").map(|(_, payload)| payload.to_vec()).collect();
                    texts.sort();
                    texts
                };
                let expected: Vec<Vec<u8>> =
                    (1..=index + 1).map(|number| number.to_string().into()).collect();

                for index in 0..2 {
                    assert_eq!(history(index), expected, "{name}, works: {succeeds}");
                    let delivered = deliveries.of(index).len();
                    assert_eq!(delivered, expected.len(), "{name}: each once");
                    let app = sim.cluster().process(Index(index)).expect("the node is running");
                    assert_eq!(app.failures, if succeeds { 0 } else { delivered });
                }
            }
        }
    }
    Ok(())
}

/// Starts ten members. The first is given all other addresses, and the second is given the first member's
/// address.
fn ten_members(broadcast: BroadcastConfig) -> Result<BroadcastCluster, Violation> {
    let mut group = BroadcastCluster::empty(301, &config_with(broadcast))?;
    for _ in 0..10 {
        group.lan.sim.spawn(Spawn::new().join(Join::Seeds(Vec::new())))?;
    }

    let peers = (1..10).map(|peer| (0, peer)).chain([(1, 0)]);
    for (index, peer) in peers {
        let addr = group.lan.sim.cluster().addr(Index(peer));
        group.lan.sim.command(Index(index), Command::AddPeer(addr))?;
    }
    group.lan.until_converged(secs(30))?;
    Ok(group)
}

fn assert_all_deliver(group: BroadcastCluster, sent: &[(u32, &str)], name: &str) -> Checked {
    let mut group = group;
    let mut ids = Vec::new();
    for (index, text) in sent {
        ids.push(group.broadcast_text(*index, text)?);
    }
    let elapsed = group.until_delivered(&ids, secs(1))?;

    let mut expected: Vec<&str> = sent.iter().map(|(_, text)| *text).collect();
    expected.sort_unstable();
    for index in 0..10 {
        assert_eq!(group.deliveries.texts(index), expected, "{name} at n{}, after {elapsed:?}", index + 1);
    }
    group.finish()
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn single_message_reaches_ten_members() -> Checked {
    for (name, broadcast) in all_configs() {
        assert_all_deliver(ten_members(broadcast)?, &[(7, "a")], name)?;
    }
    Ok(())
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn three_messages_from_one_origin_reach_ten_members() -> Checked {
    let sent = [(4, "a"), (4, "b"), (4, "c")];
    for (name, broadcast) in all_configs() {
        assert_all_deliver(ten_members(broadcast)?, &sent, name)?;
    }
    Ok(())
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn messages_from_three_origins_reach_ten_members() -> Checked {
    let sent = [(2, "a"), (4, "b"), (6, "c")];
    for (name, broadcast) in all_configs() {
        assert_all_deliver(ten_members(broadcast)?, &sent, name)?;
    }
    Ok(())
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn members_and_joiners_converge_on_same_history() {
    use bruit_sim::BroadcastPreset::{Bimodal, Collected, Pull, PushAck, Relay};
    let (_, text) =
        SCENARIOS.iter().find(|(name, _)| *name == "broadcast-merge").expect("the scenario is built in");
    let mut merge = Scenario::parse(text).expect("a valid scenario");

    for broadcast in [Bimodal, Collected, Pull, PushAck, Relay] {
        merge.broadcast = broadcast;
        for seed in 1..4 {
            let verdict = scenario::run(&merge, seed, Vec::new()).verdict;
            assert_eq!(verdict, Verdict::Passed, "{broadcast:?}, seed {seed}");
        }
    }
}

/// Adds a joiner to five members that have sent twenty messages. The joiner must receive `expected` messages.
fn check_late_joiner(name: &str, broadcast: &BroadcastConfig, history: History, expected: usize) -> Checked {
    let mut group = BroadcastCluster::of(302, 5, with!(broadcast.clone(), history = history))?;
    let mut ids = Vec::new();
    for number in 0..4 {
        ids.push(group.broadcast_text(number, "the first")?);
    }
    group.until_delivered(&ids, secs(20))?;
    for number in 0..16 {
        ids.push(group.broadcast_text(number % 4, &format!("m{number}"))?);
    }
    group.until_delivered(&ids, secs(20))?;
    group.lan.sim.run_for(secs(5))?;

    group.lan.sim.spawn_many(1)?;
    let within = group.lan.bounds().broadcast.repair;
    group.lan.sim.run_for(within)?;
    assert_eq!(group.deliveries.of(5).len(), expected, "{name}, {history:?}");
    let lost = group.deliveries.lost(5);
    assert_eq!(lost, [], "{name}, {history:?}: earlier messages are not reported as lost");

    let new = group.broadcast_text(0, "new")?;
    group.until_delivered(&[new], secs(20))?;
    group.finish()
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn history_setting_decides_whether_joiner_receives_cached_messages() -> Checked {
    for (name, broadcast) in presets() {
        check_late_joiner(name, &broadcast, History::Cached, 20)?;
        check_late_joiner(name, &broadcast, History::SinceJoin, 0)?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn per_sender_order_is_preserved_under_packet_loss() -> Checked {
    for (name, broadcast) in presets() {
        let config = config_with(with!(broadcast, order = Order::Origin));
        let mut group = BroadcastCluster::configured(303, 6, &config)?;
        group.lan.sim.set_network(NetworkConfig::uniform(link().with_loss(80_000)))?;

        let mut ids = Vec::new();
        for number in 0..60 {
            ids.push(group.broadcast_text(number % 2, &format!("m{number}"))?);
            group.lan.sim.run_for(millis(20))?;
        }
        group.until_delivered(&ids, secs(120))?;

        for index in 0..6 {
            for origin in 1..=2 {
                let from_origin = group.deliveries.of(index).into_iter().filter(|id| id.origin.0 == origin);
                let seqs: Vec<u64> = from_origin.map(|id| id.seq).collect();
                assert_eq!(seqs, (1..=30).collect::<Vec<_>>(), "{name}: n{origin} at n{}", index + 1);
            }
        }
    }
    Ok(())
}

#[test]
fn broadcast_is_rejected_while_a_member_waits_for_its_seeds() -> Checked {
    let mut group = BroadcastCluster::empty(304, &config_with(BroadcastConfig::relay()))?;
    // No process has this address.
    let unused_addr = "10.9.9.9:7569".parse().expect("an address");
    group.lan.sim.spawn(Spawn::new().join(Join::Seeds(vec![unused_addr])))?;
    group.lan.sim.spawn(Spawn::new().join(Join::Seeds(Vec::new())))?;

    let answer = group.submit(0, Broadcast::new("", "a"))?;
    assert_eq!(answer, Err(bruit_core::Rejected::NotJoined));
    let answer = group.submit(1, Broadcast::new("", "a"))?;
    core::assert_matches!(answer, Ok(Answer::Sent(_)));

    group.lan.sim.run_for(Duration::from_secs(5))?;
    assert_eq!(group.deliveries.of(0), []);
    assert_eq!(group.deliveries.texts(1), ["a"]);
    Ok(())
}
