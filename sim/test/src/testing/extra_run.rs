//! The kinds of extra run.

use core::fmt;

/// A kind of run that a test adds to its seeds, for bugs that their faults hardly ever reach.
///
/// `without_extra_runs` turns one kind off. A test that lists its own `faults` has no rare results, no delayed
/// requests and no faults of a deployment. A test that is `aged` or `without_aimed_runs` has no extra runs at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ExtraRun {
    /// An aimed run is repeated with a second crash, at one of the first steps after a restart or a takeover.
    CrashInRecovery,
    /// Calls sometimes get a [`RareResult`](crate::RareResult), until the faults heal. A Tokio service that
    /// has received one may return an error until then, and is restarted.
    RareResults,
    /// The run has some of the [`DEPLOYMENT_FAULTS`](super::DEPLOYMENT_FAULTS) that the test does not list.
    /// Without `Kind::Crashes`, no process restarts or joins late.
    Deployment,
    /// The workload is called about ten times as often.
    ManyRequests,
    /// Each register request of a Tokio service waits up to half a second before its node gets it. In some runs, a
    /// long pause begins in that time, which exposes a write that is not fenced.
    DelayedRequests,
}

impl ExtraRun {
    pub(super) const ALL: [Self; 5] = [
        Self::CrashInRecovery,
        Self::RareResults,
        Self::Deployment,
        Self::ManyRequests,
        Self::DelayedRequests,
    ];
}

impl fmt::Display for ExtraRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CrashInRecovery => "a crash in the recovery",
            Self::RareResults => "rare results",
            Self::Deployment => "the faults of a deployment",
            Self::ManyRequests => "many requests",
            Self::DelayedRequests => "delayed register requests",
        })
    }
}
