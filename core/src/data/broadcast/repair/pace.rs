//! Finds a source whose repairs are much slower than the stream that they must catch up with (rule C7).

use core::time::Duration;

use serde::Serialize;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::data::source_trials::SourceTrials;

/// A source has this many response timeouts to open its congestion window and reduce the backlog.
const TIMEOUTS_PER_REVIEW: u32 = 8;

/// The sequence numbers of the first missing message and of the latest one.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Backlog {
    pub(super) first: u64,
    pub(super) top: u64,
}

impl Backlog {
    /// Whether the repair has advanced less than half as far as the stream. A smaller deficit is usually due
    /// to the round trip or to this node's link, and another source would only begin with a small window.
    const fn has_outgrown(self, earlier: Self) -> bool {
        self.first.saturating_sub(earlier.first) < self.top.saturating_sub(earlier.top) / 2
    }
}

/// The start of a period in which one member has got all requests.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
struct Period {
    source: NodeId,
    since: Time,
    backlog: Backlog,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct Pace {
    period: Option<Period>,
    trials: SourceTrials,
}

impl Pace {
    /// Records that `source` would get the next request, and returns whether another member should get it.
    pub(super) fn review(&mut self, source: NodeId, backlog: Backlog, timeout: Duration, now: Time) -> bool {
        let length = timeout * TIMEOUTS_PER_REVIEW;
        let current = self.period.filter(|period| period.source == source);
        if current.is_some_and(|period| now.since(period.since) < length) {
            return false;
        }

        self.period = Some(Period { source, since: now, backlog });
        current.is_some_and(|period| backlog.has_outgrown(period.backlog))
            && self.trials.try_start(length, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which a source is replaced, beside a stream of 100 messages a second. A review
    /// takes two seconds.
    fn replacements(repairs_per_second: u64) -> alloc::vec::Vec<u64> {
        let mut pace = Pace::default();
        let timeout = Duration::from_secs(2) / TIMEOUTS_PER_REVIEW;
        let backlog = |at| Backlog { first: at * repairs_per_second, top: 1_000 + at * 100 };
        (0..20).filter(|at| pace.review(NodeId(1), backlog(*at), timeout, Time::from_secs(*at))).collect()
    }

    // Rule C7.
    #[test]
    fn source_is_replaced_with_a_backoff_while_it_is_less_than_half_as_fast_as_the_stream() {
        assert_eq!(replacements(40), [2, 4, 8, 16]);
        assert_eq!(replacements(60), [0; 0]);
    }
}
