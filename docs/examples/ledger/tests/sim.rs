//! Runs the ledger under crashes, partitions and rolling restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bruit_test::tokio::Host;
use ledger::{Checkpoint, PARTITIONS, Settings, World};
use tokio::time::sleep;

#[derive(Debug, Default)]
struct Seen {
    offsets: BTreeMap<u16, u64>,
    ranges: BTreeSet<(u16, u64)>,
    repeated_ranges: Vec<(u16, u64)>,
    reports: BTreeSet<u64>,
    repeated_reports: Vec<u64>,
    lookups: u64,
}

#[derive(Clone, Debug, Default)]
struct Fake(Arc<Mutex<Seen>>);

impl Fake {
    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap()
    }
}

impl World for Fake {
    async fn fetch(&self, _: u16, offset: u64, max: u64) -> Vec<u64> {
        sleep(Duration::from_secs(1)).await;
        (offset..offset + max).collect()
    }

    fn committed(&self, partition: u16, from: u64, to: u64) {
        let mut seen = self.seen();
        if !seen.ranges.insert((partition, from)) {
            seen.repeated_ranges.push((partition, from));
        }
        seen.offsets.insert(partition, to);
    }

    fn report(&self, number: u64, _: u64) {
        let mut seen = self.seen();
        if !seen.reports.insert(number) {
            seen.repeated_reports.push(number);
        }
    }
}

/// Takes the place of `main`, with a client instead of the HTTP server.
async fn member(host: Host, fake: Fake) -> Result<(), Box<dyn Error>> {
    let shutdown = host.shutdown();
    let (bruit, partitions) = ledger::start(fake.clone()).await?;

    let kv = bruit.kv();
    tokio::spawn(async move {
        loop {
            sleep(Duration::from_secs(3)).await;
            if partitions.request_json::<Checkpoint>(host.random().to_string(), &()).await.is_ok() {
                fake.seen().lookups += 1;
            }
            if host.random().is_multiple_of(20) {
                _ = kv.put_json("settings", &Settings { batch: 1 + host.random() % 9 });
            }
        }
    });

    shutdown.await;
    bruit.leave(ledger::LEAVE_WITHIN).await?;
    Ok(())
}

#[test]
fn nothing_is_committed_twice_and_everything_advances() {
    let mut test = bruit_test::tokio::check(Fake::default, member)
        .lose_a_member()
        .always("no range is committed twice", |run| run.state().seen().repeated_ranges.is_empty())
        .always("no report number repeats", |run| run.state().seen().repeated_reports.is_empty())
        .progress("reports", |run| run.state().seen().reports.len() as u64)
        .progress("lookups", |run| run.state().seen().lookups);
    for partition in 0..PARTITIONS {
        test = test.progress(format!("partition {partition} advances"), move |run| {
            run.state().seen().offsets.get(&partition).copied().unwrap_or(0)
        });
    }
    test.run();
}
