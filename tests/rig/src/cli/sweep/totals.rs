//! Statistics over a whole sweep: convergence times (check CM7) and each check's number of evaluations.

use core::fmt;
use core::time::Duration;
use std::io::{self, Write};

use crate::faults::trial::Outcome;
use serde_json::{Value, json};

/// A sweep needs at least this many runs before slow convergence can fail it. A smaller sweep only prints the
/// convergence times.
const RUNS_MIN: usize = 20;

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// The convergence times and evaluation counts of all runs.
#[derive(Default)]
pub(super) struct Totals {
    convergence: Vec<Convergence>,
    evaluations: Vec<(&'static str, u64)>,
}

/// How long one run took to converge after its faults healed, with two time limits. Half of a sweep's runs
/// must meet `median_bound`, and 95 % must meet `p95_bound`.
#[derive(Clone, Copy)]
struct Convergence {
    took: Duration,
    median_bound: Duration,
    p95_bound: Duration,
}

/// The results of one run that are added to the totals.
pub(super) struct RunStats {
    convergence: Option<Convergence>,
    evaluations: Vec<(&'static str, u64)>,
}

impl RunStats {
    /// Returns the median and 95th percentile bounds in nanoseconds, or null if the run did not converge.
    pub(super) fn expected_json(&self) -> Value {
        self.convergence.map_or(Value::Null, |convergence| {
            json!([nanos(convergence.median_bound), nanos(convergence.p95_bound)])
        })
    }

    /// Extracts the statistics from a seed's JSON line.
    pub(super) fn read(line: &Value) -> Option<Self> {
        let time = |value: &Value| value.as_u64().map(Duration::from_nanos);
        let expected = line.get("healed_by")?;
        let convergence = expected.as_array().and_then(|expected| {
            let median_bound = time(expected.first()?)?;
            let p95_bound = time(expected.get(1)?)?;
            Some(Convergence { took: time(line.get("healed_in")?)?, median_bound, p95_bound })
        });

        let counts = line.get("judged")?.as_object()?;
        let evaluations =
            bruit_sim::checks::promises().filter_map(|(id, _)| Some((id, counts.get(id)?.as_u64()?)));
        Some(Self { convergence, evaluations: evaluations.collect() })
    }

    pub(super) fn of(outcome: &Outcome) -> Self {
        let convergence = outcome.healed_in.zip(outcome.expected);
        let convergence = convergence.map(|(took, (median_bound, p95_bound))| Convergence {
            took,
            median_bound,
            p95_bound,
        });
        Self { convergence, evaluations: outcome.judged.clone() }
    }
}

/// A convergence bound that too many runs have exceeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ExceededBound {
    late: usize,
    runs: usize,
    allowed: usize,
    rate: &'static str,
}

impl fmt::Display for ExceededBound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { late, runs, allowed, rate } = self;
        write!(
            f,
            "CM7: {late} of {runs} runs converged later than the bound for {rate}; at most {allowed} may"
        )
    }
}

impl Totals {
    pub(super) fn add(&mut self, stats: &RunStats) {
        self.convergence.extend(stats.convergence);
        if self.evaluations.is_empty() {
            self.evaluations.clone_from(&stats.evaluations);
            return;
        }
        for ((_, total), (_, count)) in self.evaluations.iter_mut().zip(&stats.evaluations) {
            *total += count;
        }
    }

    /// Checks the median and the 95th percentile of the convergence times, and returns the violated bounds.
    pub(super) fn too_slow(&self) -> Vec<ExceededBound> {
        let runs = self.convergence.len();
        if runs < RUNS_MIN {
            return Vec::new();
        }

        let late = |limit: fn(&Convergence) -> Duration| {
            self.convergence.iter().filter(|convergence| convergence.took > limit(convergence)).count()
        };
        let rates = [
            (late(|convergence| convergence.median_bound), runs / 2, "half of all runs"),
            (late(|convergence| convergence.p95_bound), runs / 20, "19 of 20 runs"),
        ];
        let over = rates.into_iter().filter(|(late, allowed, _)| late > allowed);
        over.map(|(late, allowed, rate)| ExceededBound { late, runs, allowed, rate }).collect()
    }

