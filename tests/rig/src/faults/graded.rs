//! Runs a fault plan under the grades, so that a failed run means a fault.
//!
//! Safety checks and the liveness oracle fail the run. Timed checks have deadlines that correct code misses
//! in a few random plans, so they only record a miss, and [`misses_allowed`] limits their rate over many
//! runs.
//! The checks that need a calm cluster do not run. The trace is the same as that of [`trial::run`].

use std::collections::BTreeMap;

use bruit_core::Node;

use super::Plan;
use super::trial::{self, Checking, Outcome};
use crate::checks::{self, EXEMPTIONS, grades};
use crate::kernel::{Check, Cluster, Violation};

/// A timed check may miss in this many of `REFERENCE_RUNS` runs.
const MISSES_MAX: u64 = 5;
const REFERENCE_RUNS: u64 = 10_000;

/// The lengths of a sweep from which it may have 1, 2, 3, 4 and 5 misses. In a shorter sweep, a check at the
/// highest allowed rate has that many misses with a probability below 0.1 %.
const RUNS_FOR_MISSES: [u64; 5] = [3, 92, 382, 859, 1_481];

/// The result of a graded run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GradedOutcome {
    /// The outcome, whose verdict ignores the misses.
    pub outcome: Outcome,
    /// The first miss of each timed check, in order of time.
    pub misses: Vec<Violation>,
    /// The number of suppressed violations, by the name of the exemption and the id of the check.
    pub suppressed: BTreeMap<(&'static str, &'static str), u64>,
}

/// Runs a plan under the grades, and with the caller's checks.
#[must_use]
pub fn run(plan: &Plan, extra_checks: Vec<Box<dyn Check<Cluster<Node>>>>) -> GradedOutcome {
    run_checking(plan, extra_checks, Checking::Full)
}

/// Like [`run`], but samples the most expensive checks, as [`trial::run_sampled`] does.
#[must_use]
pub fn run_sampled(plan: &Plan) -> GradedOutcome {
    run_checking(plan, Vec::new(), Checking::Sampled)
}

fn run_checking(
    plan: &Plan,
    extra_checks: Vec<Box<dyn Check<Cluster<Node>>>>,
    checking: Checking,
) -> GradedOutcome {
    let checks = trial::all_checks(plan).graded();
    let audit = checks.audit();

    let outcome = trial::run_in(&mut trial::simulation(plan), plan, checks, extra_checks, checking);
    let named = |((exemption, check), count)| ((EXEMPTIONS[exemption as usize].0, check), count);
    GradedOutcome {
        outcome,
        misses: audit.misses(),
        suppressed: audit.suppressed().into_iter().map(named).collect(),
    }
}

/// Returns the names of all exemptions, which are the conditions under which a check accepts a violation.
pub fn exemptions() -> impl Iterator<Item = &'static str> {
    EXEMPTIONS.iter().map(|(name, _)| *name)
}

/// Returns the ids of the checks that can record a miss, in execution order.
pub fn timed_checks() -> impl Iterator<Item = &'static str> {
    let ids = checks::promises().map(|(id, _)| id);
    ids.filter(|id| grades::TIMED.contains(id) || grades::PARTLY_TIMED.contains(id))
}

/// Returns in how many of `runs` runs one timed check may miss.
///
/// The limit is 5 in 10,000. A shorter sweep fails with six misses too, and with fewer if a one-sided
/// binomial test rejects that rate at the level of 0.1 %.
#[must_use]
pub fn misses_allowed(runs: u64) -> u64 {
    let plausible = RUNS_FOR_MISSES.iter().filter(|needed| runs >= **needed).count();
    (runs / (REFERENCE_RUNS / MISSES_MAX)).max(plausible as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the probability that a check at the highest allowed rate misses at least `misses` times.
    fn tail_probability(runs: u64, misses: u64) -> f64 {
        let rate = MISSES_MAX as f64 / REFERENCE_RUNS as f64;
        let mut probability = (1.0 - rate).powf(runs as f64);
        let mut tail = 1.0;
        for count in 0..misses {
            tail -= probability;
            probability *= (runs - count) as f64 / (count + 1) as f64 * rate / (1.0 - rate);
        }
        tail
    }

    #[test]
    fn short_sweep_fails_only_if_the_binomial_test_rejects_the_rate() {
        for (misses, runs) in (1..).zip(RUNS_FOR_MISSES) {
            assert!(tail_probability(runs - 1, misses) < 0.001, "{misses} misses");
            assert!(tail_probability(runs, misses) >= 0.001, "{misses} misses");
            assert_eq!([runs - 1, runs].map(misses_allowed), [misses - 1, misses]);
        }
    }

    #[test]
    fn long_sweep_may_miss_in_five_of_ten_thousand_runs() {
        assert_eq!([3_000, 10_000, 11_999, 100_000].map(misses_allowed), [5, 5, 5, 50]);
    }
}
