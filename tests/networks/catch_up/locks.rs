//! Healthy members renew thousands of locks (rule E31).

use core::fmt;
use core::ops::Range;
use core::time::Duration;

use bruit_core::Command;

use super::{
    Cost, Outcome, SEEDS, form_voting_cluster, generate, generate_topology, run_until, transfer_rate,
};
use crate::cluster::{Cluster, preset};
use crate::random::Random;
use crate::topology::{Place, Topology};

const LOCKS_PER_HOLDER: usize = 1_000;
/// The bytes of a renewal, in addition to its name.
const RENEWAL_BYTES: f64 = 18.0;
/// The share of the headers in a datagram of renewals.
const OVERHEAD: f64 = 1.2;
const RENEWALS_PER_TTL: f64 = 6.0;
/// The renewals take at most this share of any link.
const LOAD_MAX: f64 = 0.5;
/// A short TTL still has room for this many round trips.
const ROUND_TRIPS_PER_TTL_MIN: f64 = 15.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    /// The last member's link fails for a sixth of the TTL.
    Outage,
    LeaderCrash,
}

struct Locks {
    holders: usize,
    name_bytes: usize,
    ttl: f64,
    fault: Fault,
}

impl Locks {
    /// Returns the bytes per second that one holder's renewals take in each direction.
    fn rate(&self) -> f64 {
        LOCKS_PER_HOLDER as f64 * (self.name_bytes as f64 + RENEWAL_BYTES) * OVERHEAD * RENEWALS_PER_TTL
            / self.ttl
    }

    fn fits(&self, topology: &Topology) -> bool {
        // The leader's link carries the renewals of all holders.
        let is_shared = topology.bottleneck.is_some_and(|bottleneck| bottleneck.place != Place::LastMember);
        let link_rate =
            transfer_rate(topology, f64::INFINITY) / if is_shared { self.holders as f64 } else { 1.0 };
        self.rate() <= link_rate.min(topology.uplink_rate.unwrap_or(f64::INFINITY)) * LOAD_MAX
            && self.ttl >= topology.longest_round_trip() * ROUND_TRIPS_PER_TTL_MIN
    }

    fn all(&self) -> impl Iterator<Item = (usize, String)> {
        let holders: Range<usize> = SEEDS..SEEDS + self.holders;
        let width = self.name_bytes - 3;
        holders.flat_map(move |holder| {
            (0..LOCKS_PER_HOLDER).map(move |number| (holder, format!("{holder:02}/{number:0width$}")))
        })
    }

    fn tokens(&self, cluster: &Cluster<'_>) -> Vec<Option<u64>> {
        self.all().map(|(holder, name)| cluster.node(holder).locks().token(&name, cluster.time())).collect()
    }
}

fn generate_load(random: &mut Random) -> (Topology, Locks, Cost) {
    loop {
        let holders = random.pick(&[1, 1, 3, 8]);
        let topology = generate_topology(random, SEEDS + holders);
        let fault = random.pick(&[Fault::None, Fault::Outage, Fault::LeaderCrash]);

        // Only the default TTL outlasts a failover.
        let default_ttl = preset(&topology).election.lock_ttl().as_secs_f64();
        let ttl = default_ttl / if fault == Fault::LeaderCrash { 1.0 } else { random.pick(&[1.0, 1.0, 3.0]) };
        let load = Locks { holders, name_bytes: random.pick(&[10, 40, 200]), ttl, fault };

        if load.fits(&topology) {
            let cost = Cost { seconds: ttl * 4.0, bytes: load.rate() * ttl * 4.0 };
            return (topology, load, cost);
        }
    }
}

pub(super) fn run(network_seed: u64, seed: u64) -> Outcome {
    let (topology, load, ideal) = generate(network_seed, generate_load);
    let mut outcome = Outcome::new(&topology, &load, ideal);

    let cluster = &mut form_voting_cluster(&topology, seed);
    for (holder, name) in load.all() {
        let command = Command::LockFor { name, ttl: Duration::from_secs_f64(load.ttl) };
        cluster.command(holder, command).expect("the request is within the limits");
    }
    let has_all = run_until(cluster, 120.0, |cluster| load.tokens(cluster).iter().all(Option::is_some));
    outcome.require(has_all, || "some locks were not granted".to_owned());
    let tokens = load.tokens(cluster);
    let count_lost = |cluster: &Cluster<'_>| {
        load.tokens(cluster).iter().zip(&tokens).filter(|(now, first)| now != first).count()
    };

    cluster.links.is_limited = true;
    let received = cluster.received_bytes(topology.last());
    cluster.run_for(ideal.seconds);
    outcome.actual = Cost { bytes: cluster.received_bytes(topology.last()) - received, ..ideal };
    let lost = count_lost(cluster);
    outcome.require(lost == 0, || format!("{lost} locks were lost without a fault"));

    inject(load.fault, load.ttl, cluster);
    cluster.run_for(load.ttl * 2.0);
    let lost = count_lost(cluster) - lost;
    let describe = || format!("{lost} locks were lost after the fault");
    if load.fault == Fault::LeaderCrash {
        // An election on a lossy network can outlast the TTL.
        outcome.aim_for(lost == 0, describe);
    } else {
        outcome.require(lost == 0, describe);
    }
    outcome
}

fn inject(fault: Fault, ttl: f64, cluster: &mut Cluster<'_>) {
    match fault {
        Fault::None => {}
        Fault::Outage => cluster.links.outage = cluster.now()..cluster.now() + ttl / RENEWALS_PER_TTL,
        Fault::LeaderCrash => {
            let leads = |voter: &usize| cluster.node(*voter).election().token(cluster.time()).is_some();
            if let Some(leader) = (0..SEEDS).find(leads) {
                cluster.crash(leader);
            }
        }
    }
}

impl fmt::Display for Locks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { holders, name_bytes, ttl, fault } = self;
        write!(f, "{holders} holders with names of {name_bytes} bytes, TTL {ttl:.0} s; {fault:?}")
    }
}
