//! Crontab expressions in a time zone.

use bruit_core::text::quoted;
use croner::JobType;
use croner::parser::{CronParser, FixedTimeRule};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::record::Seconds;

const NICKNAMES: [&str; 7] =
    ["@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually"];

/// A field of an expression.
struct Field {
    name: &'static str,
    range: &'static str,
    /// The number of distinct values. A greater step selects only the first.
    values: u32,
}

const FIELDS: [Field; 5] = [
    Field { name: "minute", range: "0 to 59", values: 60 },
    Field { name: "hour", range: "0 to 23", values: 24 },
    Field { name: "day", range: "1 to 31", values: 31 },
    Field { name: "month", range: "1 to 12, or jan to dec", values: 12 },
    Field { name: "weekday", range: "0 to 7, or sun to sat", values: 7 },
];

#[derive(Clone, Debug)]
pub(super) struct Cron {
    pattern: croner::Cron,
    zone: TimeZone,
    /// The expression and the zone, without differences in letter case and spacing.
    pub(super) text: String,
    pub(super) warnings: Vec<String>,
    /// Whether the rule is due in every hour, so that it is an interval, and names no local time.
    is_hourly: bool,
}

impl Cron {
    pub(super) fn parse(expression: &str, time_zone: &str) -> Result<Self, String> {
        let invalid = |reason: &str| format!("invalid cron expression {}: {reason}", quoted(expression));
        let lowercase = expression.to_ascii_lowercase();
        let fields: Vec<&str> = lowercase.split_whitespace().collect();
        let normalised = fields.join(" ");
        let parser = parser_for(&fields).map_err(|reason| invalid(&reason))?;
        let pattern = parser.parse(&normalised).map_err(|error| {
            invalid(&invalid_field(&parser, &fields).unwrap_or_else(|| error.to_string()))
        })?;

        let zone = TimeZone::get(time_zone.trim()).unwrap_or_else(|_| TimeZone::unknown());
        let zone_name = zone.iana_name().ok_or_else(|| unknown_zone(time_zone))?;

        let mut warnings = oversized_steps(&fields);
        if zone_name == "localtime" {
            warnings.push(
                "the time zone localtime can differ between hosts; use a name such as Europe/Berlin".into(),
            );
        }

        let is_hourly = matches!(fields[..], ["@hourly"] | [_, "*" | "*/1" | "0-23", ..]);
        let cron = Self { text: format!("{normalised} {zone_name}"), pattern, zone, warnings, is_hourly };
        if cron.after(0).is_none() {
            return Err(invalid("this date never comes"));
        }
        Ok(cron)
    }

    pub(super) fn after(&self, time: Seconds) -> Option<Seconds> {
        let start = Timestamp::from_second(time.try_into().ok()?).ok()?;
        let next = self.next_in(self.zone.clone(), start)?;

        // croner moves a skipped time to the end of its gap only if the rule also matches the day of that end.
        let transitions = self.zone.following(start).map(|transition| transition.timestamp());
        let gap_end = transitions.take_while(|at| *at < next).find(|at| self.is_due_in_gap(*at));
        gap_end.unwrap_or(next).as_second().try_into().ok()
    }

    fn next_in(&self, zone: TimeZone, start: Timestamp) -> Option<Timestamp> {
        let next = self.pattern.find_next_occurrence(&start.to_zoned_datetime(zone), false).ok()?;
        Some(next.timestamp())
    }

    /// Returns whether the clocks skip a fixed time of this rule at a transition of the zone.
    fn is_due_in_gap(&self, transition: Timestamp) -> bool {
        let Ok(last_second) = Timestamp::from_second(transition.as_second() - 1) else { return false };
        let former = self.zone.to_offset(last_second);
        let gap_seconds = i64::from(self.zone.to_offset(transition).seconds() - former.seconds());
        if gap_seconds <= 0 || self.pattern.determine_job_type() != JobType::FixedTime {
            return false;
        }

        // The skipped times exist in a zone that keeps the former offset.
        let due = self.next_in(TimeZone::fixed(former), last_second);
        due.is_some_and(|due| due.as_second() < transition.as_second() + gap_seconds)
    }

    pub(super) fn offset_at(&self, time: Seconds) -> Option<i32> {
        let time = Timestamp::from_second(time.try_into().ok()?).ok()?;
        (!self.is_hourly).then(|| self.zone.to_offset(time).seconds())
    }
}

fn unknown_zone(name: &str) -> String {
    let remedy = if jiff::tz::db().is_definitively_empty() {
        "this host has no time zone database; install tzdata, or use UTC"
    } else {
        "use a name such as Europe/Berlin or UTC, from the host's tzdata"
    };
    format!("unknown time zone {}: {remedy}", quoted(name))
}

/// Describes the first field that is invalid by itself. The parser's own errors name no field.
fn invalid_field(parser: &CronParser, fields: &[&str]) -> Option<String> {
    let index = (0..fields.len()).find(|index| {
        let mut alone = ["*"; FIELDS.len()];
        alone[*index] = fields[*index];
        parser.parse(&alone.join(" ")).is_err()
    })?;

    let Field { name, range, .. } = FIELDS[index];
    Some(format!(
        "the {name} field is {}; use {range}, with ascending ranges and positive steps",
        quoted(fields[index])
    ))
}

fn oversized_steps(fields: &[&str]) -> Vec<String> {
    let warning = |(text, Field { name, range, values }): (&&str, Field)| {
        let mut steps = text.split(',').filter_map(|part| part.split_once('/')?.1.parse::<u32>().ok());
        let step = steps.find(|step| *step > values)?;
        Some(format!(
            "the step {step} exceeds the {name} field ({range}), so it selects only the first value; for a period, \
             use --every or `Schedule::every`"
        ))
    };
    fields.iter().zip(FIELDS).filter_map(warning).collect()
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
