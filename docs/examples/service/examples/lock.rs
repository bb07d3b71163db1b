//! The program after the step "A lock with failover" of docs/tutorial.md.

use std::{env, error::Error, time::Duration};

use bruit::tokio::{Bruit, Config, Notice};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let (Some(name), Some(addr)) = (args.next(), args.next()) else {
        return Err("usage: orders NAME ADDRESS [ADDRESS OF ANOTHER MEMBER]...".into());
    };
    let mut sigterm = signal(SignalKind::terminate())?;

    let builder = Bruit::builder(name, Config::local("orders")).voters(["a", "b", "c"]);
    let (bruit, mut notices) = builder.dedicated_thread().start(addr).await?;
    bruit.join(args)?;

    let printer = tokio::spawn(async move {
        while let Some(notice) = notices.recv().await {
            if let Some(Notice::Member { change, member }) = notice.node() {
                println!("{} at {}: {change:?}", member.name, member.addr);
            }
        }
    });
    let shutdown = async {
        tokio::select! {
            _ = sigterm.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
            _ = printer => {} // the member has stopped
        }
    };

    tokio::spawn(follow_flag(bruit.clone()));
    let keyboard = bruit.clone();
    std::thread::spawn(move || switch_flag(&keyboard));

    let send = async |order, token| {
        println!("order {order}, token {token}");
        tokio::time::sleep(Duration::from_secs(1)).await; // a real service would send the order here
    };
    orders::run(&bruit, send, shutdown).await
}

/// Prints the flag whenever any member changes it.
async fn follow_flag(bruit: Bruit) {
    let mut changes = bruit.kv().watch("paused");
    while changes.next().await.is_some() {
        println!("paused: {}", bruit.kv().get("paused").is_some());
    }
}

/// Toggles the flag each time the user presses Enter.
fn switch_flag(bruit: &Bruit) {
    let kv = bruit.kv();
    for _ in std::io::stdin().lines() {
        let result = match kv.get("paused") {
            Some(_) => kv.delete("paused").map(drop),
            None => kv.put("paused", "yes").map(drop),
        };
        if let Err(rejected) = result {
            eprintln!("not changed: {rejected}");
        }
    }
}
