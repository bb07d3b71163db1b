//! Queries the uptime of all members: `cargo run -p bruit-udp --example query -- NAME ADDR [SEED]...`.
//! Start several members, and press Enter in one.

use core::error::Error;
use core::time::Duration;
use std::time::Instant;
use std::{env, io, thread};

use bruit_udp::{Bruit, Config, Notice, Query};

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let name = args.next().ok_or("a name is missing")?;
    let addr = args.next().ok_or("an address is missing")?;
    let (bruit, notices) = Bruit::bind(addr, name, Config::local("query"))?;
    bruit.join(args)?; // with no seed addresses, this starts a new cluster

    let started = Instant::now();
    let responder = bruit.clone();
    thread::spawn(move || {
        for notice in notices {
            if let Some(Notice::Query { id, name, .. }) = notice.node() {
                let uptime = (name == "uptime").then(|| format!("{:.0?}", started.elapsed()).into_bytes());
                // This fails if the query has expired.
                let _ = responder.respond(*id, uptime);
            }
        }
    });

    for line in io::stdin().lines() {
        line?;
        let mut responses = bruit.query(Query::new("uptime", "").within(Duration::from_secs(2)))?;
        for response in &mut responses {
            let name =
                bruit.member(response.from).map_or_else(String::new, |member| member.name.into_owned());
            let text = response.payload().map(String::from_utf8_lossy);
            println!("{name}: {}", text.as_deref().unwrap_or("no response"));
        }

        let silent = responses.end().map_or(0, |end| end.silent.len());
        println!("{silent} members did not respond");
    }

    bruit.leave(Duration::from_secs(5))?;
    Ok(())
}
