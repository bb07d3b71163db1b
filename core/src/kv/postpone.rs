//! Postpones anti-entropy while it would mostly find entries that are already on their way (rule C17).

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::time::Time;

/// Anti-entropy is postponed for at most this long. It then runs for [`RUNS_FOR`], whatever the backlog.
const POSTPONED_MAX: Duration = Duration::from_secs(30);
const RUNS_FOR: Duration = Duration::from_secs(2);

/// One reason to postpone anti-entropy.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Postponement {
    since: Option<Time>,
}

impl Postponement {
    pub(super) fn update(&mut self, has_reason: bool, now: Time) {
        let current = self.since.filter(|since| now < *since + POSTPONED_MAX + RUNS_FOR);
        self.since = has_reason.then(|| current.unwrap_or(now));
    }

    pub(super) fn is_active(self, now: Time) -> bool {
        self.since.is_some_and(|since| now < since + POSTPONED_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Rule C17.
    #[test]
    fn a_permanent_backlog_lets_anti_entropy_run_periodically() {
        let mut postponement = Postponement::default();
        let runs = (0..70).filter(|second| {
            postponement.update(true, Time::from_secs(*second));
            !postponement.is_active(Time::from_secs(*second))
        });
        assert!(runs.eq([30, 31, 62, 63]));
    }
}
