//! The wall clock of a process, which determines the epoch of each boot and the timestamps of KV writes.

use core::time::Duration;

use bruit_core::Time;
use serde::{Deserialize, Serialize};

/// How a process chooses its epoch when it starts. The epoch is a number that should increase with each boot,
/// so that other members can tell a restarted process from its predecessors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Epochs {
    /// The epoch is the boot count of the process, multiplied by a large factor. The factor is needed because
    /// a node adds a random offset to the epoch that it is given.
    #[default]
    Boots,
    /// The epoch is the wall-clock time in nanoseconds since 1970, as in the real drivers. A wrong wall clock
    /// affects the epoch only with this variant.
    Clock,
}

/// A node seed for which the random epoch offset is zero (rule A1), for tests that need exact epochs.
#[doc(hidden)]
pub const ZERO_OFFSET_SEED: [u8; 32] = {
    let mut seed = [0; 32];
    [seed[0], seed[1], seed[2]] = [0xfb, 0x0d, 0x18];
    seed
};

impl Epochs {
    /// Returns the epoch of a boot under [`Epochs::Boots`].
    #[doc(hidden)]
    pub const fn of_boot(boot: u64) -> u64 {
        boot << 24
    }
}

/// How the wall clock of a process differs from the true time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub enum WallClock {
    /// The clock is correct.
    #[default]
    Right,
    /// The clock is ahead by this time.
    Ahead(#[serde(with = "crate::base::span")] Duration),
    /// The clock is behind by this time.
    Behind(#[serde(with = "crate::base::span")] Duration),
    /// The host has no battery-backed clock, so each boot starts in 1970.
    Year1970,
}

/// The wall clock at the start of a run: in the year 2026.
const START_UNIX_NANOS: u64 = 1_790_000_000 * 1_000_000_000;
/// The time that a host needs to boot, in nanoseconds.
const BOOT_NANOS: u64 = 20 * 1_000_000_000;

impl WallClock {
    /// Returns the wall-clock reading in nanoseconds since 1970, which is at least 1. `now` is the simulator
    /// time, and `boot` counts the starts of the process.
    pub(crate) fn nanos(self, now: Time, boot: u32) -> u64 {
        let nanos = |span: Duration| u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
        let correct = START_UNIX_NANOS.saturating_add(now.as_nanos());
        let reading = match self {
            Self::Right => correct,
            Self::Ahead(by) => correct.saturating_add(nanos(by)),
            Self::Behind(by) => correct.saturating_sub(nanos(by)),
            Self::Year1970 => BOOT_NANOS + u64::from(boot),
        };
        reading.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wall_clock_reading_includes_the_configured_error() {
        let now = Time::from_secs(60);
        let hour = Duration::from_secs(3_600);
        let correct = WallClock::Right.nanos(now, 1);
        assert_eq!(WallClock::Ahead(hour).nanos(now, 1) - correct, 3_600_000_000_000);
        assert_eq!(correct - WallClock::Behind(hour).nanos(now, 1), 3_600_000_000_000);
        assert_eq!(WallClock::Behind(Duration::MAX).nanos(now, 1), 1);
        assert!(WallClock::Year1970.nanos(now, 2) > WallClock::Year1970.nanos(now, 1));
    }
}
