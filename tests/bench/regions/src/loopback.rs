//! Measures writes of several keys, long values and watches, without a delay between the members.

use std::time::{Duration, Instant};

use bruit::data::Write;
use bruit::tokio::Bruit;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::{Result, etcd, leads};

pub(crate) const WATCHED_PREFIX: &str = "watched";
const PERIOD: Duration = Duration::from_secs(3);
/// The keys of a write, the bytes of each value, and the number of writers.
const RUNS: [(usize, usize, usize); 8] = [
    (1, 40, 1),
    (1, 40, 64),
    (10, 40, 1),
    (10, 40, 64),
    (1, 2_000, 1),
    (1, 2_000, 64),
    (1, 64 << 10, 1),
    (1, 64 << 10, 16),
];
const WATCHED_CHANGES: usize = 60;
/// The numbers of keys under the watched prefix, and how many of them one write adds.
const WATCHED_KEYS: [usize; 2] = [0, 20_000];
const BATCH_KEYS: usize = 100;

pub(crate) trait Store: Clone + Send + 'static {
    fn write(&mut self, keys: &[String], value: &[u8]) -> impl Future<Output = Result<()>> + Send;
    /// Returns the times at which changes under [`WATCHED_PREFIX`] arrive, after one for the start of the watch.
    async fn watch(&mut self) -> Result<UnboundedReceiver<Instant>>;
}

impl Store for Bruit {
    async fn write(&mut self, keys: &[String], value: &[u8]) -> Result<()> {
        match keys {
            [key] => self.registers().put(key, value).await?,
            _ => self.registers().write(keys.iter().map(|key| Write::put(key, value))).await?,
        };
        Ok(())
    }

    async fn watch(&mut self) -> Result<UnboundedReceiver<Instant>> {
        let (mut watch, (sender, receiver)) = (self.registers().watch(WATCHED_PREFIX), unbounded_channel());
        tokio::spawn(
            async move { while watch.next().await.is_some() && sender.send(Instant::now()).is_ok() {} },
        );
        Ok(receiver)
    }
}

/// The writers and the watcher use members that do not lead.
pub(crate) async fn compare(members: &[Bruit]) -> Result<()> {
    let bruit: Vec<Bruit> = members.iter().filter(|member| !leads(member)).cloned().collect();
    let etcd = etcd::Client::of_followers().await?;

    println!("| Keys | Bytes | Writers | bruit: writes per second | etcd |\n|--:|--:|--:|--:|--:|");
    for run @ (keys, bytes, writers) in RUNS {
        println!(
            "| {keys} | {bytes} | {writers} | {:.0} | {:.0} |",
            rate(&bruit[0], run).await?,
            rate(&etcd[0], run).await?
        );
    }

    println!(
        "\n| Watched keys | bruit: median time from the start of a write to its watcher | etcd |\n|--:|--:|--:|"
    );
    for keys in WATCHED_KEYS {
        println!(
            "| {keys} | {:.2?} | {:.2?} |",
            watch_delay(&bruit, keys).await?,
            watch_delay(&etcd, keys).await?
        );
    }
    Ok(())
}

async fn rate(store: &impl Store, (keys, bytes, writers): (usize, usize, usize)) -> Result<f64> {
    let started = Instant::now();
    let mut tasks = JoinSet::new();
    for writer in 0..writers {
        let keys: Vec<String> = (0..keys).map(|key| format!("{writer}/{key}")).collect();
        let (mut store, value) = (store.clone(), vec![1; bytes]);
        tasks.spawn(async move {
            let mut count = 0;
            while started.elapsed() < PERIOD {
                store.write(&keys, &value).await?;
                count += 1;
            }
            Ok(count)
        });
    }

    let count = tasks.join_all().await.into_iter().sum::<Result<u32>>()?;
    Ok(f64::from(count) / started.elapsed().as_secs_f64())
}

async fn watch_delay(followers: &[impl Store], keys: usize) -> Result<Duration> {
    let mut writer = followers[0].clone();
    let keys: Vec<String> = (0..keys).map(|key| format!("{WATCHED_PREFIX}/{key}")).collect();
    for batch in keys.chunks(BATCH_KEYS) {
        writer.write(batch, &[1; 40]).await?;
    }

    let mut arrivals = followers[1].clone().watch().await?;
    arrivals.recv().await;

    let mut delays = Vec::new();
    for _ in 0..WATCHED_CHANGES {
        sleep(Duration::from_millis(50)).await;
        let started = Instant::now();
        writer.write(&[WATCHED_PREFIX.to_owned()], b"changed").await?;
        delays.push(arrivals.recv().await.ok_or("the watch has ended")? - started);
    }

    delays.sort_unstable();
    Ok(delays[delays.len() / 2])
}
