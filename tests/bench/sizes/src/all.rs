//! The cache example, without its choice of layers.

use std::env;
use std::error::Error;

use bruit::{Builder, Config};

const KEYS: [&str; 4] = ["apple", "banana", "cherry", "date"];

fn main() -> Result<(), Box<dyn Error>> {
    let mut args = env::args().skip(1);
    let name = args.next().unwrap_or("a".to_owned());
    let addr = args.next().unwrap_or("127.0.0.1:7001".to_owned());
    let bruit = Builder::new(name, Config::local("cache")).bind(addr).seeds(args).connect()?;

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
