//! A chat over TCP, without any UDP socket: `cargo run -p bruit-tokio --example tcp -- NAME ADDR [SEED]...`.
//!
//! `socket.rs` is the transport. Copy it into your application and adapt it.

mod socket;

use core::{error::Error, time::Duration};
use std::{env, io, thread};

use bruit_tokio::{Bruit, Config, Notice};
use tokio::{net::TcpListener, select, signal::ctrl_c, sync::mpsc};

use crate::socket::{Limits, TcpTransport};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let (name, addr) = args.next().zip(args.next()).ok_or("usage: tcp NAME ADDR [SEED]...")?;
    let socket = TcpTransport::start(TcpListener::bind(addr).await?, Limits::default())?;
    let (bruit, mut notices) =
        Bruit::builder(&name, Config::local("chat")).socket(socket).start_anywhere().await?;

    tokio::spawn(async move {
        while let Some(notice) = notices.recv().await {
            match notice.node() {
                Some(Notice::Member { change, member }) => println!("* {} {change:?}", member.name),
                Some(Notice::Delivered { payload, .. }) => {
                    println!("{}", String::from_utf8_lossy(payload).escape_debug());
                }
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

    // A `stop` would only queue the last datagrams, and the exit could lose them.
    bruit.leave(Duration::from_secs(5)).await?;
    Ok(())
}
