//! Runs the ledger, and serves its probes and its accounts over HTTP at `LEDGER_HTTP`.

use std::error::Error;
use std::time::Duration;

use axum::Router;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::routing::get;
use bruit::tokio::{Bruit, Metrics, ShardTasks};
use ledger::{Checkpoint, World};
use tokio::net::TcpListener;
use tokio::signal;

/// Invents events, and prints the results.
#[derive(Clone)]
struct Console;

impl World for Console {
    async fn fetch(&self, _: u16, offset: u64, max: u64) -> Vec<u64> {
        tokio::time::sleep(Duration::from_millis(250)).await;
        (offset..offset + max).collect()
    }

    fn committed(&self, partition: u16, from: u64, to: u64) {
        println!("commit {partition} {from} {to}");
    }

    fn report(&self, number: u64, total: u64) {
        println!("report {number} {total}");
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    #[cfg(unix)]
    let mut terminate = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = signal::windows::ctrl_c()?;
    let listener = TcpListener::bind(std::env::var("LEDGER_HTTP").unwrap_or("127.0.0.1:8080".into())).await?;

    let (bruit, partitions) = tokio::select! {
        started = ledger::start(Console) => started?,
        _ = terminate.recv() => return Ok(()),
    };
    let routes = probes(bruit.clone()).route("/accounts/{key}", get(move |key| lookup(partitions, key)));
    tokio::spawn(axum::serve(listener, routes).into_future());

    tokio::select! { biased;
        reason = bruit.stopped() => return Err(reason.into()),
        _ = terminate.recv() => {}
    }
    bruit.leave(ledger::LEAVE_WITHIN).await?;
    Ok(())
}

/// Returns the routes for the readiness and liveness probes, and for Prometheus.
fn probes(bruit: Bruit) -> Router {
    let member = bruit.clone();
    let health = async move || match member.readiness() {
        readiness if readiness.is_ready() => (StatusCode::OK, "ready\n".to_owned()),
        readiness => (StatusCode::SERVICE_UNAVAILABLE, format!("{readiness}\n")),
    };
    let metrics =
        async move || ([(header::CONTENT_TYPE, Metrics::CONTENT_TYPE)], bruit.metrics().to_prometheus());

    // A response shows that the runtime is not blocked. A stopped member ends the process by itself.
    let live = async || "alive\n";
    Router::new().route("/health", get(health)).route("/live", get(live)).route("/metrics", get(metrics))
}

/// Asks the owner of an account's partition for its checkpoint.
async fn lookup(partitions: ShardTasks, Path(key): Path<String>) -> (StatusCode, String) {
    match partitions.request_json::<Checkpoint>(key, &()).await {
        Ok(checkpoint) => (StatusCode::OK, format!("{checkpoint:?}\n")),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}
