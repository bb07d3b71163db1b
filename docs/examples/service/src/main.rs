use std::{error::Error, sync::Arc, time::Duration};

use bruit::tokio::{Builder, Shard, ShardSet, TaskResult};
use tokio::signal;

/// Sends an order, given its queue and its number.
type Warehouse = Arc<dyn Fn(u16, u64) + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt::init();
    #[cfg(unix)]
    let mut terminate = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = signal::windows::ctrl_break()?;
    let shutdown = async {
        tokio::select! { _ = terminate.recv() => {}, _ = signal::ctrl_c() => {} }
    };
    run(Arc::new(|queue, order| println!("queue {queue}: order {order}")), shutdown).await
}

async fn run(warehouse: Warehouse, shutdown: impl Future) -> Result<(), Box<dyn Error>> {
    tokio::pin!(shutdown);
    let bruit = tokio::select! { biased;
        bruit = Builder::from_env()?.connect() => bruit?,
        _ = &mut shutdown => return Ok(()),
    };
    bruit.spawn_shards(ShardSet::new("queues", 4), move |shard| work(shard, warehouse.clone()))?;
    tokio::select! { biased;
        reason = bruit.stopped() => return Err(reason.into()), // the supervisor restarts the process
        _ = shutdown => {}
    }
    bruit.leave(Duration::from_secs(5)).await?; // hands the shards over
    Ok(())
}

/// Runs on one member for each queue, and sends an order every second.
async fn work(shard: Shard, warehouse: Warehouse) -> TaskResult {
    let key = format!("last/{}", shard.number());
    let mut order: u64 = shard.registers().get_json(&key).await?.unwrap_or(0);
    while tokio::time::timeout(Duration::from_secs(1), shard.ended()).await.is_err() {
        order += 1;
        shard.registers().put_json(&key, &order).await?; // fails once a later owner has started
        warehouse(shard.number(), order);
    }
    Ok(())
}

#[test]
fn order_numbers_are_unique() {
    type Received = Arc<std::sync::Mutex<std::collections::BTreeMap<(u16, u64), u32>>>;

    let member = |host: bruit_test::tokio::Host, received: Received| {
        let count = move |queue, order| *received.lock().unwrap().entry((queue, order)).or_default() += 1;
        run(Arc::new(count), host.shutdown())
    };
    bruit_test::tokio::check(Received::default, member)
        .lose_a_member()
        .always("no number is used twice", |run| run.state().lock().unwrap().values().all(|n| *n == 1))
        .progress("orders are sent", |run| run.state().lock().unwrap().len() as u64)
        .budget(Duration::from_secs(30))
        .run();
}
