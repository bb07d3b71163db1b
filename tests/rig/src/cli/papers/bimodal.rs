//! Bimodal multicast (Birman et al., TOCS 17(2), 1999), §5: of 50 processes, at 5 % loss and 0.1 % failures,
//! almost all or almost none deliver a broadcast. The experiment compares 10⁵ broadcasts by the real core
//! with the exact recurrence.
//!
//! The settings make the core follow the model of [`recurrence`](super::recurrence): digests go to one member
//! per round for a fixed number of rounds, high-water marks are not compared (`quiet_after`), and no gap is
//! abandoned. Rounds take 10 ms on links of 0.1 to 0.5 ms; the result does not depend on these times.
//!
//! The broadcasts are independent. A cluster sends one broadcast from each member, because digests combine
//! the messages of one origin. Each broadcast starts when the rounds of the previous one have ended and no
//! member is missing a message. Each uses fresh random choices and losses. Failed members restart with an
//! empty disk before the next broadcast.

use core::fmt::Write as _;
use core::time::Duration;

use bruit_core::{
    BroadcastConfig, Config,
    broadcast::{FirstPhase, Ratio, Repair, Rounds},
};

use super::counts::{Fit, Histogram};
use super::recorder::{self, NO_CHECKS, Recorder};
use super::recurrence::Model;
use super::{Options, Report, in_parallel};
use crate::cli::svg::{self, Axis, Mark, Panel, Scale, Series};
use bruit_sim::{Cluster, Delay, Index, Link, Memory, NetworkConfig, Random, Sim};

const MEMBERS: u32 = 50;
const BROADCASTS: u64 = 100_000;
const LOSS_PPM: u32 = 50_000;
const FAILURE_PPM: u32 = 1_000;
const PERIOD: Duration = Duration::from_millis(10);
/// The time limit for one broadcast.
const TIMEOUT: Duration = Duration::from_secs(60);

struct Case {
    name: &'static str,
    multicast: bool,
    rounds: u8,
}

const CASES: [Case; 3] = [
    Case { name: "multicast, then 10 rounds", multicast: true, rounds: 10 },
    Case { name: "10 rounds alone", multicast: false, rounds: 10 },
    Case { name: "3 rounds alone", multicast: false, rounds: 3 },
];

fn config(case: &Case) -> Config {
    let day = Duration::from_secs(24 * 3_600);
    let rounds = Rounds {
        fanout: 1,
        beta: Ratio { of: 0, out_of: 1 },
        fanout_max: 1,
        period: PERIOD,
        rounds: case.rounds,
    };

    let mut broadcast = BroadcastConfig::bimodal();
    broadcast.first = if case.multicast { FirstPhase::Multicast { group: None } } else { FirstPhase::None };
    broadcast.repair = Repair::Tell(rounds);
    broadcast.request_delay = Duration::from_millis(1);
    broadcast.request_timeout = PERIOD / 2;
    broadcast.quiet_after = day;
    broadcast.lost_after = day;
    let mut config = Config::lan("bimodal");
    config.broadcast = broadcast;
    config
}

fn model(case: &Case, members: u32) -> Model {
    let share = |ppm: u32| f64::from(ppm) / f64::from(bruit_sim::MILLION);
    let loss = share(LOSS_PPM);
    let failure = share(FAILURE_PPM);
    Model { members: members as usize, loss, failure, multicast: case.multicast, rounds: case.rounds.into() }
}

pub(super) fn run(options: &Options) -> Report {
    let members = options.members.unwrap_or(MEMBERS);
    let broadcasts = options.broadcasts.unwrap_or(BROADCASTS / u64::from(options.one_in.max(1))).max(1);
    let clusters = broadcasts.div_ceil(members.into());

    let jobs: Vec<(usize, u64, u32)> = (0..CASES.len())
        .flat_map(|case| (0..clusters).map(move |group| (case, group)))
        .map(|(case, group)| {
            (
                case,
                group,
                members.min(u32::try_from(broadcasts - group * u64::from(members)).unwrap_or(u32::MAX)),
            )
        })
        .collect();
    let results = in_parallel(&jobs, options, "bimodal", |(case, group, count)| {
        run_cluster(options.seed.wrapping_add(*group), members, *count, &CASES[*case])
    });

    let mut measured: Vec<Histogram> = CASES.iter().map(|_| Histogram::new(members as usize + 1)).collect();
    for ((case, ..), counts) in jobs.iter().zip(&results) {
        measured[*case].merge(counts);
    }
    report(members, broadcasts, &measured)
}

