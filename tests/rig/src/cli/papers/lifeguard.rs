//! Lifeguard (Dadgar, Phillips, Currey; arXiv 1707.00788v2), §V: for two minutes, C of 128 members alternate
//! between being blocked for a duration D and running for an interval I. A false positive (FP) occurs when
//! any member marks a healthy member down. FP⁻ counts only the false positives at healthy members.
//!
//! The gate in [`subject`] blocks a member's loops as the paper does. The links model a loopback interface,
//! with a delay of 0.05 to 0.3 ms and no loss. The first five detectors use memberlist's settings, so they
//! accept a second-hand `Down`. They differ from the paper's memberlist as follows:
//!
//! - Root hashes on each ping replace the TCP push-pull every 30 s. No TCP ping follows a failed UDP probe.
//! - A member that is wrongly marked down learns this from the response to its next ping (rule A4).
//!   memberlist achieves the same by gossiping to a dead member for another 30 s.
//! - With LHA-Probe, the health multiplier scales the whole protocol period, as the paper specifies.
//!   memberlist scales only the response timeout, and sends the next probe 1 s after a successful one.
//!   LHA-Probe therefore sends fewer messages here.
//! - After 200 ms without gossip, a member sends an update immediately, whereas memberlist waits for its next
//!   tick. A refutation can therefore arrive within milliseconds instead of several ticks.
//! - S is 8, as in memberlist's code. The paper's text says 9.
//! - Reading the inbox takes no time, and a member resumes as soon as an anomaly ends. The paper ran 128
//!   agents in one virtual machine, whose scheduling latency may exceed the shortest intervals of 1 to 4 ms.
//!
//! `lan()` is blocked by the same gate, but detects its own pauses (rule B7). memberlist has no such rule, so
//! the first five detectors disable it.

use core::fmt::Write as _;
use core::time::Duration;

use bruit_core::{Config, MemberChange};

use super::{Options, in_parallel, percentile, seconds, subject};
use bruit_sim::{Delay, Index, Link, NetworkConfig, Random};

const MEMBERS: u32 = 128;
const CONCURRENT_ANOMALIES: [u32; 9] = [1, 4, 8, 12, 16, 20, 24, 28, 32];
const DURATIONS_MS: [u64; 6] = [128, 512, 2_048, 8_192, 16_384, 32_768];
const INTERVALS_MS: [u64; 8] = [1, 4, 16, 64, 256, 1_024, 4_096, 16_384];
const REPEATS: u64 = 10;
const RUN_DURATION: Duration = Duration::from_secs(120);

/// A failure detector, and its results in tables IV and VI of the paper: false positives (FP), false
/// positives at healthy members (FP⁻), millions of messages, and GiB sent.
struct Detector {
    name: &'static str,
    config: Config,
    paper: Option<(u32, u32, f64, f64)>,
}

/// Returns the paper's memberlist settings (α = 5, β = 6, K = 3), with the selected Lifeguard components.
fn memberlist(probe: bool, suspicion: bool, buddy: bool) -> Config {
    let mut config = Config::memberlist_lan("lifeguard");
    let settings = &mut config.membership;
    settings.suspicion_mult = 5;
    settings.suspicion_confirmations = 3;
    settings.suspicion_max_mult = if suspicion { 6 } else { 1 };
    settings.health_max = if probe { 8 } else { 1 };
    settings.buddy = buddy;
    // Disable pause detection, because memberlist does not detect its own pauses.
    settings.late_slack = Duration::from_secs(24 * 3_600);
    config
}

fn detectors() -> Vec<Detector> {
    let paper = |name, config, fp, fp_healthy, messages, gib| Detector {
        name,
        config,
        paper: Some((fp, fp_healthy, messages, gib)),
    };
    vec![
        paper("SWIM", memberlist(false, false, false), 339_002, 1_326, 435.33, 149.15),
        paper("LHA-Probe", memberlist(true, false, false), 229_574, 436, 428.62, 134.28),
        paper("LHA-Suspicion", memberlist(false, true, false), 10_174, 89, 484.55, 158.87),
        paper("Buddy System", memberlist(false, false, true), 318_935, 591, 435.62, 147.67),
        paper("Lifeguard", memberlist(true, true, true), 5_193, 25, 481.42, 146.13),
        Detector { name: "lan()", config: Config::lan("lifeguard"), paper: None },
    ]
}

/// One run of one detector, with one combination of the experiment's parameters.
struct Job {
    detector: usize,
    concurrent: u32,
    duration: Duration,
    interval: Duration,
    seed: u64,
}

