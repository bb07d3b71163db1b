//! A sharded service that holds its shards, and answers their requests.
//!
//! It uses no registers. Its work starts as soon as it
//! gains a shard, so no round trip can hide an overlap with the previous owner.

use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use bruit::{Bruit, Notice, Notices, Request, Shards};

/// Holds this member's shards until `stop` is set, and then hands them over and leaves.
///
/// `on_start` receives the number and the token of each shard. Its result is dropped before the handover.
pub(super) fn run<T>(
    bruit: &Bruit,
    notices: Notices,
    shards: &Shards,
    stop: &AtomicBool,
    on_request: impl Fn(Request) + Sync,
    on_start: impl Fn(u16, u64) -> T + Sync,
) -> Result<(), Box<dyn Error>> {
    let on_start = &on_start;
    let on_request = &on_request;
    thread::scope(|scope| {
        scope.spawn(|| decline_queries(bruit, notices));
        while !stop.load(Ordering::Relaxed) && !bruit.is_stopped() {
            let Some(shard) = shards.next_within(Duration::from_millis(200)) else { continue };
            scope.spawn(move || {
                let Some(token) = shard.token() else { return };
                let _working = on_start(shard.number(), token);
                while let Some(request) = shard.next_request() {
                    on_request(request);
                }
            });
        }

        let left = bruit.leave(Duration::from_secs(10));
        bruit.stop();
        left.map(drop).map_err(Into::into)
    })
}

/// Keeps the senders of queries from waiting for this member.
fn decline_queries(bruit: &Bruit, notices: Notices) {
    for notice in notices {
        if let Some(Notice::Query { id, .. }) = notice.node() {
            // The query may have expired.
            let _ = bruit.respond(*id, None::<Vec<u8>>);
        }
    }
}
