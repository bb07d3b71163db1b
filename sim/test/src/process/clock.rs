//! The monotonic clock of a process. It starts at zero, and may drift from true time at a rate that can
//! change.

use bruit_core::Time;

use crate::base::MILLION;

/// The clock of one process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// The simulator time at which the drift was last set, in nanoseconds.
    true_base: u64,
    /// The reading of this clock when the drift was last set.
    local_base: u64,
    /// Parts per million by which the clock runs fast, or slow if negative.
    ppm: i32,
}

impl Clock {
    /// A clock without drift or offset.
    pub(crate) const EXACT: Self = Self { true_base: 0, local_base: 0, ppm: 0 };

    /// Resets the clock to zero at the true time `now`.
    pub(crate) const fn reset(&mut self, now: Time) {
        self.true_base = now.as_nanos();
        self.local_base = 0;
    }

    /// Changes the drift from `now` on, without a jump in local time.
    pub(crate) fn set_rate(&mut self, now: Time, ppm: i32) {
        *self = Self { true_base: now.as_nanos(), local_base: self.local(now).as_nanos(), ppm };
    }

    /// Adopts the reading of another clock at the true time `now`, and keeps this clock's drift.
    pub(crate) fn continue_from(&mut self, other: Self, now: Time) {
        let ppm = self.ppm;
        *self = other;
        if ppm != other.ppm {
            self.set_rate(now, ppm);
        }
    }

    const fn rate(&self) -> u128 {
        MILLION.saturating_add_signed(self.ppm) as u128
    }

    /// The local time at the true time `now`.
    pub(crate) fn local(&self, now: Time) -> Time {
        let since = now.as_nanos().saturating_sub(self.true_base);
        if self.ppm == 0 {
            return Time::from_nanos(self.local_base.saturating_add(since));
        }
        let elapsed = u128::from(since) * self.rate() / u128::from(MILLION);
        Time::from_nanos(self.local_base.saturating_add(u64::try_from(elapsed).unwrap_or(u64::MAX)))
    }

    /// Returns the earliest true time at which the clock reads at least `local`.
    pub(crate) fn true_time_at(&self, local: Time) -> Time {
        let ahead = local.as_nanos().saturating_sub(self.local_base);
        if self.ppm == 0 {
            return Time::from_nanos(self.true_base.saturating_add(ahead));
        }
        let elapsed = (u128::from(ahead) * u128::from(MILLION)).div_ceil(self.rate().max(1));
        Time::from_nanos(self.true_base.saturating_add(u64::try_from(elapsed).unwrap_or(u64::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drift_applies_to_local_time_and_deadlines() {
        let mut clock = Clock::EXACT;
        clock.set_rate(Time::from_secs(10), 100_000);
        assert_eq!(clock.local(Time::from_secs(20)), Time::from_secs(21));
        assert_eq!(clock.true_time_at(Time::from_secs(21)), Time::from_secs(20));
        clock.set_rate(Time::from_secs(20), -500_000);
        assert_eq!(clock.local(Time::from_secs(22)), Time::from_secs(22));
    }

    #[test]
    fn local_deadline_is_rounded_up_when_converted_to_simulator_time() {
        let mut clock = Clock::EXACT;
        for ppm in [-333_333, -7, 0, 1, 77_777] {
            clock.set_rate(Time::from_millis(3), ppm);
            for nanos in [5_000_000, 5_000_001, 123_456_789] {
                let local = Time::from_nanos(nanos);
                let due = clock.true_time_at(local);
                assert!(clock.local(due) >= local);
                assert!(clock.local(Time::from_nanos(due.as_nanos() - 1)) < local);
            }
        }
    }
}
