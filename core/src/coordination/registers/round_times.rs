//! How long a leader's rounds take, and whether they must stay short (rule I5).

use core::time::Duration;

use serde::Serialize;

use super::env::Env;
use crate::base::time::Time;

/// Short rounds lower the rate, so they must be this many times as quick as the enlarged one.
const SPEEDUP_MIN: u32 = 2;
/// The first short rounds still wait behind the enlarged one, so only this many slow ones in a row end them.
const SLOW_ROUNDS_MAX: u8 = 3;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) enum RoundSize {
    #[default]
    WithoutEntries,
    Ordinary,
    /// The round exceeds the initial window, or overlaps another one.
    Enlarged,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
#[cfg_attr(feature = "replay", derive(serde::Deserialize))]
pub(super) struct RoundTimes {
    /// How long the last two rounds have taken, the latest first.
    latest: [Duration; 2],
    latest_size: RoundSize,
    /// Until this time, rounds are *short*: as quick as possible, instead of as large as possible.
    short_until: Time,
    /// The time of the enlarged round that has caused that, and how many of the latest rounds were hardly quicker.
    enlarged_time: Duration,
    slow_rounds: u8,
}

impl RoundTimes {
    pub(super) fn on_committed(&mut self, time: Duration, size: RoundSize) {
        self.latest = [time, self.latest[0]];
        self.latest_size = size;

        if size == RoundSize::Ordinary && self.slow_rounds < SLOW_ROUNDS_MAX {
            let is_slow = time.saturating_mul(SPEEDUP_MIN) > self.enlarged_time;
            self.slow_rounds = if is_slow { self.slow_rounds + 1 } else { 0 };
        }
    }

    /// Returns the expected time of the next round. One outage does not distort it.
    pub(super) fn expected(&self) -> Duration {
        self.latest[0].min(self.latest[1])
    }

    pub(super) fn longest(&self) -> Duration {
        self.latest[0].max(self.latest[1])
    }

    /// Returns the time of the latest round, if it was enlarged.
    pub(super) fn of_enlarged_round(&self) -> Option<Duration> {
        (self.latest_size == RoundSize::Enlarged).then_some(self.latest[0])
    }

    /// Tries short rounds for a request timeout, because an enlarged one was too slow for its callers.
    ///
    /// A large round can overflow the leader's uplink, and its repair takes several round trips. The requests
    /// of that time would fill an even larger round. If the disks are the cause, short rounds are no quicker.
    pub(super) fn shorten(&mut self, env: &Env<'_>) {
        if env.now >= self.short_until {
            self.short_until = env.now + env.request_timeout;
            self.enlarged_time = self.latest[0];
            self.slow_rounds = 0;
        }
    }

    pub(super) fn are_short(&self, now: Time) -> bool {
        now < self.short_until && self.slow_rounds < SLOW_ROUNDS_MAX
    }
}
