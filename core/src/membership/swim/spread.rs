//! The time that gossip needs to spread an update.

use core::time::Duration;

use crate::api::config::Config;
use crate::api::estimate::Estimate;

/// Estimates how long a new update takes to reach every member of a cluster of size `members`.
pub(super) fn spread_time(config: &Config, members: u32) -> Duration {
    Estimate::new(config, members).spread + config.membership.gossip_interval * 2
}