/// Sends `count` broadcasts in one cluster, each from a different member, and counts their deliveries.
fn run_cluster(seed: u64, members: u32, count: u32, case: &Case) -> Histogram {
    let mut random = Random::new(seed, 0x4249, 0);
    let mut sim = recorder::cluster(seed, members, &config(case), 0);

    let delay = Delay::Uniform { min: Duration::from_micros(100), max: Duration::from_micros(500) };
    let network = NetworkConfig::uniform(Link::with_delay(delay).with_loss(LOSS_PPM));
    sim.set_network(network).expect(NO_CHECKS);
    sim.run_for(Duration::from_secs(2)).expect(NO_CHECKS);

    let mut counts = Histogram::new(members as usize + 1);
    for origin in (0..count).map(Index) {
        let failed: Vec<Index> = (0..members).map(Index).filter(|_| random.chance(FAILURE_PPM)).collect();
        counts.add(broadcast_once(&mut sim, origin, &failed, case.rounds));

        for index in &failed {
            sim.restart(*index, Memory::Amnesia).expect(NO_CHECKS);
        }
        let rejoined = sim.run_until(TIMEOUT, Cluster::all_know_all).expect(NO_CHECKS);
        assert!(rejoined.is_some(), "seed {seed}: a restarted member does not join again");
        recorder::clear(&mut sim);
    }
    counts
}

/// Crashes the `failed` members and sends one broadcast. Returns how many surviving members deliver it.
fn broadcast_once(sim: &mut Sim<Recorder>, origin: Index, failed: &[Index], rounds: u8) -> usize {
    let others = failed.iter().filter(|index| **index != origin);
    for index in others {
        sim.crash(*index).expect(NO_CHECKS);
    }
    let id = recorder::broadcast(sim, origin, b"bimodal".to_vec(), None);
    if failed.contains(&origin) {
        sim.crash(origin).expect(NO_CHECKS);
    }

    let delivered = |cluster: &Cluster<Recorder>| {
        let recorders = cluster.running().filter_map(|index| cluster.process(index));
        recorders.filter(|recorder| recorder.deliveries.iter().any(|delivery| delivery.id == id)).count()
    };

    // Allow time for the last receiver to finish all its gossip rounds, each with up to 10 % jitter, plus a
    // margin.
    let span = (PERIOD + PERIOD / 10) * (u32::from(rounds) + 2);
    let end = sim.now() + TIMEOUT;
    let mut count = 0;
    loop {
        sim.run_for(span).expect(NO_CHECKS);
        let new_count = delivered(sim.cluster());
        let has_gaps = || sim.cluster().nodes().any(|(_, node)| node.usage().gaps > 0);
        if new_count == count && !has_gaps() {
            return count;
        }
        assert!(sim.now() < end, "a gap is never repaired");
        count = new_count;
    }
}

fn report(members: u32, broadcasts: u64, measured: &[Histogram]) -> Report {
    let mut text = format!(
        "Bimodal multicast: {broadcasts} broadcasts per row to {members} members, {} % loss, {}.{} % \
         failures, fan-out 1\n",
        LOSS_PPM / 10_000,
        FAILURE_PPM / 10_000,
        FAILURE_PPM % 10_000 / 1_000
    );
    let _ = writeln!(
        text,
        "{:<26} | {:>8} {:>8} {:>8} {:>8} | {:>9} {:>9} | {:>6} {:>6} {:>4} {:>8} | verdict",
        "", "<= 10 %", "middle", ">= 90 %", "all", "expected", "in middle", "chi2", "limit", "df", "outside"
    );

    let mut panels = Vec::new();
    let mut rows = Vec::new();
    for (case, counts) in CASES.iter().zip(measured) {
        let expected = model(case, members).distribution();
        let fit = counts.compare(&expected);
        write_row(case, counts, &expected, &fit, &mut text);
        panels.push(panel(case, members, counts, &expected));
        rows.push(serde_json::json!({
            "case": case.name, "counts": counts.counts(), "expected": expected,
            "chi_square": fit.chi_square, "degrees": fit.degrees, "outside": fit.outside, "within": fit.holds(),
        }));
    }

    let _ = writeln!(
        text,
        "Shares of the broadcasts, by the number of members that deliver; failed members do not. \
         expected: the\nprobability that all deliver, by the recurrence; in middle: the probability \
         that between 10 % and 90 % do.\nchi2, limit: one run in a thousand exceeds the limit; \
         outside: bins whose probability is outside their\nClopper-Pearson interval, with one false \
         alarm in a thousand rows."
    );

    let numbers =
        serde_json::json!({ "paper": "bimodal", "members": members, "broadcasts": broadcasts, "rows": rows });
    Report { text, figure: Some(svg::figure(&panels)), numbers: Some(numbers) }
}

