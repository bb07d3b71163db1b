//! Bimodal multicast (Birman et al., TOCS 17(2), 1999), §6: a quarter of the members is paused with
//! probability 0.9 in each second, while one member sends 75 to 200 messages per second. The experiment
//! compares the throughput at the healthy members with that of a blocking sender, which waits for all
//! acknowledgements as virtual synchrony does.
//!
//! A paused process runs no timers, and its inbox fills like a socket buffer. Messages are 1 kB here, and have
//! the paper's 7 kB in [`timeliness`]. There is no multicast group, so the first phase of `bimodal()`
//! uses unicast, and the send rate limit is lifted so that it is not the bottleneck. The blocking sender is a
//! simple model: its window holds one second of messages, and running members acknowledge immediately.

mod timeliness;

use core::fmt::Write as _;
use core::time::Duration;

use bruit_core::{Broadcast, BroadcastConfig, Command, Config, Time};

use super::recorder::{self, NO_CHECKS, Recorder};
use super::{Options, Report, in_parallel};
use crate::cli::svg::{self, Axis, Mark, Panel, Scale, Series};
use bruit_sim::{Cluster, Delay, Index, Link, NetworkConfig, Random, Release, Sim};

const CLUSTER_SIZES: [u32; 6] = [8, 16, 32, 64, 96, 128];
const MESSAGE_RATES: [u32; 3] = [75, 150, 200];
const PAUSED_PPM: u32 = 900_000;
const PAYLOAD_BYTES: usize = 1_024;
const RUN_SECONDS: usize = 60;
/// The initial seconds that are not measured, during which the cluster detects the paused members.
const WARM_UP_SECONDS: usize = 5;
/// The number of seconds to simulate for the comparison model, in which the sender blocks to wait for acks.
const MODEL_SECONDS: usize = 3_600;

/// The seconds in which each perturbed member is paused.
struct PauseSchedule(Vec<Vec<bool>>);

impl PauseSchedule {
    fn new(seed: u64, perturbed: u32, seconds: usize) -> Self {
        let pauses = |number: u32| {
            let mut random = Random::new(seed, 0x5045, number.into());
            (0..seconds).map(|_| random.chance(PAUSED_PPM)).collect()
        };
        Self((0..perturbed).map(pauses).collect())
    }

    /// Returns the earliest time by which every member has been awake at least once since `at`. Returns
    /// `None` if the schedule ends first.
    fn all_awake_since(&self, at: Time) -> Option<Time> {
        let wakes = |seconds: &Vec<bool>| {
            let awake = |second: &u64| usize::try_from(*second).is_ok_and(|position| !seconds[position]);
            let waking = (seconds_of(at)..seconds.len() as u64).find(awake)?;
            Some(at.max(Time::from_secs(waking)))
        };
        self.0.iter().map(wakes).try_fold(at, |latest, wakes| Some(latest.max(wakes?)))
    }
}

/// The fraction of the offered messages that healthy members receive, and how much that fraction varies
/// between members and between seconds (its coefficient of variation).
#[derive(Clone, Copy, Debug)]
struct Throughput {
    share: f64,
    variation: f64,
}

impl Throughput {
    fn from_counts(counts: &[f64], offered: f64) -> Self {
        let len = counts.len().max(1) as f64;
        let mean = counts.iter().sum::<f64>() / len;
        let variance = counts.iter().map(|count| (count - mean) * (count - mean)).sum::<f64>() / len;
        Self { share: mean / offered, variation: variance.sqrt() / mean.max(f64::MIN_POSITIVE) }
    }
}

const fn seconds_of(at: Time) -> u64 {
    at.as_millis() / 1_000
}

/// Returns the throughput of a sender that blocks while `window` messages are unacknowledged.
fn blocking_sender(schedule: &PauseSchedule, rate: u32, window: usize) -> Throughput {
    let seconds = schedule.0.first().map_or(MODEL_SECONDS, Vec::len);
    let mut counts = vec![0.0; seconds];
    let mut sent: Vec<Time> = Vec::new();
    let mut at = Time::ZERO;
    while let Some(count) = usize::try_from(seconds_of(at)).ok().and_then(|second| counts.get_mut(second)) {
        *count += 1.0;
        sent.push(at);

        let oldest = sent.len().checked_sub(window).map(|oldest| sent[oldest]);
        let unblocked_at = oldest.map_or(Some(at), |oldest| schedule.all_awake_since(oldest));
        let Some(unblocked_at) = unblocked_at else { break };
        at = (at + Duration::from_secs(1) / rate).max(unblocked_at);
    }
    Throughput::from_counts(&counts, rate.into())
}

