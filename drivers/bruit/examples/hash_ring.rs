//! Distributes keys over the live members: `cargo run -p bruit --example hash_ring`.

use core::error::Error;
use core::time::Duration;
use std::thread;
use std::time::Instant;

use bruit::{Bruit, Config};

const KEYS: [&str; 6] = ["apple", "beech", "cedar", "elm", "fir", "oak"];

fn main() -> Result<(), Box<dyn Error>> {
    let (one, _notices) = Bruit::bind("127.0.0.1:0", "one", Config::local("ring"))?;
    let (two, _notices) = Bruit::bind("127.0.0.1:0", "two", Config::local("ring"))?;
    let (three, _notices) = Bruit::bind("127.0.0.1:0", "three", Config::local("ring"))?;

    one.start()?;
    two.join([one.local_addr()])?;
    three.join([one.local_addr()])?;
    wait_for(&one, 3)?;
    show(&one);

    three.leave(Duration::from_secs(2))?;
    wait_for(&one, 2)?;
    show(&one);
    Ok(())
}

fn wait_for(bruit: &Bruit, members: usize) -> Result<(), &'static str> {
    let deadline = Instant::now() + Duration::from_secs(30);
    while bruit.live_members().len() != members {
        if Instant::now() > deadline {
            return Err("the members do not find each other");
        }
        thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Prints two replicas for each key. When a member leaves or fails, only its keys move.
fn show(bruit: &Bruit) {
    let view = bruit.view();
    println!("{} live members", view.live_members().count());
    for key in KEYS {
        let names: Vec<_> = view.owners(key, 2).iter().map(|member| &*member.name).collect();
        println!("  {key:<6} {}", names.join(", "));
    }
}
