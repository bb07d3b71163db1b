//! Crontab expressions in a time zone.

use bruit_core::text::quoted;
use croner::parser::{CronParser, FixedTimeRule};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::record::Seconds;

const NICKNAMES: [&str; 7] =
    ["@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually"];

#[derive(Clone, Debug)]
pub(super) struct Cron {
    pattern: croner::Cron,
    zone: TimeZone,
    /// The expression and the zone, without differences in letter case and spacing.
    pub(super) text: String,
}

impl Cron {
    pub(super) fn parse(expression: &str, time_zone: &str) -> Result<Self, String> {
        let invalid = |reason: &str| format!("invalid cron expression {}: {reason}", quoted(expression));
        let lowercase = expression.to_ascii_lowercase();
        let fields: Vec<&str> = lowercase.split_whitespace().collect();
        let normalised = fields.join(" ");
        let parser = parser_for(&fields).map_err(|reason| invalid(&reason))?;
        let pattern = parser.parse(&normalised).map_err(|error| invalid(&error.to_string()))?;

        let zone = TimeZone::get(time_zone.trim()).unwrap_or_else(|_| TimeZone::unknown());
        let Some(zone_name) = zone.iana_name() else {
            return Err(format!(
                "unknown time zone {}: use a name such as Europe/Berlin or UTC, from the host's tzdata",
                quoted(time_zone)
            ));
        };

        let cron = Self { text: format!("{normalised} {zone_name}"), pattern, zone };
        if cron.after(0).is_none() {
            return Err(invalid("this date never comes"));
        }
        Ok(cron)
    }

    pub(super) fn after(&self, time: Seconds) -> Option<Seconds> {
        let start = Timestamp::from_second(time.try_into().ok()?).ok()?.to_zoned_datetime(self.zone.clone());
        let next = self.pattern.find_next_occurrence(&start, false).ok()?;
        next.timestamp().as_second().try_into().ok()
    }
}

/// Returns a parser that reads these fields as a cron daemon does.
fn parser_for(fields: &[&str]) -> Result<CronParser, String> {
    match fields {
        [first, ..] if first.contains("tz=") => Err("pass the time zone separately".to_owned()),
        ["@every", ..] => Err("for a period, use --every or `Schedule::every`".to_owned()),
        [minute, hour, day, _, weekday] => {
            // A daemon looks only at the first character, so `*/2` counts as a wildcard too.
            let is_interval = minute.starts_with('*') || hour.starts_with('*');
            let needs_both_days = day.starts_with('*') || weekday.starts_with('*');
            Ok(CronParser::builder()
                .fixed_time_rule(if is_interval { FixedTimeRule::NoWildcard } else { FixedTimeRule::All })
                .dom_and_dow(needs_both_days)
                .sloppy_ranges(true)
                .build())
        }
        [nickname] if NICKNAMES.contains(nickname) => Ok(CronParser::new()),
        ["@reboot"] => Err("@reboot is not a time; run such a job under a lock at startup".to_owned()),
        [first, ..] if first.starts_with('@') => Err(format!("use one of {}", NICKNAMES.join(", "))),
        _ => Err(format!(
            "expected 5 fields (minute, hour, day, month, weekday), without seconds or a command, but found {}",
            fields.len()
        )),
    }
}
