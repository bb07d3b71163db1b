//! The same experiment with the paper's load, 100 messages of 7 kB a second, the default settings and a key.
//!
//! A quarter of the members is slow, or asleep in slices of 100 ms. The result is how soon the healthy members
//! receive the offered messages.

use core::fmt::{self, Write as _};
use core::time::Duration;
use std::collections::BTreeMap;

use bruit_core::{Broadcast, Command, Config};
use bruit_sim::{Delay, Index, Link, NetworkConfig, Random, Release, Sim};

use crate::cli::papers::recorder::{self, NO_CHECKS, Recorder};
use crate::cli::papers::{Options, in_parallel};

const CLUSTER_SIZES: [u32; 3] = [16, 64, 128];
const PERTURBATIONS: [Perturbation; 3] =
    [Perturbation::Slow, Perturbation::Asleep { percent: 50 }, Perturbation::Asleep { percent: 90 }];

/// The number of seeds with slow members, whose results vary much more than those with sleeping ones.
const SLOW_SEEDS: u32 = 10;
/// A slow member takes this long for each input, so it cannot keep up with the stream.
const INPUT_COST: Duration = Duration::from_millis(2);

const PAYLOAD_BYTES: usize = 7_000;
const SLICE: Duration = Duration::from_millis(100);
const MESSAGES_PER_SLICE: u32 = 10;
const SLICES: u32 = 200;
const DEADLINE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Perturbation {
    Slow,
    Asleep { percent: u32 },
}

impl fmt::Display for Perturbation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slow => f.pad("slow"),
            Self::Asleep { percent } => f.pad(&format!("asleep {percent} %")),
        }
    }
}

/// What the healthy members have received in one run, or the worst of several.
#[derive(Clone, Copy, Debug)]
struct Timeliness {
    /// The share of the offered messages that the worst member received within [`DEADLINE`].
    timely_share: f64,
    median: Duration,
    p99: Duration,
}

impl Timeliness {
    fn worst(self, other: Self) -> Self {
        Self {
            timely_share: self.timely_share.min(other.timely_share),
            median: self.median.max(other.median),
            p99: self.p99.max(other.p99),
        }
    }
}

/// Returns the table of the results, and its rows as JSON.
pub(super) fn run(options: &Options) -> (String, Vec<serde_json::Value>) {
    let slow_seeds = (SLOW_SEEDS / options.one_in.max(1)).max(1);
    let mut jobs = Vec::new();
    for members in options.members.map_or(CLUSTER_SIZES.to_vec(), |members| vec![members]) {
        for perturbation in PERTURBATIONS {
            let seeds = if perturbation == Perturbation::Slow { slow_seeds } else { 1 };
            jobs.extend((options.seed..).take(seeds as usize).map(|seed| (members, perturbation, seed)));
        }
    }

    let results = in_parallel(&jobs, options, "timeliness", |&(members, perturbation, seed)| {
        ((members, perturbation), measure(seed, members, perturbation))
    });

    let mut text = "\nA quarter is slow or asleep, under 100 messages of 7 kB a second. The share that the worst healthy member\n\
                    receives within a second, and the delays, in the worst seed. Goal: at least 95 %.\n   \
                    n | perturbation | seeds | timely, % | median, ms | p99, ms\n"
        .to_owned();
    let mut rows = Vec::new();
    for runs in results.chunk_by(|one, other| one.0 == other.0) {
        let ((members, perturbation), first) = runs[0];
        let Timeliness { timely_share, median, p99 } =
            runs.iter().map(|run| run.1).fold(first, Timeliness::worst);
        let [median, p99] = [median, p99].map(|delay| delay.as_millis());

        let seeds = runs.len();
        let percent = timely_share * 100.0;
        let _ = writeln!(
            text,
            "{members:>4} | {perturbation:>12} | {seeds:>5} | {percent:>9.1} | {median:>10} | {p99:>7}"
        );
        rows.push(serde_json::json!({
            "members": members, "perturbation": perturbation.to_string(), "seeds": seeds,
            "timely_share": timely_share, "median_ms": median, "p99_ms": p99,
        }));
    }
    (text, rows)
}

fn measure(seed: u64, members: u32, perturbation: Perturbation) -> Timeliness {
    let mut sim = recorder::encrypted_cluster(seed, members, &Config::lan("perturbed"));
    let link = Link::with_delay(Delay::Constant(Duration::from_micros(500)));
    sim.set_network(NetworkConfig::uniform(link)).expect(NO_CHECKS);
    sim.run_for(Duration::from_secs(20)).expect(NO_CHECKS);

    let healthy = members - members / 4;
    let mut random = Random::new(seed, 0x5045, 0);
    for _ in 0..SLICES {
        for member in (healthy..members).map(Index) {
            match perturbation {
                Perturbation::Slow => sim.set_event_cost(member, INPUT_COST),
                Perturbation::Asleep { percent } if random.chance(percent * 10_000) => sim.pause(member),
                Perturbation::Asleep { .. } => sim.resume(member, Release::InboxFirst),
            }
            .expect(NO_CHECKS);
        }

        for _ in 0..MESSAGES_PER_SLICE {
            let message = Broadcast::new("", vec![0; PAYLOAD_BYTES]);
            sim.command(Index(0), Command::Broadcast(message)).expect(NO_CHECKS);
            sim.run_for(SLICE / MESSAGES_PER_SLICE).expect(NO_CHECKS);
        }
    }

    sim.run_for(DEADLINE * 5).expect(NO_CHECKS);
    evaluate(&sim, healthy)
}

/// Compares the deliveries of the healthy members with those of the sender, which delivers its messages at once.
fn evaluate(sim: &Sim<Recorder>, healthy: u32) -> Timeliness {
    let deliveries =
        |member| sim.cluster().process(Index(member)).into_iter().flat_map(|node| &node.deliveries);
    let sent_at: BTreeMap<_, _> = deliveries(0).map(|delivery| (delivery.id, delivery.at)).collect();

    let mut timely_share: f64 = 1.0;
    let mut delays = Vec::new();
    for member in 1..healthy {
        let first = delays.len();
        delays.extend(deliveries(member).map(|delivery| delivery.at.since(sent_at[&delivery.id])));

        let timely = delays[first..].iter().filter(|delay| **delay <= DEADLINE).count();
        timely_share = timely_share.min(timely as f64 / f64::from(SLICES * MESSAGES_PER_SLICE));
    }

    delays.sort_unstable();
    let percentile = |percent: usize| delays.get(delays.len() * percent / 100).copied().unwrap_or_default();
    Timeliness { timely_share, median: percentile(50), p99: percentile(99) }
}