fn protocols() -> [(&'static str, BroadcastConfig); 2] {
    let unlimited = |mut broadcast: BroadcastConfig| {
        broadcast.rate_bytes_max = u32::MAX - 1;
        broadcast
    };
    [
        (COLUMN_NAMES[0], unlimited(BroadcastConfig::bimodal())),
        (COLUMN_NAMES[1], unlimited(BroadcastConfig::relay())),
    ]
}

#[derive(Clone, Copy)]
struct Job {
    protocol: usize,
    members: u32,
    rate: u32,
}

/// One cell of the table.
struct Cell {
    protocol: &'static str,
    members: u32,
    rate: u32,
    throughput: Throughput,
}

pub(super) fn run(options: &Options) -> Report {
    let sizes: Vec<u32> = options.members.map_or(CLUSTER_SIZES.to_vec(), |members| vec![members]);
    let seconds = (RUN_SECONDS / options.one_in.max(1) as usize).max(10) + WARM_UP_SECONDS;
    let protocols = protocols();

    let mut jobs = Vec::new();
    for protocol in 0..protocols.len() {
        for members in &sizes {
            jobs.extend(MESSAGE_RATES.map(|rate| Job { protocol, members: *members, rate }));
        }
    }
    let results = in_parallel(&jobs, options, "perturbed", |job| {
        measure(options.seed, job.members, job.rate, seconds, &protocols[job.protocol].1)
    });

    let mut cells: Vec<Cell> = jobs
        .iter()
        .zip(results)
        .map(|(Job { protocol, members, rate }, throughput)| Cell {
            protocol: protocols[*protocol].0,
            members: *members,
            rate: *rate,
            throughput,
        })
        .collect();

    for members in sizes.iter().copied() {
        let schedule = PauseSchedule::new(options.seed, members / 4, MODEL_SECONDS);
        let blocking = |rate| blocking_sender(&schedule, rate, rate as usize);
        cells.extend(MESSAGE_RATES.map(|rate| Cell {
            protocol: BLOCKING_SENDER_NAME,
            members,
            rate,
            throughput: blocking(rate),
        }));
    }

    let seconds = seconds - WARM_UP_SECONDS;
    let numbers: Vec<_> = cells.iter().map(numbers).collect();
    let panels = [
        panel("received by healthy members", &cells, THROUGHPUT_AXIS, |throughput| throughput.share),
        panel("variation over members and seconds", &cells, VARIATION_AXIS, |throughput| {
            throughput.variation
        }),
    ];
    let (timeliness_table, timeliness) = timeliness::run(options);
    Report {
        text: table(&sizes, seconds, &cells) + &timeliness_table,
        figure: Some(svg::figure(&panels)),
        numbers: Some(
            serde_json::json!({ "paper": "perturbed", "seconds": seconds, "rows": numbers, "timeliness": timeliness }),
        ),
    }
}

fn numbers(cell: &Cell) -> serde_json::Value {
    let Cell { protocol, members, rate, throughput } = cell;
    serde_json::json!({
        "protocol": protocol, "members": members, "rate": rate, "share": throughput.share, "variation": throughput.variation,
    })
}

/// The column names of the table: two broadcast presets, and the model of a sender that waits for all acks.
const COLUMN_NAMES: [&str; 3] = ["bimodal()", "relay()", BLOCKING_SENDER_NAME];
const BLOCKING_SENDER_NAME: &str = "waits for all";

/// Measures what the healthy members receive in one run.
fn measure(seed: u64, members: u32, rate: u32, seconds: usize, broadcast: &BroadcastConfig) -> Throughput {
    let perturbed = members / 4;
    let schedule = PauseSchedule::new(seed, perturbed, seconds);

    let mut config = Config::lan("perturbed");
    config.broadcast = broadcast.clone();
    let mut sim = recorder::cluster(seed, members, &config, 0);
    let delay = Delay::Uniform { min: Duration::from_millis(1), max: Duration::from_millis(10) };
    sim.set_network(NetworkConfig::uniform(Link::with_delay(delay))).expect(NO_CHECKS);
    sim.run_for(Duration::from_secs(5)).expect(NO_CHECKS);
    recorder::clear(&mut sim);

    let start = sim.now();
    let healthy = members - perturbed;
    for second in 0..seconds {
        for (member, is_paused) in (healthy..members).map(Index).zip(&schedule.0) {
            if is_paused[second] {
                sim.pause(member).expect(NO_CHECKS);
            } else {
                sim.resume(member, Release::InboxFirst).expect(NO_CHECKS);
            }
        }
        send_for_a_second(&mut sim, rate);
    }
    sim.run_for(Duration::from_secs(1)).expect(NO_CHECKS);

    // A message counts for the second in which it was delivered. The sender is not counted as a receiver.
    let mut counts = Vec::new();
    for recorder in (1..healthy).filter_map(|index| sim.cluster().process(Index(index))) {
        let mut per_second = vec![0.0; seconds + 2];
        for delivery in &recorder.deliveries {
            per_second[usize::try_from(delivery.at.since(start).as_secs()).expect("a short run")] += 1.0;
        }
        counts.extend_from_slice(&per_second[WARM_UP_SECONDS..seconds]);
    }
    Throughput::from_counts(&counts, rate.into())
}

/// Broadcasts from the first member for one second. Rejected messages count as offered load.
fn send_for_a_second(sim: &mut Sim<Recorder>, rate: u32) {
    let end = sim.now() + Duration::from_secs(1);
    for _ in 0..rate {
        let message = Broadcast::new("", vec![0; PAYLOAD_BYTES]);
        sim.command(Index(0), Command::Broadcast(message)).expect(NO_CHECKS);
        sim.run_for(Duration::from_secs(1) / rate).expect(NO_CHECKS);
    }
    sim.run_for(end.since(sim.now())).expect(NO_CHECKS);
    assert!(Cluster::status(sim.cluster(), Index(0)) == bruit_sim::Status::Running);
}

fn table(sizes: &[u32], seconds: usize, cells: &[Cell]) -> String {
    let mut text = format!(
        "A quarter of the members is paused with p = 0.9 in each second. What the healthy ones receive in {seconds} s,\n\
         in % of what one member offers, and the coefficient of variation over members and seconds, in %.\n\
         Goal: at least 99 % and at most 5 %. The paper: pbcast holds the rate, virtual synchrony collapses.\n"
    );

    let _ = write!(text, "{:>4} |", "n");
    let columns: Vec<(&str, u32)> =
        COLUMN_NAMES.iter().flat_map(|name| MESSAGE_RATES.map(|rate| (*name, rate))).collect();
    for (name, rate) in &columns {
        let _ = write!(text, " {:>19} |", format!("{name} {rate}/s"));
    }
    let _ = writeln!(text);

    for members in sizes {
        let _ = write!(text, "{members:>4} |");
        for (name, rate) in &columns {
            let is_match = |cell: &&Cell| (cell.protocol, cell.members, cell.rate) == (name, *members, *rate);
            let Throughput { share, variation } =
                cells.iter().find(is_match).expect("every cell was measured").throughput;
            let _ = write!(text, " {:>9.2} {:>9.2} |", 100.0 * share, 100.0 * variation);
        }
        let _ = writeln!(text);
    }
    text
}

const THROUGHPUT_AXIS: Axis =
    Axis { label: "% of what is offered", from: 0.0, to: 110.0, scale: Scale::Linear };
const VARIATION_AXIS: Axis =
    Axis { label: "coefficient of variation, %", from: 0.1, to: 1_000.0, scale: Scale::Logarithmic };

/// Plots each protocol at the lowest and the highest rate against the cluster size.
fn panel(title: &str, cells: &[Cell], y: Axis, value: impl Fn(&Throughput) -> f64) -> Panel {
    let mut series = Vec::new();
    for name in COLUMN_NAMES {
        for rate in [MESSAGE_RATES[0], MESSAGE_RATES[MESSAGE_RATES.len() - 1]] {
            let matching = cells.iter().filter(|cell| (cell.protocol, cell.rate) == (name, rate));
            let points =
                matching.map(|cell| (f64::from(cell.members), 100.0 * value(&cell.throughput))).collect();
            let name = format!("{name} {rate}/s");
            series.push(Series { name, mark: Mark::Both, points, bands: Vec::new() });
        }
    }
    let x = Axis { label: "members", from: 0.0, to: 140.0, scale: Scale::Linear };
    Panel { title: format!("25 % paused with p = 0.9: {title}"), x, y, series }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocking_sender_is_limited_by_slowest_member() {
        let schedule = PauseSchedule(vec![vec![false, true, true, false]]);
        let at = |millis| Time::ZERO + Duration::from_millis(millis);
        assert_eq!(schedule.all_awake_since(at(500)), Some(at(500)));
        assert_eq!(schedule.all_awake_since(at(1_250)), Some(at(3_000)));

        let awake = PauseSchedule(vec![vec![false; 8]]);
        assert!(blocking_sender(&awake, 10, 10).share > 0.99);

        // The receiver is awake for one second in four. The sender sends a window of 10 messages during that
        // second, and one more window before it blocks.
        let mostly_paused = PauseSchedule(vec![(0..400).map(|second| second % 4 != 0).collect()]);
        let share = blocking_sender(&mostly_paused, 10, 10).share;
        assert!((0.2..0.6).contains(&share), "{share}");
    }

    #[test]
    #[ignore = "long"]
    fn paused_members_do_not_reduce_throughput_of_healthy_members() {
        for (name, broadcast) in protocols() {
            let throughput = measure(1, 8, 75, WARM_UP_SECONDS + 5, &broadcast);
            assert!(throughput.share > 0.99 && throughput.variation < 0.05, "{name}: {throughput:?}");
        }
    }
}
