//! Tests of the kernel and of the network, with a toy process.

mod disk;
mod resources;
mod topology;
mod transmit;

use core::cell::RefCell;
use core::net::SocketAddr;
use core::time::Duration;
use std::rc::Rc;

use bruit_core::{Boot, Time, virtual_addr};

use crate::base::{Index, Random};
use crate::checks::Checks;
use crate::kernel::{Check, Cluster, Happening, Memory, Op, Release, Sim, Violation};
use crate::network::{
    Delay, DropReason, Flap, InFlight, Link, Loss, NetworkConfig, Partition, Port, Reorder,
};
use crate::process::{Input, Io, Join, Process, Spawn};

const TOY_PORT: Port = Port(9);
const MS: Duration = Duration::from_millis(1);

/// A process that sends a numbered datagram to a random peer at each interval, and records the datagrams that
/// it receives.
#[derive(Clone, Debug)]
struct Toy {
    random: Random,
    peers: Vec<SocketAddr>,
    next: Time,
    interval: Duration,
    sent: u64,
    received: Vec<(SocketAddr, u64, Time)>,
    ticks: Vec<Time>,
}

impl Process for Toy {
    fn handle(&mut self, input: Input<'_>, now: Time, io: &mut Io<'_>) {
        match input {
            Input::Start => self.next = now + self.interval,
            Input::Tick if now >= self.next => {
                self.ticks.push(now);
                self.next = now + self.interval;
                self.sent += 1;
                let peer = self.peers[self.random.position(self.peers.len())];
                let mut payload = [0; 64];
                payload[..8].copy_from_slice(&self.sent.to_le_bytes());
                io.send(TOY_PORT, peer, &payload);
            }
            Input::Datagram { from, bytes, .. } => {
                let number = bytes.first_chunk().map_or(u64::MAX, |word| u64::from_le_bytes(*word));
                self.received.push((from, number, now));
            }
            Input::Tick | Input::Command(_) | Input::Stored { .. } => {}
        }
    }

    fn next_wake(&self) -> Option<Time> {
        Some(self.next)
    }
}

fn address(index: u32) -> SocketAddr {
    let [_, a, b, c] = (index + 1).to_be_bytes();
    SocketAddr::from(([10, a, b, c], 7_569))
}

/// Creates `nodes` toy processes, each of which sends to one of the first `peers` processes every 10 ms.
fn toys(seed: u64, nodes: u32, peers: u32) -> Sim<Toy> {
    toys_with(seed, nodes, peers, true)
}

fn toys_with(seed: u64, nodes: u32, peers: u32, checks: bool) -> Sim<Toy> {
    let peers: Vec<SocketAddr> = (0..peers).map(address).collect();
    let mut sim = Sim::new(seed, move |boot: Boot| Toy {
        random: Random::new(u64::from_le_bytes(*boot.seed.first_chunk().expect("32 bytes")), 50, 0),
        peers: peers.clone(),
        next: Time::MAX,
        interval: 10 * MS,
        sent: 0,
        received: Vec::new(),
        ticks: Vec::new(),
    });

    if checks {
        sim.check(Checks::of_the_simulator());
    }
    for _ in 0..nodes {
        sim.spawn(Spawn::new().join(Join::Never)).expect("no check fails");
    }
    sim
}

fn with_link(seed: u64, nodes: u32, link: Link) -> Sim<Toy> {
    let mut sim = toys(seed, nodes, nodes);
    sim.set_network(NetworkConfig::uniform(link)).expect("no check fails");
    sim
}

fn constant(millis: u32) -> Link {
    Link::with_delay(Delay::Constant(millis * MS))
}

#[track_caller]
fn run(sim: &mut Sim<Toy>, seconds: u64) {
    sim.run_for(Duration::from_secs(seconds)).expect("no check fails");
}

