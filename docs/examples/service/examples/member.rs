//! The program after the step "A member" of docs/tutorial.md.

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

    let builder = Bruit::builder(name, Config::local("orders"));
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

    shutdown.await;
    bruit.leave(Duration::from_secs(5)).await?;
    Ok(())
}
