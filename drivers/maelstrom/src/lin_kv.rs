//! Maelstrom's `lin-kv` workload: linearizable reads, writes and compare-and-set operations.
//!
//! Create a node with [`Host::lin_kv`](crate::Host::lin_kv).

mod call;
mod server;

use std::time::Duration;

use bruit_core::{Config, ElectionMode};

pub use server::Backend;
pub(crate) use server::Server;

/// Returns the default settings for this workload. The lease is short, so that a failover takes only a small
/// part of a partition's duration.
#[must_use]
pub fn config() -> Config {
    let mut config = Config::lan("maelstrom");
    config.election.mode = ElectionMode::Lease;
    config.election.lease = Duration::from_secs(2);

    // Reconnect soon after a partition heals, because the next one follows within seconds.
    config.membership.heal_interval = Duration::from_secs(2);
    config.membership.join_interval = Duration::from_secs(1);
    config
}