#[track_caller]
fn assert_within_4_sigma(hits: u64, trials: u64, ppm: u32) {
    let n = trials as f64;
    let p = f64::from(ppm) / 1e6;
    let expected = n * p;
    let sigma = (n * p * (1.0 - p)).sqrt();
    assert!(
        (hits as f64 - expected).abs() <= 4.0 * sigma,
        "{hits} of {trials}, expected {expected:.0} ± {sigma:.1}"
    );
}

fn faulty_link() -> Link {
    Link {
        delay: Delay::Exponential { floor: MS, mean: 5 * MS },
        pair_offset: 3 * MS,
        loss: Loss::Bursts { ppm: 100_000, mean_burst: 4 },
        duplicate_ppm: 50_000,
        reorder: Reorder { ppm: 20_000, by: 40 * MS },
        corrupt_ppm: 30_000,
        mtu: 1_500,
        fifo: false,
    }
}

/// A run with every kind of fault.
fn run_with_all_faults(seed: u64, checks: bool) -> Sim<Toy> {
    let mut sim = toys_with(seed, 6, 6, checks);
    sim.set_network(NetworkConfig::uniform(faulty_link())).expect("no check fails");

    let at = Time::from_millis;
    let cut = Partition::Split { groups: vec![vec![Index(0), Index(1)]] };
    sim.schedule(
        at(500),
        Op::Partition { cut, in_flight: InFlight::Hold, flap: None, lasts: None, gray: None },
    );
    sim.schedule(at(900), Op::HealAll);
    sim.schedule(at(1_000), Op::Crash { node: Index(2) });
    sim.schedule(at(1_200), Op::Restart { node: Index(2), memory: Memory::Amnesia });
    sim.schedule(at(1_300), Op::Pause { node: Index(3) });
    sim.schedule(at(1_700), Op::Resume { node: Index(3), release: Release::Random });
    sim.schedule(at(1_800), Op::ClockRate { node: Index(4), ppm: 30_000 });
    sim.schedule(at(1_900), Op::LateTicks { node: Index(5), by: 7 * MS });
    sim.schedule(at(2_000), Op::Move { node: Index(0) });
    sim.schedule(at(2_100), Op::Spawn { count: 1, through: None, seeds: 1 });

    run(&mut sim, 4);
    sim
}

#[test]
fn same_seed_produces_the_same_trace_with_or_without_checks() {
    let one = run_with_all_faults(7, true);
    let two = run_with_all_faults(7, true);
    let unchecked = run_with_all_faults(7, false);
    assert_eq!(one.trace_hash(), two.trace_hash());
    assert_eq!(one.trace().diverges(unchecked.trace()), None);
    assert_eq!(one.trace_hash(), unchecked.trace_hash());
    assert_ne!(one.trace_hash(), run_with_all_faults(8, true).trace_hash());
}

#[test]
fn trace_hash_of_a_fixed_run_never_changes() {
    // The hash must be the same on every platform and in every build profile.
    assert_eq!(run_with_all_faults(1, false).trace_hash(), 500195081760260899);
}

#[test]
fn cloned_simulation_produces_same_trace() {
    let mut sim = run_with_all_faults(3, false);
    let mut fork = sim.clone();
    run(&mut sim, 2);
    run(&mut fork, 2);
    assert_eq!(sim.trace_hash(), fork.trace_hash());
}

#[test]
fn adding_a_node_does_not_change_the_random_numbers_of_other_nodes() {
    let sent_by_first = |nodes| {
        let mut sim = toys(5, nodes, 3);
        run(&mut sim, 1);
        let toy = sim.cluster().process(Index(0)).expect("the process is running").clone();
        (toy.ticks, toy.received.into_iter().filter(|(from, ..)| *from != address(3)).collect::<Vec<_>>())
    };
    assert_eq!(sent_by_first(3), sent_by_first(4));
}

#[test]
fn fault_effects_are_counted() {
    let applied = run_with_all_faults(7, true).applied();
    let counts = [
        applied.crashes,
        applied.restarts_without_memory,
        applied.pauses,
        applied.moves,
        applied.clock_changes,
        applied.late_ticks,
        applied.lost,
        applied.duplicated,
        applied.reordered,
        applied.damaged,
        applied.held,
        applied.cuts[0].1,
    ];
    assert!(counts.iter().all(|count| *count > 0), "{applied:?}");
}

