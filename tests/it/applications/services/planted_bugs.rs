//! Typical bugs of services. The test must find and shrink each, and must pass without it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bruit_sim::faults::Kind;
use bruit_sim::tokio::Test;

use super::invoices::{self, Behaviour, Ledger};
use super::scheduler::Db;
use super::scheduler_test;

const NO_REPEATED_JOB: &str = "a graceful shutdown repeats no job";
const NO_DUPLICATE_NUMBER: &str = "no number is issued twice";

fn aborted_workers(has_bug: bool) -> Test<Db> {
    let test = scheduler_test(has_bug).faults([Kind::Leaves, Kind::LateJoins]);
    test.always(NO_REPEATED_JOB, |run| run.state().0.lock().unwrap().repeated == 0)
}

fn ignored_token(has_bug: bool) -> Test<Arc<Mutex<Ledger>>> {
    invoices::test(Behaviour { checks_token: !has_bug, drops_guard_early: false })
}

/// Tests a service that may drop its lock guard early. No process is paused, so the lock protects the ledger
/// even without fencing tokens.
fn early_drop(has_bug: bool) -> Test<Arc<Mutex<Ledger>>> {
    let test = invoices::test(Behaviour { checks_token: false, drops_guard_early: has_bug });
    test.faults([Kind::Leaves, Kind::Crashes, Kind::Split, Kind::Loss, Kind::FullStops])
}

/// Searches for a seed at which the buggy service violates `property`, then checks that the correct service
/// passes with that seed. To save time, the search starts at `first_seed` and the failure is not shrunk.
fn find<S: 'static>(test: fn(bool) -> Test<S>, property: &str, first_seed: u64) {
    let failure = test(true)
        .seeds(first_seed..100)
        .shrink_for(Duration::ZERO)
        .try_run()
        .expect_err("the service has a bug");
    assert_eq!(failure.violation.check, property, "{failure}");
    test(false).seeds(failure.seed..failure.seed + 1).run();
}

fn find_and_shrink<S: 'static>(test: fn(bool) -> Test<S>, property: &str, cause: &str) {
    let failure =
        test(true).shrink_for(Duration::from_secs(300)).try_run().expect_err("the service has a bug");
    println!("{failure}");
    assert_eq!(failure.violation.check, property);
    assert!(failure.shrunk.after.operations + failure.shrunk.after.settings <= 3);
    assert!(failure.story.iter().any(|line| line.kind == cause));

    test(false).seeds(0..300).run();
}

#[test]
#[ignore = "long"]
fn the_simulator_catches_a_shutdown_that_aborts_its_workers() {
    find(aborted_workers, NO_REPEATED_JOB, 0);
}

#[test]
#[ignore = "deep"]
fn the_failing_run_is_shrunk_when_a_shutdown_aborts_its_workers() {
    find_and_shrink(aborted_workers, NO_REPEATED_JOB, "signal");
}

#[test]
#[ignore = "long"]
fn the_simulator_catches_a_write_that_ignores_its_fencing_token() {
    find(ignored_token, NO_DUPLICATE_NUMBER, 23);
}

#[test]
#[ignore = "deep"]
fn the_failing_run_is_shrunk_when_a_write_ignores_its_fencing_token() {
    find_and_shrink(ignored_token, NO_DUPLICATE_NUMBER, "pause");
}

#[test]
#[ignore = "long"]
fn the_simulator_catches_a_lock_guard_that_is_dropped_early() {
    find(early_drop, NO_DUPLICATE_NUMBER, 3);
}

#[test]
#[ignore = "deep"]
fn the_failing_run_is_shrunk_when_a_lock_guard_is_dropped_too_early() {
    find_and_shrink(early_drop, NO_DUPLICATE_NUMBER, "signal");
}
