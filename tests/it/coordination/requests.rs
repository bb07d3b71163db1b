//! Requests to shards on slow, thin and lossy links. With `--nocapture`, the tests print their figures.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use bruit_core::locks::LockState;
use bruit_core::registers::RegisterRequest;
use bruit_core::requests::{RequestStats, ShardRequest};
use bruit_core::shards::{ShardChange, ShardSet};
use bruit_core::{Command, ElectionMode, MemberChange, Node, Notice, Time};
use bruit_sim::checks::Checks;
use bruit_sim::{
    Check, Cluster, Delay, Happening, Index, Link, Loss, NetworkConfig, Op, Partition, Sim, Violation,
};

use crate::support::{Checked, ROUND_TRIP, lan, millis, secs};

const SET: &str = "orders";
const VOTERS: u32 = 3;
const SENDER: Index = Index(0);
/// The owner of all shards. It is the leader too, so that leases and commits share its link with the requests.
const OWNER: Index = Index(2);
const QUEUE_BYTES: u32 = 64 << 10;

/// Counts the notices that show a starved protocol.
struct Disruptions(Rc<RefCell<Vec<String>>>);

impl Check<Cluster<Node>> for Disruptions {
    fn observe(&mut self, happening: &Happening<'_>, _: &Cluster<Node>) -> Checked {
        if let Happening::Notice { notice, .. } = *happening
            && let Notice::Member { change: MemberChange::Down, .. }
            | Notice::Leadership(_)
            | Notice::Lock { state: LockState::Lost { .. }, .. }
            | Notice::Shard { change: ShardChange::Lost { .. }, .. }
            | Notice::Register { result: Err(_), .. } = notice
        {
            self.0.borrow_mut().push(format!("{notice:?}"));
        }
        Ok(())
    }
}

struct Service {
    sim: Sim<Node>,
    disruptions: Rc<RefCell<Vec<String>>>,
}

impl Service {
    fn new(seed: u64, members: u32, round_trip: Duration) -> Result<Self, Violation> {
        let mut config = lan();
        config.election.mode = ElectionMode::Lease;
        // A sudden delay of a second ends the default term.
        config.election.lease_term = Some(config.election.lease);
        let checks = Checks::new(&config, ROUND_TRIP, 0).only(&["CH1", "CH6", "CH7", "CH8"]);
        let mut sim =
            Sim::new(seed, move |boot| Node::new(boot, config.clone(), Time::ZERO).expect("a valid node"));

        sim.check(checks);
        sim.set_network(NetworkConfig::uniform(Link::with_delay(Delay::Constant(round_trip / 2))))?;
        sim.apply(Op::NameVoters { voters: VOTERS })?;
        sim.apply(Op::NewCluster)?;
        sim.spawn_many(members)?;
        sim.apply(Op::OpenShards { name: SET.into(), count: 8, min_members: 1, ttl: None })?;
        for node in (0..members).map(Index).filter(|node| *node != OWNER) {
            sim.command(node, Command::OpenShards(ShardSet::new(SET, 8).weight(0)))?;
        }
        sim.run_for(secs(15))?;

        let disruptions = Rc::default();
        sim.check(Disruptions(Rc::clone(&disruptions)));
        Ok(Self { sim, disruptions })
    }

    fn limit_links(&mut self, kbit: u32) -> Checked {
        [SENDER, OWNER]
            .into_iter()
            .try_for_each(|node| self.sim.apply(Op::LinkRate { node, kbit, queue_bytes: QUEUE_BYTES }))
    }

    /// Sends a payload that a task echoes at once.
    fn send(&mut self, from: Index, key: u32, bytes: usize) -> Checked {
        self.sim.command(from, Command::Request(ShardRequest::new(SET, key.to_le_bytes(), vec![7; bytes])))
    }

    /// Sends twenty long requests in quick succession, and lets them end.
    fn send_burst(&mut self) -> Checked {
        for key in 0..20 {
            self.send(SENDER, key, 65_000)?;
            self.sim.run_for(millis(3))?;
        }
        self.sim.run_for(millis(100))
    }

