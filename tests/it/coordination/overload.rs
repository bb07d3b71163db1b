//! Five voters under overload: the cluster slows down, and keeps its leader, locks and shards.
//!
//! Targets for goodput apply to the median of several seeds, and no seed may have an outage. With `--nocapture`,
//! the tests print their figures.

use core::cell::RefCell;
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use bruit_core::locks::LockState;
use bruit_core::shards::ShardChange;
use bruit_core::{Command, ElectionMode, MemberChange, Node, Notice, Time};
use bruit_sim::checks::Checks;
use bruit_sim::{
    Check, Cluster, Delay, Happening, Index, Link, NetworkConfig, Op, Partition, Sim, Spawn, Violation,
};

use crate::support::{Checked, ROUND_TRIP, lan, millis, secs};

const MEMBERS: u32 = 5;
const LINK_KBIT_PER_SECOND: u32 = 1_000;
const BYTES_PER_SECOND: f64 = LINK_KBIT_PER_SECOND as f64 * 125.0;
const QUEUE_BYTES: u32 = 64 << 10;
const PAYLOAD_BYTES: u32 = 1_000;
const LOAD_TIME: Duration = secs(30);
const SAMPLE_INTERVAL: Duration = millis(100);
const SEEDS: [u64; 5] = [1, 2, 3, 4, 5];

/// The traffic and events since the warm-up, and the current shard ownership.
#[derive(Default)]
struct Log {
    /// The bytes sent by and to each member, including IP and UDP headers and dropped datagrams.
    egress: BTreeMap<Index, usize>,
    ingress: BTreeMap<Index, usize>,
    deliveries: usize,
    marked_down: usize,
    shard_tokens: BTreeMap<u16, u64>,
    /// The locks that were granted, and that the workload has not released yet.
    granted: Vec<(Index, String)>,
}

struct Recorder(Rc<RefCell<Log>>);

impl Check<Cluster<Node>> for Recorder {
    #[expect(clippy::wildcard_enum_match_arm, reason = "few notices matter here")]
    fn observe(&mut self, happening: &Happening<'_>, cluster: &Cluster<Node>) -> Checked {
        let mut log = self.0.borrow_mut();
        if let Happening::Sent { from, to, bytes, .. } = *happening {
            *log.egress.entry(from).or_default() += bytes.len() + 28;
            *log.ingress.entry(cluster.owner(to).expect("no address changes")).or_default() +=
                bytes.len() + 28;
        }

        let Happening::Notice { node, notice } = *happening else { return Ok(()) };
        match notice {
            Notice::Delivered { id, .. } if id.origin != cluster.id(node) => log.deliveries += 1,
            Notice::Member { change: MemberChange::Down, .. } => log.marked_down += 1,
            Notice::Lock { name, state: LockState::Held { .. } } if name.starts_with("job") => {
                log.granted.push((node, name.to_string()));
            }
            Notice::Shard { shard, change: ShardChange::Gained { token }, .. } => {
                log.shard_tokens.insert(*shard, *token);
            }
            Notice::Shard {
                shard,
                change: ShardChange::Lost { token } | ShardChange::Release { token },
                ..
            } if log.shard_tokens.get(shard) == Some(token) => {
                log.shard_tokens.remove(shard);
            }
            _ => {}
        }
        Ok(())
    }
}

/// The total time for which each service was interrupted: the first leader's leadership, the locks and the
/// shards.
#[derive(Debug, Default, PartialEq, Eq)]
struct Outages {
    leader: Duration,
    locks: Duration,
    shards: Duration,
}

struct Voters {
    sim: Sim<Node>,
    log: Rc<RefCell<Log>>,
    leader: Index,
    shards: u16,
    outages: Outages,
}

fn members() -> impl Iterator<Item = Index> {
    (0..MEMBERS).map(Index)
}

fn network(round_trip: Duration) -> NetworkConfig {
    NetworkConfig::uniform(Link::with_delay(Delay::Constant(round_trip / 2)))
}

/// Returns the median of a measurement over some seeds, or the lower of the two middle values.
fn median(
    seeds: impl IntoIterator<Item = u64>,
    measure: impl FnMut(u64) -> Result<f64, Violation>,
) -> Result<f64, Violation> {
    let mut values = seeds.into_iter().map(measure).collect::<Result<Vec<_>, _>>()?;
    values.sort_by(f64::total_cmp);
    Ok(values[(values.len() - 1) / 2])
}

const fn put(node: Index, key: u32) -> Op {
    Op::Kv { node, key, count: 1, bytes: PAYLOAD_BYTES, ttl: None, if_absent: false }
}

impl Voters {
    fn new(shards: u16) -> Result<Self, Violation> {
        Self::with_seed(1, shards)
    }

