//! A sharded service. Each shard runs a job once a second, and counts the runs in a register. The next
//! owner of a shard continues from that count.

use core::error::Error;
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::thread::{self, ScopedJoinHandle};

use bruit::{Bruit, Notice, Notices, Shard, Shards};

/// Works on this member's shards until `stop` is set, and then hands them over and leaves.
///
/// `on_start` receives the number, the token and the count of each shard when its work starts. Its result is
/// dropped when that work has stopped.
pub(crate) fn run<T>(
    (bruit, notices): (Bruit, Notices),
    shards: &Shards,
    stop: &AtomicBool,
    on_start: impl Fn(u16, u64, u64) -> T + Sync,
) -> Result<(), Box<dyn Error>> {
    let on_start = &on_start;
    thread::scope(|scope| {
        scope.spawn(|| decline_queries(&bruit, notices));
        while !stop.load(Ordering::Relaxed) && !bruit.is_stopped() {
            let Some(shard) = shards.next_within(Duration::from_millis(200)) else { continue };
            scope.spawn(move || {
                if let Err(error) = work(&shard, on_start) {
                    eprintln!("shard {} failed, and will be retried: {error}", shard.number());
                }
            }); // dropping `shard` hands it over
        }
        let left = bruit.leave(Duration::from_secs(10)); // drains first
        bruit.stop();
        left.map(drop).map_err(Into::into)
    })
}

fn work<T>(shard: &Shard, on_start: impl Fn(u16, u64, u64) -> T) -> Result<(), Box<dyn Error>> {
    let registers = shard.registers();
    let key = format!("jobs/{}", shard.number());

    // This read also fences off the previous owner, whose late writes now fail.
    let mut count: u64 = match registers.get(&key)? {
        Some(checkpoint) => str::from_utf8(&checkpoint.value)?.parse()?,
        None => 0,
    };

    let Some(token) = shard.token() else { return Ok(()) };
    let working = on_start(shard.number(), token, count);
    thread::scope(|scope| {
        let mut saving = None;
        while !shard.ended_within(Duration::from_secs(1)) {
            count += 1; // the job

            // A write waits while there is no leader, and the job must still stop in time. If a checkpoint
            // fails, the next one makes up for it.
            if count.is_multiple_of(10) && saving.as_ref().is_none_or(ScopedJoinHandle::is_finished) {
                let checkpoint = count.to_string();
                saving = Some(scope.spawn(|| registers.put(&key, checkpoint)));
            }
        }
        drop(working);
    });

    if shard.final_token().is_some() {
        registers.put(&key, count.to_string())?;
    }
    Ok(())
}

/// Keeps the senders of queries from waiting for this member.
fn decline_queries(bruit: &Bruit, notices: Notices) {
    for notice in notices {
        if let Some(Notice::Query { id, .. }) = notice.node() {
            let _ = bruit.respond(*id, None::<Vec<u8>>); // the query may have expired
        }
    }
}
