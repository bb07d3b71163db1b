//! Measures round trips, and computes from them how long to wait for an answer (Jacobson, SIGCOMM
//! 1988; rule C10).

use alloc::collections::VecDeque;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::time::nanos;

const LONG_DELAY: Duration = Duration::from_millis(100);

/// The smoothed round trip, and how much it varies; both zero before the first measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RoundTrip {
    mean: u64,
    deviation: u64,
}

impl RoundTrip {
    /// Takes a measurement. Answers to repeated questions must not be measured (Karn's rule).
    pub(crate) fn measure(&mut self, took: Duration) {
        let took = nanos(took);
        if *self == Self::default() {
            *self = Self { mean: took, deviation: took / 2 };
            return;
        }
        self.deviation = self.deviation - self.deviation / 4 + took.abs_diff(self.mean) / 4;
        self.mean = self.mean - self.mean / 8 + took / 8;
    }

    /// Takes a measurement of a single path. If a long delay has ended, the estimate restarts, because it would
    /// take dozens of samples to decay.
    pub(crate) fn measure_path(&mut self, took: Duration) {
        if self.mean > nanos(took).saturating_mul(8).max(nanos(LONG_DELAY)) {
            *self = Self::default();
        }
        self.measure(took);
    }

    /// The time after which an answer is late; `None` before the first measurement.
    pub(crate) fn timeout(self) -> Option<Duration> {
        (self != Self::default()).then(|| Duration::from_nanos(self.mean.saturating_add(4 * self.deviation)))
    }
}

/// The latest round trips, each with the member that was measured.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RecentRoundTrips(VecDeque<(NodeId, u64)>);

impl RecentRoundTrips {
    const SAMPLES: usize = 16;

    pub(crate) fn measure(&mut self, member: NodeId, took: Duration) {
        self.0.truncate(Self::SAMPLES - 1);
        self.0.push_front((member, nanos(took)));
    }

    /// Estimates the round trip to a member without queueing. A member that was not measured is assumed to be
    /// as distant as the most distant one.
    pub(crate) fn unloaded(&self, member: NodeId) -> Option<Duration> {
        let shortest = self.0.iter().filter(|(id, _)| *id == member).map(|(_, took)| *took).min();
        shortest.or_else(|| self.0.iter().map(|(_, took)| *took).max()).map(Duration::from_nanos)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unmeasured_member_counts_as_the_most_distant() {
        let mut recent = RecentRoundTrips::default();
        for (member, millis) in [(1, 2), (2, 80), (1, 30)] {
            recent.measure(NodeId(member), Duration::from_millis(millis));
        }

        assert_eq!(recent.unloaded(NodeId(1)), Some(Duration::from_millis(2)));
        assert_eq!(recent.unloaded(NodeId(3)), Some(Duration::from_millis(80)));
    }

    #[test]
    fn a_timeout_lies_above_what_was_measured_and_follows_it() {
        let mut trip = RoundTrip::default();
        assert_eq!(trip.timeout(), None);
        (0..100).for_each(|i| trip.measure(Duration::from_millis(5 + i % 10)));
        let timeout = trip.timeout().expect("it was measured");
        assert!((15..30).contains(&timeout.as_millis()), "{timeout:?}");
        (0..100).for_each(|_| trip.measure(Duration::from_millis(100)));
        let timeout = trip.timeout().expect("it was measured");
        assert!((100..110).contains(&timeout.as_millis()), "{timeout:?}");
    }
}