    /// The leader renews for whole leases, because a sudden delay of a second ends the default term.
    fn with_seed(seed: u64, shards: u16) -> Result<Self, Violation> {
        Self::with_term(seed, shards, Some(lan().election.lease))
    }

    /// Starts a cluster with unlimited bandwidth, in which each member holds one lock and its share of the
    /// shards.
    fn with_term(seed: u64, shards: u16, term: Option<Duration>) -> Result<Self, Violation> {
        let mut config = lan();
        config.election.lease_term = term;
        config.election.mode = ElectionMode::Lease;
        let safety = ["CS2", "CS3", "CS5", "CB2", "CE1", "CE2", "CE4", "CH1"];
        let checks = Checks::new(&config, ROUND_TRIP, 0).only(&safety);
        let log = Rc::default();

        let mut sim = Sim::new(seed, move |boot| {
            Node::new(boot, config.clone(), Time::ZERO).expect("the input is valid")
        });
        sim.check(checks);
        sim.check(Recorder(Rc::clone(&log)));
        sim.set_network(network(millis(1)))?;
        sim.apply(Op::NameVoters { voters: MEMBERS })?;
        sim.apply(Op::NewCluster)?;
        sim.spawn_many(MEMBERS)?;
        sim.run_for(secs(5))?;

        sim.apply(Op::OpenShards { name: "set".into(), count: shards, min_members: MEMBERS, ttl: None })?;
        for node in members() {
            sim.command(node, Command::Lock(format!("own-{node}")))?;
        }
        sim.run_for(secs(7))?;

        let leader = sim.cluster().leaders().next().expect("the warm-up elects a leader");
        let voters = Self { sim, log, leader, shards, outages: Outages::default() };
        assert!(voters.has_locks() && voters.has_shards(), "the warm-up is too short");
        Ok(voters)
    }

    /// Limits the bandwidth of all links to `kbit` kbit/s, and resets the traffic counters.
    fn limit_links(&mut self, kbit: u32) -> Checked {
        self.log.borrow_mut().egress.clear();
        self.log.borrow_mut().ingress.clear();
        for node in self.sim.cluster().indices() {
            self.sim.set_link_rate(node, kbit, QUEUE_BYTES)?;
        }
        Ok(())
    }

    fn node(&self, index: Index) -> &Node {
        self.sim.cluster().node(index).expect("no member crashes")
    }

    fn has_locks(&self) -> bool {
        members().all(|node| {
            let now = self.sim.cluster().local_now(node);
            self.node(node).locks().token(&format!("own-{node}"), now).is_some()
        })
    }

    fn has_shards(&self) -> bool {
        self.log.borrow().shard_tokens.len() == usize::from(self.shards)
    }

    /// Runs the cluster, and records its outages.
    fn run_for(&mut self, mut left: Duration) -> Checked {
        while !left.is_zero() {
            let step = left.min(SAMPLE_INTERVAL);
            self.sim.run_for(step)?;
            left -= step;

            let missing = |is_available: bool| if is_available { Duration::ZERO } else { step };
            let locks = missing(self.has_locks());
            let shards = missing(self.has_shards());
            self.outages.leader += missing(self.sim.cluster().leads(self.leader));
            self.outages.locks += locks;
            self.outages.shards += shards;
        }
        Ok(())
    }

    /// Calls `submit` with consecutive numbers at this rate, for [`LOAD_TIME`].
    fn offer_load(&mut self, per_second: f64, mut submit: impl FnMut(&mut Self, u32) -> Checked) -> Checked {
        let end = self.sim.now() + LOAD_TIME;
        let mut number = 0;
        while self.sim.now() < end {
            submit(self, number)?;
            self.run_for(Duration::from_secs_f64(1.0 / per_second))?;
            number += 1;
        }
        Ok(())
    }

    #[track_caller]
    fn assert_no_outage(&self, case: &str) {
        println!("{case}: {:?}", self.outages);
        assert_eq!(self.outages, Outages::default(), "{case}");
    }
}

#[derive(Clone, Copy, Debug)]
enum Workload {
    Broadcast,
    Kv,
}

