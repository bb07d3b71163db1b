//! The ticket service of the manual, in seeded tests and with the inputs of a fuzzer.

#[expect(
    unreachable_pub,
    clippy::std_instead_of_core,
    clippy::wildcard_enum_match_arm,
    clippy::cast_possible_truncation,
    reason = "the file is the library of an example"
)]
#[path = "../../../docs/examples/tickets/src/lib.rs"]
mod service;

use core::time::Duration;
use std::sync::{Arc, Mutex};

use bruit_sim::testing::{DEPLOYMENT_FAULTS, Situation, Test};
use bruit_sim::{Random, check};
use service::Tickets;

fn tickets() -> Test<Tickets> {
    let test = check(Tickets::default).voters(3).workload(Tickets::random_order);
    test.finally("all counters are open", |run| run.apps().map(Tickets::open_counters).sum::<usize>() == 4)
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn shards_return_in_a_fifth_of_the_default_runs() {
    let summary = tickets().seeds(0..20).try_run_with_summary().expect("the service is correct");
    assert!(summary.runs_with(Situation::ReturnedShard) * 5 >= summary.runs(), "{summary}");
    assert_eq!(summary.warnings(), [""; 0]);
}

#[test]
fn a_test_without_faults_warns_of_each_feature() {
    let summary = tickets().nodes(3..=3).seeds(0..1).faults([]).try_run_with_summary().expect("it passes");
    let warnings = summary.warnings().concat();
    assert!(["shards", "requests", "registers"].iter().all(|name| warnings.contains(name)), "{warnings}");
    assert!(!warnings.contains("locks"), "{warnings}");
}

#[test]
fn the_input_decides_what_the_workload_draws() {
    let test = tickets().workload(|_, cx| assert_ne!(cx.random().bytes(8), b"raw"));
    test.run_bytes(b"\x00\x04\x03row");

    let failure = test.shrink_for(Duration::ZERO).try_run_bytes(b"\x00\x04\x03raw").expect_err("it panics");
    assert_eq!(failure.violation.check, "panic");
    assert!(failure.to_string().contains("n1..n3 start") && failure.report.is_some(), "{failure}");
}

#[test]
fn no_result_depends_on_an_earlier_input() {
    let notes_of = |input: &[u8]| {
        let notes = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::clone(&notes);
        let test = tickets().finally("the notes are copied", move |run| {
            shared.lock().map(|mut notes| *notes = run.notes().to_vec()).is_ok()
        });
        test.run_bytes(input);
        notes.lock().expect("no thread panicked").clone()
    };

    let first = notes_of(&[5, 1]);
    assert_ne!(notes_of(&[0x15, 2]), first);
    assert_eq!(notes_of(&[5, 1]), first);
}

#[test]
#[ignore = "long"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_long_timeline_keeps_failed_writes_and_shard_moves() {
    // Isolate n1, give it orders, and bury the outcome under many later ones.
    let input = [&[8, 255, 8, 255, 12, 220, 5, 1, 5, 2, 9, 255][..], &[0x15, 3].repeat(20)].concat();
    let test = tickets().always("few tickets", |run| run.notes().len() < 50).shrink_for(Duration::ZERO);
    let failure = test.try_run_bytes(&input).expect_err("there are many tickets");

    let text = failure.to_string();
    for part in ["lines omitted", "register put \"last/", "has lost shard", "does not know the outcome"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let page = std::fs::read_to_string(failure.report.expect("a report")).expect("the file exists");
    assert!(page.contains("\"succeeded\":false"));
}

#[test]
#[ignore = "deep"]
#[cfg(any(clippy, not(debug_assertions)))]
fn a_correct_application_passes_arbitrary_inputs() {
    for seed in 0..40 {
        tickets().with(DEPLOYMENT_FAULTS).run_bytes(&Random::new(seed, 100, 0).bytes(128));
    }
}