#[derive(Clone, Debug, Default)]
struct Tally {
    runs: u64,
    false_positives: u64,
    false_positives_at_healthy: u64,
    datagrams: u64,
    bytes: u64,
}

impl Tally {
    const fn add(&mut self, other: &Self) {
        self.runs += other.runs;
        self.false_positives += other.false_positives;
        self.false_positives_at_healthy += other.false_positives_at_healthy;
        self.datagrams += other.datagrams;
        self.bytes += other.bytes;
    }
}

pub(super) fn run(options: &Options) -> String {
    let members = options.members.unwrap_or(MEMBERS);
    let detectors = detectors();
    let jobs = jobs(&detectors, options, members);
    let results = in_parallel(&jobs, options, "lifeguard", |job| {
        run_job(&detectors[job.detector].config, members, job)
    });

    let mut tallies = vec![Tally::default(); detectors.len()];
    for (job, result) in jobs.iter().zip(results) {
        tallies[job.detector].add(&result);
    }
    let crashes = crash_times(&detectors, options, members);
    report(&detectors, &tallies, &crashes, members)
}

/// Returns the runs to perform: an even sample of all parameter combinations, the same for every detector.
fn jobs(detectors: &[Detector], options: &Options, members: u32) -> Vec<Job> {
    let mut jobs = Vec::new();
    let mut cell = 0_u64;
    for repeat in 0..REPEATS {
        for concurrent in CONCURRENT_ANOMALIES.into_iter().filter(|concurrent| *concurrent < members / 2) {
            for (d, duration) in (0_u64..).zip(DURATIONS_MS) {
                for (i, interval) in (0_u64..).zip(INTERVALS_MS) {
                    cell += 1;
                    // Pick parameter combinations along diagonals of the grid. Even a 10 % sample then evenly
                    // covers all three parameters: the number (C), duration (D) and interval (I) of the
                    // anomalies.
                    if !(cell + 3 * d + 7 * i + repeat).is_multiple_of(u64::from(options.one_in.max(1))) {
                        continue;
                    }

                    let duration = Duration::from_millis(duration);
                    let interval = Duration::from_millis(interval);
                    let seed = options.seed.wrapping_mul(1_000_003) + cell;
                    let job = |detector| Job { detector, concurrent, duration, interval, seed };
                    jobs.extend((0..detectors.len()).map(job));
                }
            }
        }
    }
    jobs
}

fn loopback() -> NetworkConfig {
    let delay = Delay::Uniform { min: Duration::from_micros(50), max: Duration::from_micros(300) };
    NetworkConfig::uniform(Link::with_delay(delay))
}

fn run_job(config: &Config, members: u32, job: &Job) -> Tally {
    const NO_CHECKS: &str = "the experiment has no checks that can fail";
    let mut sim = subject::cluster(job.seed, members, config, loopback());
    let mut random = Random::new(job.seed, 0x4c47, 0);
    let mut order: Vec<Index> = sim.cluster().indices().collect();
    random.shuffle(&mut order);
    let anomalous = &order[..job.concurrent as usize];

    let sent = |sim: &bruit_sim::Sim<subject::Subject>| {
        let stats = sim.cluster().nodes().map(|(_, node)| *node.stats());
        stats.fold((0, 0), |sum, stats| (sum.0 + stats.datagrams_sent, sum.1 + stats.bytes_sent))
    };

    let before = sent(&sim);
    let end = sim.now() + RUN_DURATION;
    while sim.now() < end {
        for index in anomalous {
            subject::close(&mut sim, *index);
        }
        sim.run_for(job.duration).expect(NO_CHECKS);
        for index in anomalous {
            subject::open(&mut sim, *index);
        }
        sim.run_for(job.interval).expect(NO_CHECKS);
    }

    let after = sent(&sim);
    let mut tally =
        Tally { runs: 1, datagrams: after.0 - before.0, bytes: after.1 - before.1, ..Tally::default() };

    let healthy: Vec<_> =
        order[job.concurrent as usize..].iter().map(|index| sim.cluster().id(*index)).collect();
    for index in sim.cluster().indices() {
        let changes = &sim.cluster().process(index).expect("no member crashes").changes;
        let false_downs = changes
            .iter()
            .filter(|(_, change, id)| *change == MemberChange::Down && healthy.contains(id))
            .count();
        tally.false_positives += false_downs as u64;
        if !anomalous.contains(&index) {
            tally.false_positives_at_healthy += false_downs as u64;
        }
    }
    tally
}

