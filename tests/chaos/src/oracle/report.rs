//! The result of a run: findings, excused anomalies, and activity counts.

use std::collections::BTreeMap;
use std::fmt;

use super::Time;

/// The maximum number of failures per check that the report describes. Later failures are only counted.
const DESCRIBED_FINDINGS_MAX: u64 = 5;

/// A check that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Check {
    OverlappingJobs,
    TokenOrder,
    StaleToken,
    LockLost,
    LockProgress,
    ShardsUnbalanced,
    WriteLost,
    WriteNotReplicated,
    TablesDiffer,
    CorruptData,
    DuplicateBroadcast,
    BroadcastNotDelivered,
    QueryUnanswered,
    AgentUnavailable,
    AgentExit,
    RosterProgress,
    IncrementLost,
    NumberRepeated,
    /// The counter contains a write that was refused or never sent.
    CounterPhantom,
    RegisterProgress,
    RequestProgress,
}

/// A reason to tolerate a failed check. Each reason is a documented limit of bruit's guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Excuse {
    PausedJob,
    UnreplicatedWrite,
}

const EXCUSES: [(Excuse, &str); 2] = [
    (Excuse::PausedJob, "overlaps and stale tokens of a paused job with the smaller token"),
    (Excuse::UnreplicatedWrite, "lost writes that only killed or wiped members had"),
];

#[derive(Debug, Default)]
pub(crate) struct Report {
    /// If set, only failures of this check are reported.
    pub(super) only: Option<Check>,
    pub(super) findings: BTreeMap<Check, u64>,
    pub(super) excuses: BTreeMap<Excuse, u64>,
    counts: BTreeMap<&'static str, u64>,
    descriptions: Vec<String>,
}

impl Report {
    pub(crate) fn add_finding(&mut self, at: Time, check: Check, evidence: String) {
        if self.only.is_some_and(|only| only != check) {
            return self.count("failures of checks that this run does not judge");
        }

        let count = self.findings.entry(check).or_default();
        *count += 1;
        if *count <= DESCRIBED_FINDINGS_MAX {
            self.descriptions.push(format!("{check:?} at {at:.2?}: {evidence}"));
        }
    }

    pub(super) fn excuse(&mut self, excuse: Excuse) {
        *self.excuses.entry(excuse).or_default() += 1;
    }

    pub(crate) fn count(&mut self, activity: &'static str) {
        *self.counts.entry(activity).or_default() += 1;
    }

    pub(crate) fn counted(&self, activity: &str) -> u64 {
        self.counts.get(activity).copied().unwrap_or(0)
    }

    pub(crate) fn total_findings(&self) -> u64 {
        self.findings.values().sum()
    }

    pub(crate) fn descriptions(&self) -> &[String] {
        &self.descriptions
    }

    pub(crate) fn progress_line(&self) -> String {
        let counts =
            ["faults", "jobs", "shard starts", "confirmed writes", "increments", "broadcasts", "queries"]
                .map(|activity| format!("{} {activity}", self.counted(activity)));
        format!("{}, {} findings", counts.join(", "), self.total_findings())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Activity:")?;
        for (activity, count) in &self.counts {
            writeln!(f, "{count:8}  {activity}")?;
        }

        writeln!(f, "Excused:")?;
        for (excuse, text) in EXCUSES {
            writeln!(f, "{:8}  {text}", self.excuses.get(&excuse).unwrap_or(&0))?;
        }

        writeln!(f, "Findings: {}", self.total_findings())?;
        for (check, count) in &self.findings {
            writeln!(f, "{count:8}  {check:?}")?;
        }
        for description in &self.descriptions {
            writeln!(f, "  {description}")?;
        }
        Ok(())
    }
}
