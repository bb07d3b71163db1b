//! Loads of real sizes, with default settings, after which a member must catch up.
//!
//! Unlike the targets for the goodput, the conditions of these loads must hold on every network. Some loads also
//! have targets, which only the networks of a fixed sample must meet.

mod deletes;
mod joiners;
mod locks;
mod stream;
mod writes;

use core::fmt;
use core::ops::Range;

use bruit_core::quorum::Voters;
use bruit_core::{Command, Config, ElectionMode, Rejected, Write};

use crate::cluster::{Cluster, addr, id, preset};
use crate::random::Random;
use crate::topology::{SENDER, Topology};

/// Runs one network. The first seed selects the network, and the second the random numbers of its members.
pub(crate) type Load = fn(u64, u64) -> Outcome;

pub(crate) const LOADS: [(&str, Load); 7] = [
    ("deletes", deletes::run),
    ("joiners", joiners::run),
    ("stream", stream::run),
    ("kv", writes::run_kv),
    ("maps", writes::run_maps),
    ("registers", writes::run_registers),
    ("locks", locks::run),
];

const ROUND_TRIP_MAX: f64 = 0.3;
/// From 256 kbit/s to 100 Mbit/s.
const RATES: Range<f64> = 32_000.0..12_500_000.0;

/// A new cluster is ready after this time, with every preset.
const FORMATION_TIME: f64 = 60.0;
/// The time to notice that a member is behind. Healing alone can take 30 s.
const DETECTION_TIME: f64 = 90.0;
/// A catch-up may take this multiple of the time that its bytes need.
const SLOWDOWN_MAX: f64 = 4.0;
/// Only catch-ups whose limit is below this are generated, because evicted deletes are kept no longer.
const CATCH_UP_TIME_MAX: f64 = 30.0 * 60.0;
/// The interval at which the members are compared.
const POLL_INTERVAL: f64 = 0.1;

/// The members of a cluster whose addresses all others have as seeds.
const SEEDS: usize = 3;

/// The time and the bytes of a catch-up.
#[derive(Clone, Copy, Default)]
struct Cost {
    seconds: f64,
    bytes: f64,
}

impl Cost {
    /// Returns the longest time that a catch-up with this ideal cost may take.
    fn time_limit(self) -> f64 {
        DETECTION_TIME + self.seconds * SLOWDOWN_MAX
    }
}

/// The result of one network.
pub(crate) struct Outcome {
    description: String,
    /// What the links would need.
    ideal: Cost,
    actual: Cost,
    /// The conditions and the targets that the run has missed.
    pub(crate) misses: Vec<String>,
    pub(crate) shortfalls: Vec<String>,
}

impl Outcome {
    fn new(topology: &Topology, load: impl fmt::Display, ideal: Cost) -> Self {
        Self {
            description: format!("{topology}; {load}"),
            ideal,
            actual: Cost::default(),
            misses: Vec::new(),
            shortfalls: Vec::new(),
        }
    }

    /// Records a miss unless the condition holds.
    fn require(&mut self, condition: bool, miss: impl FnOnce() -> String) {
        if !condition {
            self.misses.push(miss());
        }
    }