/// Runs a workload at `load` times the link capacity, and returns the goodput relative to that capacity.
///
/// Asserts that there is no outage, and that the traffic sent into each link exceeds the link's bandwidth by
/// at most 5%.
fn goodput(seed: u64, workload: Workload, senders: u32, load: f64) -> Result<f64, Violation> {
    // Compute the capacity in messages per second. Each message crosses the sender's link once per receiver,
    // with headers.
    let copy_bytes = match workload {
        Workload::Broadcast => f64::from(PAYLOAD_BYTES + 132),
        Workload::Kv => f64::from(PAYLOAD_BYTES + 30) * 1.13,
    };
    let receivers = f64::from(MEMBERS - 1);
    let capacity = BYTES_PER_SECOND / copy_bytes / receivers * f64::from(senders);

    let mut voters = Voters::with_seed(seed, 64)?;
    voters.limit_links(LINK_KBIT_PER_SECOND)?;
    voters.offer_load(capacity * load, |voters, number| {
        let node = Index((voters.leader.0 + number % senders) % MEMBERS);
        match workload {
            Workload::Broadcast => voters.sim.broadcast(node, PAYLOAD_BYTES as usize),
            Workload::Kv => voters.sim.apply(put(node, number)),
        }
    })?;

    let log = voters.log.borrow();
    let followers = members().filter(|node| *node != voters.leader);
    let copies: usize = match workload {
        Workload::Broadcast => log.deliveries,
        Workload::Kv => followers.map(|node| voters.node(node).kv().usage().values).sum(),
    };
    let goodput = copies as f64 / receivers / LOAD_TIME.as_secs_f64() / capacity;
    let busiest = log.egress.values().chain(log.ingress.values()).max().expect("the members send");
    let offered = *busiest as f64 / LOAD_TIME.as_secs_f64() / BYTES_PER_SECOND;

    let case = format!(
        "{workload:?} from {senders} at {load}x, seed {seed}: goodput {goodput:.3}, offered {offered:.2}"
    );
    voters.assert_no_outage(&case);
    assert!(offered <= 1.05, "{case}");
    Ok(goodput)
}

#[test]
#[ignore = "deep"]
fn one_sender_fills_its_link_without_flooding_it() -> Checked {
    let mut missed = Vec::new();
    for workload in [Workload::Broadcast, Workload::Kv] {
        for load in [1.0, 2.0, 10.0] {
            if median(SEEDS, |seed| goodput(seed, workload, 1, load))? < 0.8 {
                missed.push((workload, load));
            }
        }
    }
    assert!(missed.is_empty(), "targets missed: {missed:?}");
    Ok(())
}

#[test]
#[ignore = "long"]
fn five_senders_share_their_links_without_flooding_them() -> Checked {
    let goodput = median(1..=10, |seed| goodput(seed, Workload::Broadcast, MEMBERS, 2.0))?;
    assert!(goodput >= 0.7, "the goodput is {goodput:.3}");
    Ok(())
}

#[test]
#[ignore = "deep"]
fn overload_from_32_senders_causes_no_failover_or_false_down() -> Checked {
    let goodput = median(SEEDS, goodput_of_32_senders)?;
    assert!(goodput >= 0.45, "the goodput is {goodput:.2}");
    Ok(())
}

/// Returns the goodput at twice the capacity. Asserts that the leader stays, and no member is marked down.
fn goodput_of_32_senders(seed: u64) -> Result<f64, Violation> {
    const SENDERS: u32 = 32;
    let mut voters = Voters::with_seed(seed, 64)?;
    voters.sim.spawn_many(SENDERS - MEMBERS)?;
    voters.sim.run_for(secs(15))?;

    // Compute how many message copies the links can deliver per second. Each broadcast needs one copy per
    // receiver.
    let copies = BYTES_PER_SECOND / f64::from(PAYLOAD_BYTES + 132) * f64::from(SENDERS);
    voters.limit_links(LINK_KBIT_PER_SECOND)?;
    voters.offer_load(2.0 * copies / f64::from(SENDERS - 1), |voters, number| {
        voters.sim.broadcast(Index(number % SENDERS), PAYLOAD_BYTES as usize)
    })?;

    let log = voters.log.borrow();
    let goodput = log.deliveries as f64 / LOAD_TIME.as_secs_f64() / copies;
    println!("Broadcast from {SENDERS} at 2x, seed {seed}: goodput {goodput:.2}");
    assert_eq!(log.marked_down, 0);
    assert_eq!(voters.outages.leader, Duration::ZERO);
    Ok(goodput)
}

#[test]
#[ignore = "long"]
fn flood_of_lock_requests_on_slow_members_causes_no_outage() -> Checked {
    // Simulate slow CPUs: each event takes 200 times as long as in a release build. The cluster can then
    // handle about 200 locks per second.
    let mut voters = Voters::new(64)?;
    for node in members() {
        voters.sim.set_event_cost(node, Duration::from_micros(800))?;
    }

    let mut completed = 0;
    voters.offer_load(2_000.0, |voters, number| {
        let granted = core::mem::take(&mut voters.log.borrow_mut().granted);
        for (node, name) in granted {
            completed += 1;
            voters.sim.command(node, Command::Unlock(name))?;
        }

        // The number of names is prime, so every member requests every name.
        let node = Index(number % MEMBERS);
        let name = format!("job-{}", number % 997);
        if voters.node(node).locks().state(&name).is_some() {
            return Ok(());
        }
        voters.sim.command(node, Command::Lock(name))
    })?;

    let per_second = completed / LOAD_TIME.as_secs();
    voters.assert_no_outage(&format!("{per_second} of 2,000 locks per second"));
    assert!(per_second >= 160);
    Ok(())
}

