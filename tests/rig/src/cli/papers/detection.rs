//! Crashes one member of a converged cluster, and measures when the first and the last member mark it down.
//! Also measures false positives at several loss rates, and how fast large clusters converge after a
//! simultaneous start and after a partition. All members have a key.
//!
//! SWIM §4.3 expects the first *suspicion* after e/(e−1) = 1.58 periods. The last column has the times of
//! foca, serf and chitchat for the same work, measured on one machine.

use core::fmt::Write as _;
use core::time::Duration;

use bruit_core::{Config, MemberChange, MemberState, Time};

use super::subject::{NetworkStart, Subject};
use super::{Options, in_parallel, percentile, seconds, subject};
use bruit_sim::{Cluster, Delay, Link, NetworkConfig, Random, Sim};

const MEMBERS: u32 = 128;
const CRASHES: u64 = 500;
const STRAGGLER_THRESHOLD: Duration = Duration::from_secs(20);
/// The duration of a run that counts false positives.
const OBSERVATION_TIME: Duration = Duration::from_secs(600);
const OBSERVATION_RUNS: u64 = 60;
/// The cluster size and number of runs of each experiment in which all members start simultaneously.
const SIMULTANEOUS_STARTS: [(u32, u64); 2] = [(1_000, 12), (4_000, 1)];
/// The cluster size and partition duration of the experiment that splits a cluster in half.
const PARTITION_RUN: (u32, Duration) = (1_000, Duration::from_secs(600));
/// The cluster size, duration and loss rate of the large lossy run.
const LOSSY_RUN: (u32, Duration, u32) = (1_000, Duration::from_secs(60), 250_000);

struct Case {
    name: &'static str,
    config: Config,
    loss_ppm: u32,
    network_start: NetworkStart,
    peers: &'static str,
}

fn cases() -> Vec<Case> {
    let case = |name, config: fn(&'static str) -> Config, loss_ppm, peers| Case {
        name,
        config: config("detection"),
        loss_ppm,
        network_start: NetworkStart::AtStart,
        peers,
    };
    vec![
        case("lan()", Config::lan, 0, "foca 10.9 s, serf 10.2 s (n = 100), chitchat 8.1 s (n = 64)"),
        case("lan()", Config::lan, 50_000, ""),
        case("lan()", Config::lan, 250_000, "foca 3.1 false Downs a node-hour, stragglers > 120 s"),
        case("memberlist_lan()", Config::memberlist_lan, 0, ""),
        case("memberlist_lan()", Config::memberlist_lan, 250_000, ""),
        case("local()", Config::local, 0, ""),
    ]
}

fn network(loss_ppm: u32) -> NetworkConfig {
    let delay = Delay::Uniform { min: Duration::from_millis(1), max: Duration::from_millis(10) };
    NetworkConfig::uniform(Link::with_delay(delay).with_loss(loss_ppm))
}

/// Creates a simulation without processes, whose members will share a key.
fn encrypted_sim(seed: u64, config: &Config) -> Sim<Subject> {
    let mut sim = subject::empty_sim(seed, config);
    sim.set_key_file(None, &[0], false).expect("the experiment has no checks that can fail");
    sim
}

/// Returns a cluster with default settings that has converged over lossless links, and then has this loss.
fn default_cluster(seed: u64, members: u32, loss_ppm: u32) -> Sim<Subject> {
    let sim = encrypted_sim(seed, &Config::lan("detection"));
    subject::converged(sim, members, network(loss_ppm), NetworkStart::AfterJoin)
}

