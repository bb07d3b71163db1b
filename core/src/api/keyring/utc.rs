//! Parses and formats the UTC timestamps in a key file, such as `2026-03-04T18:30:00Z`.

use core::fmt;

const SECONDS_PER_DAY: u64 = 86_400;
/// The number of days before each month in a non-leap year. The last element is the length of the year.
const MONTH_STARTS: [u64; 13] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365];

/// Whole seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct UtcTime(pub(super) u64);

const fn is_leap(year: u64) -> bool {
    year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
}

/// Returns the number of days from the start of 1970 to the start of `year`.
const fn days_to_year(year: u64) -> u64 {
    const fn leap_days(before: u64) -> u64 {
        let last = before - 1;
        last / 4 - last / 100 + last / 400
    }
    (year - 1970) * 365 + leap_days(year) - leap_days(1970)
}

/// Returns the number of days before each month of `year`.
fn month_starts(year: u64) -> impl Iterator<Item = u64> {
    (0..).zip(MONTH_STARTS).map(move |(month, days)| days + u64::from(month >= 2 && is_leap(year)))
}

impl UtcTime {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (date, time) = text.strip_suffix('Z')?.split_once('T')?;
        let [year, month, day] = parse_fields(date, '-')?;
        let [hour, minute, second] = parse_fields(time, ':')?;

        let month = usize::try_from(month.checked_sub(1)?).ok()?;
        let month_start = month_starts(year).nth(month)?;
        let month_end = month_starts(year).nth(month + 1)?;
        let is_valid = (1970..10_000).contains(&year)
            && (1..=month_end - month_start).contains(&day)
            && hour < 24
            && minute < 60
            && second < 60;
        if !is_valid {
            return None;
        }

        let days = days_to_year(year) + month_start + day - 1;
        Some(Self(days * SECONDS_PER_DAY + (hour * 60 + minute) * 60 + second))
    }
}

/// Parses exactly three decimal numbers with `separator` between them.
fn parse_fields(text: &str, separator: char) -> Option<[u64; 3]> {
    let mut parts = text.split(separator).map(|part| {
        let is_number = part.bytes().all(|byte| byte.is_ascii_digit());
        if is_number { part.parse().ok() } else { None }
    });
    let fields = [parts.next()??, parts.next()??, parts.next()??];
    parts.next().is_none().then_some(fields)
}

impl fmt::Display for UtcTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let days = self.0 / SECONDS_PER_DAY;
        let second = self.0 % SECONDS_PER_DAY;

        // No year has more than 366 days, so this first estimate is never too high.
        let mut year = 1970 + days / 366;
        while days_to_year(year + 1) <= days {
            year += 1;
        }

        let days = days - days_to_year(year);
        let month = month_starts(year).take_while(|before| *before <= days).count();
        let day = days - month_starts(year).nth(month - 1).unwrap_or_default() + 1;

        let hour = second / 3_600;
        let minute = second / 60 % 60;
        let second = second % 60;
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
    }
}

#[cfg(test)]
mod tests {
    use std::string::ToString;

    use super::*;

    #[test]
    fn utc_timestamps_convert_to_and_from_known_values() {
        for (text, seconds) in [
            ("1970-01-01T00:00:00Z", 0),
            ("1999-12-31T23:59:59Z", 946_684_799),
            ("2000-02-29T12:00:00Z", 951_825_600),
            ("2026-03-04T18:30:00Z", 1_772_649_000),
            ("2100-03-01T00:00:00Z", 4_107_542_400),
        ] {
            assert_eq!(UtcTime::parse(text), Some(UtcTime(seconds)), "{text}");
            assert_eq!(UtcTime(seconds).to_string(), text);
        }

        for day in 0..60_000 {
            let time = UtcTime(day * SECONDS_PER_DAY + 1);
            assert_eq!(UtcTime::parse(&time.to_string()), Some(time));
        }
    }

    #[test]
    fn invalid_timestamps_are_rejected() {
        for text in [
            "",
            "2026-03-04",
            "2026-03-04T18:30:00",
            "2026-02-29T00:00:00Z",
            "2026-13-01T00:00:00Z",
            "2026-00-01T00:00:00Z",
            "2026-03-04T24:00:00Z",
            "1969-12-31T00:00:00Z",
            "99999999999-01-01T00:00:00Z",
            "2026-+3-04T18:30:00Z",
            "2026-03-04-05T18:30:00Z",
        ] {
            assert_eq!(UtcTime::parse(text), None, "{text}");
        }
    }
}
