//! A chat between cluster members: `cargo run -p bruit --example first -- [NAME [ADDR [SEED]...]]`.

use core::{error::Error, time::Duration};
use std::{env, io, thread};

use bruit::{Bruit, Config, Notice};

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let name = args.next().unwrap_or("a".to_owned());
    let addr = args.next().unwrap_or("127.0.0.1:7001".to_owned());
    let (bruit, notices) = Bruit::bind(addr, &name, Config::local("demo"))?;
    thread::spawn(move || {
        for notice in notices {
            match notice.node() {
                Some(Notice::Member { change, member }) => println!("* {} {change:?}", member.name),
                Some(Notice::NameHeld { addr, .. }) => println!("* {addr} has this name already"),
                Some(Notice::Delivered { payload, .. }) => println!("{}", String::from_utf8_lossy(payload)),
                _ => {}
            }
        }
    });
    bruit.join(args)?; // with no seed addresses, this starts a new cluster
    for line in io::stdin().lines() {
        if let Err(rejected) = bruit.broadcast("chat", format!("{name}: {}", line?)) {
            eprintln!("not sent: {rejected}");
        }
    }
    bruit.leave(Duration::from_secs(5))?;
    Ok(())
}
