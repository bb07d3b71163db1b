//! Sends the orders 1, 2, 3 and so on, each at least once.

use std::{error::Error, time::Duration};

use bruit::tokio::Bruit;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

/// Works until `shutdown` completes, and then leaves. `send` takes an order and a fencing token.
pub async fn run(
    bruit: &Bruit,
    send: impl AsyncFn(u64, u64),
    shutdown: impl Future,
) -> Result<(), Box<dyn Error>> {
    tokio::select! { biased;
        _ = shutdown => {} // cancelling the work releases its lock
        result = work(bruit, send) => result?,
    }
    bruit.leave(5 * SECOND).await?;
    Ok(())
}

/// Waits for the lock, and sends orders while this member holds it.
async fn work(bruit: &Bruit, send: impl AsyncFn(u64, u64)) -> Result<(), Box<dyn Error>> {
    let kv = bruit.kv();
    kv.complete(60 * SECOND).await; // wait for the initial sync, which includes the last order
    loop {
        let lock = bruit.acquire("orders", Duration::MAX).await?;
        while let Some(token) = lock.token() {
            if kv.get("paused").is_some() {
                sleep(SECOND).await;
                continue;
            }

            let sent = kv.get("orders/sent").and_then(|text| str::from_utf8(&text).ok()?.parse().ok());
            let order = sent.unwrap_or(0) + 1;
            send(order, token).await;
            kv.put("orders/sent", order.to_string())?;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::{Arc, Mutex};

    use super::*;

    /// The orders that have arrived at the warehouse.
    type Received = Arc<Mutex<BTreeSet<u64>>>;

    async fn member(host: bruit_sim::tokio::Host, received: Received) -> Result<(), Box<dyn Error>> {
        let builder = Bruit::builder(host.name(), bruit::Config::local("orders")).state_dir("state");
        let (bruit, _) = builder.voters(["n1", "n2", "n3"]).start(host.addr()).await?;
        bruit.join(host.seeds())?;

        let send = async |order, _token| {
            sleep(SECOND).await;
            received.lock().unwrap().insert(order);
        };
        run(&bruit, send, host.shutdown()).await
    }

    #[test]
    fn no_order_is_skipped() {
        bruit_sim::tokio::check(Received::default, member)
            .always("no order is skipped", |run| {
                let orders = run.state().lock().unwrap();
                orders.last().is_none_or(|last| *last == orders.len() as u64)
            })
            .progress("orders are sent", |run| run.state().lock().unwrap().len() as u64)
            .run();
    }
}
