//! The worker of `shards.py` and `rolling.py`. It prints each shard that it gains or gives up, and leaves at
//! the end of its input. It must compile against the latest release too.

use std::error::Error;
use std::time::Duration;
use std::{env, io, thread};

use bruit::{Builder, ShardSet};

/// Usage: `worker voter`, which prints its address, or `worker NAME SEED COUNT...`. The variable `VOTERS`
/// names other voters, separated by commas, and the variables of bruit apply too.
fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = env::args().skip(1).collect();
    let voters = env::var("VOTERS").unwrap_or_else(|_| "voter".to_owned());
    let defaults = [("BRUIT_CLUSTER", "upgrade"), ("BRUIT_PRESET", "local"), ("BRUIT_NAME", &args[0])];
    let mut builder = Builder::from_env_or(defaults)?.voters(voters.split(','));
    if args.len() == 1 {
        builder = builder.new_cluster().persistent_voters(false);
    }
    let (bruit, _) = builder.start("127.0.0.1:0")?;

    if let Some(seed) = args.get(1) {
        bruit.join([seed.as_str()])?;
    } else {
        bruit.start()?;
        println!("{}", bruit.local_addr());
    }

    for (set, count) in args.iter().skip(2).enumerate() {
        let shards = bruit.shards(ShardSet::new(format!("set-{set}"), count.parse()?))?;
        let name = args[0].clone();
        thread::spawn(move || {
            for shard in shards {
                let label = format!("{name} {set}/{}", shard.number());
                thread::spawn(move || {
                    println!("+ {label}");
                    shard.ended();
                    println!("- {label}");
                });
            }
        });
    }

    io::copy(&mut io::stdin(), &mut io::sink())?;
    bruit.leave(Duration::from_secs(10))?;
    Ok(())
}
