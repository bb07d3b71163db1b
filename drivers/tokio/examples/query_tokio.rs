//! Queries the uptime of all members every five seconds, until Ctrl-C:
//! `cargo run -p bruit-tokio --example query_tokio -- NAME ADDR [SEED]...`.

use core::error::Error;
use core::time::Duration;
use std::env;
use std::time::Instant;

use bruit_tokio::{Bruit, Config, Notice, Query};
use tokio::{select, signal::ctrl_c, time::sleep};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let name = args.next().ok_or("a name is missing")?;
    let addr = args.next().ok_or("an address is missing")?;
    let (bruit, mut notices) = Bruit::bind(addr, name, Config::local("query")).await?;
    bruit.join(args)?; // with no seed addresses, this starts a new cluster

    let started = Instant::now();
    let responder = bruit.clone();
    tokio::spawn(async move {
        while let Some(notice) = notices.recv().await {
            if let Some(Notice::Query { id, name, .. }) = notice.node() {
                let uptime = (name == "uptime").then(|| format!("{:.0?}", started.elapsed()).into_bytes());
                // This fails if the query has expired.
                let _ = responder.respond(*id, uptime);
            }
        }
    });

    while select! { () = sleep(Duration::from_secs(5)) => true, _ = ctrl_c() => false } {
        if !bruit.joined(Duration::ZERO).await {
            continue;
        }

        let mut responses = bruit.query(Query::new("uptime", "").within(Duration::from_secs(2)))?;
        while let Some(response) = responses.next().await {
            let text = response.payload().map(String::from_utf8_lossy);
            println!("{}: {}", response.from, text.as_deref().unwrap_or("no response"));
        }
    }

    bruit.leave(Duration::from_secs(5)).await?;
    Ok(())
}
