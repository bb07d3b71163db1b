//! Observes a worker's node from inside its process, and logs lost shards and stale tokens.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use std::{io, thread};

use bruit::core::shards::ShardChange;
use bruit::{Bruit, Notice};

use crate::harness::job::{self, JobLog};
use crate::oracle::{AgentId, Event, SHARD_PREFIX};

pub(super) const SET: &str = "chaos";
/// The interval at which the worker's fencing tokens are checked. It is shorter than any injected pause, so a
/// check runs as soon as the worker resumes.
const INTERVAL: Duration = Duration::from_millis(250);

/// Returns the node's fencing token for a shard, if the node currently allows writes to that shard.
pub(super) fn valid_token(bruit: &Bruit, shard: u16) -> Option<u64> {
    bruit.read(|node| node.shards(SET)?.final_token(shard, bruit.clock().now()))
}

/// Logs lost shards and stale fencing tokens until the node stops.
pub(super) fn run(bruit: &Bruit, dir: &Path, agent: AgentId) -> io::Result<()> {
    let identity =
        |shard: u16, token: u64| job::identity(&format!("{SHARD_PREFIX}{shard}"), agent, &token.to_string());
    let mut notices = bruit.notices();
    let mut log = JobLog::open(dir)?;
    let mut highest = BTreeMap::new();

    while !bruit.is_stopped() {
        // Read the logged tokens before asking the node for its token. In the opposite order, a pause between
        // the two steps could make a token appear stale although it was valid when the node returned it.
        read_tokens(&mut log, &mut highest)?;
        for (&shard, &recorded) in &highest {
            if let Some(token) = valid_token(bruit, shard).filter(|&token| token < recorded) {
                job::append(dir, "stale", &format!("{recorded} {}", identity(shard, token)))?;
            }
        }

        while let Some(notice) = notices.try_recv() {
            if let Some(&Notice::Shard { shard, change: ShardChange::Lost { token }, .. }) = notice.node() {
                job::append(dir, "lost", &identity(shard, token))?;
            }
        }
        thread::sleep(INTERVAL);
    }
    Ok(())
}

/// Reads new log lines, and updates `highest` with the highest fencing token that any worker has used for
/// each shard.
fn read_tokens(log: &mut JobLog, highest: &mut BTreeMap<u16, u64>) -> io::Result<()> {
    while let Some((_, event)) = log.read(Duration::ZERO)? {
        if let Event::JobStarted(job) = event
            && let Some(shard) = job.lock.strip_prefix(SHARD_PREFIX).and_then(|number| number.parse().ok())
        {
            let token = highest.entry(shard).or_default();
            *token = job.token.max(*token);
        }
    }
    Ok(())
}