pub(super) fn run(options: &Options) -> String {
    let members = options.members.unwrap_or(MEMBERS);
    let cases = cases();
    let share = |whole: u64| (whole / u64::from(options.one_in.max(1))).max(2);
    let product = |count: u64| -> Vec<(usize, u64)> {
        (0..cases.len()).flat_map(|case| (0..count).map(move |seed| (case, seed))).collect()
    };
    let start_cluster = |case: usize, seed: u64| {
        let Case { config, loss_ppm, network_start, .. } = &cases[case];
        let sim = encrypted_sim(options.seed.wrapping_add(seed), config);
        subject::converged(sim, members, network(*loss_ppm), *network_start)
    };

    let crashes = product(share(CRASHES));
    let times = in_parallel(&crashes, options, "detection, crashes", |(case, seed)| {
        let sim = start_cluster(*case, *seed);
        crash(sim, options.seed.wrapping_add(*seed), 180)
    });

    let observations = product(share(OBSERVATION_RUNS));
    let alarms = in_parallel(&observations, options, "detection, false alarms", |(case, seed)| {
        let sim = start_cluster(*case, *seed);
        count_false_positives(sim, OBSERVATION_TIME)
    });

    let mut text = String::new();
    let _ = writeln!(
        text,
        "One crash among {members}: {} crashes per row; {} s observed in {} runs per row",
        share(CRASHES),
        OBSERVATION_TIME.as_secs(),
        share(OBSERVATION_RUNS)
    );
    let _ = writeln!(
        text,
        "{:<18} {:>5} | {:>9} {:>9} {:>9} {:>9} | {:>12} {:>12} | peers",
        "", "loss", "first", "all", "all 99 %", "> 20 s", "false/node-h", "B/node/s"
    );

    for (number, case) in cases.iter().enumerate() {
        let sorted_times = |column: usize| {
            let results = crashes.iter().zip(&times).filter(|((case, _), _)| *case == number);
            let mut times: Vec<Duration> =
                results.map(|(_, times)| times[column].unwrap_or(Duration::MAX)).collect();
            times.sort_unstable();
            times
        };
        let first = sorted_times(0);
        let all = sorted_times(1);
        let known = |duration: Option<Duration>| duration.filter(|duration| *duration != Duration::MAX);
        let stragglers = all.iter().filter(|time| **time > STRAGGLER_THRESHOLD).count();

        let results = observations.iter().zip(&alarms).filter(|((case, _), _)| *case == number);
        let (runs, downs, bytes) =
            results.fold((0, 0, 0), |sum, (_, alarms)| (sum.0 + 1, sum.1 + alarms.0, sum.2 + alarms.1));
        let node_seconds = runs * u64::from(members) * OBSERVATION_TIME.as_secs();

        let _ = writeln!(
            text,
            "{:<18} {:>3} % | {:>9} {:>9} {:>9} {:>9} | {:>12} {:>12} | {}",
            case.name,
            case.loss_ppm / 10_000,
            seconds(known(percentile(&first, 50))),
            seconds(known(percentile(&all, 50))),
            seconds(known(percentile(&all, 99))),
            stragglers,
            thousandths(downs * 3_600_000 / node_seconds.max(1)),
            bytes / node_seconds.max(1),
            case.peers
        );
    }

    if options.members.is_none() {
        large_clusters(options, &mut text);
    }
    text
}

fn large_clusters(options: &Options, text: &mut String) {
    for (members, runs) in SIMULTANEOUS_STARTS {
        let seeds: Vec<u64> = (0..runs).map(|run| options.seed.wrapping_add(run)).collect();
        let times = in_parallel(&seeds, options, "detection, starts", |seed| start(*seed, members));
        let min = times.iter().min().copied();
        let max = times.iter().max().copied();
        let min = seconds(min);
        let max = seconds(max);
        let _ = writeln!(
            text,
            "{members} members join through one seed, {runs} runs: converged after {min} to {max}"
        );
    }

    let (members, duration, loss_ppm) = LOSSY_RUN;
    let sim = default_cluster(options.seed, members, loss_ppm);
    let (downs, bytes) = count_false_positives(sim, duration);
    let _ = writeln!(
        text,
        "{members} members at {} % loss, {} s: {} bytes per second per member, {downs} false Downs",
        loss_ppm / 10_000,
        duration.as_secs(),
        bytes / (u64::from(members) * duration.as_secs())
    );

    let (members, duration) = PARTITION_RUN;
    let (merged, false_downs) = split_in_half_and_heal(options.seed, members, duration);
    let _ = writeln!(
        text,
        "a partition of {} s into two halves of {members}: converged after {}; {false_downs} were marked \
         down by their own side",
        duration.as_secs(),
        seconds(Some(merged))
    );
}

