//! The counters of the requests that a node has sent.

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::api::request::RequestFailure;

/// The results of this node's requests since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RequestStats {
    /// Requests that got a response.
    pub succeeded: u64,
    /// Requests that ended with [`RequestFailure::Failed`].
    pub failed: u64,
    /// Requests that ended with [`RequestFailure::Unavailable`].
    pub unavailable: u64,
    /// Requests that ended with [`RequestFailure::Overloaded`].
    pub overloaded: u64,
    /// Requests that ended with [`RequestFailure::Rejected`].
    pub rejected: u64,
    /// Requests that ended with [`RequestFailure::Unknown`].
    pub unknown: u64,
    /// Requests that the application has cancelled.
    pub cancelled: u64,
    /// The sum of the latencies of the successful requests.
    pub latency_sum: Duration,
    /// For each of [`LATENCY_BOUNDS`](Self::LATENCY_BOUNDS), the successful requests that took at most so long.
    pub succeeded_within: [u64; 4],
}

impl RequestStats {
    /// The upper bounds of the latency histogram.
    pub const LATENCY_BOUNDS: [Duration; 4] = [
        Duration::from_millis(1),
        Duration::from_millis(10),
        Duration::from_millis(100),
        Duration::from_secs(1),
    ];

    pub(super) fn count(&mut self, result: &Result<Vec<u8>, RequestFailure>, latency: Duration) {
        let counter = match result {
            Ok(_) => &mut self.succeeded,
            Err(RequestFailure::Failed(_)) => &mut self.failed,
            Err(RequestFailure::Unavailable) => &mut self.unavailable,
            Err(RequestFailure::Overloaded) => &mut self.overloaded,
            Err(RequestFailure::Rejected(_)) => &mut self.rejected,
            Err(RequestFailure::Unknown) => &mut self.unknown,
        };
        *counter += 1;

        if result.is_ok() {
            self.latency_sum = self.latency_sum.saturating_add(latency);
            for (count, bound) in self.succeeded_within.iter_mut().zip(Self::LATENCY_BOUNDS) {
                *count += u64::from(latency <= bound);
            }
        }
    }
}
