//! Durations on the command line, and in output for people.

use std::time::Duration;

pub(crate) use bruit_driver::text::duration;

/// Reads a duration that must be a millisecond at least, because with none there is nothing to wait for.
pub(crate) fn positive(text: &str) -> Result<Duration, String> {
    let read = duration(text)?;
    if read.as_millis() == 0 { Err("must be at least 1ms".to_owned()) } else { Ok(read) }
}

/// A duration in whole milliseconds.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A time in milliseconds for people, such as `4.2s`, `3m 5s`, `2h 10m` or `4d 3h`.
pub(crate) fn span(ms: u64) -> String {
    bruit_driver::text::span(Duration::from_millis(ms))
}