#[test]
#[ignore = "long"]
fn elected_leader_survives_round_trip_of_2_s() -> Checked {
    let mut voters = Voters::new(64)?;
    voters.sim.set_network(network(secs(2)))?;
    voters.run_for(secs(30))?;
    voters.assert_no_outage("a round trip of 2 s");
    Ok(())
}

#[test]
#[ignore = "long"]
fn initial_sync_over_a_slow_link_has_little_overhead() -> Checked {
    const KEYS: u32 = 3_000;
    for kbit in [10 * LINK_KBIT_PER_SECOND, LINK_KBIT_PER_SECOND] {
        let mut voters = Voters::new(64)?;
        for key in 0..KEYS {
            voters.sim.apply(put(voters.leader, key))?;
        }
        let has_all = |node: &Node| node.kv().usage().values == KEYS as usize;
        let is_replicated =
            |cluster: &Cluster<Node>| members().all(|index| cluster.node(index).is_some_and(has_all));
        voters.sim.run_until(secs(30), is_replicated)?.expect("the keys are replicated");

        let joiner = voters.sim.spawn(Spawn::new())?;
        voters.limit_links(kbit)?;
        let elapsed = voters.sim.run_until(secs(60), |cluster| cluster.node(joiner).is_some_and(has_all))?;

        let sent: usize = voters.log.borrow().egress.values().sum();
        let ratio = sent as f64 / f64::from(KEYS * (PAYLOAD_BYTES + 30));
        println!("a join at {kbit} kbit/s: {elapsed:?}, {ratio:.2} times the store");
        assert!(elapsed.is_some() && ratio <= 1.4);
        assert!(voters.sim.cluster().leads(voters.leader) && voters.has_locks());
    }
    Ok(())
}

#[test]
#[ignore = "long"]
fn shard_ownership_recovers_from_a_bandwidth_shortage() -> Checked {
    // The shard renewals normally take about 500 kbit/s at the leader, including headers.
    let mut voters = Voters::new(4_096)?;
    voters.limit_links(250)?;
    voters.run_for(secs(30))?;
    voters.assert_no_outage("4,096 shards at 250 kbit/s");

    voters.limit_links(50)?;
    voters.run_for(secs(30))?;
    voters.limit_links(LINK_KBIT_PER_SECOND)?;
    let restored = voters.sim.now();
    while !voters.has_shards() {
        assert!(voters.sim.now().since(restored) < secs(120), "the shards do not return");
        voters.run_for(secs(1))?;
    }
    println!("4,096 shards return {:?} after a dip to 50 kbit/s", voters.sim.now().since(restored));
    Ok(())
}

// Rules E38 and E39.
#[test]
#[ignore = "long"]
fn default_term_costs_no_lock_or_shard_on_a_thin_or_slow_link() -> Checked {
    for (shards, kbit, round_trip) in [(1_000, 250, 1), (4_096, 250, 1), (64, LINK_KBIT_PER_SECOND, 1_300)] {
        let mut voters = Voters::with_term(1, shards, None)?;
        voters.sim.set_network(network(millis(round_trip)))?;
        voters.limit_links(kbit)?;
        voters.run_for(secs(60))?;

        let Outages { locks, shards: unowned, .. } = voters.outages;
        assert_eq!([locks, unowned], [Duration::ZERO; 2], "{shards} shards, {kbit} kbit/s, {round_trip} ms");
    }
    Ok(())
}

// Rule E39.
#[test]
#[ignore = "long"]
fn default_term_keeps_the_leader_for_an_hour_of_heavy_loss() -> Checked {
    let mut voters = Voters::with_term(1, 8, None)?;
    voters.sim.set_network(NetworkConfig::uniform(
        Link::with_delay(Delay::Constant(millis(1))).with_loss(250_000),
    ))?;
    voters.run_for(secs(3_600))?;
    voters.assert_no_outage("an hour at 25 % loss");
    Ok(())
}

// Rule E31: a member sends lock requests only as fast as the leader responds.
#[test]
#[ignore = "long"]
fn slow_members_keep_their_shards_across_a_broken_link() -> Checked {
    for seconds in 20..40 {
        let mut voters = Voters::new(64)?;
        voters.sim.set_network(network(millis(1_300)))?;
        voters.run_for(secs(seconds))?;

        let follower = Index((voters.leader.0 + 1) % MEMBERS);
        voters.sim.partition(&Partition::OneWay { from: vec![voters.leader], to: vec![follower] })?;
        voters.run_for(secs(30))?;
        voters.assert_no_outage(&format!("a link that breaks after {seconds} s"));
    }
    Ok(())
}
