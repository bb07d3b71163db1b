use bruit_sim::Random;

use super::checker::Effect::{Cas, Mismatch, Read, Write};
use super::checker::{Effect, Linearizable, NEVER, Operation, check};
use super::*;
use crate::bench::{Availability, LatencyDist, Nemesis, Verdict};

fn is_linearizable(history: &[(Effect, u64, u64)]) -> bool {
    let operation = |&(effect, invoked, completed)| Operation { effect, invoked, completed };
    check(&history.iter().map(operation).collect::<Vec<_>>()) == Linearizable::Yes
}

#[test]
fn a_read_may_miss_only_a_concurrent_write() {
    assert!(is_linearizable(&[(Write(1), 1, 4), (Read(None), 2, 3)]));
    assert!(!is_linearizable(&[(Write(1), 1, 2), (Read(None), 3, 4)]));
}

#[test]
fn reads_during_a_write_must_not_go_backwards() {
    assert!(!is_linearizable(&[(Write(1), 1, 9), (Read(Some(1)), 2, 3), (Read(None), 4, 5)]));
}

#[test]
fn exactly_one_of_two_competing_swaps_succeeds() {
    let race = |first, second| is_linearizable(&[(Write(0), 1, 2), (first, 3, 6), (second, 4, 5)]);
    assert!(race(Cas { from: 0, to: 1 }, Mismatch(0)));
    assert!(!race(Cas { from: 0, to: 1 }, Cas { from: 0, to: 2 }));
    assert!(!race(Mismatch(0), Mismatch(0)));
}

#[test]
fn a_write_with_an_unknown_outcome_takes_effect_at_most_once() {
    let history = [
        (Write(1), 1, NEVER),
        (Read(None), 2, 3),
        (Read(Some(1)), 4, 5),
        (Write(2), 6, 7),
        (Read(Some(1)), 8, 9),
    ];
    assert!(is_linearizable(&history[..2]));
    assert!(is_linearizable(&history[..4]));
    assert!(!is_linearizable(&history));
}

/// Tries every order, without the checker's shortcuts.
fn has_valid_order(history: &[Operation], value: Option<u64>) -> bool {
    let can_be_first = |index| {
        let mut rest = history.to_vec();
        let Operation { effect, invoked, .. } = rest.remove(index);
        rest.iter().all(|other| other.completed > invoked)
            && effect.is_possible(value)
            && has_valid_order(&rest, effect.written().or(value))
    };
    history.iter().all(|operation| operation.completed == NEVER) || (0..history.len()).any(can_be_first)
}

fn random_operation(random: &mut Random) -> Operation {
    let from = random.below(2);
    let to = random.below(2);
    let effect =
        [Read(Some(to)), Write(to), Write(from), Cas { from, to }, Mismatch(from)][random.position(5)];
    let invoked = 2 * random.below(8);
    let completed = if random.below(6) == 0 { NEVER } else { invoked + 1 + 2 * random.below(4) };
    Operation { effect, invoked, completed }
}

#[test]
fn the_checker_agrees_with_an_exhaustive_search() {
    let mut random = Random::new(1, 0, 0);
    let mut valid = 0;
    for _ in 0..2000 {
        let history: Vec<_> = (0..7).map(|_| random_operation(&mut random)).collect();
        let expected = has_valid_order(&history, None);
        assert_eq!(check(&history) == Linearizable::Yes, expected, "{history:?}");
        valid += usize::from(expected);
    }
    assert!((200..1800).contains(&valid), "{valid} histories were valid");
}

fn short_run_with_partitions() -> Options {
    Options {
        node_count: 3,
        rate: 10,
        time_limit: Duration::from_secs(18),
        nemesis: Some(Nemesis::Partition),
        nemesis_interval: Duration::from_secs(4),
        ..default_options()
    }
}

#[test]
fn registers_are_linearizable_under_partitions() {
    let report = run(&short_run_with_partitions(), Backend::Registers).expect("valid options");
    assert_eq!(report.verdict, Verdict::Valid, "{report}");
    assert!(report.unavailable_count > 0 && report.unknown_count > 0, "{report}");
}

#[test]
fn the_kv_store_is_not_linearizable() {
    let report = run(&short_run_with_partitions(), Backend::Kv).expect("valid options");
    assert_eq!(report.verdict, Verdict::Invalid, "{report}");
    assert!(!report.violations.is_empty() && report.errors.is_empty(), "{report}");
}

#[test]
fn a_run_in_which_all_requests_time_out_is_not_valid() {
    let time_limit = Duration::from_secs(1);
    let mut options = Options { latency: time_limit, time_limit, ..short_run_with_partitions() };
    assert_eq!(run(&options, Backend::Registers).expect("valid options").verdict, Verdict::Unknown);

    options.availability = Some(Availability(1));
    assert_eq!(run(&options, Backend::Registers).expect("valid options").verdict, Verdict::Invalid);
}

#[test]
#[ignore = "long"]
fn a_join_that_a_partition_interrupts_completes_soon_after_the_partition() {
    // In this run, a node is isolated for ten seconds after it has received its seeds' cookies. The registers
    // cannot be created until it has joined.
    let options = Options {
        seed: 3,
        rate: 30,
        time_limit: Duration::from_secs(15),
        latency_dist: LatencyDist::Exponential,
        nemesis: Some(Nemesis::Partition),
        ..default_options()
    };
    let report = run(&options, Backend::Registers).expect("valid options");
    assert!(report.completed_count > 0, "{report}");
}

#[test]
#[ignore = "long"]
fn registers_are_linearizable_with_three_and_five_nodes_in_many_seeds() {
    let mut invoked = 0;
    let mut completed = 0;
    for seed in 1..=10 {
        let options = Options {
            seed,
            node_count: if seed % 2 == 0 { 3 } else { 5 },
            rate: 30,
            latency_dist: LatencyDist::Exponential,
            nemesis: Some(Nemesis::Partition),
            ..default_options()
        };
        let report = run(&options, Backend::Registers).expect("valid options");
        assert!(report.verdict != Verdict::Invalid && report.undecided_count == 0, "{report}");
        invoked += report.invoke_count;
        completed += report.completed_count;
    }

    // One run can be unavailable for most of its time, because a ring of three nodes has only one-way links.
    assert!(completed * 2 >= invoked, "{completed} of {invoked} operations completed");
}
