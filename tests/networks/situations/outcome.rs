//! The result of one run of a situation.

use core::fmt;

use serde::{Deserialize, Serialize};

use super::meter::Traffic;
use super::symptom::Subject;

/// Why a cluster that has not recovered shows no fault of the recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Excuse {
    WeakLeader,
    Unsteady,
    NoHeadroom,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Verdict {
    /// The service was back this many seconds after the last event had ended.
    Recovered(f64),
    Excused(Excuse),
    /// The calm cluster does not carry the loads.
    Uncarried,
    Stuck,
    /// The core has panicked, or two members have held one lock.
    Panicked,
}

impl Verdict {
    pub(super) const fn is_failure(self) -> bool {
        matches!(self, Self::Stuck | Self::Panicked)
    }

    /// Returns the recovery time, which is infinite if the cluster has not recovered.
    pub(super) const fn time(self) -> f64 {
        if let Self::Recovered(time) = self { time } else { f64::INFINITY }
    }

    /// Returns the verdict's row in a summary.
    pub(super) const fn label(self) -> &'static str {
        match self {
            Self::Recovered(_) => "recovered",
            Self::Excused(Excuse::WeakLeader) => "excused: the calm twin is as slow with the new leader",
            Self::Excused(Excuse::Unsteady) => "excused: the calm twin has the same symptoms",
            Self::Excused(Excuse::NoHeadroom) => "excused: the calm twin cannot carry a quarter more",
            Self::Uncarried => "excused: the calm twin cannot carry the loads",
            Self::Stuck => "STUCK",
            Self::Panicked => "PANICKED",
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Recovered(time) = self {
            write!(f, "recovered after {time:.1} s")
        } else {
            f.write_str(self.label())
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Outcome {
    pub(super) verdict: Verdict,
    /// In bytes per second.
    pub(super) calm_traffic: Traffic,
    /// The share of the time for which the calm cluster's busiest link is in use.
    pub(super) fill: f64,
    /// The last symptoms, and the errors that the applications have seen.
    pub(super) details: String,
    /// What the last symptoms were about.
    #[serde(default)]
    pub(super) subjects: Vec<Subject>,
}

impl Outcome {
    /// Returns the outcome of a run that has not measured a calm cluster.
    pub(super) fn new(verdict: Verdict, details: String) -> Self {
        Self { verdict, calm_traffic: Traffic::default(), fill: 0.0, details, subjects: Vec::new() }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { verdict, calm_traffic, fill, details, .. } = self;
        write!(
            f,
            "{verdict} (calm: {:.0} kB/s, busiest link {:.0} %)",
            calm_traffic.total / 1e3,
            fill * 100.0
        )?;
        write!(f, "\n        {details}")
    }
}
