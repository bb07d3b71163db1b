//! The worker of `shard_requests.py`. It sends requests to all shards, prints each that it takes and each result, and
//! leaves at the end of its input. It must compile against the latest release too.

use std::error::Error;
use std::time::Duration;
use std::{env, io, process, thread};

use bruit::{Bruit, Config, ShardSet, ShardTasks};
use bruit::errors::RequestError;

const CALLERS: u32 = 4;
const PAUSE: Duration = Duration::from_millis(20);

/// Usage: `request_worker RELEASE NAME SEED`. `RELEASE` is only printed.
fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = env::args().skip(1).collect();
    let [release, name, seed] = args.as_slice() else { return Err("expected RELEASE NAME SEED".into()) };
    let (bruit, _) = Bruit::builder(name, Config::local("upgrade")).voters(["voter"]).start("127.0.0.1:0")?;
    bruit.join([seed.as_str()])?;

    let owner = release.clone();
    let shards = bruit.spawn_shards(ShardSet::new("work", 16), move |shard| {
        while let Some(request) = shard.next_request() {
            println!("taken {} {owner}", String::from_utf8_lossy(request.payload()));
            let echo = request.payload().to_vec();
            request.respond(echo);
        }
        Ok(())
    })?;

    for caller in 0..CALLERS {
        let (shards, release) = (shards.clone(), release.clone());
        thread::spawn(move || call(&shards, caller, &release));
    }

    io::copy(&mut io::stdin(), &mut io::sink())?;
    bruit.leave(Duration::from_secs(10))?;
    Ok(())
}

fn call(shards: &ShardTasks, caller: u32, release: &str) {
    for number in 0_u64.. {
        let id = format!("{}.{caller}.{number}", process::id());
        let result = match shards.request(&id, &id) {
            Ok(response) if response == id.as_bytes() => "answered",
            Ok(_) | Err(RequestError::Failed(_)) => "wrong",
            Err(RequestError::Unknown) => "unknown",
            Err(RequestError::Rejected(_)) => "rejected",
            Err(_) => "unhandled",
        };
        println!("{result} {id} {release}");
        thread::sleep(PAUSE);
    }
}