    /// Sends requests at a constant rate, and writes a register each second. Returns the sender's counters.
    fn run_load(&mut self, bytes: usize, per_second: u32, seconds: u32) -> Result<RequestStats, Violation> {
        for number in 0..per_second * seconds {
            self.send(SENDER, number, bytes)?;
            if number % per_second == 0 {
                self.sim.command(SENDER, Command::Register(RegisterRequest::put("checkpoint", "1")))?;
            }
            self.sim.run_for(secs(1) / per_second)?;
        }

        self.sim.run_for(ShardRequest::TIMEOUT)?;
        let stats = self.node(SENDER).requests().stats();
        println!("{per_second} requests of {bytes} bytes a second for {seconds} s: {stats:?}");
        Ok(stats)
    }

    fn node(&self, index: Index) -> &Node {
        self.sim.cluster().node(index).expect("the member runs")
    }
}

/// Returns the requests per second that a link carries, with the headers of their datagrams.
const fn capacity(kbit: u32, bytes: u32) -> u32 {
    kbit * 125 / (bytes + 30 + bytes.div_ceil(1_024) * 145)
}

fn assert_no_request_fails_on_a_lossy_link(seed: u64, kbit: u32, bytes: u32, seconds: u32) -> Checked {
    let mut service = Service::new(seed, VOTERS, millis(80))?;
    let link =
        Link { loss: Loss::Independent { ppm: 50_000 }, ..Link::with_delay(Delay::Constant(millis(40))) };
    service.sim.set_network(NetworkConfig::uniform(link))?;
    service.limit_links(kbit)?;

    let per_second = capacity(kbit, bytes) / 2;
    let stats = service.run_load(bytes as usize, per_second, seconds)?;
    assert_eq!(stats.succeeded, u64::from(per_second * seconds), "seed {seed}, {kbit} kbit/s");
    Ok(())
}

// Rule J1.
#[test]
fn no_request_fails_at_half_of_a_thin_lossy_link() -> Checked {
    assert_no_request_fails_on_a_lossy_link(1, 1_000, 900, 10)
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn no_request_fails_at_half_of_other_lossy_links() -> Checked {
    for (kbit, bytes) in [(1_000, 100), (1_000, 16_000), (10_000, 900)] {
        (1..=3).try_for_each(|seed| assert_no_request_fails_on_a_lossy_link(seed, kbit, bytes, 20))?;
    }
    Ok(())
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn no_long_request_fails_at_half_of_a_lossy_link() -> Checked {
    (1..=3).try_for_each(|seed| assert_no_request_fails_on_a_lossy_link(seed, 10_000, 65_000, 20))
}

// Rules J1 and J5.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn ten_times_the_capacity_of_a_thin_link_starves_no_other_protocol() -> Checked {
    for (kbit, bytes) in [(256, 900), (1_000, 900), (1_000, 16_000)] {
        let mut service = Service::new(1, VOTERS, millis(20))?;
        service.limit_links(kbit)?;
        let stats = service.run_load(bytes as usize, capacity(kbit, bytes) * 10, 30)?;

        assert_eq!(*service.disruptions.borrow(), [""; 0]);
        assert!(stats.succeeded >= u64::from(capacity(kbit, bytes)) * 30 * 7 / 10, "{kbit} kbit/s");
        assert!(stats.unknown <= stats.succeeded / 20, "the other requests are safe to repeat");
    }
    Ok(())
}

// Rule G11.
#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn requests_to_many_owners_fill_a_thin_uplink_without_flooding_it() -> Checked {
    const OWNERS: u32 = 16;
    const KBIT: u32 = 400;
    const BYTES: u32 = 3_000;
    let mut service = Service::new(1, 1 + OWNERS, millis(80))?;
    service.sim.apply(Op::OpenShards { name: "spread".into(), count: 64, min_members: 1, ttl: None })?;
    service.sim.command(SENDER, Command::OpenShards(ShardSet::new("spread", 64).weight(0)))?;
    service.sim.run_for(secs(20))?;
    service.sim.set_uplink_rate(SENDER, KBIT, 5_000)?;

    let capacity = capacity(KBIT, BYTES);
    for number in 0..2 * capacity * 30 {
        let request = ShardRequest::new("spread", number.to_le_bytes(), vec![7; BYTES as usize]);
        service.sim.command(SENDER, Command::Request(request.within(secs(1))))?;
        service.sim.run_for(secs(1) / (2 * capacity))?;
    }

    let stats = service.node(SENDER).requests().stats();
    println!("{stats:?}");
    assert!(
        stats.succeeded >= u64::from(capacity) * 30 * 2 / 3 && stats.unknown <= stats.succeeded / 8,
        "{stats:?}"
    );
    Ok(())
}

