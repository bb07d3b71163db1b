//! Twelve shards on three processes. Run each of these commands in its own terminal:
//!
//! ```sh
//! cargo run -p bruit --example shards -- a
//! cargo run -p bruit --example shards -- b
//! cargo run -p bruit --example shards -- c
//! ```
//!
//! Ctrl-C or Ctrl-D drains a process. `kill -9` shows a failover. The first start needs all three
//! processes, which create the registers together. After that, two of them must keep running.

mod service;

use core::error::Error;
use core::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;
use std::{env, io, process, thread};

use bruit::{Bruit, Config, Notice, ShardSet, coordination::ShardChange};
use signal_hook::consts::{SIGINT, SIGTERM};

const NAMES: [&str; 3] = ["a", "b", "c"];
const ADDRS: [&str; 3] = ["127.0.0.1:7011", "127.0.0.1:7012", "127.0.0.1:7013"];

fn main() -> Result<(), Box<dyn Error>> {
    let name = env::args().nth(1).unwrap_or_default();
    let index = NAMES.iter().position(|known| *known == name).ok_or("usage: shards a|b|c")?;
    let state_dir = env::temp_dir().join("bruit-shards-example").join(&name);
    let stop = stop_on_signal_or_end_of_input()?;

    let (bruit, notices) = Bruit::builder(name, Config::local("shards"))
        .voters(NAMES)
        .state_dir(state_dir)
        .start(ADDRS[index])?;
    print_changes(&bruit);
    let shards = bruit.shards(ShardSet::new("jobs", 12))?;
    bruit.join(ADDRS)?;

    println!("process {}; the work begins about 10 s after all three members have started", process::id());
    service::run((bruit, notices), &shards, &stop, |shard, token, count| {
        println!("+ shard {shard:2} continues at count {count}, with token {token}");
    })
}

fn print_changes(bruit: &Bruit) {
    let notices = bruit.notices();
    thread::spawn(move || {
        for notice in notices {
            match notice.node() {
                Some(Notice::Member { change, member }) => println!("* {} {change:?}", member.name),
                Some(Notice::Shards { state, .. }) => println!("* shards: {state}"),
                Some(Notice::Shard { shard, change: ShardChange::Release { .. }, .. }) => {
                    println!("- shard {shard:2} moves");
                }
                Some(Notice::Shard { shard, change: ShardChange::Lost { .. }, .. }) => {
                    println!("- shard {shard:2} is lost");
                }
                _ => {}
            }
        }
    });
}

fn stop_on_signal_or_end_of_input() -> io::Result<Arc<AtomicBool>> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&stop))?;
    }

    let flag = Arc::clone(&stop);
    thread::spawn(move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        flag.store(true, Ordering::Relaxed);
    });
    Ok(stop)
}
