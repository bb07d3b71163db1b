//! Measures how quickly the tasks of all members can increment one counter.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bruit::tokio::Bruit;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::{MEMBERS, PERIOD, Result, etcd, network};

pub(crate) const KEY: &str = "counter";
const TASKS_PER_MEMBER: usize = 333;
const ROUND_TRIPS_MILLIS: [u32; 2] = [80, 2];

pub(crate) trait Counter: Clone + Send + 'static {
    fn increment(&mut self) -> impl Future<Output = Result<()>> + Send;
}

impl Counter for Bruit {
    async fn increment(&mut self) -> Result<()> {
        self.registers().update_json(KEY, |count: Option<u64>| count.unwrap_or(0) + 1).await?;
        Ok(())
    }
}

pub(crate) async fn compare(members: &[Bruit]) -> Result<()> {
    network::LOSS_PER_THOUSAND.store(0, Ordering::Relaxed);
    let mut clients = Vec::new();
    for member in MEMBERS {
        clients.push(etcd::Counter::create(member).await?);
    }

    println!("\n| Round trip | bruit: increments per second | etcd |\n|--:|--:|--:|");
    for round_trip in ROUND_TRIPS_MILLIS {
        network::ROUND_TRIP_MILLIS.store(round_trip, Ordering::Relaxed);
        println!("| {round_trip} ms | {:.0} | {:.0} |", measure(members).await?, measure(&clients).await?);
    }
    Ok(())
}

/// Returns the increments per second. Fails if one does.
async fn measure(counters: &[impl Counter]) -> Result<f64> {
    let increments = Arc::new(AtomicU32::new(0));
    let mut tasks = JoinSet::new();
    for counter in counters.iter().cycle().take(counters.len() * TASKS_PER_MEMBER) {
        tasks.spawn(increment_repeatedly(counter.clone(), Arc::clone(&increments)));
    }

    sleep(PERIOD).await;
    increments.store(0, Ordering::Relaxed);
    sleep(PERIOD).await;

    tasks.try_join_next().transpose()?.transpose()?;
    Ok(f64::from(increments.load(Ordering::Relaxed)) / PERIOD.as_secs_f64())
}

async fn increment_repeatedly(mut counter: impl Counter, increments: Arc<AtomicU32>) -> Result<()> {
    loop {
        counter.increment().await?;
        increments.fetch_add(1, Ordering::Relaxed);
    }
}
