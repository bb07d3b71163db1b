//! The definition of a schedule, and its due times.

use std::error::Error;
use std::fmt;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bruit_core::limits::KEY_BYTES_MAX;

#[cfg(feature = "cron")]
use super::cron::Cron;
use super::record::{KEY_PREFIX, NEVER, Seconds, ZoneOffset, system_time};
use crate::base::text::shortened;

const DEFAULT_ATTEMPTS: u32 = 3;
/// A longer rule is stored with a hash in place of its end, so that every record fits into a register.
const RULE_BYTES_MAX: usize = 200;

/// The mean lengths of a month and of a year, which the parser of durations uses.
const DRIFTING_UNITS: [Seconds; 2] = [2_630_016, 31_557_600];
static DRIFT_WARNING: LazyLock<[String; 1]> = LazyLock::new(|| {
    ["the period drifts: a month counts as 30.44 days and a year as 365.25, so the day and the time of the runs change; \
      use an expression such as @monthly or @yearly"
        .to_owned()]
});

/// When a job runs, and how often it is retried. Pass it to `spawn_schedule` on every member that may run the
/// job.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Schedule {
    name: String,
    rule: Rule,
    /// At least 1.
    pub(super) attempts: u32,
    start_within: Seconds,
}

#[derive(Clone, Debug)]
enum Rule {
    /// The multiples of this period, which is not zero.
    Every(Seconds),
    #[cfg(feature = "cron")]
    Cron(Box<Cron>),
}

impl Schedule {
    /// Creates a schedule from a crontab expression, such as `0 3 * * mon-fri` or `@daily`, and a time zone, such
    /// as `Europe/Berlin` or `UTC`. Requires the feature `cron`.
    ///
    /// At a daylight saving transition, a skipped time runs directly after the gap, and a repeated time runs
    /// once. If the minute or the hour starts with `*`, the job keeps its interval instead.
    ///
    /// # Errors
    ///
    /// Fails if the name is empty or longer than 240 bytes, if the expression is invalid or never due, or if the
    /// host's time zone database lacks the zone.
    #[cfg(feature = "cron")]
    pub fn cron(name: impl Into<String>, expression: &str, time_zone: &str) -> Result<Self, ScheduleError> {
        let cron = Cron::parse(expression, time_zone).map_err(ScheduleError)?;
        Self::new(name.into(), Rule::Cron(Box::new(cron)))
    }

    /// Creates a schedule that is due at each multiple of `period` since 1970.
    ///
    /// # Errors
    ///
    /// Fails if the name is empty or longer than 240 bytes, or if the period is not a positive whole number of
    /// seconds.
    pub fn every(name: impl Into<String>, period: Duration) -> Result<Self, ScheduleError> {
        if !(1..NEVER).contains(&period.as_secs()) || period.subsec_nanos() != 0 {
            let text = format!("invalid period {period:?}: use whole seconds, from 1 s to 8,000 years");
            return Err(ScheduleError(text));
        }
        Self::new(name.into(), Rule::Every(period.as_secs()))
    }

    fn new(name: String, rule: Rule) -> Result<Self, ScheduleError> {
        let max = KEY_BYTES_MAX - KEY_PREFIX.len();
        if !(1..=max).contains(&name.len()) {
            let text = format!("invalid schedule name: it has {} bytes; use 1 to {max}", name.len());
            return Err(ScheduleError(text));
        }
        Ok(Self { name, rule, attempts: DEFAULT_ATTEMPTS, start_within: Seconds::MAX })
    }

    /// Sets how often the job may start for one due time; 3 by default. **1 means at most once.** With a
    /// higher number, up to 20 graceful stops of a run use no attempt, so that a deployment loses no run.
    ///
    /// # Panics
    ///
    /// Panics if `attempts` is 0.
    #[must_use]
    pub const fn attempts(mut self, attempts: u32) -> Self {
        assert!(attempts > 0, "a schedule needs at least one attempt");
        self.attempts = attempts;
        self
    }

    /// Skips a run that would start later than this after its due time, counted in whole seconds. By default,
    /// there is no limit.
    #[must_use]
    pub const fn start_within(mut self, time: Duration) -> Self {
        self.start_within = time.as_secs();
        self
    }

    /// Returns the name. The schedule's lock has the same name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the parts of the rule that are valid, but probably do not mean what was intended.
    /// `spawn_schedule` logs them.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        match &self.rule {
            Rule::Every(period) if DRIFTING_UNITS.iter().any(|unit| period.is_multiple_of(*unit)) => {
                &*DRIFT_WARNING
            }
            Rule::Every(_) => &[],
            #[cfg(feature = "cron")]
            Rule::Cron(cron) => &cron.warnings,
        }
    }

    /// Returns the offset of the time zone at a due time, if the rule names particular hours.
    pub(super) fn offset_at(&self, at: Seconds) -> Option<ZoneOffset> {
        let seconds = match &self.rule {
            Rule::Every(_) => None,
            #[cfg(feature = "cron")]
            Rule::Cron(cron) => cron.offset_at(at),
        };
        seconds.map(|seconds| ZoneOffset { at, seconds })
    }

    /// Returns the first due time after `time`.
    #[must_use]
    pub fn next_after(&self, time: SystemTime) -> SystemTime {
        system_time(self.after(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()))
    }

    pub(super) fn after(&self, time: Seconds) -> Seconds {
        let next = match &self.rule {
            Rule::Every(period) => (time / period + 1).checked_mul(*period),
            #[cfg(feature = "cron")]
            Rule::Cron(cron) => cron.after(time),
        };
        next.map_or(NEVER, |next| next.min(NEVER))
    }

    /// Returns the latest due time from `first` to `now`. The search bisects, so a long outage costs little.
    pub(super) fn latest(&self, first: Seconds, now: Seconds) -> Seconds {
        let mut low = first;
        let mut high = now;
        while low < high {
            let middle = low.midpoint(high);
            if self.after(middle) > now {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        low
    }

    pub(super) const fn is_too_late(&self, due: Seconds, now: Seconds) -> bool {
        now.saturating_sub(due) > self.start_within
    }

    /// Returns the text by which a holder detects that the rule has changed.
    pub(super) fn rule_text(&self) -> String {
        let text = match &self.rule {
            Rule::Every(period) => format!("every {period}s"),
            #[cfg(feature = "cron")]
            Rule::Cron(cron) => cron.text.clone(),
        };
        shortened(&text, RULE_BYTES_MAX)
    }
}

/// The reason why a [`Schedule`] is invalid.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScheduleError(String);

impl fmt::Display for ScheduleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&bruit_core::text::abridged(&self.0))
    }
}

/// Prints the message, because an application shows this form when its `main` returns the error.
impl fmt::Debug for ScheduleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ScheduleError: {self}")
    }
}

impl Error for ScheduleError {}
