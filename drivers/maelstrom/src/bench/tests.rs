//! Tests of the bench with small runs.

pub(crate) mod fixture;

use super::*;
use crate::Workload;
use crate::preset::Preset;
use std::time::Duration;

fn small_run(workload: Workload) -> Options {
    Options { workload, node_count: 5, time_limit: Duration::from_secs(4), rate: 50, ..Options::default() }
}

#[test]
fn the_echo_and_unique_id_workloads_pass() {
    for workload in [Workload::Echo, Workload::UniqueIds] {
        let options = Options { availability: Some(Availability(1_000_000)), ..small_run(workload) };
        let report = run(&options).expect("the config is valid");
        assert_eq!((report.verdict, report.ok_count), (Verdict::Valid, report.invoke_count), "{report}");
        assert!(report.workload.is_none() && report.invoke_count > 100);
    }
}

#[test]
#[ignore = "long"]
fn sets_and_counters_converge_after_partitions() {
    for workload in [Workload::GSet, Workload::GCounter, Workload::PnCounter] {
        for nemesis in [None, Some(Nemesis::Partition)] {
            let availability = Some(Availability(1_000_000));
            let nemesis_interval = Duration::from_secs(1);
            let report = run(&Options { nemesis, nemesis_interval, availability, ..small_run(workload) });
            let report = report.expect("the config is valid");
            assert_eq!(report.verdict, Verdict::Valid, "{workload:?}: {report}");
            assert!(report.invoke_count > 100);
        }
    }
}

#[test]
fn equal_seeds_give_equal_reports() {
    let options = Options { nemesis: Some(Nemesis::Partition), seed: 5, ..small_run(Workload::Broadcast) };
    let text = |seed| format!("{:?}", run(&Options { seed, ..options.clone() }));
    assert_eq!(text(5), text(5));
    assert_ne!(text(5), text(6));
}

#[test]
#[ignore = "long"]
fn every_preset_is_valid_with_and_without_partitions() {
    let base = Options { nemesis_interval: Duration::from_secs(1), ..small_run(Workload::Broadcast) };
    let table = Table::run(&base, 1, 2, || ()).expect("the config is valid");
    assert_eq!(table.verdict(), Verdict::Valid, "{table}");
    assert_eq!(table.reports.len(), Table::RUNS);
}

/// Returns options with which a partition delays a node's join until the other nodes already have values.
fn early_partition(workload: Workload, preset: Preset) -> Options {
    Options {
        preset,
        latency_dist: LatencyDist::Uniform,
        nemesis: Some(Nemesis::Partition),
        nemesis_interval: Duration::from_secs(5),
        node_count: 7,
        time_limit: Duration::from_secs(6),
        seed: 2,
        ..small_run(workload)
    }
}

#[test]
#[ignore = "long"]
fn late_joiner_receives_earlier_broadcasts() {
    for preset in Preset::ALL {
        let options = early_partition(Workload::Broadcast, preset);
        let report = run(&options).expect("the config is valid");
        assert_eq!(report.verdict, Verdict::Valid, "{report}");

        let overrides = vec!["broadcast.history=since-join".parse().expect("an override")];
        let report = run(&Options { overrides, ..options }).expect("the config is valid");
        assert_eq!(report.verdict, Verdict::Invalid, "the run must need the older values: {report}");
    }
}

#[test]
#[ignore = "long"]
fn late_joiner_receives_sets_and_counters() {
    for workload in [Workload::GSet, Workload::GCounter, Workload::PnCounter] {
        let report = run(&early_partition(workload, Preset::Latency)).expect("the config is valid");
        assert_eq!(report.verdict, Verdict::Valid, "{workload:?}: {report}");
    }
}

#[test]
fn single_node_run_is_valid() {
    let report =
        run(&Options { node_count: 1, ..small_run(Workload::Broadcast) }).expect("the config is valid");
    assert_eq!((report.verdict, report.net.servers.msg_count), (Verdict::Valid, 0), "{report}");
}

/// Each target limits three figures: the messages per 100 operations, and the median and the maximum time in
/// milliseconds until all reads contain a value. The runs use 25 nodes, 100 ms of latency and 100 operations
/// per second.
#[test]
#[ignore = "long"]
fn presets_meet_performance_targets() {
    let goals = [
        (Preset::Latency, (1_400, 400, 600)),
        (Preset::Bandwidth, (700, 1_050, 2_000)),
        (Preset::Collected, (400, 270, 700)),
    ];

    for (preset, goal) in goals {
        for seed in 1..=3 {
            let report = run(&Options { preset, seed, ..Options::default() }).expect("the config is valid");
            let latencies = report.workload.as_ref().expect("the set checker ran").stable_latencies;
            let messages = report.net.servers.msg_count * 100 / report.invoke_count as u64;
            assert!(messages <= goal.0 && latencies.median <= goal.1 && latencies.max <= goal.2, "{report}");
            assert_eq!(report.verdict, Verdict::Valid, "{report}");
        }
    }
}
