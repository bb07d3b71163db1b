//! Partitioned consumers with fenced checkpoints, shared settings, a periodic report and routed reads.

use std::error::Error;
use std::sync::Mutex;
use std::time::Duration;

use bruit::tokio::{Bruit, Builder, Kv, Shard, ShardSet, ShardTasks, Singleton, TaskResult};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

pub const PARTITIONS: u16 = 8;
pub const LEAVE_WITHIN: Duration = Duration::from_secs(5);
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// The settings that all members share, under the key `settings` of the KV store.
#[derive(Debug, Serialize, Deserialize)]
pub struct Settings {
    pub batch: u64,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Checkpoint {
    pub offset: u64,
    pub sum: u64,
}

/// The systems around the service. The test replaces them with a fake.
pub trait World: Clone + Send + Sync + 'static {
    fn fetch(&self, partition: u16, offset: u64, max: u64) -> impl Future<Output = Vec<u64>> + Send;
    fn committed(&self, partition: u16, from: u64, to: u64);
    fn report(&self, number: u64, total: u64);
}

/// Joins the cluster, and starts the work. A request to the returned set yields a partition's checkpoint.
pub async fn start(world: impl World) -> Result<(Bruit, ShardTasks), Box<dyn Error>> {
    let bruit =
        Builder::from_env_or([("BRUIT_CLUSTER", "ledger")])?.give_up_if_blocked(true).connect().await?;

    let reports = world.clone();
    bruit.spawn_singleton("report", move |lock| report(lock, reports.clone()))?;

    let kv = bruit.kv();
    let set = ShardSet::new("ledger", PARTITIONS);
    let partitions = bruit.spawn_shards(set, move |shard| consume(shard, kv.clone(), world.clone()))?;
    Ok((bruit, partitions))
}

/// Consumes one partition, and meanwhile responds to requests for its checkpoint.
async fn consume(shard: Shard, kv: Kv, world: impl World) -> TaskResult {
    let key = format!("offsets/{}", shard.number());
    let mut at: Checkpoint = shard.registers().get_json(&key).await?.unwrap_or_default();
    let published = Mutex::new(at);

    let respond = async {
        while let Some(request) = shard.next_request().await {
            request.respond_json(&*published.lock().unwrap());
        }
        Ok(())
    };
    let commit = async {
        loop {
            let events = tokio::select! { biased;
                () = shard.ended() => return Ok(()),
                events = world.fetch(shard.number(), at.offset, batch_size(&kv)) => events,
            };
            let offset = at.offset + events.len() as u64;
            let next = Checkpoint { offset, sum: at.sum + events.iter().sum::<u64>() };

            shard.registers().put_json(&key, &next).await?;
            world.committed(shard.number(), at.offset, next.offset);
            at = next;
            *published.lock().unwrap() = at;
        }
    };
    tokio::try_join!(respond, commit).map(drop)
}

fn batch_size(kv: &Kv) -> u64 {
    let settings = kv.get_json::<Settings>("settings");
    let settings = settings.inspect_err(|error| tracing::warn!("invalid settings: {error}"));
    settings.ok().flatten().map_or(10, |settings| settings.batch)
}

/// Publishes numbered reports of the total progress.
async fn report(lock: Singleton, world: impl World) -> TaskResult {
    let registers = lock.registers();
    while timeout(REPORT_INTERVAL, lock.ended()).await.is_err() {
        let checkpoints = registers.list_json::<Checkpoint>("offsets/").await?;
        let number = registers.get_json("reports").await?.unwrap_or(0) + 1;
        registers.put_json("reports", &number).await?;
        world.report(number, checkpoints.values().map(|checkpoint| checkpoint.offset).sum());
    }
    Ok(())
}
