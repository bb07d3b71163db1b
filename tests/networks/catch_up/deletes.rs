//! A member misses a bulk delete, while the store is around its limit of tombstones (rules B9 and D10).

use core::fmt;

use bruit_core::Write;

use super::{
    CATCH_UP_TIME_MAX, Cost, Outcome, SEEDS, form_cluster, generate, generate_topology, have_equal_keys,
    join, measure_traffic, run_until, transfer_rate, write_all,
};
use crate::cluster::{Cluster, preset};
use crate::random::Random;
use crate::topology::Topology;

/// The keys that are first written during the absence.
const NEW_KEYS: usize = 100;
/// The bytes that find and repair one missed delete: the fingerprints of both members, the offer of the deleted key,
/// and two tombstones.
const BYTES_PER_DELETE: f64 = 200.0;
/// An exchange finds differences with 32 KiB of fingerprints, and takes about four round trips.
const EXCHANGE_BYTES: f64 = 32_768.0;
const EXCHANGE_ROUND_TRIPS: f64 = 4.0;
/// Lost probes are repeated, so the traffic of an idle minute varies.
const IDLE_TRAFFIC_FACTOR_MAX: f64 = 1.5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Absence {
    CutOff,
    Stopped,
}

struct Deletes {
    /// The deletes that all members have had for so long that they keep no evicted ones.
    earlier: usize,
    missed: usize,
    /// The missed deletes whose keys are written again, which makes room for evicted tombstones.
    rewritten: usize,
    absence: Absence,
}

fn generate_load(random: &mut Random) -> (Topology, Deletes, Cost) {
    let members = random.pick(&[3, 3, 4, 5]);
    let topology = generate_topology(random, members);
    let (earlier, missed) =
        random.pick(&[(0, 70_000), (40_000, 30_000), (60_000, 3_000), (66_000, 3_000), (66_000, 10_000)]);
    let rewritten = random.pick(&[0, 1, 100]);
    let absence = random.pick(&[Absence::CutOff, Absence::Stopped]);

    let bytes = missed as f64 * BYTES_PER_DELETE;
    let seconds = bytes / transfer_rate(&topology, EXCHANGE_BYTES / EXCHANGE_ROUND_TRIPS);
    (topology, Deletes { earlier, missed, rewritten, absence }, Cost { seconds, bytes })
}

fn keys(prefix: &str, count: usize) -> impl DoubleEndedIterator<Item = String> {
    (0..count).map(move |number| format!("{prefix}/{number:06}"))
}

pub(super) fn run(network_seed: u64, seed: u64) -> Outcome {
    let (topology, load, ideal) = generate(network_seed, generate_load);
    let mut outcome = Outcome::new(&topology, &load, ideal);
    let members = 0..topology.members();

    let cluster = &mut form_cluster(&topology, members.end, preset(&topology), seed);
    write_all(cluster, keys("gone", load.earlier).map(Write::delete));
    write_all(cluster, keys("old", load.missed).map(|key| Write::put(key, "x")));
    cluster.run_for(CATCH_UP_TIME_MAX);
    outcome
        .require(have_equal_keys(cluster, members.clone(), load.missed), || "the import failed".to_owned());
    let idle_traffic = measure_traffic(cluster);

    load.write_during_absence(cluster, topology.last());
    cluster.links.is_limited = true;
    cluster.links.has_changed_route = true;

    let start = Cost { seconds: cluster.now(), bytes: cluster.sent_bytes };
    let has_converged =
        |cluster: &Cluster<'_>| have_equal_keys(cluster, members.clone(), NEW_KEYS + load.rewritten);
    let is_in_time = run_until(cluster, ideal.time_limit(), has_converged);
    outcome.actual = Cost { seconds: cluster.now() - start.seconds, bytes: cluster.sent_bytes - start.bytes };
    outcome.require(is_in_time, || {
        let values: Vec<usize> =
            members.clone().map(|member| cluster.node(member).kv().usage().values).collect();
        format!("the tables still differ, with {values:?} values")
    });

    cluster.run_for(60.0);
    let traffic = measure_traffic(cluster) / idle_traffic;
    outcome.require(traffic < IDLE_TRAFFIC_FACTOR_MAX, || {
        format!("{traffic:.1} times the idle traffic remains")
    });
    outcome
}

impl Deletes {
    fn write_during_absence(&self, cluster: &mut Cluster<'_>, absent: usize) {
        match self.absence {
            Absence::CutOff => cluster.links.outage = cluster.now()..f64::INFINITY,
            Absence::Stopped => cluster.stop(absent),
        }

        write_all(cluster, keys("old", self.missed).map(Write::delete));
        cluster.run_for(10.0);
        let rewritten = keys("old", self.missed).rev().take(self.rewritten);
        write_all(cluster, rewritten.chain(keys("new", NEW_KEYS)).map(|key| Write::put(key, "y")));

        // The relay must have given up on the absent member.
        cluster.run_for(60.0);
        cluster.links.outage.end = cluster.now();
        if self.absence == Absence::Stopped {
            cluster.restart(absent);
            join(cluster, absent, 0..SEEDS);
        }
    }
}

impl fmt::Display for Deletes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { earlier, missed, rewritten, absence } = self;
        write!(f, "{absence:?} for {missed} deletes and {rewritten} rewrites, after {earlier} deletes")
    }
}