    /// Records a shortfall unless the target is met.
    fn aim_for(&mut self, target: bool, shortfall: impl FnOnce() -> String) {
        if !target {
            self.shortfalls.push(shortfall());
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { description, ideal, actual, misses, shortfalls } = self;
        write!(f, "{:6.1} s of {:5.1}", actual.seconds, ideal.seconds)?;
        write!(f, "  {:6.1} MB of {:5.1}  {description}", actual.bytes / 1e6, ideal.bytes / 1e6)?;

        for (label, texts) in [("MISS", misses), ("below target", shortfalls)] {
            if !texts.is_empty() {
                write!(f, "\n        {label}: {}", texts.join("; "))?;
            }
        }
        Ok(())
    }
}

/// Generates topologies and loads until one has a catch-up that fits into the time.
fn generate<L>(seed: u64, mut next: impl FnMut(&mut Random) -> (Topology, L, Cost)) -> (Topology, L, Cost) {
    let random = &mut Random::new(seed);
    loop {
        let (topology, load, ideal) = next(random);
        if ideal.time_limit() <= CATCH_UP_TIME_MAX {
            return (topology, load, ideal);
        }
    }
}

fn generate_topology(random: &mut Random, members: usize) -> Topology {
    Topology::generate(random, members, ROUND_TRIP_MAX, RATES)
}

/// Returns the bytes per second that one transfer can reach, if it moves `window` bytes in each round trip.
fn transfer_rate(topology: &Topology, window: f64) -> f64 {
    let link_rate = topology.bottleneck.map_or(f64::INFINITY, |bottleneck| bottleneck.rate);
    let round_trip = topology.longest_round_trip() + topology.noise.jitter * 2.0;
    link_rate.min(window / round_trip) * (1.0 - topology.noise.loss)
}

/// Starts the first `members`, and waits until they are ready. No bottleneck applies yet.
fn form_cluster(topology: &Topology, members: usize, config: Config, seed: u64) -> Cluster<'_> {
    let mut cluster = Cluster::new(topology, config, seed);
    cluster.has_disks = true;
    for member in 0..members {
        join(&mut cluster, member, 0..SEEDS);
    }

    cluster.run_for(FORMATION_TIME);
    cluster
}

/// Starts all members with leases. The first three are the voters.
fn form_voting_cluster(topology: &Topology, seed: u64) -> Cluster<'_> {
    let mut config = preset(topology);
    config.election.mode = ElectionMode::Lease;
    let mut cluster = form_cluster(topology, topology.members(), config, seed);

    let voters = Voters::with_ids((0..SEEDS).map(|member| (id(member), format!("m{member}"))));
    for member in 0..topology.members() {
        cluster.command(member, Command::NameVoters(voters.clone())).expect("the voters are valid");
    }
    cluster.run_for(FORMATION_TIME);
    cluster
}

fn join(cluster: &mut Cluster<'_>, member: usize, seeds: Range<usize>) {
    let seeds = seeds.map(addr).collect();
    cluster.command(member, Command::Join { seeds }).expect("the seeds are valid");
}

/// Submits KV writes at about 1 MB/s, and repeats those that meet backpressure.
fn write_all(cluster: &mut Cluster<'_>, writes: impl Iterator<Item = Write>) {
    let writes: Vec<Write> = writes.collect();
    let bytes_each = writes.first().map_or(1, |write| 50 + write.value.as_ref().map_or(0, Vec::len));

    for batch in writes.chunks(10_000_usize.div_ceil(bytes_each)) {
        while let Err(rejected) = cluster.command(SENDER, Command::Kv(batch.to_vec())) {
            core::assert_matches!(rejected, Rejected::Busy { .. }, "{rejected}");
            cluster.run_for(1.0);
        }
        cluster.run_for(0.01);
    }
}

/// Runs until a condition holds, for at most `limit` seconds. Returns whether it holds.
fn run_until(cluster: &mut Cluster<'_>, limit: f64, is_done: impl Fn(&Cluster<'_>) -> bool) -> bool {
    let end = cluster.now() + limit;
    while !is_done(cluster) && cluster.now() < end {
        cluster.run_for(POLL_INTERVAL);
    }
    is_done(cluster)
}

/// Whether these members are ready, and have this many KV values and the same root hash.
fn have_equal_keys(cluster: &Cluster<'_>, mut members: Range<usize>, values: usize) -> bool {
    let root = cluster.node(SENDER).kv().fingerprint();
    members.all(|member| {
        let kv = cluster.node(member).kv();
        kv.fingerprint() == root && kv.usage().values == values && cluster.is_ready(member)
    })
}

/// Returns the bytes that the cluster sends in a minute.
fn measure_traffic(cluster: &mut Cluster<'_>) -> f64 {
    let before = cluster.sent_bytes;
    cluster.run_for(60.0);
    cluster.sent_bytes - before
}