/// Returns the convergence time of a cluster whose members all start simultaneously.
fn start(seed: u64, members: u32) -> Duration {
    const NO_CHECKS: &str = "the experiment has no checks that can fail";
    let mut sim = encrypted_sim(seed, &Config::lan("detection"));
    sim.set_network(network(0)).expect(NO_CHECKS);
    sim.spawn_many(members).expect(NO_CHECKS);
    let all = sim.run_until(Duration::from_secs(120), Cluster::all_know_all).expect(NO_CHECKS);
    all.expect("a group of healthy members joins")
}

/// Partitions a cluster into halves and heals it. Returns the convergence time, and how often a member was
/// marked down by its own side.
fn split_in_half_and_heal(seed: u64, members: u32, duration: Duration) -> (Duration, usize) {
    const NO_CHECKS: &str = "the experiment has no checks that can fail";
    let mut sim = default_cluster(seed, members, 0);

    let is_first = |index: bruit_sim::Index| index.0 < members / 2;
    let first = sim.cluster().indices().filter(|index| is_first(*index)).collect();
    let cut = sim.partition(&bruit_sim::Partition::Split { groups: vec![first] }).expect(NO_CHECKS);
    sim.run_for(duration).expect(NO_CHECKS);
    sim.heal(cut).expect(NO_CHECKS);
    let merged = sim.run_until(Duration::from_secs(600), Cluster::all_know_all).expect(NO_CHECKS);

    let cluster = sim.cluster();
    let side = |id| cluster.indices().find(|index| cluster.id(*index) == id).map(is_first);
    let false_downs = |index| {
        let changes = cluster.process(index).map(|subject| subject.changes.as_slice()).unwrap_or_default();
        let downs = changes.iter().filter(|(_, change, _)| *change == MemberChange::Down);
        downs.filter(|(.., id)| side(*id) == Some(is_first(index))).count()
    };
    (merged.expect("the halves merge"), cluster.indices().map(false_downs).sum())
}

fn thousandths(value: u64) -> String {
    format!("{}.{:03}", value / 1_000, value % 1_000)
}

/// Crashes one member of a converged cluster at a random time. Returns the delays until the first and the
/// last member mark it down, or `None` for a delay above `timeout_secs` seconds.
pub(super) fn crash(mut sim: Sim<Subject>, seed: u64, timeout_secs: u64) -> [Option<Duration>; 2] {
    const NO_CHECKS: &str = "the experiment has no checks that can fail";
    let members = sim.cluster().len();
    let mut random = Random::new(seed, 0x4352, 0);
    sim.run_for(Duration::from_millis(random.below(2_000))).expect(NO_CHECKS);

    let victim = bruit_sim::Index::new(random.position(members));
    let id = sim.cluster().id(victim);
    sim.crash(victim).expect(NO_CHECKS);
    let crashed = sim.now();

    let has_detected = |cluster: &Cluster<Subject>, index: bruit_sim::Index| {
        let state = cluster.node(index).and_then(|node| node.member(id)).map(|member| member.state);
        matches!(state, None | Some(MemberState::Down | MemberState::Left))
    };
    let all = |cluster: &Cluster<Subject>| cluster.running().all(|index| has_detected(cluster, index));
    let all = sim.run_until(Duration::from_secs(timeout_secs), all).expect(NO_CHECKS);

    let first: Option<Time> = sim
        .cluster()
        .running()
        .filter_map(|index| {
            let changes = &sim.cluster().process(index)?.changes;
            changes
                .iter()
                .find(|(at, change, subject)| {
                    *at >= crashed && *change == MemberChange::Down && *subject == id
                })
                .map(|change| change.0)
        })
        .min();
    [first.map(|first| first.since(crashed)), all]
}

/// Runs a cluster without failures. Returns the number of `Down` notices and the bytes sent.
fn count_false_positives(mut sim: Sim<Subject>, duration: Duration) -> (u64, u64) {
    let bytes =
        |sim: &Sim<Subject>| sim.cluster().nodes().map(|(_, node)| node.stats().bytes_sent).sum::<u64>();
    let before = bytes(&sim);
    sim.run_for(duration).expect("the experiment has no checks that can fail");
    let changes =
        sim.cluster().indices().filter_map(|index| sim.cluster().process(index)).flat_map(|s| &s.changes);
    let downs = changes.filter(|(_, change, _)| *change == MemberChange::Down).count();
    (downs as u64, bytes(&sim) - before)
}
