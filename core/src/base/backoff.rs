//! Exponential backoff, for the retries of the core and the drivers.

use core::time::Duration;

/// A series of delays in which each is twice the one before, up to a maximum.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Backoff {
    /// The first delay.
    pub first: Duration,
    /// The limit of every delay. It also applies if `first` is longer.
    pub max: Duration,
}

impl Backoff {
    /// Creates the series from `first` to `max`.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max }
    }

    /// Returns the delay that follows `previous`. The first delay follows zero.
    #[must_use]
    pub fn after(self, previous: Duration) -> Duration {
        previous.saturating_mul(2).max(self.first).min(self.max)
    }

    /// Returns the delay after this many doublings.
    #[must_use]
    pub fn nth(self, doublings: impl Into<u32>) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(doublings.into())).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_and_never_overflow() {
        let backoff = Backoff::new(Duration::from_secs(3), Duration::from_secs(20));
        let mut delay = Duration::ZERO;
        for (doublings, seconds) in (0_u32..).zip([3, 6, 12, 20, 20]) {
            delay = backoff.after(delay);
            assert_eq!([delay, backoff.nth(doublings)], [Duration::from_secs(seconds); 2]);
        }

        assert_eq!([backoff.nth(u32::MAX), backoff.after(Duration::MAX)], [backoff.max; 2]);
    }
}
