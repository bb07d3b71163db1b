//! Sends orders from one host at a time, with failover. docs/tutorial.md builds this service step by step.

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

    let builder = member(name).voters(["a", "b", "c"]);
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

/// Configures this host's member. Under systemd it has a state directory and an encryption key.
fn member(name: String) -> bruit::tokio::Builder {
    let Ok(folder) = env::var("STATE_DIRECTORY") else {
        return Bruit::builder(name, Config::local("orders"));
    };
    let config = Config::lan("orders");
    Bruit::builder(name, config).state_dir(format!("{folder}/state")).keyring(format!("{folder}/keyring"))
}