    /// Returns the checks that were never evaluated in the sweep.
    pub(super) fn unevaluated(&self) -> Vec<&'static str> {
        self.evaluations.iter().filter(|(_, count)| *count == 0).map(|(id, _)| *id).collect()
    }

    /// Returns the median, 99th percentile and maximum convergence time.
    fn quantiles(&self) -> Option<[Duration; 3]> {
        let mut took: Vec<Duration> = self.convergence.iter().map(|convergence| convergence.took).collect();
        took.sort_unstable();
        let at = |percent: usize| took.get((took.len() * percent / 100).min(took.len().saturating_sub(1)));
        Some([*at(50)?, *at(99)?, *took.last()?])
    }

    pub(super) fn describe(&self, out: &mut impl Write) -> io::Result<()> {
        if let Some([median, p99, longest]) = self.quantiles() {
            writeln!(out, "converged in {median:.1?} (median), {p99:.1?} (99 %), {longest:.1?} (maximum)")?;
        }
        for slow in self.too_slow() {
            writeln!(out, "{slow}")?;
        }

        let evaluations: Vec<String> =
            self.evaluations.iter().map(|(id, count)| format!("{id} {count}")).collect();
        writeln!(out, "cases checked: {}", evaluations.join(", "))?;
        let unevaluated = self.unevaluated();
        if !unevaluated.is_empty() {
            writeln!(out, "never applied: {}", unevaluated.join(", "))?;
        }
        Ok(())
    }

    /// The totals as one JSON object.
    pub(super) fn json(&self) -> Value {
        let evaluations: serde_json::Map<_, _> =
            self.evaluations.iter().map(|(id, count)| ((*id).to_owned(), (*count).into())).collect();
        let too_slow: Vec<String> = self.too_slow().iter().map(ExceededBound::to_string).collect();
        json!({
            "judged": evaluations,
            "judged_nothing": self.unevaluated(),
            "healed_in": self.quantiles().map(|quantiles| quantiles.map(nanos)),
            "too_slow": too_slow,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(seconds: impl IntoIterator<Item = u64>) -> Totals {
        let mut totals = Totals::default();
        for took in seconds {
            let convergence = Convergence {
                took: Duration::from_secs(took),
                median_bound: Duration::from_secs(2),
                p95_bound: Duration::from_secs(9),
            };
            totals.add(&RunStats {
                convergence: Some(convergence),
                evaluations: vec![("CM1", took), ("CM2", 0)],
            });
        }
        totals
    }

    #[test]
    fn sweep_fails_if_p95_convergence_is_late() {
        assert_eq!(totals((0..100).map(|run| if run < 5 { 60 } else { 1 })).too_slow(), []);
        let slow = totals((0..100).map(|run| if run < 6 { 60 } else { 1 })).too_slow();
        assert_eq!(slow.len(), 1);
        assert_eq!(
            slow[0].to_string(),
            "CM7: 6 of 100 runs converged later than the bound for 19 of 20 runs; at most 5 may"
        );
    }

    #[test]
    fn sweep_fails_if_median_convergence_is_late() {
        assert_eq!(totals((0..100).map(|run| run % 2 * 5)).too_slow(), []);
        assert_eq!(totals((0..100).map(|run| if run < 51 { 5 } else { 0 })).too_slow().len(), 1);
    }

    #[test]
    fn convergence_bounds_are_skipped_for_small_sweeps() {
        assert_eq!(totals([60; 19]).too_slow(), []);
    }

    #[test]
    fn sweep_totals_show_how_often_each_check_was_evaluated() {
        let totals = totals([1, 2, 3]);
        assert_eq!((totals.unevaluated(), totals.evaluations[0]), (vec!["CM2"], ("CM1", 6)));

        let mut text = Vec::new();
        totals.describe(&mut text).expect("writing to a Vec cannot fail");
        let text = String::from_utf8(text).expect("the text is UTF-8");
        assert_eq!(
            text,
            "converged in 2.0s (median), 3.0s (99 %), 3.0s (maximum)\ncases checked: CM1 6, CM2 0\nnever applied: CM2\n"
        );
    }
}
