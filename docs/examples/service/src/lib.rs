//! Sends orders from one member at a time, and never uses an order number twice.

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
    kv.complete(60 * SECOND).await; // wait for the initial sync, which includes the flag
    loop {
        let lock = bruit.acquire("orders", Duration::MAX).await?;
        while let Some(token) = lock.token() {
            if kv.get("paused").is_some() {
                sleep(SECOND).await;
                continue;
            }

            let next = lock.registers().update("last", increment).await;
            match next {
                Ok(order) => send(order.parse()?, token).await,
                Err(error) => {
                    eprintln!("no order number: {error}");
                    sleep(SECOND).await;
                }
            }
        }
    }
}

/// Adds one to a decimal counter, which starts at zero.
fn increment(counter: Option<&[u8]>) -> String {
    let text = String::from_utf8_lossy(counter.unwrap_or(b"0"));
    let count: u64 = text.parse().expect("only this service writes the counter");
    (count + 1).to_string()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::{Arc, Mutex};

    use super::*;

    /// How often each order number has arrived at the warehouse.
    type Received = Arc<Mutex<BTreeMap<u64, u32>>>;

    async fn member(host: bruit_sim::tokio::Host, received: Received) -> Result<(), Box<dyn Error>> {
        let builder = Bruit::builder(host.name(), bruit::Config::local("orders")).state_dir("state");
        let (bruit, _) = builder.voters(["n1", "n2", "n3"]).start(host.addr()).await?;
        bruit.join(host.seeds())?;

        let send = async |order, _token| {
            sleep(SECOND).await;
            *received.lock().unwrap().entry(order).or_default() += 1;
        };
        run(&bruit, send, host.shutdown()).await
    }

    #[test]
    fn order_numbers_are_unique() {
        bruit_sim::tokio::check(Received::default, member)
            .always("no number is used twice", |run| run.state().lock().unwrap().values().all(|n| *n == 1))
            .progress("orders are sent", |run| run.state().lock().unwrap().len() as u64)
            .run();
    }
}
