//! The parsers for the values that people type, in files, flags, variables and scenarios alike.

use alloc::format;
use alloc::string::String;
use core::time::Duration;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The names of each unit of time, and its length in nanoseconds. All are in lower case, because other tools
/// read `M` as a month.
const TIME_UNITS: [(&[&str], u64); 10] = [
    (&["ns", "nsec", "nanos"], 1),
    (&["us", "µs", "usec"], 1_000),
    (&["ms", "msec", "millis"], 1_000_000),
    (&["s", "sec", "secs", "second", "seconds"], NANOS_PER_SECOND),
    (&["m", "min", "mins", "minute", "minutes"], 60 * NANOS_PER_SECOND),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600 * NANOS_PER_SECOND),
    (&["d", "day", "days"], 86_400 * NANOS_PER_SECOND),
    (&["w", "wk", "wks", "week", "weeks"], 604_800 * NANOS_PER_SECOND),
    (&["month", "months"], 2_630_016 * NANOS_PER_SECOND), // 30.44 days
    (&["y", "yr", "yrs", "year", "years"], 31_557_600 * NANOS_PER_SECOND), // 365.25 days
];

/// The units of size. `MB` is not among them, because people mean two different sizes by it.
const SIZE_UNITS: [(&str, u64); 4] = [("", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30)];

/// Parses a duration: one or more numbers, each followed by a unit, such as `500ms`, `1.5 min` or `1h30m`.
///
/// # Errors
/// Fails on any other format, and on durations above 584 years.
pub fn duration(text: &str) -> Result<Duration, String> {
    let syntax_error =
        || format!("{text:?} is not a duration: give a number and ns, us, ms, s, m, h or d, such as 500ms");

    let mut total: u128 = 0;
    let mut rest = text.trim();
    loop {
        let (number, after_number) = split_before(rest, char::is_alphabetic);
        let (unit, after_unit) = split_before(after_number, |letter| !letter.is_alphabetic());
        let (_, nanos) =
            TIME_UNITS.iter().find(|(names, _)| names.contains(&unit)).ok_or_else(syntax_error)?;
        total = total.saturating_add(scaled(number, *nanos).ok_or_else(syntax_error)?);

        rest = after_unit;
        if rest.is_empty() {
            break;
        }
    }
    u64::try_from(total).map(Duration::from_nanos).map_err(|_| format!("{text:?} is longer than 584 years"))
}

/// Parses a whole number that may have the unit KiB, MiB or GiB, such as `16 MiB` or `20 000`.
///
/// # Errors
/// Fails on any other format, and on numbers beyond 64 bits.
pub fn size(text: &str) -> Result<u64, String> {
    let (number, unit) = split_before(text.trim(), char::is_alphabetic);
    let factor = SIZE_UNITS.iter().find(|(name, _)| *name == unit).map(|(_, factor)| *factor);
    let number = without_spaces(number).parse::<u64>().ok();

    number.zip(factor).and_then(|(number, factor)| number.checked_mul(factor)).ok_or_else(|| {
        format!("{text:?} is not a number or a size: give an integer, alone or with KiB, MiB or GiB, such as 16MiB")
    })
}

/// Spells a choice like `example`, which is another choice of the same setting: as `two-words` or as
/// `TwoWords`.
#[must_use]
pub fn choice(typed: &str, example: &str) -> String {
    let mut words = String::new();
    let mut follows_lowercase = false;
    for letter in typed.chars() {
        if letter.is_uppercase() && follows_lowercase {
            words.push('-');
        }
        words.push(if letter == '_' { '-' } else { letter.to_ascii_lowercase() });
        follows_lowercase = letter.is_lowercase();
    }

    if !example.starts_with(char::is_uppercase) {
        return words;
    }
    let capitalised = |word: &str| {
        let mut letters = word.chars();
        letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect::<String>()
    };
    words.split('-').map(capitalised).collect()
}

/// Splits a text before its first character that matches, or at its end.
fn split_before(text: &str, matches: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(matches).unwrap_or(text.len()))
}

/// Removes the spaces around a number and between its groups of digits.
fn without_spaces(number: &str) -> String {
    number.split_whitespace().collect()
}

/// Multiplies a decimal number by `factor`, and rounds down.
fn scaled(number: &str, factor: u64) -> Option<u128> {
    let number = without_spaces(number);
    let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
    if !whole.chars().chain(fraction.chars()).all(|digit| digit.is_ascii_digit()) {
        return None;
    }

    // Starting at the last digit keeps the result exact, however many digits there are.
    let factor = u128::from(factor);
    let fraction =
        fraction.bytes().rev().fold(0, |sum, digit| (sum + u128::from(digit - b'0') * factor) / 10);
    Some(u128::from(whole.parse::<u64>().ok()?) * factor + fraction)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_is_a_sum_of_numbers_with_units() {
        for (text, millis) in [
            ("500ms", 500),
            ("1.5m", 90_000),
            (" 10 s ", 10_000),
            ("1.s", 1_000),
            ("1.00000000010000000000001s", 1_000),
            ("2 min", 120_000),
            ("1h30m", 5_400_000),
            ("1 hour 0.5 seconds", 3_600_500),
            ("1 500 ms", 1_500),
            ("2000µs", 2),
            ("1week", 604_800_000),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }

        for text in ["", "5", "s", "-1s", "+1s", ".", ".s", ".5s", "1.2.3s", "1,5s", "1h30", "1h m", "5M"] {
            assert!(duration(text).is_err_and(|error| error.contains("not a duration")), "{text}");
        }
        for text in ["99999999999d", "18446744073709551615s 1000ms", "300y 300y"] {
            assert!(duration(text).is_err_and(|error| error.contains("584 years")), "{text}");
        }
    }

    #[test]
    fn size_has_a_binary_unit_and_its_error_names_the_units() {
        for (text, bytes) in [("16 MiB", 16 << 20), ("1KiB", 1_024), ("20 000", 20_000), ("4 GiB", 4 << 30)] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in ["", "MiB", "32 MB", "32Mi", "1.5 MiB", "-1 KiB", "99999999999999 GiB"] {
            assert!(size(text).is_err_and(|error| error.contains("KiB, MiB or GiB")), "{text}");
        }
    }

    #[test]
    fn choice_is_spelled_like_its_example() {
        for typed in ["since-join", "SinceJoin", "Since-Join", "SINCE-JOIN", "since_join"] {
            assert_eq!(choice(typed, "cached"), "since-join");
            assert_eq!(choice(typed, "Cached"), "SinceJoin");
        }
    }
}
