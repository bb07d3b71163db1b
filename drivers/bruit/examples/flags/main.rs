//! A feature-flag service: `cargo run -p bruit --example flags -- NAME ADDR [SEED]...`. Start several
//! members, and type `dark-mode on` into one of them.

mod service;

use core::error::Error;
use core::time::Duration;
use std::{env, io, thread};

use bruit::data::KvUpdate;
use bruit::{Bruit, Config};

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let name = args.next().ok_or("a name is missing")?;
    let addr = args.next().ok_or("an address is missing")?;
    let (bruit, _notices) = Bruit::bind(addr, name, Config::local("flags"))?;
    bruit.join(args)?; // with no seed addresses, this starts a new cluster

    let kv = bruit.kv();
    let changes = kv.watch("flags/");
    let reader = bruit.clone();
    thread::spawn(move || {
        for update in changes {
            if let KvUpdate::Changed(change) = update {
                let has_cart = reader.read(|node| service::is_on(node.kv(), "new-cart", "ada"));
                println!("{} has changed; ada has the new cart: {has_cart}", change.key);
            }
        }
    });

    if kv.complete(Duration::from_secs(20)) {
        kv.write(bruit.read(|node| service::defaults(node.kv())))?;
    }

    for line in io::stdin().lines() {
        let line = line?;
        match line.split_once(' ').map(|(flag, value)| service::set(flag, value)) {
            Some(Ok(write)) => drop(kv.write([write])?),
            Some(Err(error)) => eprintln!("{error}"),
            None => eprintln!("type a flag and a value, such as dark-mode on"),
        }
    }

    bruit.leave(Duration::from_secs(5))?;
    Ok(())
}