// Rule J12.
#[test]
fn datagrams_follow_the_mtu_of_their_path_in_both_directions() -> Checked {
    let mut service = Service::new(1, VOTERS, millis(2))?;
    service.sim.command(SENDER, Command::Lock("job".into()))?;

    // A jumbo frame has room for eight pieces.
    for (mtu, bytes_per_datagram) in [(8_972, 4_000..8_972), (1_472, 0..1_472), (8_972, 4_000..8_972)] {
        let link = Link { mtu, ..Link::with_delay(Delay::Constant(millis(1))) };
        service.sim.set_network(NetworkConfig::uniform(link))?;
        service.sim.run_for(millis(1_500))?;

        // The first burst lets the channel find the size.
        service.send_burst()?;
        let before = *service.node(SENDER).stats();
        service.send_burst()?;

        let sender = service.node(SENDER);
        let stats = sender.stats();
        let mean = (stats.bytes_sent - before.bytes_sent) / (stats.datagrams_sent - before.datagrams_sent);
        assert!(bytes_per_datagram.contains(&mean), "{mean} bytes at an MTU of {mtu}");
    }

    service.sim.run_for(secs(1))?;
    assert_eq!(service.node(SENDER).requests().stats().succeeded, 120);
    assert_eq!(*service.disruptions.borrow(), [""; 0]);
    Ok(())
}

// Rule J6.
#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn memory_of_an_owner_is_bounded_with_a_thousand_senders() -> Checked {
    const MEMBERS: u32 = 1_001;
    let mut service = Service::new(1, MEMBERS, millis(2))?;
    service.sim.run_for(secs(15))?;
    for sender in (0..MEMBERS).map(Index).filter(|node| *node != OWNER) {
        service.send(sender, sender.0, 65_000)?;
    }

    let mut peak = 0;
    for _ in 0..11_000 {
        service.sim.run_for(millis(1))?;
        peak = peak.max(service.node(OWNER).requests().bytes());
    }

    let stats = || (0..MEMBERS).map(|index| service.node(Index(index)).requests().stats());
    let succeeded: u64 = stats().map(|stats| stats.succeeded).sum();
    let refused: u64 = stats().map(|stats| stats.overloaded + stats.unavailable).sum();
    println!("{succeeded} succeeded, {refused} were refused, and the owner held at most {peak} bytes");
    assert!(peak <= 3 * bruit_core::limits::REQUEST_BUDGET_BYTES);
    assert!(succeeded >= 100 && succeeded + refused == 1_000);
    Ok(())
}

// Rule H7.
#[test]
fn owner_on_probation_gets_requests_and_counts_as_live() -> Checked {
    let mut service = Service::new(1, VOTERS, millis(2))?;
    let owner = service.sim.cluster().id(OWNER);
    while service.node(SENDER).probation(owner).is_none() {
        let cut = service.sim.partition(&Partition::Isolate { nodes: vec![OWNER] })?;
        service.sim.run_for(secs(12))?;
        service.sim.heal(cut)?;
        service.sim.run_for(secs(6))?;
        assert!(service.sim.now() < Time::from_secs(200), "the owner is never damped");
    }

    let owns_all = |cluster: &Cluster<Node>| {
        cluster.node(OWNER).and_then(|node| node.shards(SET)).is_some_and(|set| set.owned().count() == 8)
    };
    service.sim.run_until(secs(40), owns_all)?.expect("the owner regains its shards");
    service.send(SENDER, 0, 100)?;
    service.sim.run_for(secs(2))?;

    let sender = service.node(SENDER);
    assert!(sender.probation(owner).is_some());
    assert_eq!(sender.requests().stats().succeeded, 1);
    assert!(sender.shard_participants(SET).iter().all(|participant| participant.state.is_live()));
    Ok(())
}
