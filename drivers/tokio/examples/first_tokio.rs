//! A chat on Tokio: `cargo run -p bruit-tokio --example first_tokio -- [NAME [ADDR [SEED]...]]`.

use core::{error::Error, time::Duration};
use std::{env, io, thread};

use bruit_tokio::{Bruit, Config, Notice};
use tokio::{select, signal::ctrl_c, sync::mpsc};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let name = args.next().unwrap_or("one".to_owned());
    let addr = args.next().unwrap_or("127.0.0.1:7001".to_owned());
    let (bruit, mut notices) = Bruit::bind(addr, &name, Config::local("chat")).await?;

    tokio::spawn(async move {
        while let Some(notice) = notices.recv().await {
            match notice.node() {
                Some(Notice::Member { change, member }) => println!("* {} {change:?}", member.name),
                Some(Notice::Delivered { payload, .. }) => println!("{}", String::from_utf8_lossy(payload)),
                _ => {}
            }
        }
    });
    bruit.join(args)?; // with no seed addresses, this starts a new cluster

    let (sender, mut lines) = mpsc::channel(1);
    thread::spawn(move || io::stdin().lines().try_for_each(|line| sender.blocking_send(line.ok()?).ok()));
    while let Some(line) = select! { line = lines.recv() => line, _ = ctrl_c() => None } {
        if let Err(rejected) = bruit.broadcast("chat", format!("{name}: {line}")) {
            eprintln!("not sent: {rejected}");
        }
    }

    bruit.leave(Duration::from_secs(5)).await?;
    Ok(())
}
