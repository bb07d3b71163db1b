//! The size limits of a run, and range checks whose errors name the key, the value and the limit.

use core::fmt::Display;
use core::ops::RangeInclusive;
use core::time::Duration;

use crate::base::span;

/// The maximum number of initial members in a scenario or a fault plan. Operations may add as many again.
pub const NODES_MAX: u32 = 100_000;
/// The maximum duration of a scenario, or of the faults of a plan.
pub const LASTS_MAX: Duration = Duration::from_secs(24 * 3_600);

pub(super) fn out_of_range(key: &str, value: impl Display, range: impl Display) -> Result<(), String> {
    Err(format!("`{key}` is {value}, and must be {range}"))
}

pub(super) fn at_most(key: &str, value: impl Into<u64>, max: usize) -> Result<(), String> {
    let value = value.into();
    if value > max as u64 {
        return out_of_range(key, value, format_args!("at most {max}"));
    }
    Ok(())
}

pub(super) fn length_in(key: &str, text: &str, range: RangeInclusive<usize>) -> Result<(), String> {
    if range.contains(&text.len()) {
        return Ok(());
    }
    let (min, max) = range.into_inner();
    out_of_range(key, format_args!("{} bytes long", text.len()), format_args!("{min} to {max} bytes long"))
}

#[doc(hidden)]
pub fn duration_at_most(key: &str, value: Duration, max: Duration) -> Result<(), String> {
    if value > max {
        return out_of_range(key, span::print(value), format_args!("at most {}", span::print(max)));
    }
    Ok(())
}

pub(super) fn duration_in(key: &str, value: Duration, range: RangeInclusive<Duration>) -> Result<(), String> {
    if range.contains(&value) {
        return Ok(());
    }
    let (min, max) = range.into_inner();
    out_of_range(key, span::print(value), format_args!("{} to {}", span::print(min), span::print(max)))
}