/// Returns each detector's median delays until the first and the last member mark a crashed member down.
fn crash_times(detectors: &[Detector], options: &Options, members: u32) -> Vec<[Option<Duration>; 2]> {
    let seeds = (200 / u64::from(options.one_in.max(1))).max(3);
    let jobs: Vec<(usize, u64)> =
        (0..detectors.len()).flat_map(|detector| (0..seeds).map(move |seed| (detector, seed))).collect();
    let results = in_parallel(&jobs, options, "lifeguard, crashes", |(detector, seed)| {
        let config = &detectors[*detector].config;
        let seed = options.seed.wrapping_add(*seed);
        super::detection::crash(subject::cluster(seed, members, config, loopback()), seed, 180)
    });

    let median = |detector: usize, column: usize| {
        let samples = jobs.iter().zip(&results).filter(|((d, _), _)| *d == detector);
        let mut times: Vec<Duration> = samples.filter_map(|(_, times)| times[column]).collect();
        times.sort_unstable();
        percentile(&times, 50)
    };
    (0..detectors.len()).map(|detector| [median(detector, 0), median(detector, 1)]).collect()
}

#[expect(clippy::cast_precision_loss, reason = "the percentage is only displayed")]
fn percent(part: u64, whole: u64) -> String {
    if whole == 0 { "-".to_owned() } else { format!("{:.2}", part as f64 * 100.0 / whole as f64) }
}

fn report(
    detectors: &[Detector],
    tallies: &[Tally],
    crashes: &[[Option<Duration>; 2]],
    members: u32,
) -> String {
    let mut text = String::new();
    let base = &tallies[0];
    let runs = tallies[0].runs;
    let paper_base = detectors[0].paper.expect("the paper's baseline comes first");

    let _ = writeln!(
        text,
        "Lifeguard, tables IV and VI: {members} members, {runs} of the paper's 4320 runs each"
    );
    let _ = writeln!(
        text,
        "{:<14} {:>8} {:>8} | {:>8} {:>8} | {:>8} {:>8} | {:>8} {:>8} | {:>8} {:>8}",
        "", "FP", "FP-", "FP %", "paper", "FP- %", "paper", "msgs %", "paper", "bytes %", "paper"
    );

    for (detector, tally) in detectors.iter().zip(tallies) {
        let paper = |metric: fn(&(u32, u32, f64, f64)) -> f64| {
            let ratio = detector.paper.as_ref().map(|paper| metric(paper) * 100.0 / metric(&paper_base));
            ratio.map_or("-".to_owned(), |ratio| format!("{ratio:.2}"))
        };
        let _ = writeln!(
            text,
            "{:<14} {:>8} {:>8} | {:>8} {:>8} | {:>8} {:>8} | {:>8} {:>8} | {:>8} {:>8}",
            detector.name,
            tally.false_positives,
            tally.false_positives_at_healthy,
            percent(tally.false_positives, base.false_positives),
            paper(|paper| f64::from(paper.0)),
            percent(tally.false_positives_at_healthy, base.false_positives_at_healthy),
            paper(|paper| f64::from(paper.1)),
            percent(tally.datagrams, base.datagrams),
            paper(|paper| paper.2),
            percent(tally.bytes, base.bytes),
            paper(|paper| paper.3),
        );
    }

    let _ = writeln!(text, "\nOne crash, median over seeds (table V of the paper is not available)");
    let _ = writeln!(text, "{:<14} {:>10} {:>10}", "", "first", "all");
    for (detector, times) in detectors.iter().zip(crashes) {
        let _ = writeln!(text, "{:<14} {:>10} {:>10}", detector.name, seconds(times[0]), seconds(times[1]));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "long"]
    fn lifeguard_reduces_false_positives_at_paused_members() {
        let duration = Duration::from_millis(16_384);
        let interval = Duration::from_millis(1);
        let job = |seed| Job { detector: 0, concurrent: 8, duration, interval, seed };
        // Add up several runs, because the false positive count of a single run varies by a factor of two.
        let tally = |config: Config| {
            let mut total = Tally::default();
            for seed in 1..=4 {
                total.add(&run_job(&config, 64, &job(seed)));
            }
            total
        };

        let swim = tally(memberlist(false, false, false));
        let suspicion = tally(memberlist(false, true, false));
        let lifeguard = tally(memberlist(true, true, true));
        assert!(swim.false_positives >= 10 * swim.runs, "{swim:?}");
        assert!(swim.false_positives_at_healthy * 10 <= swim.false_positives, "{swim:?}");
        assert!(suspicion.false_positives * 4 <= swim.false_positives, "{suspicion:?} {swim:?}");
        assert!(lifeguard.false_positives * 4 <= swim.false_positives, "{lifeguard:?} {swim:?}");
    }
}
