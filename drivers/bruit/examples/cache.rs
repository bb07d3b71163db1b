//! A hash ring for a cache, with only the membership layer:
//! `cargo run -p bruit --example cache -- [NAME [ADDR [SEED]...]]`.
//!
//! It prints the owners of a few keys whenever the membership changes. All members compute the same owners, and a
//! change moves only the keys of the member that has come or gone.

use core::error::Error;
use std::env;

use bruit::{Builder, Config, Layers};

const KEYS: [&str; 4] = ["apple", "banana", "cherry", "date"];

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let name = args.next().unwrap_or("a".to_owned());
    let addr = args.next().unwrap_or("127.0.0.1:7001".to_owned());

    // The linker drops broadcasts, the KV store and consensus, because the program never names their layers.
    let builder = Builder::with_layers(Layers::MEMBERSHIP, name, Config::local("cache"));
    let bruit = builder.bind(addr).seeds(args).connect()?;

    for view in bruit.views() {
        for key in KEYS {
            if let Some(owner) = view.owners(key, 1).first() {
                println!("{key} is on {} at {}", owner.name, owner.addr);
            }
        }
        println!();
    }
    Err(bruit.stopped().into())
}
