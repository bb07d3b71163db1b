//! The program after the step "A lock with failover" of docs/tutorial.md.

use std::{env, error::Error, io, thread, time::Duration};

use bruit::{AcquireError, Bruit, Config, Notice, Write};
use orders::{Job, Step};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level::raise;

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let (Some(name), Some(addr)) = (args.next(), args.next()) else {
        return Err("usage: orders NAME ADDRESS [ADDRESS OF ANOTHER MEMBER]...".into());
    };
    let mut signals = Signals::new([SIGINT, SIGTERM])?;
    let builder = Bruit::builder(name, Config::local("orders")).voters(["a", "b", "c"]);
    let (bruit, notices) = builder.start(addr)?;
    bruit.join(args)?;
    thread::spawn(move || {
        for notice in notices {
            if let Some(Notice::Member { change, member }) = notice.node() {
                println!("{} at {}: {change:?}", member.name, member.addr);
            }
        }
        raise(SIGTERM) // the member has stopped, so shut down the process
    });

    let [follower, keyboard] = [bruit.clone(), bruit.clone()];
    thread::spawn(move || follow_flag(&follower));
    thread::spawn(move || switch_flag(&keyboard));

    let worker = bruit.clone();
    thread::spawn(move || {
        if let Err(rejected) = work(&worker)
            && !worker.is_stopped()
        {
            eprintln!("no more work: {rejected}");
        }
    });

    signals.forever().next();
    bruit.leave(Duration::from_secs(5))?;
    Ok(())
}

fn is_paused(bruit: &Bruit) -> bool {
    bruit.kv().get("paused").is_some()
}

/// Prints the flag whenever any member changes it.
fn follow_flag(bruit: &Bruit) {
    for _ in bruit.kv().watch("paused") {
        println!("paused: {}", is_paused(bruit));
    }
}

/// Toggles the flag each time the user presses Enter.
fn switch_flag(bruit: &Bruit) {
    for _ in io::stdin().lines() {
        let change = if is_paused(bruit) { Write::delete("paused") } else { Write::put("paused", "yes") };
        if let Err(rejected) = bruit.kv().write([change]) {
            eprintln!("not changed: {rejected}");
        }
    }
}

const SECOND: Duration = Duration::from_secs(1);

/// Waits for the lock, and sends orders while this member holds it.
fn work(bruit: &Bruit) -> Result<(), AcquireError> {
    bruit.kv().complete(60 * SECOND); // wait for the initial sync, which includes `orders/sent`
    loop {
        let lock = bruit.acquire("orders", Duration::MAX)?;
        let mut job = Job::default();
        while let Some(token) = lock.token() {
            if is_paused(bruit) {
                thread::sleep(SECOND);
                continue;
            }
            match job.next(bruit.kv().get("orders/sent").as_deref()) {
                Step::Send(order) => {
                    println!("order {order}, token {token}");
                    thread::sleep(SECOND); // a real service would send the order here
                }
                Step::Tell(order) => {
                    bruit.kv().put("orders/sent", order.to_string())?;
                }
            }
        }
    }
}
