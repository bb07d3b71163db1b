//! The node's monotonic clock and the wall clock.
//!
//! The monotonic clock keeps running while the host is suspended. The wall clock provides the timestamps of
//! KV writes, and the epoch, a number that increases with each restart of a member.
//!
//! On Linux, `std::time::Instant` stops during suspend, so a laptop that resumes would find all deadlines
//! still in the future (rule E8). This module uses `CLOCK_BOOTTIME` on Linux, `CLOCK_MONOTONIC_RAW` on Apple
//! systems, and the performance counter behind `Instant` on Windows. Apple's `CLOCK_MONOTONIC` is unsuitable
//! because it follows wall-clock steps, even backwards.
//!
//! None of these clocks advances while a hypervisor pauses a virtual machine.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bruit_core::Time;

/// The node's monotonic clock. It measures the time since its creation.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: u64,
    /// Reads the monotonic clock, as the time since an arbitrary fixed moment.
    read: fn() -> Duration,
}

impl Clock {
    /// Creates a clock that starts at zero.
    #[must_use]
    pub fn start() -> Self {
        Self::start_on(|| Duration::from_nanos(raw_nanos()))
    }

    /// Creates a clock that starts at zero and advances with `read`, which must be monotonic.
    #[must_use]
    pub fn start_on(read: fn() -> Duration) -> Self {
        Self { origin: nanos_of(read()), read }
    }

    /// Creates a clock that returns the values of `read` unchanged, instead of starting at zero.
    pub(crate) const fn following(read: fn() -> Duration) -> Self {
        Self { origin: 0, read }
    }

    /// Returns the current time.
    #[must_use]
    pub fn now(&self) -> Time {
        Time::from_nanos(nanos_of((self.read)()).saturating_sub(self.origin))
    }
}

fn nanos_of(reading: Duration) -> u64 {
    u64::try_from(reading.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(any(target_os = "linux", target_os = "android"))]
pub(crate) fn raw_nanos() -> u64 {
    nanos(rustix::time::clock_gettime(rustix::time::ClockId::Boottime))
}

#[cfg(target_vendor = "apple")]
pub(crate) fn raw_nanos() -> u64 {
    use nix::{libc::CLOCK_MONOTONIC_RAW, time::ClockId};
    let time = ClockId::from_raw(CLOCK_MONOTONIC_RAW).now().expect("all of these systems have this clock");
    nanos_of(time.into())
}

#[cfg(all(unix, not(any(target_os = "linux", target_os = "android", target_vendor = "apple"))))]
pub(crate) fn raw_nanos() -> u64 {
    nanos(rustix::time::clock_gettime(rustix::time::ClockId::Monotonic))
}

#[cfg(all(unix, not(target_vendor = "apple")))]
fn nanos(time: rustix::time::Timespec) -> u64 {
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(nanos)
}

#[cfg(not(unix))]
pub(crate) fn raw_nanos() -> u64 {
    static ORIGIN: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
    let elapsed = ORIGIN.get_or_init(std::time::Instant::now).elapsed();
    u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns the wall-clock time in nanoseconds since 1970, or 0 for earlier times. Do not measure durations
/// with it, because the wall clock can jump in either direction.
#[doc(alias = "wall clock")]
#[must_use]
pub fn calendar_nanos() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_increases_monotonically_from_near_zero() {
        let clock = Clock::start();
        let first = clock.now();
        assert!(first < Time::from_secs(60), "{first}");
        assert!(clock.now() >= first);
    }
}