#[test]
fn link_faults_occur_at_their_configured_rates() {
    let link = Link { duplicate_ppm: 70_000, corrupt_ppm: 20_000, ..constant(1).with_loss(250_000) };
    let mut sim = with_link(11, 10, link);
    run(&mut sim, 60);

    let counters = *sim.cluster().counters();
    assert_within_4_sigma(counters.dropped(DropReason::Loss), counters.sent, 250_000);
    let survivors = counters.sent - counters.dropped_all();
    assert_within_4_sigma(counters.duplicated, survivors, 70_000);
    assert_within_4_sigma(counters.damaged, survivors, 20_000);
}

#[test]
fn fifo_link_preserves_order() {
    let delay = Delay::Uniform { min: MS, max: 100 * MS };
    let received = |fifo| {
        let mut sim = toys(2, 2, 1);
        sim.set_network(NetworkConfig::uniform(Link { delay, fifo, ..Link::default() }))
            .expect("no check fails");
        run(&mut sim, 5);
        let toy = sim.cluster().process(Index(0)).expect("the process is running");
        toy.received
            .iter()
            .filter(|(from, ..)| *from == address(1))
            .map(|(_, number, _)| *number)
            .collect::<Vec<_>>()
    };

    assert!(received(true).is_sorted());
    assert!(!received(false).is_sorted());
}

/// Counts the datagrams that crossed between the halves of a four-node cluster in `from..to` milliseconds.
fn crossings(sim: &Sim<Toy>, from: u64, to: u64) -> usize {
    let is_left = |addr: SocketAddr| addr == address(0) || addr == address(1);
    let window = Time::from_millis(from)..Time::from_millis(to);
    let received = sim.cluster().indices().flat_map(|index| {
        let toy = sim.cluster().process(index).expect("the process is running");
        toy.received.iter().map(move |(peer, _, at)| (index, *peer, *at))
    });
    received
        .filter(|(index, peer, at)| is_left(address(index.0)) != is_left(*peer) && window.contains(at))
        .count()
}

#[test]
fn partition_handles_in_flight_datagrams_according_to_its_policy() {
    let split = Partition::Split { groups: vec![vec![Index(0), Index(1)]] };
    let run_with = |in_flight| {
        let mut sim = with_link(4, 4, constant(30));
        run(&mut sim, 1);

        let id = sim.partition_with(&split, in_flight, None, None).expect("no check fails");
        assert!(!sim.cluster().connected(Index(0), Index(2)));
        assert!(sim.cluster().connected(Index(2), Index(3)));
        run(&mut sim, 1);

        sim.heal(id).expect("no check fails");
        run(&mut sim, 1);
        [(1_001, 1_031), (1_031, 2_000), (2_000, 2_030), (2_030, 3_000)]
            .map(|(a, b)| crossings(&sim, a, b) > 0)
    };

    assert_eq!(run_with(InFlight::Drop), [false, false, false, true]);
    assert_eq!(run_with(InFlight::Deliver), [true, false, false, true]);
    assert_eq!(run_with(InFlight::Hold), [false, false, true, true]);
}

#[test]
fn traffic_crosses_a_flapping_partition_while_the_link_is_up() {
    let mut sim = with_link(4, 4, constant(1));
    let split = Partition::Split { groups: vec![vec![Index(0), Index(1)]] };
    let flap = Flap { down: 500 * MS, up: 500 * MS };
    sim.partition_with(&split, InFlight::Drop, Some(flap), None).expect("no check fails");
    run(&mut sim, 2);
    let crossed =
        [(0, 500), (502, 1_000), (1_001, 1_500), (1_502, 2_000)].map(|(a, b)| crossings(&sim, a, b) > 0);
    assert_eq!(crossed, [false, true, false, true]);
}

