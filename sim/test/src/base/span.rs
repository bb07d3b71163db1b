//! Parses and formats the durations in scenarios and plans: `"1.5s"`, `"200ms"`, `"2m"`, `"1h"`.

use core::time::Duration;

use bruit_core::text::duration;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

/// The units in which a duration is printed.
const UNITS: [(&str, u64); 4] = [("ns", 1), ("us", 1_000), ("ms", 1_000_000), ("s", 1_000_000_000)];

/// Parses a duration such as `1.5s` or `1h30m`. Returns `None` for any other text.
#[must_use]
pub fn parse(text: &str) -> Option<Duration> {
    duration(text).ok()
}

/// Formats a duration as a whole number, in the largest unit that represents it exactly. The largest unit
/// used is the second.
#[must_use]
pub fn print(duration: Duration) -> String {
    let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
    let fits = |(_, scale): &&(&str, u64)| nanos >= *scale && nanos.is_multiple_of(*scale);
    let (name, scale) = UNITS.iter().rev().find(fits).unwrap_or(&("s", 1_000_000_000));
    format!("{}{name}", nanos / scale)
}

#[doc(hidden)]
pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&print(*duration))
}

#[doc(hidden)]
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    duration(&String::deserialize(deserializer)?).map_err(D::Error::custom)
}

/// Serializes an optional duration.
#[doc(hidden)]
pub mod option {
    use core::time::Duration;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    #[serde(transparent)]
    struct Span(#[serde(with = "crate::base::span")] Duration);

    pub fn serialize<S: Serializer>(span: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
        span.map(Span).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
        Ok(Option::<Span>::deserialize(deserializer)?.map(|Span(span)| span))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_syntax_round_trips() {
        for (text, nanos) in
            [("1.5s", 1_500_000_000), ("200ms", 200_000_000), ("2m", 120_000_000_000), ("0s", 0)]
        {
            assert_eq!(parse(text), Some(Duration::from_nanos(nanos)), "{text}");
        }
        for text in ["", "5", "s", "1.5x", "-1s", "1..2s"] {
            assert_eq!(parse(text), None, "{text}");
        }
        for text in ["1500ms", "3s", "120s", "0s", "7ns"] {
            assert_eq!(parse(text).map(print).as_deref(), Some(text));
        }
    }
}
