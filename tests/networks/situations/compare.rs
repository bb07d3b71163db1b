//! Decides whether a situation has become worse than with the baseline.

use core::fmt;
use std::io;

use super::outcome::{Outcome, Verdict};
use super::service::Variation;
use super::situation::Situation;
use super::worker::{Job, Worker};

/// Calm traffic has regressed beyond this factor, and this many bytes per second.
const TRAFFIC_LIMIT: (f64, f64) = (1.3, 1_000.0);
/// A recovery has regressed beyond this factor, and this many seconds.
const TIME_LIMIT: (f64, f64) = (1.5, 5.0);

/// The runs of an outlier on each build, in stages. One run proves nothing, because two runs of the same
/// build often differ twofold. Five clear most outliers, and the remaining ones must also show in twenty.
const REPETITIONS: [u64; 2] = [5, 20];
/// A cluster near its capacity recovers either soon or very late, so its median can jump by chance. A slower
/// recovery must therefore also show in this share of all pairs of runs. Equal builds reach it in 3 of 1,000
/// comparisons.
const SLOWER_PAIRS_MIN: f64 = 0.75;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Regression {
    Uncarried,
    Traffic,
    NoRecovery,
    Slower,
}

impl Regression {
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Uncarried => "REGRESSION: the calm loads are no longer carried",
            Self::Traffic => "REGRESSION: the calm loads cost more traffic",
            Self::NoRecovery => "REGRESSION: the cluster no longer recovers",
            Self::Slower => "REGRESSION: the recovery is slower",
        }
    }
}

/// The outcomes of one situation on one build, with different random numbers.
#[derive(Debug, Default)]
struct Runs(Vec<Outcome>);

impl Runs {
    fn carried(&self) -> impl Iterator<Item = &Outcome> {
        self.0.iter().filter(|outcome| outcome.verdict != Verdict::Uncarried)
    }

    /// Returns a figure of each run that has carried the loads, in ascending order.
    fn sorted(&self, figure: fn(&Outcome) -> f64) -> Vec<f64> {
        let mut figures: Vec<f64> = self.carried().map(figure).collect();
        figures.sort_by(f64::total_cmp);
        figures
    }

    fn median(&self, figure: fn(&Outcome) -> f64) -> Option<f64> {
        let figures = self.sorted(figure);
        figures.get(figures.len() / 2).copied()
    }
}

impl fmt::Display for Runs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let total = self.median(|outcome| outcome.calm_traffic.total).unwrap_or(0.0);
        let between_zones = self.median(|outcome| outcome.calm_traffic.between_zones).unwrap_or(0.0);
        write!(f, "carried {} of {}", self.carried().count(), self.0.len())?;
        write!(f, ", {:.0} kB/s ({:.0} between zones)", total / 1e3, between_zones / 1e3)?;
        write!(f, ", recovery in {:.0?} s", self.sorted(|outcome| outcome.verdict.time()))
    }
}

fn find_regression(baseline: &Runs, current: &Runs) -> Option<Regression> {
    let exceeds =
        |figure, (factor, margin): (f64, f64)| match (baseline.median(figure), current.median(figure)) {
            (Some(before), Some(after)) => after > before * factor && after > before + margin,
            _ => false,
        };

    // A load at the edge of the capacity is carried in some runs of either build, so most runs must differ.
    let lost_runs = baseline.carried().count().saturating_sub(current.carried().count());
    if lost_runs * 2 > current.0.len() {
        Some(Regression::Uncarried)
    } else if exceeds(|outcome| outcome.calm_traffic.total, TRAFFIC_LIMIT)
        || exceeds(|outcome| outcome.calm_traffic.between_zones, TRAFFIC_LIMIT)
    {
        Some(Regression::Traffic)
    } else if exceeds(|outcome| outcome.verdict.time(), TIME_LIMIT) {
        let recovers = current.median(|outcome| outcome.verdict.time()).is_some_and(f64::is_finite);
        Some(if recovers { Regression::Slower } else { Regression::NoRecovery })
    } else {
        None
    }
}

/// Whether the runs of both builds are so consistent that chance does not explain a slower median.
fn is_clearly_slower(baseline: &Runs, current: &Runs) -> bool {
    let [before, after] = [baseline, current].map(|runs| runs.sorted(|outcome| outcome.verdict.time()));
    let mut slower_pairs = 0.0;
    for time in &after {
        // Equal times count half.
        slower_pairs += (before.partition_point(|other| other < time)
            + before.partition_point(|other| other <= time)) as f64
            / 2.0;
    }

    let is_mostly_carried = before.len().min(after.len()) * 2 >= baseline.0.len();
    is_mostly_carried && slower_pairs >= SLOWER_PAIRS_MIN * (before.len() * after.len()) as f64
}

/// A regression, with the runs that show it.
#[derive(Debug)]
pub(super) struct Finding {
    pub(super) regression: Regression,
    baseline: Runs,
    current: Runs,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { regression, baseline, current } = self;
        write!(f, "{}\n        baseline: {baseline}\n        this build: {current}", regression.label())
    }
}

/// Whether a single run looks worse than that of the baseline.
pub(super) fn is_outlier(baseline: &Outcome, current: &Outcome) -> bool {
    find_regression(&Runs(vec![baseline.clone()]), &Runs(vec![current.clone()])).is_some()
}

/// Repeats an outlier on both builds. Its first run does not count, because it was selected for being worse.
pub(super) fn repeat(
    situation: &Situation,
    baseline: &Worker,
    current: &Worker,
) -> io::Result<Option<Finding>> {
    let mut before = Runs::default();
    let mut after = Runs::default();

    for repetitions in REPETITIONS {
        for member_seed in before.0.len() as u64 + 1..=repetitions {
            let job = Job::Run(situation.clone(), Variation { member_seed, ..Variation::default() });
            before.0.push(baseline.run(&job)?.1);
            after.0.push(current.run(&job)?.1);
        }
        if find_regression(&before, &after).is_none() {
            break;
        }
    }

    let regression = find_regression(&before, &after).filter(|regression| match regression {
        Regression::Uncarried | Regression::Traffic => true,
        Regression::NoRecovery | Regression::Slower => is_clearly_slower(&before, &after),
    });
    Ok(regression.map(|regression| Finding { regression, baseline: before, current: after }))
}
