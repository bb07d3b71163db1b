//! Estimates round-trip times, and derives response timeouts from them (Jacobson, SIGCOMM 1988; rule C10).

use alloc::collections::VecDeque;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::time::nanos;

/// The mean round-trip time above which `measure_path` may reset the estimate.
const LONG_ROUND_TRIP: Duration = Duration::from_millis(100);

/// The smoothed round-trip time and its mean deviation, in nanoseconds. Both are zero before the first
/// sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RoundTrip {
    mean: u64,
    deviation: u64,
}

impl RoundTrip {
    /// Adds a sample. Responses to retransmitted requests must not be sampled (Karn's rule).
    pub(crate) fn measure(&mut self, sample: Duration) {
        let sample = nanos(sample);
        if *self == Self::default() {
            *self = Self { mean: sample, deviation: sample / 2 };
            return;
        }

        self.deviation = self.deviation - self.deviation / 4 + sample.abs_diff(self.mean) / 4;
        self.mean = self.mean - self.mean / 8 + sample / 8;
    }

    /// Adds a sample to the estimate for a single network path. A sample far below a high mean resets the
    /// estimate, because smoothing would need dozens of samples to lower the mean.
    pub(crate) fn measure_path(&mut self, sample: Duration) {
        if self.mean > nanos(sample).saturating_mul(8).max(nanos(LONG_ROUND_TRIP)) {
            *self = Self::default();
        }
        self.measure(sample);
    }

    /// Returns the response timeout, or `None` before the first sample.
    pub(crate) fn timeout(self) -> Option<Duration> {
        (self != Self::default()).then(|| Duration::from_nanos(self.mean.saturating_add(4 * self.deviation)))
    }
}

/// The most recent round-trip samples, each with the member that responded.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RecentRoundTrips(VecDeque<(NodeId, u64)>);

impl RecentRoundTrips {
    const SAMPLES: usize = 16;

    pub(crate) fn measure(&mut self, member: NodeId, sample: Duration) {
        self.0.truncate(Self::SAMPLES - 1);
        self.0.push_front((member, nanos(sample)));
    }

    /// Estimates the round-trip time to a member without queueing delay. For a member without samples, the
    /// estimate is the longest sample of any member.
    pub(crate) fn unloaded(&self, member: NodeId) -> Option<Duration> {
        let shortest = self.0.iter().filter(|(id, _)| *id == member).map(|(_, sample)| *sample).min();
        shortest.or_else(|| self.0.iter().map(|(_, sample)| *sample).max()).map(Duration::from_nanos)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_without_samples_is_assumed_to_have_the_longest_round_trip() {
        let mut recent = RecentRoundTrips::default();
        for (member, millis) in [(1, 2), (2, 80), (1, 30)] {
            recent.measure(NodeId(member), Duration::from_millis(millis));
        }

        assert_eq!(recent.unloaded(NodeId(1)), Some(Duration::from_millis(2)));
        assert_eq!(recent.unloaded(NodeId(3)), Some(Duration::from_millis(80)));
    }

    #[test]
    fn timeout_stays_above_the_measured_round_trip_time() {
        let mut estimate = RoundTrip::default();
        assert_eq!(estimate.timeout(), None);

        for i in 0..100 {
            estimate.measure(Duration::from_millis(5 + i % 10));
        }
        let timeout = estimate.timeout().expect("the estimate has samples");
        assert!((15..30).contains(&timeout.as_millis()), "{timeout:?}");

        for _ in 0..100 {
            estimate.measure(Duration::from_millis(100));
        }
        let timeout = estimate.timeout().expect("the estimate has samples");
        assert!((100..110).contains(&timeout.as_millis()), "{timeout:?}");
    }
}