#[test]
fn paused_process_receives_its_queued_datagrams_when_it_resumes() {
    let mut sim = with_link(6, 2, constant(1));
    run(&mut sim, 1);
    let index = Index(1);
    let before = sim.cluster().process(index).expect("the process is running").clone();

    sim.set_inbox(index, 64 * 10);
    sim.pause(index).expect("no check fails");
    run(&mut sim, 1);
    assert_eq!(
        sim.cluster().process(index).expect("a paused process exists").received.len(),
        before.received.len()
    );

    sim.resume(index, Release::InboxFirst).expect("no check fails");
    let after = sim.cluster().process(index).expect("the process is running");
    assert_eq!(after.received.len(), before.received.len() + 10);
    assert_eq!(after.ticks.len(), before.ticks.len() + 1);
    assert!(sim.applied().inbox_full > 0);
}

#[test]
fn datagrams_to_crashed_process_or_old_address_are_dropped() {
    let mut sim = with_link(9, 2, constant(1));
    sim.crash(Index(0)).expect("no check fails");
    run(&mut sim, 1);
    assert!(sim.cluster().process(Index(0)).is_none());
    assert!(sim.cluster().counters().dropped(DropReason::Crashed) > 0);

    sim.move_to_new_address(Index(1)).expect("no check fails");
    assert_eq!(sim.cluster().addr(Index(1)), address(2));
    run(&mut sim, 1);
    assert!(sim.cluster().counters().dropped(DropReason::Unreachable) > 0);
}

#[test]
fn datagram_to_unknown_address_counts_as_unreachable() {
    let mut sim = toys(1, 1, 1);
    sim.at(Index(0), |_, _, io| io.send(TOY_PORT, virtual_addr(5), b"?")).expect("no check fails");
    assert_eq!(sim.cluster().counters().dropped(DropReason::Unreachable), 1);
}

#[test]
fn tick_rate_is_affected_by_clock_drift_and_tick_delays() {
    let mut sim = with_link(1, 3, constant(1));
    sim.set_clock_rate(Index(1), 100_000).expect("no check fails");
    sim.set_late_ticks(Index(2), 10 * MS);
    run(&mut sim, 10);
    let ticks = |index| sim.cluster().process(Index(index)).expect("the process is running").ticks.len();
    assert_eq!((ticks(0), ticks(1)), (1_000, 1_099));
    assert!((640..700).contains(&ticks(2)), "{}", ticks(2));
}

#[test]
fn run_until_returns_elapsed_time() {
    let mut sim = with_link(1, 2, constant(1));
    let received =
        |cluster: &Cluster<Toy>| cluster.process(Index(0)).is_some_and(|toy| !toy.received.is_empty());
    let took = sim.run_until(Duration::from_secs(1), received).expect("no check fails");
    assert!(took.is_some_and(|took| took <= Duration::from_millis(200)));
    assert_eq!(sim.run_until(50 * MS, |_| false).expect("no check fails"), None);
}

/// A check that fails at trace event number `at`.
struct FailingCheck {
    seen: Rc<RefCell<usize>>,
    at: usize,
}

impl Check<Cluster<Toy>> for FailingCheck {
    fn observe(&mut self, _: &Happening<'_>, cluster: &Cluster<Toy>) -> Result<(), Violation> {
        *self.seen.borrow_mut() += 1;
        if *self.seen.borrow() < self.at {
            return Ok(());
        }
        Err(Violation::new("T1", cluster.now(), "enough"))
    }
}

#[test]
fn violation_stops_the_run() {
    let seen = Rc::new(RefCell::new(0));
    let mut sim = toys(1, 3, 3);
    sim.check(FailingCheck { seen: Rc::clone(&seen), at: 20 });
    let violation = sim.run_for(Duration::from_secs(1)).expect_err("the check fails");
    assert_eq!((violation.check, *seen.borrow()), ("T1", 20));
    assert_eq!(violation.to_string(), format!("T1 at {}: enough", sim.now()));
}
