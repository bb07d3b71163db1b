//! A sharded service. Each shard runs a job once a second, and counts the runs in a file that all members
//! share. The next owner of a shard continues from that count.

use core::error::Error;
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::thread;

use bruit::{Bruit, Notice, Notices, Shard, Shards};

/// Works on this member's shards until `stop` is set, and then hands them over and leaves.
///
/// `on_start` receives the number, the token and the count of each shard when its work starts. Its result is
/// dropped when that work has stopped.
pub(crate) fn run<T>(
    (bruit, notices): (Bruit, Notices),
    shards: &Shards,
    storage: &Path,
    stop: &AtomicBool,
    on_start: impl Fn(u16, u64, u64) -> T + Sync,
) -> Result<(), Box<dyn Error>> {
    let on_start = &on_start;
    thread::scope(|scope| {
        scope.spawn(|| decline_queries(&bruit, notices));
        while !stop.load(Ordering::Relaxed) && !bruit.is_stopped() {
            let Some(shard) = shards.next_within(Duration::from_millis(200)) else { continue };
            scope.spawn(move || {
                if let Err(error) = work(&shard, storage, on_start) {
                    eprintln!("shard {} failed, and will be retried: {error}", shard.number());
                }
            }); // dropping `shard` hands it over
        }
        let left = bruit.leave(Duration::from_secs(10)); // drains first
        bruit.stop();
        left.map(drop).map_err(Into::into)
    })
}

fn work<T>(shard: &Shard, storage: &Path, on_start: impl Fn(u16, u64, u64) -> T) -> io::Result<()> {
    let Some(token) = shard.token() else { return Ok(()) };
    let path = storage.join(format!("shard-{}.log", shard.number()));
    let mut log = File::options().read(true).append(true).create(true).open(path)?;
    let mut count = load(&log)?;
    let _working = on_start(shard.number(), token, count);
    save(&mut log, token, count)?; // fences off the previous owner
    while !shard.ended_within(Duration::from_secs(1)) {
        count += 1; // the job
        if count % 10 == 0 {
            save(&mut log, token, count)?;
        }
    }
    shard.final_token().map_or(Ok(()), |token| save(&mut log, token, count))
}

fn save(log: &mut File, token: u64, count: u64) -> io::Result<()> {
    log.write_all(format!("{token} {count}\n").as_bytes())
}

/// Returns the last count with the highest token, so the late write of a former owner has no effect.
fn load(log: &File) -> io::Result<u64> {
    let parse = |line: &String| -> Option<(u64, u64)> {
        let (token, count) = line.split_once(' ')?;
        Some((token.parse().ok()?, count.parse().ok()?))
    };
    let lines: Vec<String> = BufReader::new(log).lines().collect::<io::Result<_>>()?;
    Ok(lines.iter().filter_map(parse).max().map_or(0, |(_, count)| count))
}

/// Keeps the senders of queries from waiting for this member.
fn decline_queries(bruit: &Bruit, notices: Notices) {
    for notice in notices {
        if let Some(Notice::Query { id, .. }) = notice.node() {
            let _ = bruit.respond(*id, None::<Vec<u8>>); // the query may have expired
        }
    }
}