/// Writes one row of the table.
fn write_row(case: &Case, counts: &Histogram, expected: &[f64], fit: &Fit, text: &mut String) {
    let members = expected.len() - 1;
    let is_low = |count: usize| count * 10 <= members;
    let is_high = |count: usize| count * 10 >= members * 9;
    let is_middle = |count: usize| !is_low(count) && !is_high(count);
    let share = |mass: u64| mass as f64 / counts.total().max(1) as f64;
    let middle: f64 = expected.iter().enumerate().filter(|(k, _)| is_middle(*k)).map(|(_, p)| p).sum();

    let _ = writeln!(
        text,
        "{:<26} | {:>8.5} {:>8.5} {:>8.5} {:>8.5} | {:>9.5} {:>9.1e} | {:>6.1} {:>6.1} {:>4} {:>8} | {}",
        case.name,
        share(counts.mass(is_low)),
        share(counts.mass(is_middle)),
        share(counts.mass(is_high)),
        share(counts.mass(|count| count == members)),
        expected[members],
        middle,
        fit.chi_square,
        if fit.degrees == 0 { 0.0 } else { fit.limit },
        fit.degrees,
        fit.outside.len(),
        if fit.holds() { "within the band" } else { "OUTSIDE the band" },
    );
}

/// Builds the plot of one case: the measured distribution with confidence intervals, and the distribution
/// that the model predicts.
fn panel(case: &Case, members: u32, counts: &Histogram, expected: &[f64]) -> Panel {
    let percent = |count: usize| 100.0 * count as f64 / f64::from(members);
    let curve = expected.iter().enumerate().map(|(count, p)| (percent(count), *p)).collect();
    let total = counts.total() as f64;
    let seen = counts.counts().iter().zip(counts.bands()).enumerate().filter(|(_, (count, _))| **count > 0);
    let (points, bands) = seen.map(|(k, (count, band))| ((percent(k), *count as f64 / total), band)).unzip();

    let series = vec![
        Series { name: "recurrence".to_owned(), mark: Mark::Line, points: curve, bands: Vec::new() },
        Series { name: "core, with its interval".to_owned(), mark: Mark::Dots, points, bands },
    ];

    let x = Axis { label: "members that deliver, %", from: 0.0, to: 100.0, scale: Scale::Linear };
    // Start the axis at a tenth of the smallest measurable share, which is one broadcast in `total`. The
    // experiment cannot distinguish smaller probabilities from zero.
    let y = Axis {
        label: "share of the broadcasts",
        from: 0.1 / total.max(1.0),
        to: 1.0,
        scale: Scale::Logarithmic,
    };
    Panel { title: format!("n = {members}: {}", case.name), x, y, series }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "long"]
    fn measured_delivery_distribution_matches_the_analytical_model() {
        for (number, case) in CASES.iter().enumerate() {
            let mut counts = Histogram::new(13);
            for seed in 0..25 {
                counts.merge(&run_cluster(seed + 100 * number as u64, 12, 12, case));
            }
            let fit = counts.compare(&model(case, 12).distribution());
            assert!(fit.holds(), "{}: {counts:?} {fit:?}", case.name);
        }
    }

    #[test]
    #[ignore = "long"]
    fn fit_test_rejects_a_model_with_too_few_gossip_rounds() {
        let mut counts = Histogram::new(13);
        for seed in 0..25 {
            counts.merge(&run_cluster(seed, 12, 12, &CASES[2]));
        }
        let wrong = Model { rounds: 2, ..model(&CASES[2], 12) };
        assert!(!counts.compare(&wrong.distribution()).holds());
    }
}
