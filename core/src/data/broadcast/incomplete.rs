//! The limits of the buffers for messages that cannot be accepted yet, because a fragment or the record of
//! their origin is missing (rule C8). A dropped message is retransmitted or repaired like a lost one.

use core::time::Duration;

use crate::api::config::Config;

/// How long an incomplete message is kept without progress.
pub(super) const RETENTION: Duration = Duration::from_secs(30);

/// The highest limit of a buffer.
const BYTES_MAX: usize = 2 << 20;
/// A buffer holds this multiple of the cache or of the store's quota, because several members send concurrently.
const CONCURRENT_SENDERS: usize = 4;

/// Returns the size limit of each buffer. A single message may exceed it.
pub(super) fn bytes_max(config: &Config) -> usize {
    let largest = config.broadcast.cache_bytes_max.max(config.store.quota_bytes) as usize;
    largest.saturating_mul(CONCURRENT_SENDERS).min(BYTES_MAX)
}
