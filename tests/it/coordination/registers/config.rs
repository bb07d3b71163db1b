//! The manual's configuration example and its semaphore, under faults.

#[path = "../../../../docs/examples/config.rs"]
mod example;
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
