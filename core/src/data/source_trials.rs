//! Decides when a slow source is compared with another member (rule C17).
//!
//! A slow response does not show whose link is the bottleneck. Only a request to another member does. If the
//! bottleneck is this node's link, that request gains nothing, so the trials back off.

use core::time::Duration;

use serde::Serialize;

use crate::base::backoff::Backoff;
use crate::base::time::Time;

/// The pause between two trials grows to this multiple of the first one.
const PAUSE_GROWTH_MAX: u32 = 64;

#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct SourceTrials {
    last_at: Time,
    pause: Duration,
}

impl SourceTrials {
    pub(super) const NONE: Self = Self { last_at: Time::ZERO, pause: Duration::ZERO };

    /// Returns whether a trial is due, and if so records it.
    pub(super) fn try_start(&mut self, first_pause: Duration, now: Time) -> bool {
        let elapsed = now.since(self.last_at);
        if elapsed < self.pause {
            return false;
        }

        let backoff = Backoff::new(first_pause, first_pause * PAUSE_GROWTH_MAX);
        let is_new_transfer = elapsed >= self.pause + backoff.max;
        self.pause = if is_new_transfer { first_pause } else { backoff.after(self.pause) };
        self.last_at = now;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Rule C17.
    #[test]
    fn trials_back_off_until_no_source_has_been_slow_for_long() {
        let mut trials = SourceTrials::NONE;
        let is_due = |second: &u64| trials.try_start(Duration::from_millis(300), Time::from_secs(*second));
        assert!((0..60).chain(120..124).filter(is_due).eq([0, 1, 2, 4, 7, 12, 22, 42, 120, 121, 122]));
    }
}
