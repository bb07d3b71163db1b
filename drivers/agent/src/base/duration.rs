//! Parsing and formatting of durations.

use std::time::Duration;

pub(crate) use bruit::internal::text::duration;

/// Parses a duration of at least one millisecond. A shorter timeout or TTL would expire immediately.
pub(crate) fn positive(text: &str) -> Result<Duration, String> {
    let parsed = duration(text)?;
    if parsed.as_millis() == 0 { Err("must be at least 1ms".to_owned()) } else { Ok(parsed) }
}

/// A duration in whole milliseconds.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Formats milliseconds for display, such as `4.2s`, `3m 5s`, `2h 10m` or `4d 3h`.
pub(crate) fn format_ms(ms: u64) -> String {
    bruit::internal::text::span(Duration::from_millis(ms))
}
