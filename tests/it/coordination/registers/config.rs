//! The manual's configuration example, its semaphore and its long lease, under faults.

#[path = "../../../../docs/examples/config.rs"]
mod example;
#[path = "../../../../docs/examples/long_lease.rs"]
mod long_lease;
#[path = "../../../../docs/examples/semaphore.rs"]
mod semaphore;

use core::error::Error;
use core::ops::Range;
use std::collections::BTreeMap;

use bruit::tokio::{Builder, NodeId};
use bruit_sim::tokio::check;
use tokio::time::sleep;

use crate::applications::aimed::bugs::Fake;
use crate::support::{millis, secs};
use example::Config;

const PART_BYTES: usize = 5_000;
/// The changes of all members together.
const CHANGES: u8 = 12;
const PERMITS: usize = 2;

#[derive(Debug, Default)]
struct Applied {
    changes: u8,
    latest: BTreeMap<NodeId, Config>,
}

/// Returns about 20 kB. The number of parts varies, so that a change must also delete.
fn revision(number: u8) -> Config {
    (0..3 + number % 3).map(|part| (format!("part{part}"), vec![number; PART_BYTES])).collect()
}

async fn serve(applied: Fake<Applied>) -> Result<(), Box<dyn Error>> {
    let bruit = Builder::from_env()?.connect().await?;
    let (registers, state) = (bruit.registers(), applied.clone());
    let id = bruit.id();
    tokio::spawn(async move {
        let apply = |config: Config| {
            assert!(
                config.values().next().is_none_or(|part| config == revision(part[0])),
                "the configuration is whole"
            );
            state.get().latest.insert(id, config);
        };
        example::follow(&registers, apply).await;
    });

    while applied.get().changes < CHANGES {
        let number = applied.get().changes;
        if example::change(&bruit.registers(), (number % 4 != 3).then(|| revision(number))).await.is_ok() {
            applied.get().changes += 1;
        }
        sleep(secs(3)).await;
    }
    core::future::pending().await
}

fn assert_members_follow_the_configuration(seeds: Range<u64>) {
    check(Fake::<Applied>::default, |_, applied| serve(applied))
        .seeds(seeds)
        .finally("all members have the same configuration", |run| {
            let applied = run.state().get();
            let first = applied.latest.values().next();
            applied.changes >= CHANGES && applied.latest.values().all(|config| Some(config) == first)
        })
        .run();
}

#[test]
fn members_follow_a_configuration() {
    assert_members_follow_the_configuration(0..1);
}

#[cfg(any(clippy, not(debug_assertions)))]
#[test]
#[ignore = "long"]
fn members_follow_a_configuration_in_300_seeds() {
    assert_members_follow_the_configuration(0..300);
}

#[derive(Debug, Default)]
struct Jobs {
    running: usize,
    most_running: usize,
    finished: BTreeMap<NodeId, usize>,
}

async fn work(jobs: Fake<Jobs>) -> Result<(), Box<dyn Error>> {
    let bruit = Builder::from_env()?.connect().await?;
    loop {
        let _permit = semaphore::acquire_one_of(&bruit, "jobs", PERMITS).await?;
        let running = jobs.get().running + 1;
        let most_running = jobs.get().most_running.max(running);
        jobs.get().running = running;
        jobs.get().most_running = most_running;

        sleep(millis(500)).await;
        jobs.get().running -= 1;
        *jobs.get().finished.entry(bruit.id()).or_default() += 1;
    }
}

#[test]
fn semaphore_admits_as_many_members_as_it_has_permits() {
    check(Fake::<Jobs>::default, |_, jobs| work(jobs))
        .nodes(4..=4)
        .seeds(0..1)
        .faults([])
        .without_aimed_runs()
        .finally("all members have had turns, two at a time", |run| {
            let jobs = run.state().get();
            (jobs.most_running, jobs.finished.len()) == (PERMITS, 4)
        })
        .run();
}

const LEASE_TTL: core::time::Duration = secs(60);

#[derive(Debug, Default)]
struct Primaries {
    /// The number of holders so far, and the steps that one of them has taken after its successor's first.
    turns: usize,
    late_steps: usize,
    steps: u64,
    steps_without_registers: usize,
}

async fn serve_as_primary(primaries: Fake<Primaries>) -> Result<(), Box<dyn Error>> {
    let bruit = Builder::from_env()?.connect().await?;
    loop {
        let mut lease = long_lease::Lease::acquire(&bruit, "primary", LEASE_TTL).await?;
        primaries.get().turns += 1;
        let turn = primaries.get().turns;

        for _ in 0..10 {
            let has_failed = lease.renew().await.is_err();
            if !lease.is_held() {
                break;
            }

            let is_late = primaries.get().turns != turn;
            primaries.get().late_steps += usize::from(is_late);
            primaries.get().steps_without_registers += usize::from(has_failed);
            primaries.get().steps += 1;
            _ = bruit
                .registers()
                .write([lease.fence(), bruit::data::Write::put("turn", turn.to_string())])
                .await;
            sleep(secs(2)).await;
        }

        _ = lease.release().await;
        sleep(secs(2)).await;
    }
}

/// Returns the number of steps that holders have taken although the registers were unavailable.
fn check_long_lease(seeds: Range<u64>) -> usize {
    let outages = std::sync::Arc::new(core::sync::atomic::AtomicUsize::new(0));
    let counted = std::sync::Arc::clone(&outages);
    check(Fake::<Primaries>::default, |_, primaries| serve_as_primary(primaries))
        .nodes(3..=4)
        .seeds(seeds)
        .without_aimed_runs()
        .always("no holder works after its successor", |run| run.state().get().late_steps == 0)
        .finally("the lease is held", move |run| {
            counted
                .fetch_add(run.state().get().steps_without_registers, core::sync::atomic::Ordering::Relaxed);
            run.state().get().steps > 0
        })
        .run();
    outages.load(core::sync::atomic::Ordering::Relaxed)
}

#[test]
fn long_lease_has_one_holder() {
    check_long_lease(0..2);
}

#[test]
#[cfg(any(clippy, not(debug_assertions)))]
#[ignore = "long"]
fn long_lease_has_one_holder_and_outlasts_outages_in_100_seeds() {
    assert!(check_long_lease(0..100) > 0, "a holder has worked through an outage");
}
