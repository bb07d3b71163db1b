//! Many members join at once, and fetch a large KV store (rule D12).

use core::fmt;
use std::collections::BTreeSet;

use bruit_core::Write;

use super::{
    CATCH_UP_TIME_MAX, Cost, Outcome, SEEDS, form_cluster, generate, generate_topology, have_equal_keys,
    join, run_until, transfer_rate, write_all,
};
use crate::cluster::{Cluster, preset};
use crate::random::Random;
use crate::topology::{Place, Topology};

/// The bytes of an entry on a link, in addition to its value.
const ENTRY_BYTES: f64 = 25.0;
/// The share of the headers and markers in a transfer.
const OVERHEAD: f64 = 1.16;
/// An exchange of the initial sync fetches 256 KiB, and takes about six round trips.
const RESPONSE_BYTES: f64 = 262_144.0;
const EXCHANGE_ROUND_TRIPS: f64 = 6.0;

struct Joiners {
    count: usize,
    /// How many of the older members are the joiners' seeds.
    seeds: usize,
    keys: usize,
    value_bytes: usize,
}

fn generate_load(random: &mut Random) -> (Topology, Joiners, Cost) {
    let count = random.pick(&[5, 10, 20, 20, 40, 60]);
    let topology = generate_topology(random, SEEDS + count);
    let (keys, value_bytes) = random.pick(&[(200, 2_000), (500, 2_000), (5_000, 200), (2_000, 2_000)]);
    let load = Joiners { count, seeds: random.pick(&[1, SEEDS]), keys, value_bytes };

    // Only synced members can complete a sync, so the older ones may have to send all copies.
    let copy_bytes = keys as f64 * (value_bytes as f64 + ENTRY_BYTES) * OVERHEAD;
    let bytes = copy_bytes * count as f64;
    let is_limited = topology.bottleneck.is_some_and(|bottleneck| bottleneck.place != Place::LastMember);
    let sending_time =
        if is_limited { bytes / SEEDS as f64 / transfer_rate(&topology, f64::INFINITY) } else { 0.0 };
    let fetching_time = copy_bytes / transfer_rate(&topology, RESPONSE_BYTES / EXCHANGE_ROUND_TRIPS);
    (topology, load, Cost { seconds: sending_time.max(fetching_time), bytes })
}

pub(super) fn run(network_seed: u64, seed: u64) -> Outcome {
    let (topology, load, ideal) = generate(network_seed, generate_load);
    let mut outcome = Outcome::new(&topology, &load, ideal);
    let members = 0..topology.members();

    let cluster = &mut form_cluster(&topology, SEEDS, preset(&topology), seed);
    write_all(cluster, (0..load.keys).map(|key| Write::put(format!("k{key}"), vec![1; load.value_bytes])));
    let is_filled =
        run_until(cluster, CATCH_UP_TIME_MAX, |cluster| have_equal_keys(cluster, 0..SEEDS, load.keys));
    outcome.require(is_filled, || "the import failed".to_owned());
    cluster.run_for(10.0);
    cluster.links.is_limited = true;

    let start = Cost { seconds: cluster.now(), bytes: cluster.sent_bytes };
    for member in SEEDS..members.end {
        cluster.restart(member);
        join(cluster, member, 0..load.seeds);
    }

    let end = start.seconds + ideal.time_limit();
    let early = load.await_syncs(cluster, end);
    outcome.require(early.is_empty(), || format!("joiners were synced with only {early:?} keys"));

    let has_converged = |cluster: &Cluster<'_>| have_equal_keys(cluster, members.clone(), load.keys);
    let is_in_time = run_until(cluster, end - cluster.now(), has_converged);
    outcome.actual = Cost { seconds: cluster.now() - start.seconds, bytes: cluster.sent_bytes - start.bytes };
    outcome.require(is_in_time, || {
        let behind =
            members.clone().filter(|member| !have_equal_keys(cluster, *member..member + 1, load.keys));
        format!("{} members are still behind", behind.count())
    });
    outcome
}

impl Joiners {
    /// Runs until all joiners count as synced. Returns the number of keys of each one that did so too early.
    fn await_syncs(&self, cluster: &mut Cluster<'_>, end: f64) -> Vec<usize> {
        let mut waiting: BTreeSet<usize> = (SEEDS..SEEDS + self.count).collect();
        let mut early = Vec::new();

        // The end of a sync causes a notice.
        while !waiting.is_empty()
            && let Some((member, _)) = cluster.next(end)
        {
            let kv = cluster.node(member).kv();
            if kv.is_complete() && waiting.remove(&member) && kv.usage().values < self.keys {
                early.push(kv.usage().values);
            }
        }
        early
    }
}

impl fmt::Display for Joiners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { count, seeds, keys, value_bytes } = self;
        write!(f, "{count} joiners with {seeds} seeds fetch {keys} keys of {value_bytes} bytes")
    }
}
