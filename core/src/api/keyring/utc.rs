//! Parses and formats the UTC timestamps in a key file, such as `2026-03-04T18:30:00Z`.

use core::fmt;

const DAY: u64 = 86_400;
/// The days of a common year before each month.
const MONTHS: [u64; 13] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365];

/// Whole seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct UtcTime(pub(super) u64);

const fn is_leap(year: u64) -> bool {
    year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
}

/// The days from 1970 to the first day of a year.
const fn days_to_year(year: u64) -> u64 {
    const fn leap_days(before: u64) -> u64 {
        let last = before - 1;
        last / 4 - last / 100 + last / 400
    }
    (year - 1970) * 365 + leap_days(year) - leap_days(1970)
}

/// The days of a year before each month.
fn months(year: u64) -> impl Iterator<Item = u64> {
    (0..).zip(MONTHS).map(move |(month, days)| days + u64::from(month >= 2 && is_leap(year)))
}

impl UtcTime {
    pub(super) fn read(text: &str) -> Option<Self> {
        let (date, time) = text.strip_suffix('Z')?.split_once('T')?;
        let [year, month, day] = numbers(date, '-')?;
        let [hour, minute, second] = numbers(time, ':')?;
        let month = usize::try_from(month.checked_sub(1)?).ok()?;
        let (before, after) = (months(year).nth(month)?, months(year).nth(month + 1)?);
        let is_valid = (1970..10_000).contains(&year)
            && (1..=after - before).contains(&day)
            && hour < 24
            && minute < 60
            && second < 60;
        let days = || days_to_year(year) + before + day - 1;
        is_valid.then(|| Self(days() * DAY + (hour * 60 + minute) * 60 + second))
    }
}

/// Three numbers with this character between them.
fn numbers(text: &str, between: char) -> Option<[u64; 3]> {
    let mut parts = text.split(between).map(|part| {
        let is_number = part.bytes().all(|byte| byte.is_ascii_digit());
        if is_number { part.parse().ok() } else { None }
    });
    let numbers = [parts.next()??, parts.next()??, parts.next()??];
    parts.next().is_none().then_some(numbers)
}

impl fmt::Display for UtcTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (days, second) = (self.0 / DAY, self.0 % DAY);
        let mut year = 1970 + days / 366;
        while days_to_year(year + 1) <= days {
            year += 1;
        }
        let days = days - days_to_year(year);
        let month = months(year).take_while(|before| *before <= days).count();
        let day = days - months(year).nth(month - 1).unwrap_or_default() + 1;
        let (hour, minute, second) = (second / 3_600, second / 60 % 60, second % 60);
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
    }
}

#[cfg(test)]
mod tests {
    use std::string::ToString;

    use super::*;

    #[test]
    fn times_are_those_of_the_calendar() {
        for (text, seconds) in [
            ("1970-01-01T00:00:00Z", 0),
            ("1999-12-31T23:59:59Z", 946_684_799),
            ("2000-02-29T12:00:00Z", 951_825_600),
            ("2026-03-04T18:30:00Z", 1_772_649_000),
            ("2100-03-01T00:00:00Z", 4_107_542_400),
        ] {
            assert_eq!(UtcTime::read(text), Some(UtcTime(seconds)), "{text}");
            assert_eq!(UtcTime(seconds).to_string(), text);
        }
        for day in 0..60_000 {
            let time = UtcTime(day * DAY + 1);
            assert_eq!(UtcTime::read(&time.to_string()), Some(time));
        }
    }

    #[test]
    fn what_is_no_time_is_refused() {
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
            assert_eq!(UtcTime::read(text), None, "{text}");
        }
    }
}
