//! Finds a source whose repairs are slower than the stream that they must catch up with (rule C7).

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::data::source_trials::SourceTrials;

/// A source has this many response timeouts to open its congestion window and reduce the backlog.
const TIMEOUTS_PER_REVIEW: u32 = 8;

/// The start of a period in which one member has got all requests.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Period {
    source: NodeId,
    since: Time,
    backlog: u64,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Pace {
    period: Option<Period>,
    trials: SourceTrials,
}

impl Pace {
    /// Records that `source` would get the next request, and returns whether another member should get it.
    /// `backlog` counts the messages from the first missing one to the latest.
    pub(super) fn review(&mut self, source: NodeId, backlog: u64, timeout: Duration, now: Time) -> bool {
        let length = timeout * TIMEOUTS_PER_REVIEW;
        let current = self.period.filter(|period| period.source == source);
        if current.is_some_and(|period| now.since(period.since) < length) {
            return false;
        }

        self.period = Some(Period { source, since: now, backlog });
        current.is_some_and(|period| backlog > period.backlog) && self.trials.try_start(length, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which one source is replaced, if a review takes two seconds.
    fn replacements(backlog_at: fn(u64) -> u64) -> alloc::vec::Vec<u64> {
        let mut pace = Pace::default();
        let timeout = Duration::from_secs(2) / TIMEOUTS_PER_REVIEW;
        (0..20).filter(|at| pace.review(NodeId(1), backlog_at(*at), timeout, Time::from_secs(*at))).collect()
    }

    // Rule C7.
    #[test]
    fn source_is_replaced_with_a_backoff_while_the_backlog_grows() {
        assert_eq!(replacements(|at| 100 + at), [2, 4, 8, 16]);
        assert_eq!(replacements(|at| 100 - at), [0; 0]);
    }
}
